// Generates a self-signed certificate for a test server on 127.0.0.1. Node.js cannot create
// certificates, so this writes the DER encoding of RFC 5280 itself.

import { generateKeyPairSync, sign } from 'node:crypto';

const [INTEGER, BIT_STRING, OCTET_STRING, OID, UTF8, SEQUENCE, SET] = [2, 3, 4, 6, 12, 0x30, 0x31];
const GENERALIZED_TIME = 0x18;
const VERSION = 0xa0;
const EXTENSIONS = 0xa3;
const IP_ADDRESS = 0x87;

const ECDSA_WITH_SHA256 = '2a8648ce3d040302';
const COMMON_NAME = '550403';
const SUBJECT_ALT_NAME = '551d11';

/** Returns a private key and a self-signed certificate in PEM. */
export function loopbackCertificate(): { readonly key: string; readonly cert: string } {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  const algorithm = field(SEQUENCE, field(OID, hex(ECDSA_WITH_SHA256)));
  const common = field(SEQUENCE, field(OID, hex(COMMON_NAME)), field(UTF8, Buffer.from('test')));
  const name = field(SEQUENCE, field(SET, common));
  const times = ['20200101000000Z', '21200101000000Z'];
  const validity = times.map((time) => field(GENERALIZED_TIME, Buffer.from(time)));
  const address = field(SEQUENCE, field(IP_ADDRESS, Buffer.from([127, 0, 0, 1])));
  const altName = field(SEQUENCE, field(OID, hex(SUBJECT_ALT_NAME)), field(OCTET_STRING, address));
  const body = field(
    SEQUENCE,
    field(VERSION, field(INTEGER, hex('02'))),
    field(INTEGER, hex('01')),
    algorithm,
    name,
    field(SEQUENCE, ...validity),
    name,
    publicKey.export({ type: 'spki', format: 'der' }),
    field(EXTENSIONS, field(SEQUENCE, altName)),
  );
  const signature = field(BIT_STRING, hex('00'), sign('sha256', body, privateKey));
  const base64 = field(SEQUENCE, body, algorithm, signature).toString('base64');
  const lines = base64.match(/.{1,64}/g)?.join('\n');
  return {
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
    cert: `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`,
  };
}

/** Encodes a DER field: tag, length and content. */
function field(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const long = length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...(length < 0x80 ? [length] : long)]), content]);
}

function hex(digits: string): Buffer {
  return Buffer.from(digits, 'hex');
}
