// What a node may do with a key while it reaches too few of its primaries. It cannot tell dead
// primaries from primaries that go on with a leader on the other side of a split.
//
// Only that leader's log keeps two nodes from deciding on the same old value. A read quorum does
// not, because two nodes may both read before either writes. So where R is a majority, only writes
// that merge with the writes of the leader run without the log.
//
// In an active-active keyspace, such writes never use the log, and all other writes always do. A
// value that the log has written may be a lock, so only the log deletes it or changes its expiry.

import type { EditName } from '../../../parts/datatypes/strings/edit.ts';
import { isLive, latestOf } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { needsLog } from '../../crdt/active-write.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { WriteRequest } from '../../protocol/request.ts';

const MERGING_EDITS: readonly EditName[] = ['add', 'add-float', 'expiry'];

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

/** Whether the write merges with those of other data centers in an active-active keyspace. */
function mergesAcrossDataCenters(request: WriteRequest): boolean {
  const { change, condition, replacesAnyType, returnPrevious } = request;
  if (condition !== undefined) return false;
  if (change.kind === 'edit') return MERGING_EDITS.includes(change.name);
  // A client that takes the value which it replaces or deletes expects nobody else to get it.
  return !returnPrevious || replacesAnyType === true;
}

/** Returns the ProposalRequest.directKey of a write. */
export function findDirectKey(keyspace: Keyspace, request: WriteRequest): Buffer | undefined {
  return keyspace.isActiveActive && mergesAcrossDataCenters(request) ? request.key : undefined;
}

/** Whether a primary may apply the write to its copy of a key in an active-active keyspace. */
export function mayWriteDirectly(request: WriteRequest, copy: StoredObject, nowMs: number) {
  if (!mergesAcrossDataCenters(request)) return false;
  const latest = latestOf(copy);
  if (latest === undefined || !isLive(latest, nowMs) || !needsLog(latest)) return true;
  const { change } = request;
  if (change.kind === 'put') return !change.isCollection;
  // An increment cannot read the pages of a long string.
  return change.kind === 'edit' && change.name !== 'expiry' && !latest.isCollection;
}

/** Returns how many live primaries a direct write needs, or `log` if it must not be direct. */
export function requiredPrimaries(
  keyspace: Keyspace,
  request: WriteRequest,
  aliveCount: number,
): number | 'log' {
  if (keyspace.isActiveActive) return 'log';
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
