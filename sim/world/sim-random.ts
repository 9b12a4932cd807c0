// A seeded RNG. It uses sfc32 (Chris Doty-Humphrey, PractRand), which has 128 bits of state, needs
// four additions per number, and passes the usual statistical tests.
//
// `fork(label)` returns an independent stream that depends on the seed and the labels, but not on
// how many numbers were generated before. Each node and each purpose has its own stream, so an
// extra random number in one place does not shift the other streams, and a failing seed stays
// comparable after small code changes.
//
// The code uses only + - * / and bit operations, because the result of `Math.log` may differ
// between V8 versions.

import { assert } from '../../src/base/assert.ts';
import type { Random } from '../../src/base/host/host.ts';

const WARM_UP_ROUNDS = 12;

export class SimRandom implements Random {
  readonly #path: string;
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  constructor(seed: number | string) {
    this.#path = String(seed);
    this.#a = hashOf(this.#path, 0x811c_9dc5);
    this.#b = hashOf(this.#path, 0x9e37_79b9);
    this.#c = hashOf(this.#path, 0x7f4a_7c15);
    for (let n = 0; n < WARM_UP_ROUNDS; n++) this.u32();
  }

  /** Returns the child stream with this label. The same label always gives the same stream. */
  fork(label: string): SimRandom {
    return new SimRandom(`${this.#path}/${label}`);
  }

  u32(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  bytes(count: number): Buffer {
    const bytes = Buffer.allocUnsafe(count);
    for (let at = 0; at < count; at++) bytes[at] = this.u32() >>> 24;
    return bytes;
  }

  /** Returns a uniform number x with 0 <= x < 1. */
  unit(): number {
    return this.u32() / 2 ** 32;
  }

  /**
   * Returns true with probability `p`. Always consumes one number, so that `p` does not shift the
   * stream.
   */
  chance(p: number): boolean {
    return this.unit() < p;
  }

  /** Returns an integer from `low` to `high`, inclusive. */
  between(low: number, high: number): number {
    assert(low <= high, `${low} <= ${high}`);
    return low + Math.floor(this.unit() * (high - low + 1));
  }

  pick<T>(list: readonly T[]): T {
    assert(list.length > 0, 'there is something to pick from');
    return list[this.between(0, list.length - 1)] as T;
  }

  /** Returns a shuffled copy of the list (Fisher-Yates). */
  shuffle<T>(list: readonly T[]): T[] {
    const shuffled = [...list];
    for (let last = shuffled.length - 1; last > 0; last--) {
      const other = this.between(0, last);
      [shuffled[last], shuffled[other]] = [shuffled[other] as T, shuffled[last] as T];
    }
    return shuffled;
  }

  /**
   * Returns an approximately exponentially distributed number. −log2(u) is interpolated linearly
   * between powers of two (0 … 32), which has a mean of 1.5 instead of 1.44.
   */
  exponential(mean: number): number {
    const draw = this.u32() | 1;
    const zeros = Math.clz32(draw);
    const mantissa = (draw >>> 0) / 2 ** (32 - zeros);
    return (mean * (zeros + 2 - 2 * mantissa)) / 1.5;
  }
}

/** Hashes the text with FNV-1a and the given basis, followed by the MurmurHash3 finalizer. */
function hashOf(text: string, basis: number): number {
  let hash = basis;
  for (let at = 0; at < text.length; at++) {
    hash = Math.imul(hash ^ text.charCodeAt(at), 0x0100_0193);
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return hash ^ (hash >>> 16);
}
