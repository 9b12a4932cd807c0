// Issues the certificates of `kvorum init`. They have every extension that strict verifiers demand,
// such as Python 3.13 and `openssl verify -x509_strict`.

// The certificate library needs this polyfill while it loads.
import 'reflect-metadata';
import { createPrivateKey, KeyObject, randomBytes, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

/** Every TLS client supports this curve, and its handshakes cost a node less than those of RSA. */
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;
/** A new authority would have to reach every client, so it should outlive the cluster. */
const AUTHORITY_DAYS = 20 * 365;
/** A server whose clock is behind, even by a time zone, must accept a new certificate. */
const BACKDATING_MS = DAY_MS;

/** The certificate and the private key of an authority, as PEM. */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

export async function createAuthority(): Promise<Authority> {
  const keys = await generateKeys();
  const certificate = await X509CertificateGenerator.createSelfSigned({
    // Clients find an authority by its name, and may trust the authorities of several clusters.
    name: [{ CN: [`Kvorum authority ${randomBytes(4).toString('hex')}`] }],
    notBefore: new Date(Date.now() - BACKDATING_MS),
    notAfter: new Date(Date.now() + AUTHORITY_DAYS * DAY_MS),
    keys,
    signingAlgorithm: ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return { certificate: `${certificate.toString('pem')}\n`, key: formatKey(keys.privateKey) };
}

/** Returns the end of a certificate that is issued for `days`. It never outlives its authority. */
export function computeExpiry(authority: Authority, days: number): Date {
  const { notAfter } = new X509Certificate(authority.certificate);
  return new Date(Math.min(Date.now() + days * DAY_MS, notAfter.getTime()));
}

/** Returns the whole lifetime of a certificate that is issued at present, with its backdating. */
export function countValidDays(expiry: Date): number {
  return Math.round((expiry.getTime() - Date.now() + BACKDATING_MS) / DAY_MS);
}

interface Subject {
  readonly name: string;
  /** The host names and IP addresses at which the node is reached. */
  readonly hosts: readonly string[];
  readonly expiry: Date;
}

/**
 * Returns a certificate and its new private key as one PEM text. They share a file so that a
 * running node never reads a new certificate with an old key.
 */
export async function issueCertificate(authority: Authority, subject: Subject): Promise<string> {
  const issuer = new X509Certificate(authority.certificate);
  const issuerKey = createPrivateKey(authority.key).export({ type: 'pkcs8', format: 'der' });
  const { publicKey, privateKey } = await generateKeys();
  const certificate = await X509CertificateGenerator.create({
    subject: [{ CN: [subject.name] }],
    issuer: issuer.subjectName,
    notBefore: new Date(Date.now() - BACKDATING_MS),
    notAfter: subject.expiry,
    publicKey,
    signingKey: await webcrypto.subtle.importKey('pkcs8', issuerKey, ALGORITHM, false, ['sign']),
    signingAlgorithm: ALGORITHM,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
      new SubjectAlternativeNameExtension(
        [...new Set(subject.hosts)].map((value) => ({ type: isIP(value) ? 'ip' : 'dns', value })),
      ),
      await SubjectKeyIdentifierExtension.create(publicKey),
      await AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  });
  return `${certificate.toString('pem')}\n${formatKey(privateKey)}`;
}

function generateKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
}

function formatKey(key: webcrypto.CryptoKey): string {
  return String(KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }));
}
