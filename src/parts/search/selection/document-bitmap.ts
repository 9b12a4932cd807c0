// A set of documents, as one bit for each document number. Combining two sets takes a few
// microseconds for 100,000 documents, and reads none of them.

import { countOnes } from '../../../base/bytes.ts';
import type { Steps } from '../../datatypes/steps.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';

const WORD_BITS = 32;

export class DocumentBitmap {
  #words: Int32Array;

  constructor(words = new Int32Array(0)) {
    this.#words = words;
  }

  get wordCount(): number {
    return this.#words.length;
  }

  /** The set has room for the numbers below this. */
  get capacity(): number {
    return this.#words.length * WORD_BITS;
  }

  get byteLength(): number {
    return this.#words.byteLength;
  }

  copy(): DocumentBitmap {
    return new DocumentBitmap(this.#words.slice());
  }

  /** Returns an empty set that has room for the same numbers. */
  createEmpty(): DocumentBitmap {
    return new DocumentBitmap(new Int32Array(this.#words.length));
  }

  has(number: number): boolean {
    const at = number >>> 5;
    return at < this.#words.length && (this.#words[at]! & (1 << number)) !== 0;
  }

  add(number: number): void {
    const at = number >>> 5;
    if (at >= this.#words.length) {
      const words = new Int32Array(2 * at + 1);
      words.set(this.#words);
      this.#words = words;
    }
    this.#words[at]! |= 1 << number;
  }

  delete(number: number): void {
    if (this.has(number)) this.#words[number >>> 5]! &= ~(1 << number);
  }

  /** Returns the least number in the set that is greater than `number`, or -1 if there is none. */
  findNext(number: number): number {
    const words = this.#words;
    let at = (number + 1) >>> 5;
    if (at >= words.length) return -1;
    let word = words[at]! & (-1 << (number + 1));
    while (word === 0) {
      if (++at === words.length) return -1;
      word = words[at]!;
    }
    return at * WORD_BITS + findLowestBit(word);
  }

  count(): number {
    const words = this.#words;
    let count = 0;
    for (let at = 0; at < words.length; at++) count += countOnes(words[at]!);
    return count;
  }

  /** Returns the members that pass a test. It pauses when the meter says so. */
  *filter(meter: WorkMeter, test: (number: number) => boolean): Steps<DocumentBitmap> {
    const passed = new Int32Array(this.#words.length);
    for (let at = 0; at < passed.length; at++) {
      const word = this.#words[at]!;
      if (word === 0) continue;
      passed[at] = filterWord(word, at * WORD_BITS, test);
      meter.charge(WORD_BITS * COSTS.number);
      if (meter.isStepOver()) yield;
    }
    return new DocumentBitmap(passed);
  }

  /** The other set must have room for the same numbers. */
  addAll(other: DocumentBitmap): void {
    const words = this.#words;
    for (let at = 0; at < words.length; at++) words[at]! |= other.#words[at]!;
  }

  /** Adds the members of both other sets. It must have room for them. */
  addCommon(one: DocumentBitmap, other: DocumentBitmap): void {
    const words = this.#words;
    const length = Math.min(one.#words.length, other.#words.length);
    for (let at = 0; at < length; at++) words[at]! |= one.#words[at]! & other.#words[at]!;
  }

  /** The other set must have room for the same numbers. */
  deleteAll(other: DocumentBitmap): void {
    const words = this.#words;
    for (let at = 0; at < words.length; at++) words[at]! &= ~other.#words[at]!;
  }
}

function filterWord(word: number, firstNumber: number, test: (number: number) => boolean): number {
  let passed = 0;
  for (let rest = word; rest !== 0; rest &= rest - 1) {
    const bit = findLowestBit(rest);
    passed |= Number(test(firstNumber + bit)) << bit;
  }
  return passed;
}

function findLowestBit(word: number): number {
  return WORD_BITS - 1 - Math.clz32(word & -word);
}
