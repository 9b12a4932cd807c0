// Finds the reasons why well-formed TLS files would not work for a node. `kvorum config check`
// reports them, and a running node refuses new files that have them.
//
// A defect does not prevent a start, because the node sees only its own files: other nodes and
// clients may trust further authorities, or verify nothing.

import type { X509Certificate } from 'node:crypto';
import { checkServerIdentity } from 'node:tls';
import { escapeControls } from '../../byte-text.ts';
import type { KvorumError } from '../../errors.ts';
import { verifyCertificate } from './certificate-trust.ts';
import { type Credentials, findUsageFault, type TlsPaths, tlsFileError } from './tls-files.ts';

export interface Defect {
  readonly kind: 'incomplete' | 'usage' | 'authority' | 'peer-host' | 'client-host';
  readonly error: KvorumError;
}

const AUTHORITY_FIX =
  'Use a certificate of that authority, as from kvorum init --renew, with its intermediate ' +
  'certificates. To change the authority, see docs/operating/tls.md.';
const HOST_FIX =
  "Use this node's own certificate, or issue one that has this address as a subjectAltName.";

export async function findDefects(credentials: Credentials, paths: TlsPaths): Promise<Defect[]> {
  const { incompleteFile, chain, certificate } = credentials;
  const findHostFault = (host: string | undefined) => {
    const mismatch = findHostMismatch(certificate, host);
    return mismatch === undefined ? undefined : tlsFileError(paths.cert, mismatch, HOST_FIX);
  };
  const candidates = [
    {
      kind: 'incomplete',
      error:
        incompleteFile &&
        tlsFileError(incompleteFile, 'ends within a PEM block', 'Copy the complete file again.'),
    },
    { kind: 'usage', error: findUsageFault(chain, 'serverAuth', paths.cert) },
    { kind: 'authority', error: await findAuthorityFault(credentials, paths) },
    { kind: 'peer-host', error: findHostFault(paths.peerHost) },
    { kind: 'client-host', error: findHostFault(paths.clientHost) },
  ] as const;
  return candidates.flatMap(({ kind, error }) => (error === undefined ? [] : { kind, error }));
}

/** Describes the certificate if a party that connects to `host` would reject its names. */
export function findHostMismatch(
  certificate: X509Certificate,
  host: string | undefined,
): string | undefined {
  if (host === undefined) return undefined;
  if (checkServerIdentity(host, certificate.toLegacyObject()) === undefined) return undefined;
  const names = escapeControls(certificate.subjectAltName ?? certificate.subject ?? 'no name');
  return `is for ${names}, not for the address ${host}`;
}

async function findAuthorityFault(
  credentials: Credentials,
  paths: TlsPaths,
): Promise<KvorumError | undefined> {
  if (credentials.ca === undefined) return undefined;
  const trust = await verifyCertificate(credentials, credentials.ca);
  if (trust.kind === 'trusted') return undefined;
  const why = `is rejected by the authority in ${paths.ca?.path}: ${trust.why}`;
  return tlsFileError(paths.cert, why, AUTHORITY_FIX);
}
