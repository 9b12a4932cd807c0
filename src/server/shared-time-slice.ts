// Divides long work among the turns of the event loop. All tasks that use one instance share a
// single slice of each turn, so a thousand large requests delay other clients no longer than one
// does. Tasks that had to wait continue in the order in which they began to wait.
//
// Only time within one turn counts. A task that waits for the disk or the network is not charged
// for it, and a short task on a calm node never waits.

import type { Clock } from '../host/host.ts';
import { SLICE_MS } from './resp/session/time-slices.ts';

export class SharedTimeSlice {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'atTurnEnd'>;
  /** When the slice of this turn began; undefined if no task has worked in this turn. */
  #startMs: number | undefined;
  readonly #waiting: (() => void)[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs' | 'atTurnEnd'>) {
    this.#clock = clock;
  }

  /** Call it between two steps of a task. Returns a promise if the next step has to wait. */
  pause(): Promise<void> | undefined {
    if (this.#hasTime()) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #hasTime(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#startMs !== undefined) return nowMs - this.#startMs < SLICE_MS;
    this.#startMs = nowMs;
    this.#clock.atTurnEnd(() => void this.#resume());
    return true;
  }

  async #resume(): Promise<void> {
    // Within its own callback, atTurnEnd() would call back before the sockets are read again.
    await undefined;
    this.#startMs = undefined;
    while (this.#waiting.length > 0 && this.#hasTime()) {
      this.#waiting.shift()?.();
      // Lets the task take its step before the time is read again.
      await undefined;
    }
  }
}
