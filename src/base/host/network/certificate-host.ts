// Checks that a certificate is for the host that was dialed. Every TLS connection that Kvorum opens
// uses this check, because that of Node.js 22.23 and 24.18 takes an IPv6 address for an invalid
// domain name, and rejects every certificate (nodejs/node#64144).

import { X509Certificate } from 'node:crypto';
import { isIPv6 } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';

/** Returns an error if the certificate is not for `host`, like tls.checkServerIdentity(). */
export function checkCertificateHost(
  host: string,
  certificate: PeerCertificate,
): Error | undefined {
  const error = checkServerIdentity(host, certificate);
  if (error === undefined || !isIPv6(host)) return error;
  // A certificate has no zone, such as the interface in fe80::1%eth0.
  const address = host.replace(/%.*/, '');
  return new X509Certificate(certificate.raw).checkIP(address) === undefined ? error : undefined;
}
