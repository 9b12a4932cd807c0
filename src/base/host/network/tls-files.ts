// Reads and validates a node's certificate, private key and CA certificates. OpenSSL reports most
// problems only as "bad base64 decode" or "key values mismatch", and does not report an expired
// certificate or a misordered chain until every client rejects the node. This module therefore
// checks for each common mistake and reports it with a fix.

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { KvorumError, messageOf } from '../../errors.ts';
import { loadInputFile } from '../input-files.ts';

/**
 * The path of a TLS file. `from` is the name of its setting for error messages, such as
 * `--tls-cert`.
 */
export interface TlsPath {
  readonly path: string;
  readonly from: string;
}

export interface TlsPaths {
  /** The node's certificate, followed by any intermediate certificates. */
  readonly cert: TlsPath;
  readonly key: TlsPath;
  /** The CA certificates that sign the certificates of other nodes. */
  readonly ca: TlsPath | undefined;
  /** The CA certificates that sign the certificates of clients. If set, clients must have one. */
  readonly clientCa?: TlsPath;
  /** The extended key usages that other nodes demand of the certificate. */
  readonly usages?: readonly KeyUsage[];
  /** The host at which other nodes connect, and for which they verify the certificate. */
  readonly peerHost?: string;
  /** The address at which other nodes connect. */
  readonly peerAddress?: string;
  /** The host that the node advertises to clients. */
  readonly clientHost?: string;
}

/** The object identifiers of the extended key usages of TLS (RFC 5280, 4.2.1.12). */
const KEY_USAGES = { serverAuth: '1.3.6.1.5.5.7.3.1', clientAuth: '1.3.6.1.5.5.7.3.2' } as const;

export type KeyUsage = keyof typeof KEY_USAGES;

/** The validated contents of the TLS files. */
export interface Credentials {
  /** The PEM data in the form that node:tls accepts. */
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer | undefined;
  readonly clientCa: Buffer | undefined;
  readonly certificate: X509Certificate;
  readonly chain: Chain;
  /** The certificate that expires first, of the chain and the authority that it needs. */
  readonly firstToEnd: X509Certificate;
  /** The expiry time of `firstToEnd`, in milliseconds since 1970. */
  readonly endsMs: number;
  /** A file whose last PEM block has no end, as after an interrupted copy. */
  readonly incompleteFile: TlsPath | undefined;
}

/**
 * Reads and validates the files. Returns `known` if their contents are unchanged. Rejects with a
 * BAD_OPTION error that names the file and the problem.
 */
export async function readCredentials(
  paths: TlsPaths,
  nowMs: number,
  known?: Credentials,
): Promise<Credentials> {
  const [cert, key, forPeers, forClients] = await Promise.all([
    readTlsFile(paths.cert),
    readTlsFile(paths.key),
    paths.ca && readAuthorityFile(paths.ca),
    paths.clientCa && readAuthorityFile(paths.clientCa),
  ]);
  const ca = forPeers?.anchors;
  const clientCa = forClients?.anchors;
  const hasSameAuthorities = isSame(known?.ca, ca) && isSame(known?.clientCa, clientCa);
  if (known?.cert.equals(cert) && known.key.equals(key) && hasSameAuthorities) return known;
  const chain = parseCertificates(cert, paths.cert);
  const [certificate] = chain;
  checkKey(chain, parsePrivateKey(key, paths.key), paths);
  checkOrder(chain, paths.cert);
  for (const each of chain) checkValidityPeriod(each, paths.cert, nowMs);
  for (const usage of paths.usages ?? []) {
    const fault = findUsageFault(chain, usage, paths.cert);
    if (fault !== undefined) throw fault;
  }
  try {
    createSecureContext({ cert, key, ca });
  } catch (error) {
    // OpenSSL may still reject the files, for example because the key is too short to be secure.
    throw tlsFileError(
      paths.cert,
      `cannot be used: ${messageOf(error)}`,
      'Generate a new certificate and key.',
      error,
    );
  }
  const firstToEnd = findFirstToEnd(chain, forPeers?.certificates ?? []);
  const files = [{ file: paths.cert, bytes: cert }, forPeers, forClients];
  const incompleteFile = files.find((each) => each && isIncomplete(each.bytes))?.file;
  const details = { certificate, chain, firstToEnd, endsMs: endOf(firstToEnd), incompleteFile };
  return { cert, key, ca, clientCa, ...details };
}

/**
 * Returns the certificate that expires first, among the chain and its authority. If several
 * authorities have signed the chain, only the one that expires last is considered.
 */
function findFirstToEnd(chain: Chain, authorities: readonly X509Certificate[]): X509Certificate {
  const issuers = authorities.filter((authority) => {
    return chain.some((each) => each.checkIssued(authority) && each.verify(authority.publicKey));
  });
  const needed = issuers.sort((a, b) => endOf(b) - endOf(a)).slice(0, 1);
  return [...chain, ...needed].reduce((first, each) => (endOf(each) < endOf(first) ? each : first));
}

function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

function isIncomplete(pem: Buffer): boolean {
  const lastBlock = pem.toString('latin1').split('-----BEGIN ').at(-1) ?? '';
  return !/-----END [^-]+-----/.test(lastBlock);
}

/**
 * Reads CA certificates in the form that node:tls accepts. Each certificate is trusted, even an
 * intermediate without its root. Rejects with BAD_OPTION if the file is invalid.
 */
export async function readAuthorities(file: TlsPath): Promise<Buffer> {
  return (await readAuthorityFile(file)).anchors;
}

async function readAuthorityFile(file: TlsPath) {
  const bytes = await readTlsFile(file);
  const certificates = parseCertificates(bytes, file);
  const anchors = Buffer.from(certificates.map(formatTrustAnchor).join(''));
  return { file, bytes, certificates, anchors };
}

/** The DER that `openssl x509 -addtrust serverAuth -addtrust clientAuth` appends. */
const TRUSTED_FOR_TLS = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex');

/**
 * Returns the PEM of an authority. OpenSSL ends a chain only at a self-signed certificate or at a
 * certificate with trust settings, and a TLS server of Node.js has no option that changes this.
 */
function formatTrustAnchor(authority: X509Certificate): string {
  if (authority.subject === authority.issuer) return authority.toString();
  const base64 = Buffer.concat([authority.raw, TRUSTED_FOR_TLS]).toString('base64');
  const lines = base64.replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
}

function isSame(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a === undefined || b === undefined ? a === b : a.equals(b);
}

type Chain = readonly [X509Certificate, ...X509Certificate[]];

const CERTIFICATE = /-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----/gs;
const PEM_FIX = 'Provide a PEM file: a text file with a line "-----BEGIN …-----".';

export async function readTlsFile(file: TlsPath): Promise<Buffer> {
  try {
    return await loadInputFile(file.path);
  } catch (error) {
    const fix = 'Check the path, and that the user of this process may read the file.';
    throw tlsFileError(file, `cannot be read: ${messageOf(error)}`, fix, error);
  }
}

function parseCertificates(bytes: Buffer, file: TlsPath): Chain {
  const texts = bytes.toString('latin1').match(CERTIFICATE) ?? [];
  try {
    const [first, ...others] = texts.map((text) => new X509Certificate(text));
    if (first !== undefined) return [first, ...others];
  } catch (error) {
    const why = `has a corrupt certificate: ${messageOf(error)}`;
    throw tlsFileError(file, why, 'Copy the complete file again.', error);
  }
  if (isDer(bytes)) {
    const fix = `Convert it: openssl x509 -inform der -in ${file.path} -out ${file.path}.pem`;
    throw tlsFileError(file, 'is DER, not PEM', fix);
  }
  const holdsKey = bytes.includes('PRIVATE KEY-----');
  throw tlsFileError(file, `has no certificate${holdsKey ? ', only a key' : ''}`, PEM_FIX);
}

function parsePrivateKey(bytes: Buffer, file: TlsPath): KeyObject {
  if (!bytes.includes('PRIVATE KEY-----')) {
    if (!isDer(bytes)) throw tlsFileError(file, 'has no private key', PEM_FIX);
    const fix = `Convert it: openssl pkey -inform der -in ${file.path} -out ${file.path}.pem`;
    throw tlsFileError(file, 'is DER, not PEM', fix);
  }
  if (/BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED/.test(bytes.toString('latin1'))) {
    const fix =
      'A node cannot prompt for a passphrase at startup. Remove the passphrase, and make the ' +
      `file readable only by the node's user: openssl pkey -in ${file.path} -out plain.pem`;
    throw tlsFileError(file, 'has an encrypted key', fix);
  }
  try {
    return createPrivateKey(bytes);
  } catch (error) {
    const why = `has a corrupt key: ${messageOf(error)}`;
    throw tlsFileError(file, why, 'Copy the complete file again.', error);
  }
}

/** Whether the bytes look like DER, which is binary and starts with an ASN.1 SEQUENCE tag. */
function isDer(bytes: Buffer): boolean {
  return bytes[0] === 0x30 && bytes.some((byte) => byte < 0x09);
}

function checkKey(chain: Chain, key: KeyObject, { cert, key: file }: TlsPaths): void {
  const owner = chain.findIndex((each) => each.checkPrivateKey(key));
  if (owner === 0) return;
  if (owner > 0) {
    const why = `has its certificates in the wrong order: the key matches number ${owner + 1}`;
    throw tlsFileError(cert, why, ORDER_FIX);
  }
  const [{ subject }] = chain;
  const why = `does not belong to the certificate of ${commonNameOf(subject)} in ${cert.path}`;
  throw tlsFileError(file, why, 'Provide the key with which that certificate was requested.');
}

const ORDER_FIX =
  "Put the node's certificate first, then its issuer's, and so on: cat node.pem " +
  'intermediate.pem > chain.pem';

function checkOrder(chain: Chain, file: TlsPath): void {
  for (const [index, signer] of chain.slice(1).entries()) {
    const signed = chain[index] as X509Certificate;
    if (signed.checkIssued(signer)) continue;
    const names =
      `${commonNameOf(signer.subject)} did not sign ${commonNameOf(signed.subject)}, which ` +
      'precedes it';
    throw tlsFileError(file, `has its certificates in the wrong order: ${names}`, ORDER_FIX);
  }
}

const USAGE_FIXES: Readonly<Record<KeyUsage, string>> = {
  serverAuth: 'Request a certificate with serverAuth.',
  clientAuth:
    'Request a certificate with serverAuth and clientAuth, or give all nodes a ' +
    'cluster-secret-file, with which they authenticate each other instead.',
};

/** A certificate without the extension for extended key usages may be used for any purpose. */
export function findUsageFault(
  chain: Chain,
  usage: KeyUsage,
  file: TlsPath,
): KvorumError | undefined {
  const unfit = chain.find(({ keyUsage }) => keyUsage?.includes(KEY_USAGES[usage]) === false);
  if (unfit === undefined) return undefined;
  const name = commonNameOf(unfit.subject) || 'the certificate';
  const why = `would be rejected by other nodes: ${name} lacks the extended key usage ${usage}`;
  return tlsFileError(file, why, USAGE_FIXES[usage]);
}

function checkValidityPeriod(certificate: X509Certificate, file: TlsPath, nowMs: number): void {
  const { subject, validFrom, validTo } = certificate;
  const name = commonNameOf(subject);
  if (nowMs > Date.parse(validTo)) {
    const why = `has expired: ${name} was valid until ${validTo}`;
    throw new CertificateTimeError(tlsFileError(file, why, 'Renew it.'), { isEarly: false });
  }
  if (nowMs >= Date.parse(validFrom)) return;
  const fix = 'Correct the clock of this machine, or wait.';
  const why = `is not valid yet: ${name} is valid from ${validFrom}`;
  throw new CertificateTimeError(tlsFileError(file, why, fix), { isEarly: true });
}

/** The clock is outside the validity of a certificate, which may be the fault of the clock. */
export class CertificateTimeError extends KvorumError {
  readonly isEarly: boolean;

  constructor({ code, message, fix }: KvorumError, { isEarly }: { isEarly: boolean }) {
    super(code, message, fix);
    this.isEarly = isEarly;
  }
}

/** Returns the common name, such as `CN=n1`, from a multi-line certificate subject. */
function commonNameOf(subject: string | undefined): string {
  const lines = subject?.split('\n') ?? [];
  return lines.find((line) => line.startsWith('CN=')) ?? lines.join(', ');
}

export function tlsFileError(
  { path, from }: TlsPath,
  why: string,
  fix: string,
  cause?: unknown,
): KvorumError {
  return new KvorumError('BAD_OPTION', `${from}: ${path} ${why}`, fix, cause);
}
