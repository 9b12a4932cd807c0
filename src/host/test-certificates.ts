// Certificates for tests, made with the program openssl as docs/operating/tls.md shows.

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TlsPath } from './tls-files.ts';

const NEW_KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'];

export interface Issued {
  /** PEM files. */
  readonly cert: string;
  readonly key: string;
}

interface Wanted {
  /** As openssl takes them; by default this machine: `DNS:localhost,IP:127.0.0.1`. */
  readonly hosts?: string;
  /** Until its end; less than 0 if it has ended. */
  readonly days?: number;
  /** Whether it may sign others. */
  readonly isAuthority?: boolean;
}

/** A folder with an authority and what it has signed. */
export class TestAuthority {
  readonly folder: string;
  /** The certificate of the authority. */
  readonly ca: string;
  #issued = 0;

  constructor() {
    this.folder = mkdtempSync(join(tmpdir(), 'kvorum-tls-'));
    this.ca = join(this.folder, 'ca.pem');
    const files = ['-keyout', join(this.folder, 'ca.key'), '-out', this.ca];
    openssl('req', '-x509', ...NEW_KEY, '-days', '3650', '-subj', '/CN=test authority', ...files);
  }

  /** `signer` is a certificate of this authority that may sign; by default the authority's own. */
  issue(name: string, wanted: Wanted = {}, signer?: Issued): Issued {
    const { hosts = 'DNS:localhost,IP:127.0.0.1', days = 365, isAuthority = false } = wanted;
    const file = join(this.folder, `${name}-${this.#issued++}`);
    const [cert, key, request] = [`${file}.pem`, `${file}.key`, `${file}.csr`];
    const added = [
      ...['-addext', `subjectAltName=${hosts}`],
      ...(isAuthority ? ['-addext', 'basicConstraints=critical,CA:TRUE'] : []),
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

export function placeOf(path: string, from = '--tls-cert'): TlsPath {
  return { path, from };
}
