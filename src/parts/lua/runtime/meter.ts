// Counts the work and the memory of the running script.
//
// Everything whose cost a script controls calls spend() or allocate() before it does the work, so
// the host is consulted at short intervals, also in the middle of a library function.
//
// JavaScript does not report when it frees an object. So allocations are only added up, and when
// their sum reaches the limit, the reachable values are measured (heap.ts). Garbage therefore costs
// time, as it does with a real collector, but never counts against the limit.

import { LuaError } from './lua-error.ts';

export interface Limits {
  readonly memoryBytesMax: number;
  /**
   * Called after about every 20,000 units of work; a unit takes about a nanosecond. It may throw to
   * stop the script, which cannot catch the exception.
   */
  onWork(units: number): void;
  /** Called before the script gets the error "not enough memory". It may throw, like onWork(). */
  onMemoryExhausted?(): void;
}

/** The approximate sizes of objects in V8. */
export const OBJECT_BYTES = {
  string: 24,
  table: 160,
  arrayItem: 16,
  hashEntry: 56,
  function: 96,
  upvalue: 40,
  frame: 128,
} as const;

/**
 * Units of work between two calls of onWork(). The interval is short enough that the clock is read
 * in time even if an estimate is too low by a factor of 50.
 */
const WORK_INTERVAL = 20_000;
/**
 * Near the memory limit, this fraction of the limit may be allocated between two heap measurements.
 */
const OVERDRAFT_SHARE = 1 / 16;

export class Meter {
  workLeft = WORK_INTERVAL;
  /** How many bytes may be allocated before the next measurement. */
  bytesLeft: number;
  /** The reachable bytes at the last measurement, plus the allowance that was granted then. */
  #ceilingBytes: number;
  readonly #limits: Limits;
  readonly #measure: () => number;

  constructor(limits: Limits, measure: () => number) {
    this.#limits = limits;
    this.#measure = measure;
    this.bytesLeft = limits.memoryBytesMax;
    this.#ceilingBytes = limits.memoryBytesMax;
  }

  /** The reachable bytes and the garbage since the last measurement. */
  get usedBytes(): number {
    return this.#ceilingBytes - this.bytesLeft;
  }

  reportWork(): void {
    const units = WORK_INTERVAL - this.workLeft;
    this.workLeft = WORK_INTERVAL;
    this.#limits.onWork(units);
  }

  /** Measures the heap, and throws unless `requestedBytes` more fit into it. */
  collect(requestedBytes: number): void {
    const { memoryBytesMax } = this.#limits;
    const liveBytes = this.#measure();
    const freeBytes = memoryBytesMax - liveBytes - requestedBytes;
    if (freeBytes < 0) {
      this.bytesLeft = 0;
      this.#ceilingBytes = liveBytes;
      this.#limits.onMemoryExhausted?.();
      throw new LuaError('not enough memory');
    }
    this.bytesLeft = Math.max(freeBytes, Math.floor(memoryBytesMax * OVERDRAFT_SHARE));
    this.#ceilingBytes = liveBytes + requestedBytes + this.bytesLeft;
  }
}

/**
 * The current meter. Between runs, for example while the libraries are built, nothing is limited.
 */
export let meter = new Meter({ memoryBytesMax: 2 ** 30, onWork() {} }, () => 0);

export function setMeter(next: Meter): void {
  meter = next;
}

export function spend(units: number): void {
  if ((meter.workLeft -= units) < 0) meter.reportWork();
}

/** Accounts for memory that is about to be allocated, and for the work of filling it. */
export function allocate(bytes: number): void {
  if ((meter.bytesLeft -= bytes) < 0) meter.collect(bytes);
  spend(bytes >>> 2);
}

export function allocateString(length: number): void {
  allocate(OBJECT_BYTES.string + length);
}
