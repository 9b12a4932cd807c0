// Integers as Redis reads them from text: 64 signed bits. They are bigints, because a number in
// JavaScript is exact only up to 2^53.

export const INT64_MAX = 2n ** 63n - 1n;
export const INT64_MIN = -(2n ** 63n);
export const UINT64_MAX = 2n ** 64n - 1n;
const SHORT_DIGITS_MAX = 15;
const ZERO = 0x30;

/**
 * Parses an integer as Redis does: an optional minus and decimal digits without leading zeros,
 * within 64 signed bits. Returns undefined for anything else.
 */
export function integer64(word: Buffer | undefined): bigint | undefined {
  if (word === undefined || word.length === 0 || word.length > 20) return undefined;
  const short = parseShortInteger(word);
  if (short !== undefined) return BigInt(short);
  const text = word.toString('latin1');
  if (!/^(0|-?[1-9]\d*)$/.test(text)) return undefined;
  const value = BigInt(text);
  return isInteger64(value) ? value : undefined;
}

/**
 * Parses up to 15 decimal digits without a sign or leading zeros, as nearly all counters and times
 * are. That takes a tenth of the time of a conversion to text. Returns undefined for anything else.
 */
export function parseShortInteger(word: Buffer): number | undefined {
  const { length } = word;
  if (length === 0 || length > SHORT_DIGITS_MAX || (length > 1 && word[0] === ZERO))
    return undefined;
  let value = 0;
  for (let at = 0; at < length; at++) {
    const digit = (word[at] as number) - ZERO;
    if (digit < 0 || digit > 9) return undefined;
    value = 10 * value + digit;
  }
  return value;
}

export function isInteger64(value: number | bigint): boolean {
  return Number.isSafeInteger(value) || (value >= INT64_MIN && value <= INT64_MAX);
}
