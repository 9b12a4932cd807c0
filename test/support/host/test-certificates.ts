// Generates test certificates with the openssl program, as an outside authority would.

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TlsPath } from '../../../src/base/host/network/tls-files.ts';

const NEW_KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'];

export interface Issued {
  /** Paths of the PEM files. */
  readonly cert: string;
  readonly key: string;
}

interface CertificateOptions {
  /** Subject alternative names in openssl syntax. Defaults to `DNS:localhost,IP:127.0.0.1`. */
  readonly hosts?: string;
  /** Number of days until the certificate expires; negative for an expired certificate. */
  readonly days?: number;
  /** Whether the certificate may sign other certificates. */
  readonly isAuthority?: boolean;
  /** Extended key usages in openssl syntax, such as `serverAuth`. By default there is no limit. */
  readonly usages?: string;
}

/**
 * A temporary directory with a certificate authority (CA) and the certificates that it has issued.
 */
export class TestAuthority {
  readonly folder: string;
  /** Path of the CA certificate. */
  readonly ca: string;
  #issued = 0;

  constructor() {
    this.folder = mkdtempSync(join(tmpdir(), 'kvorum-tls-'));
    this.ca = join(this.folder, 'ca.pem');
    const files = ['-keyout', join(this.folder, 'ca.key'), '-out', this.ca];
    openssl('req', '-x509', ...NEW_KEY, '-days', '3650', '-subj', '/CN=test authority', ...files);
  }

  /**
   * Issues a certificate. `signer` is an intermediate CA certificate; by default the root CA signs.
   */
  issue(name: string, options: CertificateOptions = {}, signer?: Issued): Issued {
    const { hosts = 'DNS:localhost,IP:127.0.0.1', days = 365, isAuthority = false } = options;
    const file = join(this.folder, `${name}-${this.#issued++}`);
    const [cert, key, request] = [`${file}.pem`, `${file}.key`, `${file}.csr`];
    const added = [
      ...['-addext', `subjectAltName=${hosts}`],
      ...(isAuthority ? ['-addext', 'basicConstraints=critical,CA:TRUE'] : []),
      ...(options.usages ? ['-addext', `extendedKeyUsage=${options.usages}`] : []),
    ];
    openssl('req', ...NEW_KEY, '-subj', `/CN=${name}`, ...added, '-keyout', key, '-out', request);
    const by = signer ?? { cert: this.ca, key: join(this.folder, 'ca.key') };
    const signed = ['-CA', by.cert, '-CAkey', by.key, '-copy_extensions', 'copy'];
    openssl('x509', '-req', '-in', request, ...signed, '-days', String(days), '-out', cert);
    return { cert, key };
  }

  remove(): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}

export function openssl(...args: readonly string[]): void {
  execFileSync('openssl', args, { stdio: ['ignore', 'ignore', 'pipe'] });
}

export function tlsPathOf(path: string, from = '--tls-cert'): TlsPath {
  return { path, from };
}
