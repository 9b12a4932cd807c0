// Limits how much background work is in flight. The window grows by one after each task that
// succeeds quickly and is halved after one that is slow or fails: additive increase, multiplicative
// decrease (Chiu and Jain: "Analysis of the Increase and Decrease Algorithms", 1989). That
// protects slow links and peers. The node's own time is paced by admission/background-budget.ts.

export interface WindowSizes {
  readonly atStart: number;
  readonly max: number;
  /** Minimum window size. Defaults to 1. */
  readonly min?: number;
}

/** Default window sizes, for tasks that handle one key each. */
const DEFAULT_SIZES: WindowSizes = { atStart: 4, max: 64 };

export class PacedWindow {
  readonly #max: number;
  readonly #min: number;
  #size: number;
  #inFlight = 0;
  #isClosed = false;
  /** Callbacks that wake the callers of begin() and drained() when a task finishes. */
  readonly #waiting: (() => void)[] = [];

  constructor({ atStart, max, min = 1 } = DEFAULT_SIZES) {
    this.#min = min;
    this.#size = atStart;
    this.#max = max;
  }

  /** Whether the window is closed: new tasks are dropped, and drained() does not wait. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Starts `work`, which must never reject, once there is room. Resolves when it has started. */
  async begin(work: () => Promise<unknown>): Promise<void> {
    while (this.#inFlight >= this.#size && !this.#isClosed) await this.#taskEnd();
    if (this.#isClosed) return;
    this.#inFlight += 1;
    work().finally(() => {
      this.#inFlight -= 1;
      this.#wake();
    });
  }

  /** Resolves when no task is in flight. */
  async drained(): Promise<void> {
    while (this.#inFlight > 0 && !this.#isClosed) await this.#taskEnd();
  }

  /** Resizes the window after a task; `isFast` is false if it was slow or failed. */
  adapt(isFast: boolean): void {
    this.#size = isFast
      ? Math.min(this.#max, this.#size + 1)
      : Math.max(this.#min, this.#size >>> 1);
  }

  /** Releases all waiting callers. No further task is started. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  #taskEnd(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
