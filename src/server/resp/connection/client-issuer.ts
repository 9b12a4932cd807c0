// The client of a connection, as the guard for abandoned writes sees it (protocol/write-guard.ts).

import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import {
  type ConnectionEnd,
  findCutoff,
  findOpenCutoff,
  type LocalIssuer,
  type Moment,
} from '../../../dynamo/protocol/write-guard.ts';

/** Input that is read this long after a resumption has not waited through the pause. */
const BACKLOG_MS = 1_000;

export class ClientIssuer implements LocalIssuer {
  readonly kind = 'client';
  cutoff: HybridTime | undefined;
  /** The monotonic time at which the connection was last held up by a long pause. */
  #heldMs = 0;

  /** Called when the node holds the input back, because it is resuming. */
  noteResumption(moment: Moment, nowMs: number): void {
    const cutoff = findOpenCutoff(moment);
    if (cutoff === undefined) return;
    this.cutoff ??= cutoff;
    this.#heldMs = nowMs;
  }

  /** Lifts the cutoff of an open connection if its new input has not waited through the pause. */
  noteInput(isIdle: boolean, nowMs: number): void {
    if (isIdle || nowMs - this.#heldMs > BACKLOG_MS) this.cutoff = undefined;
  }

  noteEnd(end: ConnectionEnd): void {
    // Once writes have been backdated, an earlier cutoff would make them count as newer.
    const mayHaveBackdated = this.cutoff !== undefined && end.pausedMs === undefined;
    if (!mayHaveBackdated) this.cutoff = findCutoff(end);
  }
}
