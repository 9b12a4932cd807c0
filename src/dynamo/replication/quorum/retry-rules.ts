// Decides whether a forwarded request may go to another coordinator. The rules hold for single
// requests and for each request of a batch.
//
//   a read               is retried until it has a final outcome
//   a write              is retried only if it certainly did not run, because a second coordinator
//                        would give it a second dot; otherwise its outcome is indeterminate
//   a delete or expiry   is also retried if it may have run, on the condition that nothing has
//                        been written since (docs/reference/edge-cases.md)
//   a derived write      leaves the first live primary only if that node cannot write at all, never
//                        because it is busy or late: two nodes could then grant one lock

import type { ErrorCode } from '../../../base/errors.ts';
import { needsRead } from '../../objects/change.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { RemoteWriteOutcome } from '../../protocol/messages/messages.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import type { GetOutcome, WriteRequest } from '../../protocol/request.ts';

/** Errors that mean that the request itself is invalid, so every other node would reject it too. */
const REQUEST_ERRORS: readonly ErrorCode[] = [
  'BAD_CONTEXT',
  'BAD_OPTION',
  'LEVEL_IMPOSSIBLE',
  'MERGE_FAILED',
  'NO_SUCH_KEYSPACE',
  'STALE_WRITE',
  'TOO_MANY_SIBLINGS',
  'VALUE_TOO_LARGE',
];
/** The errors with which a coordinator rejects a batch before it runs the first request. */
const EARLY_BATCH_ERRORS: readonly ErrorCode[] = [
  'LATE_WRITE',
  'NOT_ENOUGH_REPLICAS',
  'OVERLOADED',
];

export function isRequestError(code: ErrorCode): boolean {
  return REQUEST_ERRORS.includes(code);
}

/**
 * Whether an outcome ends its request. A missing quorum does not, because a node that has just
 * started may not see its peers yet.
 */
export function isFinal({ kind }: GetOutcome | RemoteWriteOutcome): boolean {
  return kind !== 'no-answer' && kind !== 'not-applied';
}

/** Whether the writes of a message may have run, although its response has no outcomes. */
export function mayHaveRun(response: PeerResponse, message: 'single' | 'batch'): boolean {
  if (response.kind === 'lost') return response.wasSent;
  if (response.kind !== 'refused') return true;
  return message === 'batch' && !EARLY_BATCH_ERRORS.includes(response.code);
}

/**
 * Whether two attempts leave the same state as one. A repeated put would leave two siblings, and so
 * would a repeated expiry in a keyspace that keeps siblings. Two tombstones are equivalent to one.
 */
export function mayRepeat(
  { conflictRule }: Keyspace,
  { change, returnPrevious }: WriteRequest,
): boolean {
  if (returnPrevious) return false;
  return change.kind === 'delete' || (change.kind === 'expire' && conflictRule === 'latest');
}

export interface Attempt {
  readonly response: PeerResponse;
  /** Whether the write has used up its timeout. */
  readonly isLate: boolean;
  /** Whether the member still seems alive. */
  readonly isAlive: boolean;
}

/** Whether a write that certainly did not run may go to the next primary. */
export function mayTryNext(request: WriteRequest, { response, isLate, isAlive }: Attempt): boolean {
  if (response.kind === 'lost' && isLate) return false;
  if (!needsRead(request)) return true;
  if (response.kind === 'lost') return !isAlive;
  // An overloaded node still executes the writes that it has accepted.
  if (response.kind === 'refused') return response.code !== 'OVERLOADED';
  // A node that has used up the timeout is busy rather than down.
  return !isLate;
}
