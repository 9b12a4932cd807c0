// Counts, finds and combines bits, 32 at a time. As in Redis, bit 0 is the most significant bit of
// the first byte.

import { countOnes, viewOf } from '../../../base/bytes.ts';

/** Counts the 1 bits from `from` to `to`, both inclusive. */
export function countOnesInRange(value: Buffer, from: number, to: number): number {
  const first = Math.floor(from / 8);
  const last = Math.floor(to / 8);
  let ones = 0;
  let at = first;
  for (const view = viewOf(value); at + 3 <= last; at += 4) ones += countOnes(view.getInt32(at));
  for (; at <= last; at++) ones += countOnes(value[at] as number);
  const before = (value[first] as number) >> (8 - (from % 8));
  const after = (value[last] as number) & (0x7f >> (to % 8));
  return ones - countOnes(before) - countOnes(after);
}

/** Returns the position of the first `wanted` bit from `from` to `to`, both inclusive. */
export function firstBit(
  value: Buffer,
  from: number,
  to: number,
  wanted: 0 | 1,
): number | undefined {
  const view = viewOf(value);
  const skippedWord = wanted === 1 ? 0 : -1;
  for (let bit = from; bit <= to;) {
    const at = bit >>> 3;
    if (bit % 32 === 0 && at + 4 <= value.length && view.getInt32(at) === skippedWord) bit += 32;
    else if ((((value[at] as number) >> (7 - (bit % 8))) & 1) === wanted) return bit;
    else bit += 1;
  }
  return undefined;
}

/** Pads the shorter operand with zeros. May modify and return `a`. */
export function combineBits(operator: 'and' | 'or' | 'xor', a: Buffer, b: Buffer): Buffer {
  const result = a.length >= b.length ? a : Buffer.concat([a], b.length);
  const apply = (x: number, y: number) => {
    return operator === 'and' ? x & y : operator === 'or' ? x | y : x ^ y;
  };
  const target = viewOf(result);
  const source = viewOf(b);
  let at = 0;
  for (; at + 4 <= b.length; at += 4) {
    target.setInt32(at, apply(target.getInt32(at, true), source.getInt32(at, true)), true);
  }
  for (; at < b.length; at++) result[at] = apply(result[at] as number, b[at] as number);
  return operator === 'and' ? result.fill(0, b.length) : result;
}

export const BIT_OPERATORS = ['and', 'or', 'xor', 'not', 'one', 'diff', 'diff1', 'andor'] as const;

export type BitOperator = (typeof BIT_OPERATORS)[number];

/** Whether an operator combines its first operand with the union of the other operands. */
export function singlesOutFirst(operator: BitOperator): boolean {
  return operator === 'diff' || operator === 'diff1' || operator === 'andor';
}

/** Computes the result of BITOP from operands that arrive in any order, and keeps none of them. */
export class BitOperation {
  readonly #operator: BitOperator;
  #combined: Buffer | undefined;
  /** The first operand if that is singled out. For ONE, the bits that several operands have. */
  #aside: Buffer = Buffer.alloc(0);

  constructor(operator: BitOperator) {
    this.#operator = operator;
  }

  add(value: Buffer, isFirst: boolean): void {
    const operator = this.#operator;
    const combined = this.#combined;
    if (isFirst && singlesOutFirst(operator)) this.#aside = Buffer.from(value);
    else if (combined === undefined) this.#combined = Buffer.from(value);
    else {
      if (operator === 'one') {
        const repeated = combineBits('and', Buffer.from(value), combined);
        this.#aside = combineBits('or', repeated, this.#aside);
      }
      const kind = operator === 'and' || operator === 'xor' ? operator : 'or';
      this.#combined = combineBits(kind, combined, value);
    }
  }

  copy(): BitOperation {
    const copy = new BitOperation(this.#operator);
    copy.#combined = this.#combined && Buffer.from(this.#combined);
    copy.#aside = this.#aside;
    return copy;
  }

  /** Returns the result, which is as long as the longest operand. No operand may follow. */
  finish(): Buffer {
    const operator = this.#operator;
    const aside = this.#aside;
    const combined = this.#combined ?? Buffer.alloc(0);
    if (operator === 'not') return combineBits('xor', Buffer.alloc(combined.length, 255), combined);
    if (operator === 'one') return combineBits('xor', combined, aside);
    if (!singlesOutFirst(operator)) return combined;
    const common = combineBits('and', Buffer.from(aside), combined);
    if (operator === 'andor') return common;
    return combineBits('xor', common, operator === 'diff' ? aside : combined);
  }
}
