// Detects whether a key has changed between two reads, for WATCH and for programs that commit what
// they computed on another node.

import {
  descends,
  type GetOutcome,
  type Keyspace,
  type NoResponse,
  type VersionVector,
} from '../../../node/store.ts';

export type KnownOutcome = Exclude<GetOutcome, NoResponse>;

/** The state in which a read found a key. */
export interface KeyVersion {
  readonly key: Buffer;
  /** See versionOf(). */
  readonly version: string;
  readonly context: VersionVector;
}

/** A longer value cannot be a counter. */
const DIGITS_MAX = 40;

/**
 * Returns a string that identifies the values of a key by their dots. A counter may keep its dot
 * when another node's increments or expiry arrive, so these are part of the version too.
 */
export function versionOf(read: KnownOutcome): string {
  if (read.kind === 'missing') return '';
  const versions = read.values.map(({ dot, value, expiresAt }) => {
    const digits = value.length > DIGITS_MAX ? '' : value.toString('latin1');
    return `${dot.actor}:${dot.counter}:${expiresAt}:${digits}`;
  });
  return versions.join();
}

/**
 * Whether a key has the values that were read earlier. A merged value has the dot of only one of
 * its siblings, so in a keyspace with a merge function the contexts are compared instead.
 */
export function hasSameValues(keyspace: Keyspace, earlier: KeyVersion, read: KnownOutcome) {
  if (keyspace.merge === undefined) return versionOf(read) === earlier.version;
  if (read.kind === 'missing') return earlier.version === '';
  return descends(earlier.context, read.context);
}

/** Like hasSameValues(), but also notices a value that was created and deleted in between. */
export function isUntouched(keyspace: Keyspace, earlier: KeyVersion, read: KnownOutcome): boolean {
  if (!hasSameValues(keyspace, earlier, read)) return false;
  return read.kind === 'found' || descends(earlier.context, read.context);
}
