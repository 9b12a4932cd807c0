// Spreads long-running work over event-loop ticks. All tasks that use the same instance share a
// single time slice per tick, so a thousand large requests delay other clients no longer than one
// does. Paused tasks resume in FIFO order.
//
// Only time within one tick counts. A task is not charged for waiting on the disk or the network,
// and a short task on an idle node never waits.

import type { Clock } from '../base/host/host.ts';
import { SLICE_MS } from '../redis/commands/time-slices.ts';

export class SharedTimeSlice {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'atTickEnd'>;
  /** The time at which this tick's slice began; undefined if no task has run in this tick. */
  #startMs: number | undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs' | 'atTickEnd'>) {
    this.#clock = clock;
  }

  /**
   * Yields to the event loop if the time slice is used up. Call it between two steps of a task.
   * Returns a promise if the next step has to wait.
   */
  pause(): Promise<void> | undefined {
    if (this.#hasTime()) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #hasTime(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#startMs !== undefined) return nowMs - this.#startMs < SLICE_MS;
    this.#startMs = nowMs;
    this.#clock.atTickEnd(() => void this.#resume());
    return true;
  }

  async #resume(): Promise<void> {
    // If called from within its own callback, atTickEnd() would fire before sockets are polled
    // again.
    await undefined;
    this.#startMs = undefined;
    while (this.#waiting.length > 0 && this.#hasTime()) {
      this.#waiting.shift()?.();
      // Lets the resumed task run its step before the clock is read again.
      await undefined;
    }
  }
}
