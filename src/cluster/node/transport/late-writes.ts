// Detects a forwarded write that was delayed in transit, or here while this process was paused. Its
// client may have given up, and applying it would overwrite newer writes. The sender repeats a
// rejected write if its client still waits.
//
// The sender states the time by the monotonic clock of this node, which it has read before
// (protocol/leader-clocks.ts), so a step of a wall clock is never taken for delay.

import type { Clock } from '../../../base/host/host.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import type { Reply, Request, Sent } from '../../../dynamo/protocol/messages/messages.ts';
import { createPeerIssuer } from '../../../dynamo/protocol/write-guard.ts';
import type { Replica } from '../../../dynamo/replication/replica/replica.ts';

/** After a restart, the clock that other nodes read differs by a random multiple of this step. */
const CLOCK_STEP_MS = 100_000;

export interface LateWritesDependencies {
  readonly clock: Clock;
  /** The request timeout in milliseconds, after which the sender of a write has given up. */
  readonly requestMs: number;
  readonly replica: Pick<Replica, 'guard'>;
}

export interface Arrival {
  /** The age of the write. Meaningless if its sender read the clock before this node restarted. */
  readonly lateMs: number;
  /** The rejection to send if the write must not run. */
  readonly refusal?: Reply;
}

export class LateWrites {
  readonly #dependencies: LateWritesDependencies;
  readonly #clockStartMs: number;

  /** `startNumber` is a random 32-bit number, generated at each start of the node. */
  constructor(dependencies: LateWritesDependencies, startNumber: number) {
    this.#dependencies = dependencies;
    this.#clockStartMs = (1 + startNumber) * CLOCK_STEP_MS;
  }

  /** Returns the clock value that other nodes read. */
  clockMs(): number {
    return this.#clockStartMs + this.#dependencies.clock.monotonicMs();
  }

  /**
   * Decides whether a write that has just arrived may still run. The rejection carries this node's
   * clock, because the sender may have read the clock before this node restarted.
   */
  judge(request: Request & Sent): Arrival {
    const nowMs = this.clockMs();
    const lateMs = nowMs - request.sentMs;
    const isInTime = lateMs >= 0 && lateMs <= this.#dependencies.requestMs;
    if (isInTime && !this.#mustWait(request, lateMs)) return { lateMs };
    return { lateMs, refusal: { kind: 'clock', ms: Math.floor(nowMs) } };
  }

  /** Log commands are judged one by one, in leader/execution/batch-admission.ts. */
  #mustWait(request: Request & Sent, lateMs: number): boolean {
    if (request.kind !== 'coordinate-write' && request.kind !== 'coordinate-many') return false;
    // The sender may have been paused too. It repeats the writes of a batch with a new time.
    const isBatch = request.kind === 'coordinate-many';
    const delayMs = isBatch ? lateMs - transferMs(request.items.length) : 0;
    const issuer = createPeerIssuer(request.sentMs - this.#clockStartMs);
    return this.#dependencies.replica.guard.mustWait(issuer, delayMs);
  }
}
