// Limits a job to a number of bytes per second, which may change while it runs. The bytes spent
// become a debt that is paid off over time, and spend() waits until it is paid. The time that a
// step itself took counts, but no credit carries over to the next step. So the limit holds over any
// period longer than two steps, and a job that is slower than its limit never sleeps.

import type { Clock, JobPace, Timer } from './host.ts';

export class JobPacer implements JobPace {
  readonly #clock: Clock;
  #bytesPerSecond = Number.POSITIVE_INFINITY;
  #debtBytes = 0;
  /** Time at which `#debtBytes` was last updated. */
  #atMs: number;
  #isCancelled = false;
  #sleep: Timer | undefined;
  #wake: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#atMs = clock.monotonicMs();
  }

  get isCancelled(): boolean {
    return this.#isCancelled;
  }

  setPace(bytesPerSecond: number): void {
    this.#payOff();
    this.#bytesPerSecond = Math.max(0, bytesPerSecond);
    this.#wakeUp();
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#wakeUp();
  }

  async spend(bytes: number): Promise<void> {
    this.#debtBytes += bytes;
    while (!this.#isCancelled) {
      this.#payOff();
      if (this.#debtBytes <= 0) return;
      await this.#sleepFor((this.#debtBytes / this.#bytesPerSecond) * 1000);
    }
  }

  #payOff(): void {
    const nowMs = this.#clock.monotonicMs();
    const paid = ((nowMs - this.#atMs) / 1000) * this.#bytesPerSecond;
    if (this.#bytesPerSecond === Number.POSITIVE_INFINITY) this.#debtBytes = 0;
    else this.#debtBytes = Math.max(0, this.#debtBytes - paid);
    this.#atMs = nowMs;
  }

  /**
   * Sleeps for `ms` milliseconds. `ms` is infinite while the job is paused; then only a new pace or
   * a cancellation ends the sleep.
   */
  #sleepFor(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
      if (Number.isFinite(ms)) this.#sleep = this.#clock.after(ms, () => this.#wakeUp());
    });
  }

  #wakeUp(): void {
    this.#sleep?.cancel();
    this.#sleep = undefined;
    this.#wake?.();
    this.#wake = undefined;
  }
}
