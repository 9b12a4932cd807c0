// How much a script may use on the server's own thread, where all other clients wait for it.

import type { Clock } from '../../../host/host.ts';
import type { Limits } from '../../../lua/lua.ts';

/** Leaves room within 50 ms for the last operation, and for moving the script to a thread. */
export const INLINE_MS_MAX = 30;
/**
 * About as much as the time limit allows on a fast machine. It also stops a script where the clock
 * stands still during a run, as in the simulator.
 */
export const INLINE_WORK_MAX = 50_000_000;
const INLINE_BYTES_MAX = 32 * 1024 * 1024;

export class BudgetExceeded extends Error {
  constructor() {
    super('the script needs more time or memory than it may use on the main thread');
  }
}

/** Adds up all attempts of one script. Its methods throw BudgetExceeded. */
export class InlineBudget implements Limits {
  readonly memoryBytesMax = INLINE_BYTES_MAX;
  readonly #clock: Clock | undefined;
  #work = 0;
  #msLeft: number;
  #deadlineMs = 0;

  /** The time runs from the start. Without a clock, only work and memory are limited. */
  constructor(clock: Clock | undefined, msMax = INLINE_MS_MAX) {
    this.#clock = clock;
    this.#msLeft = msMax;
    this.resume();
  }

  /** The time for which a script waits is not counted, because other clients are served then. */
  pause(): void {
    this.#msLeft = this.#deadlineMs - this.#nowMs();
  }

  resume(): void {
    this.#deadlineMs = this.#nowMs() + this.#msLeft;
  }

  checkTime(): void {
    if (this.#nowMs() > this.#deadlineMs) throw new BudgetExceeded();
  }

  onWork(units: number): void {
    this.#work += units;
    if (this.#work > INLINE_WORK_MAX) throw new BudgetExceeded();
    this.checkTime();
  }

  onMemoryExhausted(): never {
    throw new BudgetExceeded();
  }

  #nowMs(): number {
    return this.#clock?.monotonicMs() ?? 0;
  }
}
