// Integers as Redis reads them from text: 64 signed bits. They are bigints, because a number in
// JavaScript is exact only up to 2^53.

export const INT64_MAX = 2n ** 63n - 1n;
export const INT64_MIN = -(2n ** 63n);

/**
 * Parses an integer as Redis does: an optional minus and decimal digits without leading zeros,
 * within 64 signed bits. Returns undefined for anything else.
 */
export function integer64(word: Buffer | undefined): bigint | undefined {
  if (word === undefined || word.length === 0 || word.length > 20) return undefined;
  const text = word.toString('latin1');
  if (!/^(0|-?[1-9]\d*)$/.test(text)) return undefined;
  const value = BigInt(text);
  return isInteger64(value) ? value : undefined;
}

export function isInteger64(value: bigint): boolean {
  return value >= INT64_MIN && value <= INT64_MAX;
}
