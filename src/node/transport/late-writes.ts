// Detects a forwarded write that was delayed in transit, or here while this process was paused. Its
// client was told long ago that it failed, and applying it would overwrite newer writes.
//
// The sender states the time by the monotonic clock of this node, which it has read before
// (replication/quorum/leader-clocks.ts), so a step of a wall clock is never taken for delay.

import type { Clock } from '../../host/host.ts';
import type { Reply, Sent } from '../../protocol/messages/messages.ts';

/** After a restart, the clock that other nodes read differs by a random multiple of this step. */
const CLOCK_STEP_MS = 100_000;

export interface LateWritesDependencies {
  readonly clock: Clock;
  /** The request timeout in milliseconds, after which the sender of a write has given up. */
  readonly requestMs: number;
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
  judge({ sentMs }: Sent): Arrival {
    const nowMs = this.clockMs();
    const lateMs = nowMs - sentMs;
    if (lateMs >= 0 && lateMs <= this.#dependencies.requestMs) return { lateMs };
    return { lateMs, refusal: { kind: 'clock', ms: Math.floor(nowMs) } };
  }
}
