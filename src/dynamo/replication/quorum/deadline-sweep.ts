// Enforces the deadlines of writes that wait only for the local disk, because a hung disk neither
// succeeds nor fails. One timer serves all writes: a timer per write would cost more than the write
// itself, which usually takes a fraction of a millisecond.

import type { Clock } from '../../../base/host/host.ts';

export interface PendingWrite {
  readonly deadlineMs: number;
  readonly giveUp: () => void;
}

/**
 * Interval between deadline checks. The interval is precise enough because deadlines are seconds
 * away.
 */
const SWEEP_INTERVAL_MS = 20;

export class DeadlineSweep {
  readonly #clock: Clock;
  #waiting = new Set<PendingWrite>();
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `waiting.giveUp` after its deadline, unless the write is removed with delete() first. */
  add(waiting: PendingWrite): void {
    this.#waiting.add(waiting);
    if (!this.#isSweeping) this.#sweepLater();
  }

  delete(waiting: PendingWrite): void {
    this.#waiting.delete(waiting);
  }

  #sweepLater(): void {
    this.#isSweeping = true;
    this.#clock.after(SWEEP_INTERVAL_MS, () => {
      this.#sweep();
      this.#isSweeping = false;
      if (this.#waiting.size > 0) this.#sweepLater();
    });
  }

  #sweep(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const waiting of this.#waiting) {
      if (waiting.deadlineMs > nowMs) continue;
      this.#waiting.delete(waiting);
      waiting.giveUp();
    }
    // V8 links each discarded storage of a set to the next. Once the first is in the old
    // generation, all later members survive until a full collection. A new set ends that chain.
    this.#waiting = new Set(this.#waiting);
  }
}
