// Integers of any size that are numbers while a number is exact. Every operation on bigints
// allocates, and nearly all counters are small.

import { parseShortInteger } from './integer64.ts';

/** The functions of this file return a bigint only for a value that is no safe integer. */
export type ExactInteger = number | bigint;

const INTEGER = /^(0|-?[1-9]\d*)$/;

export function narrowInteger(value: bigint): ExactInteger {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : value;
}

export function addIntegers(a: ExactInteger, b: ExactInteger): ExactInteger {
  if (typeof a === 'number' && typeof b === 'number' && Number.isSafeInteger(a + b)) return a + b;
  return narrowInteger(BigInt(a) + BigInt(b));
}

/**
 * Parses an optional minus and decimal digits without leading zeros. Returns undefined for anything
 * else, and for a word of more than `bytesMax` bytes.
 */
export function parseExactInteger(word: Buffer, bytesMax: number): ExactInteger | undefined {
  if (word.length > bytesMax) return undefined;
  const short = parseShortInteger(word);
  if (short !== undefined) return short;
  const text = word.toString('latin1');
  if (!INTEGER.test(text)) return undefined;
  const number = Number(text);
  return Number.isSafeInteger(number) ? number : BigInt(text);
}
