// The time, work and memory limits for a script on the main thread, where it blocks all other
// clients.

import type { Clock } from '../../../host/host.ts';
import type { Limits } from '../../../lua/lua.ts';

/**
 * This time limit leaves room within 50 ms for the last operation and for moving the script to a
 * worker thread.
 */
export const INLINE_MS_MAX = 30;
/**
 * Maximum units of work, about what a fast machine does within the time limit. This limit also
 * stops a script if the clock does not advance during a run, as in the simulator.
 */
export const INLINE_WORK_MAX = 50_000_000;
const INLINE_BYTES_MAX = 32 * 1024 * 1024;

export class BudgetExceeded extends Error {
  constructor() {
    super('the script needs more time or memory than it may use on the main thread');
  }
}

/** Tracks the resources used by all attempts of one script. Its methods throw BudgetExceeded. */
export class InlineBudget implements Limits {
  readonly memoryBytesMax = INLINE_BYTES_MAX;
  readonly #clock: Clock | undefined;
  #work = 0;
  #msLeft: number;
  #deadlineMs = 0;

  /** The timer starts immediately. Without a clock, only work and memory are limited. */
  constructor(clock: Clock | undefined, msMax = INLINE_MS_MAX) {
    this.#clock = clock;
    this.#msLeft = msMax;
    this.resume();
  }

  /**
   * Pauses the timer. The time that a script spends waiting is not counted, because other clients
   * are served meanwhile.
   */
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
