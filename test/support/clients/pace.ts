// Slows the clients of a load down while the test waits for something else, such as the start of a
// node. At full speed they would take most of the processor time, and so prolong the wait. The
// release suite always runs them at full speed.

import { setTimeout as sleep } from 'node:timers/promises';
import { isThorough } from '../inputs/test-repeats.ts';

/** The pauses are random, so that the requests of several clients are spread over time. */
const PAUSE_MS_MAX = 1_000;
/** Tests inject a fault right after they have waited for progress. It must meet the full load. */
const LINGER_MS = 200;

export class Pace {
  #waiterCount = 0;
  #fullSpeedUntilMs = 0;
  #wakeUp = Promise.withResolvers<void>();

  /** Runs the clients at full speed until shortly after they have made this progress. */
  async hurryUntil(progress: Promise<unknown>): Promise<void> {
    this.#waiterCount += 1;
    this.#wakeUp.resolve();
    this.#wakeUp = Promise.withResolvers();
    try {
      await progress;
    } finally {
      this.#waiterCount -= 1;
      this.#fullSpeedUntilMs = performance.now() + LINGER_MS;
    }
  }

  /** A client calls this method between its requests. */
  async pause(): Promise<void> {
    if (isThorough || this.#waiterCount > 0 || performance.now() < this.#fullSpeedUntilMs) return;
    await Promise.race([sleep(Math.random() * PAUSE_MS_MAX), this.#wakeUp.promise]);
  }
}
