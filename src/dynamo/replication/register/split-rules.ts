// What a node may do with a key while it reaches too few of its primaries. It cannot tell dead
// primaries from primaries that go on with a leader on the other side of a split.
//
// Only that leader's log keeps two nodes from deciding on the same old value. A read quorum does
// not, because two nodes may both read before either writes. So where R is a majority, only writes
// that merge with the writes of the leader run without the log.

import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { WriteRequest } from '../../protocol/request.ts';

type ReadSettings = Pick<Keyspace, 'n' | 'r'>;

/** Whether at most one side of a split can read from R primaries. */
export function readsMajority({ n, r }: ReadSettings): boolean {
  if (r === 1 || r === 'one' || r === 'local-quorum') return false;
  return typeof r !== 'number' || r >= majority(n);
}

/** Whether both sides of a split may accept the write: SET, DEL, INCR, EXPIRE and the like. */
function isMergeable({ conflictRule }: Keyspace, request: WriteRequest): boolean {
  const { change, condition, replacesAnyType, returnPrevious } = request;
  // A put with a context leaves the values of the other side as its siblings.
  const keepsOthers =
    condition === 'unchanged' && change.kind === 'put' && conflictRule !== 'latest';
  if (condition !== undefined && !keepsOthers) return false;
  // With `replacesAnyType`, the previous value only decides about a keyspace notification.
  if (returnPrevious && !replacesAnyType) return false;
  if (change.kind === 'edit') return change.name === 'add' || change.name === 'expiry';
  return change.kind !== 'put' || change.expiresAt !== 'keep';
}

/** Returns how many live primaries a direct write needs, or `log` if it must not be direct. */
export function requiredPrimaries(
  keyspace: Keyspace,
  request: WriteRequest,
  aliveCount: number,
): number | 'log' {
  if (isMergeable(keyspace, request)) return 1;
  const { n, r, w } = keyspace;
  if (!readsMajority(keyspace)) return typeof r === 'number' ? r : 1;
  // No leader writes while W needs a fallback, so the majority side goes on without the log.
  const copies = w === 'all' ? n : w;
  if (typeof copies === 'number' && aliveCount < copies) return majority(n);
  return 'log';
}

export interface FallbackCopy {
  /** The number of the key's primaries. */
  readonly n: number;
  /** Whether the fallback reaches R primaries, which may have acknowledged writes without it. */
  readonly reachesPrimaries: boolean;
}

/**
 * Whether the copy of a fallback counts for a read that needs `needed` responses, and has those of
 * `primaries` primaries. It does on the minority side of a split, but it completes no majority for
 * a reader that has merely regained its link to the fallback before its links to the primaries.
 */
export function countsFallback(
  { n, reachesPrimaries }: FallbackCopy,
  { needed, primaries }: { readonly needed: number; readonly primaries: number },
): boolean {
  return !reachesPrimaries || needed < majority(n) || primaries >= majority(n);
}
