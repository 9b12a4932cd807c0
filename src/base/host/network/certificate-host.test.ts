import { equal, match } from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { test } from 'node:test';
import tls, { type PeerCertificate } from 'node:tls';
import { domainToASCII } from 'node:url';
import { TestAuthority } from '../../../../test/support/host/test-certificates.ts';
import { checkCertificateHost } from './certificate-host.ts';

test('an IPv6 address matches in any spelling, even if Node.js takes it for a name', (t) => {
  const authority = new TestAuthority();
  const check = tls.checkServerIdentity;
  const faulty = t.mock.method(tls, 'checkServerIdentity', (host: string, of: PeerCertificate) => {
    return check(domainToASCII(host), of);
  });
  syncBuiltinESMExports();
  t.after(() => {
    faulty.mock.restore();
    syncBuiltinESMExports();
    authority.remove();
  });
  const { cert } = authority.issue('n1', { hosts: 'IP:2001:db8::1,IP:192.0.2.1,DNS:n1.test' });
  const certificate = new X509Certificate(readFileSync(cert)).toLegacyObject();
  for (const host of ['2001:db8::1', '2001:DB8:0::1', '2001:db8::1%eth0', '192.0.2.1', 'n1.test']) {
    equal(checkCertificateHost(host, certificate), undefined, host);
  }
  for (const host of ['2001:db8::2', '::1', '192.0.2.2', 'n2.test']) {
    match(String(checkCertificateHost(host, certificate)), /does not match/, host);
  }
});
