// Chooses random elements of a collection by their indexes. The choice depends only on the seed, so
// a run that is repeated after loading pages needs the same pages.

import { checkHeld } from './command-memory.ts';

export class RandomIndexes {
  #state: number;
  readonly #step: number;

  /** `seed` has up to 48 bits. */
  constructor(seed: number) {
    this.#state = seed | 0;
    this.#step = 0x9e3779b1 + 2 * Math.floor(seed / 2 ** 32);
  }

  /** Returns `count` indexes below `size`, which may repeat. */
  withRepeats(size: number, count: number): number[] {
    checkHeld(count);
    return Array.from({ length: count }, () => this.#below(size));
  }

  /** Returns up to `count` distinct indexes below `size`, in ascending order. */
  distinct(size: number, count: number): number[] {
    checkHeld(Math.min(count, size));
    if (count >= size) return Array.from({ length: size }, (_, index) => index);
    // This is Floyd's algorithm, in which all subsets are equally likely.
    const chosen = new Set<number>();
    for (let last = size - count; last < size; last++) {
      const index = this.#below(last + 1);
      chosen.add(chosen.has(index) ? last : index);
    }
    return [...Float64Array.from(chosen).sort()];
  }

  #below(limit: number): number {
    const fraction = (this.#next() + this.#next() / 2 ** 32) / 2 ** 32;
    return Math.min(Math.floor(fraction * limit), limit - 1);
  }

  /** Returns 32 bits: a counter, mixed by the finalizer of MurmurHash3. */
  #next(): number {
    this.#state = (this.#state + this.#step) | 0;
    let bits = Math.imul(this.#state ^ (this.#state >>> 16), 0x85ebca6b);
    bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35);
    return (bits ^ (bits >>> 16)) >>> 0;
  }
}
