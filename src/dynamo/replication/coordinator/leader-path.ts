// What the coordinator needs from the replicated log (leader/replicated-log.ts). The Dynamo design
// has no leaders, so this interface is its only connection to them.

import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import type {
  Failure,
  GetOutcome,
  GetRequest,
  IssuedWrite,
  WriteOutcome,
} from '../../protocol/request.ts';

/** How a single-key request runs. */
export interface Routing<Outcome> {
  readonly slot: Slot;
  /** How long the client has already waited. */
  readonly lateMs?: number | undefined;
  /** Runs the request without the log. Undefined if it must fail while there is no majority. */
  readonly direct?: (() => MaybePromise<Outcome>) | undefined;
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
