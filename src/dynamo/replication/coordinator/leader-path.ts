// What the coordinator needs from the replicated log (leader/replicated-log.ts). The Dynamo design
// has no leaders, so this interface is its only connection to them. In return, the log lets the
// coordinator store the direct writes of active-active keyspaces.

import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type {
  Failure,
  GetOutcome,
  GetRequest,
  IssuedWrite,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../../protocol/request.ts';
import type { DirectCopy } from '../replica/direct-copy.ts';

/** How a single-key request runs. */
export interface Routing<Outcome> {
  readonly slot: Slot;
  /** How long the client has already waited. */
  readonly lateMs?: number | undefined;
  /** Runs the request without the log. Undefined if it must fail while there is no majority. */
  readonly direct?: (() => MaybePromise<Outcome>) | undefined;
  /** See ProposalRequest.directKey. */
  readonly directKey?: Buffer | undefined;
}

export interface LeaderPath {
  /** Reads a key on its leader. */
  get(request: GetRequest, at: Pick<SlotAt, 'slot'>): Promise<GetOutcome>;
  /** Writes a key on its leader. */
  write(request: IssuedWrite, routing: Routing<WriteOutcome>): Promise<WriteOutcome>;
  /** Like write(), but reports to a callback. */
  proposeWrite(
    request: IssuedWrite,
    routing: Routing<WriteOutcome>,
    onOutcome: (outcome: WriteOutcome | Failure) => void,
  ): void;
  /** Whether enough members seem alive to log the write. */
  isAvailableFor(request: IssuedWrite, slot: Slot): boolean;
}

/** A batch of direct writes of one key (direct-updates.ts). */
export interface DirectUpdate extends Pick<WriteRequest, 'w'> {
  readonly at: KeyAt;
  /** The data center of the clients. */
  readonly home: string;
  /** The monotonic time after which no client waits. */
  readonly deadlineMs: number;
  /** The size of the commands. */
  readonly bytes: number;
  /** Called under the key lock. Only its last call counts. */
  readonly change: (copy: DirectCopy) => void;
}

/**
 * `refused`: another primary must run the update. `late`: too few replicas have responded. In both
 * cases, nothing was changed. `indeterminate`: fewer than W replicas have the new object.
 */
export type DirectOutcome =
  | { readonly kind: 'stored'; readonly receipt: WriteReceipt }
  | { readonly kind: 'unchanged' | 'refused' | 'late' | 'indeterminate' };

/** Rejects with LEVEL_IMPOSSIBLE or the errors of a disk, and has then stored nothing. */
export type UpdateDirectly = (update: DirectUpdate) => Promise<DirectOutcome>;
