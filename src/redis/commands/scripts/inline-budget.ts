// The time, work and memory limits for a script on the main thread, where it blocks all other
// clients.

import type { Clock } from '../../../base/host/host.ts';
import { SLICE_MS } from '../../../base/host/time-slices.ts';
import type { Limits, Prototype } from '../../../parts/lua/lua.ts';
import type { CompiledScripts, ScriptSource } from './script-engine.ts';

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
/** A script that runs out of time with less work has probably been paused by the machine. */
const RENEWAL_WORK_MAX = INLINE_WORK_MAX / 10;
const RENEWALS_MAX = 2;
const UNITS_PER_MS = 1_000_000;
/**
 * The memory limit of a script on the main thread. It also bounds the work that cannot be
 * interrupted: copying one string, and collecting garbage.
 */
const INLINE_BYTES_MAX = 16 * 1024 * 1024;
/**
 * A script of this size compiles in a few milliseconds, but takes longer than the time limit in a
 * process that has just started. The largest script of BullMQ has 40 KB.
 */
const UNTIMED_SOURCE_BYTES_MAX = 64 * 1024;

export class BudgetExceeded extends Error {
  constructor() {
    super('the script needs more time or memory than it may use on the main thread');
  }
}

/** Tracks the resources used by all attempts of one script. Its methods throw BudgetExceeded. */
export class InlineBudget implements Limits {
  readonly memoryBytesMax = INLINE_BYTES_MAX;
  readonly #clock: Clock;
  #work = 0;
  #renewalCount = 0;
  #msLeft = INLINE_MS_MAX;
  #deadlineMs = 0;

  /** Creates the budget and starts its timer immediately. */
  constructor(clock: Clock) {
    this.#clock = clock;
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

  /** Returns the compiled script or its syntax error. Only a large script is charged for that. */
  compile(compiled: CompiledScripts, source: ScriptSource): Prototype | string {
    const known = compiled.find(source);
    if (known !== undefined) return known;
    if (source.text.length > UNTIMED_SOURCE_BYTES_MAX) return compiled.compile(source, this);
    const work = this.#work;
    this.pause();
    this.#deadlineMs = Number.POSITIVE_INFINITY;
    try {
      return compiled.compile(source, this);
    } finally {
      this.#work = work;
      this.resume();
    }
  }

  /**
   * Grants the whole time again, for a later tick, if the script has done little work. A pause of
   * the process then does not send a short script to a worker thread, which is expensive to start.
   */
  renew(): boolean {
    if (this.#work > RENEWAL_WORK_MAX || this.#renewalCount === RENEWALS_MAX) return false;
    this.#renewalCount++;
    this.#msLeft = INLINE_MS_MAX;
    return true;
  }

  /** Whether the script has had its share of this tick, and should be suspended if it can be. */
  get isSliceOver(): boolean {
    const usedMs = INLINE_MS_MAX - (this.#deadlineMs - this.#nowMs());
    return usedMs >= SLICE_MS || this.#work >= SLICE_MS * UNITS_PER_MS;
  }

  /** Grants the whole budget again, because the script continues in a later tick. */
  reset(): void {
    this.#work = 0;
    this.#msLeft = INLINE_MS_MAX;
  }

  checkTime(upcomingMs = 0): void {
    if (this.#nowMs() + upcomingMs > this.#deadlineMs) throw new BudgetExceeded();
  }

  onWork(units: number): void {
    this.#work += units;
    if (this.#work > INLINE_WORK_MAX) throw new BudgetExceeded();
    // Work is reported before it is done, so a long operation does not start near the deadline.
    this.checkTime(units / UNITS_PER_MS);
  }

  onMemoryExhausted(): never {
    throw new BudgetExceeded();
  }

  #nowMs(): number {
    return this.#clock.monotonicMs();
  }
}
