// Decides when a primary begins the batches of its keys. The batches that begin together share
// their messages and syncs, whose fixed cost exceeds the work for ten small commands. So, like a
// busy leader (pacing/pacer.ts), a busy primary lets further batches wait until the running batches
// have ended, and then begins them together as a _wave_.
//
// No guarantee depends on this file, and a lone client never waits.

import type { Clock, Timer } from '../../../base/host/host.ts';
import { WAVE_MS_MAX } from '../pacing/pacer.ts';

/** A primary counts as busy while this many batches are running. */
const BUSY_BATCH_COUNT = 4;

/** The running batches that further batches may wait for. */
export interface DirectWave {
  runningCount: number;
}

export class DirectWaves {
  readonly #clock: Clock;
  #current: DirectWave = { runningCount: 0 };
  /** Whether the current wave has begun in this tick, so that further batches may join it. */
  #isOpen = false;
  #next: PromiseWithResolvers<DirectWave> | undefined;
  #waitingCount = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the wave of a batch when that may begin. The caller must pass it to leave(). */
  join(): DirectWave | Promise<DirectWave> {
    const current = this.#current;
    if (current.runningCount === 0) this.#open();
    const isBusy = this.#next !== undefined || current.runningCount >= BUSY_BATCH_COUNT;
    if (this.#isOpen || !isBusy) {
      current.runningCount += 1;
      return current;
    }
    this.#waitingCount += 1;
    this.#timer ??= this.#clock.after(WAVE_MS_MAX, () => this.#beginNext());
    return (this.#next ??= Promise.withResolvers()).promise;
  }

  leave(wave: DirectWave): void {
    wave.runningCount -= 1;
    if (wave === this.#current && wave.runningCount === 0) this.#beginNext();
  }

  /** A batch that has outlasted its wave, for example for a slow disk, holds up no later wave. */
  #beginNext(): void {
    const next = this.#next;
    if (next === undefined) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#next = undefined;
    this.#current = { runningCount: this.#waitingCount };
    this.#waitingCount = 0;
    this.#open();
    next.resolve(this.#current);
  }

  #open(): void {
    if (!this.#isOpen) this.#clock.atTickEnd(this.#close);
    this.#isOpen = true;
  }

  readonly #close = (): void => {
    this.#isOpen = false;
  };
}
