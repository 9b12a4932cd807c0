// The maximum of recent samples, in constant memory. A sample counts in its period and in the next.

export class RecentMaximum {
  readonly #periodMs: number;
  #period = 0;
  #current = 0;
  #previous = 0;

  constructor(periodMs: number) {
    this.#periodMs = periodMs;
  }

  add(sample: number, nowMs: number): void {
    this.#advance(nowMs);
    this.#current = Math.max(this.#current, sample);
  }

  /** Returns 0 if there is no recent sample. */
  get(nowMs: number): number {
    this.#advance(nowMs);
    return Math.max(this.#current, this.#previous);
  }

  #advance(nowMs: number): void {
    const period = Math.floor(nowMs / this.#periodMs);
    if (period === this.#period) return;
    this.#previous = period === this.#period + 1 ? this.#current : 0;
    this.#current = 0;
    this.#period = period;
  }
}
