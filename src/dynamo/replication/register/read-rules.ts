// The rule by which a copy is confirmed. Every read takes a copy, and has R primaries vouch for its
// version. An acknowledged write is on W of the N primaries, so with R + W > N one of the R has it.
// If their versions are equal, the copy therefore misses no such write. With v2 on n1 and n2:
//
//   n1 has v2, n2 has v2    confirmed: the client gets the copy
//   n3 has v1, n2 has v2    not confirmed: a quorum read merges the copies (quorum-reader.ts)
//
// Two equal versions also prove that a peer has accepted the put (put-rules.ts), so such a read
// never waits for a tentative copy.

import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { type QuorumRequirement, totalOf } from '../../protocol/quorum-requirement.ts';

/** Whether a read meets every majority. Any other read may be stale, and follows no rule here. */
export function isMajorityRead({ n }: Pick<Keyspace, 'n'>, need: QuorumRequirement): boolean {
  return totalOf(need) + majority(n) > n;
}

/** What a replica knows about its copy of a key. */
export interface CopyState {
  /** Whether the disk has everything that it has acknowledged: it is neither new nor restored. */
  readonly isTrusted: boolean;
  /** Whether a logged write of the key is not applied yet (replica/key-marks.ts). */
  readonly isMarked: boolean;
  /** Whether the value has expired, but the leader may still extend it (expiry-rules.ts). */
  readonly isExpiryUndecided: boolean;
}

/**
 * Whether a primary may confirm the version of its copy at once: it has lost no data, and no write
 * or extension of the key's life is on its way through the replicated log.
 */
export function mayVouch({ isExpiryUndecided, isMarked, isTrusted }: CopyState): boolean {
  return isTrusted && !isMarked && !isExpiryUndecided;
}
