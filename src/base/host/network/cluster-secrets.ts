// Reads the file of cluster secrets, one per line. A node proves the first and accepts all, so that
// a secret can be rotated. The rotation retires the old secret when it leaves the first line. A
// file with only retired secrets is an outdated copy, which would cut the node off or undo that.

import { hash } from 'node:crypto';
import { utf16Form } from '../../utf16.ts';
import { readTlsFile, type TlsPath, tlsFileError } from './tls-files.ts';

export interface Secrets {
  readonly text: string;
  /** The secrets as HMAC keys. This node authenticates itself with the first key. */
  readonly all: readonly Buffer[];
  /** The fingerprints of the retired secrets. */
  readonly retired: readonly string[];
}

/** Keeps the fingerprints of the retired secrets across restarts. */
export interface RetiredSecrets {
  readonly atStart: readonly string[];
  /** Stores the fingerprints. Never rejects. */
  save(fingerprints: readonly string[]): Promise<void>;
}

/**
 * Minimum length of a secret: the output of `openssl rand -hex 16`. A shorter secret could be
 * brute-forced from a captured proof.
 */
const SECRET_LENGTH_MIN = 32;

const RETIRED_FIX =
  'Copy the file from another node. To return to the retired secret, rotate to it: ' +
  'docs/operating/tls.md';

/** Reads the file of secrets. Returns `known` if it is unchanged. Rejects with BAD_OPTION. */
export async function readSecrets(
  file: TlsPath,
  store: RetiredSecrets | undefined,
  known?: Secrets,
): Promise<Secrets> {
  const bytes = await readTlsFile(file);
  const text = new TextDecoder(utf16Form(bytes)).decode(bytes);
  if (text === known?.text) return known;
  const all = parseSecrets(text, file);
  const listed = all.map(computeFingerprint);
  const before = known?.retired ?? store?.atStart ?? [];
  if (listed.every((fingerprint) => before.includes(fingerprint))) {
    throw tlsFileError(file, 'has a secret that a rotation has retired', RETIRED_FIX);
  }
  const previous = known?.all.map(computeFingerprint) ?? [];
  // A first secret that is entirely new may be a mistake, which restoring the file must undo.
  const isRotation = previous.includes(listed[0] as string);
  const demoted = isRotation ? previous.slice(0, 1) : [];
  const retired = [...new Set([...before, ...demoted])].filter((each) => each !== listed[0]);
  if (retired.join() !== before.join()) await store?.save(retired);
  return { text, all, retired };
}

function parseSecrets(text: string, file: TlsPath): Buffer[] {
  const lines = text.split('\n').map((line) => line.trim());
  const secrets = lines.filter((line) => line !== '');
  const fix = `Generate one secret for all nodes: openssl rand -hex 32 > ${file.path}`;
  if (secrets.length === 0) throw tlsFileError(file, 'is empty', fix);
  if (secrets.some(({ length }) => length < SECRET_LENGTH_MIN)) {
    throw tlsFileError(file, `contains a secret shorter than ${SECRET_LENGTH_MIN} characters`, fix);
  }
  return secrets.map((secret) => Buffer.from(secret));
}

/** Hashes a secret with a prefix, because HMAC accepts the plain hash of a long key as that key. */
function computeFingerprint(secret: Buffer): string {
  return hash('sha256', Buffer.concat([Buffer.from('kvorum retired secret '), secret]));
}
