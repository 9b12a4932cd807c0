import { equal, match, notEqual, rejects } from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import {
  openssl,
  TestAuthority,
  tlsPathOf,
} from '../../../../test/support/host/test-certificates.ts';
import { KvorumError } from '../../errors.ts';
import { readCredentials } from './tls-files.ts';

const authority = new TestAuthority();
after(() => authority.remove());
const node = authority.issue('n1');

function read({ cert = node.cert, key = node.key, ca = authority.ca, at = Date.now() }) {
  const paths = { cert: tlsPathOf(cert), key: tlsPathOf(key, '--tls-key') };
  return readCredentials({ ...paths, ca: tlsPathOf(ca, '--tls-ca') }, at);
}

function fileOf(name: string, ...texts: readonly (string | Buffer)[]): string {
  const path = join(authority.folder, name);
  writeFileSync(path, Buffer.concat(texts.map((text) => Buffer.from(text))));
  return path;
}

async function assertRejected(files: Parameters<typeof read>[0], why: RegExp, fix: RegExp) {
  await rejects(read(files), (error) => {
    match((error as Error).message, why);
    match((error as KvorumError).fix, fix);
    return error instanceof KvorumError && error.code === 'BAD_OPTION';
  });
}

test('a valid certificate, key and CA are loaded, and reused while unchanged', async () => {
  const credentials = await read({});
  equal(credentials.certificate.subject, 'CN=n1');
  const days = Math.round((credentials.endsMs - Date.now()) / 86_400_000);
  equal(days, 365);
  const places = {
    cert: tlsPathOf(node.cert),
    key: tlsPathOf(node.key),
    ca: tlsPathOf(authority.ca),
  };
  equal(await readCredentials(places, Date.now(), credentials), credentials);
  const other = authority.issue('n1');
  const renewed = { ...places, cert: tlsPathOf(other.cert), key: tlsPathOf(other.key) };
  notEqual(await readCredentials(renewed, Date.now(), credentials), credentials);
});

test('one file may hold the key and the whole chain', async () => {
  const between = authority.issue('between', { isAuthority: true });
  const leaf = authority.issue('n2', {}, between);
  const [cert, key, signer] = [leaf.cert, leaf.key, between.cert].map((path) => readFileSync(path));
  const all = fileOf('all.pem', key ?? '', cert ?? '', signer ?? '');
  equal((await read({ cert: all, key: all })).certificate.subject, 'CN=n2');
  const wrong = fileOf('wrong.pem', signer ?? '', cert ?? '');
  await assertRejected(
    { cert: wrong, key: leaf.key },
    /wrong order: the key matches number 2/,
    /first/,
  );
  const unrelated = fileOf('unrelated.pem', cert ?? '', readFileSync(node.cert));
  await assertRejected(
    { cert: unrelated, key: leaf.key },
    /CN=n1 did not sign CN=n2/,
    /cat node.pem/,
  );
});

test('unusable files are rejected with the path, the cause and a fix', async () => {
  const other = authority.issue('n9');
  await assertRejected({ key: other.key }, /--tls-key: .* does not belong to .*CN=n1/, /requested/);
  const old = authority.issue('old', { days: -1 });
  await assertRejected(old, /--tls-cert: .* has expired: CN=old was valid until /, /Renew/);
  await assertRejected(
    { at: Date.now() - 86_400_000 },
    /is not valid yet: CN=n1 is valid from/,
    /clock/,
  );
  await assertRejected(
    { cert: 'nowhere.pem' },
    /cannot be read: ENOENT.* '\/.*nowhere\.pem'/,
    /path/,
  );
  await assertRejected({ ca: fileOf('empty.pem') }, /--tls-ca: .* has no certificate/, /PEM/);
  await assertRejected({ cert: node.key }, /has no certificate, only a key/, /PEM/);
  await assertRejected({ key: node.cert }, /has no private key/, /PEM/);
  const [half = ''] = readFileSync(node.cert, 'latin1').split(/(?<=\n.{64}\n)/);
  const damaged = fileOf('damaged.pem', half, '-----END CERTIFICATE-----\n');
  await assertRejected({ cert: damaged }, /has a corrupt certificate/, /complete/);
});

test('errors for DER files and encrypted keys explain how to convert them', async () => {
  const der = join(authority.folder, 'n1.der');
  openssl('x509', '-in', node.cert, '-outform', 'der', '-out', der);
  await assertRejected({ cert: der }, /is DER, not PEM/, /openssl x509 -inform der -in/);
  openssl('pkey', '-in', node.key, '-outform', 'der', '-out', `${der}.key`);
  await assertRejected({ key: `${der}.key` }, /is DER, not PEM/, /openssl pkey -inform der/);
  const encrypted = join(authority.folder, 'encrypted.key');
  openssl('pkey', '-in', node.key, '-aes256', '-passout', 'pass:x', '-out', encrypted);
  await assertRejected({ key: encrypted }, /has an encrypted key/, /openssl pkey -in/);
});
