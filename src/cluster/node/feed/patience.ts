// How long one pass waits for the other members after a majority has responded. A member that is
// not awaited keeps its position, so its keys are read again later. A short wait therefore saves
// work, and a long pass has more to lose. All these waits together take about as long as the rest
// of the pass at most.

import { type Clock, waitAtMost } from '../../../base/host/host.ts';

/** The responses of healthy members arrive within about this time of each other. */
const SHORT_PASS_MS = 2;
/** Covers a garbage collection at the beginning of a pass that has several steps. */
const LONG_PASS_MS = 250;

export class Patience {
  /** Set once the pass is known to have several steps. */
  isLongPass = false;
  readonly #clock: Clock;
  readonly #beganMs: number;
  #waitedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#beganMs = clock.monotonicMs();
  }

  get leftMs(): number {
    const workedMs = this.#clock.monotonicMs() - this.#beganMs - this.#waitedMs;
    return (this.isLongPass ? LONG_PASS_MS : SHORT_PASS_MS) + workedMs - this.#waitedMs;
  }

  /** Waits for the responses until the patience is used up. */
  async waitFor(responses: Promise<unknown>): Promise<void> {
    const { leftMs } = this;
    if (leftMs <= 0) return;
    const fromMs = this.#clock.monotonicMs();
    await waitAtMost(this.#clock, leftMs, () => responses);
    this.#waitedMs += this.#clock.monotonicMs() - fromMs;
  }
}
