// The arithmetic of JSON.NUMINCRBY and its relatives. Two signed integers of 64 bits give such an
// integer, and any other pair gives a float.

import { isInteger64 } from '../../../base/integer64.ts';
import { JsonError } from './value.ts';

export type Operation = 'add' | 'multiply' | 'power';

/** With a higher exponent, the power of any integer but -1, 0 and 1 overflows. */
const EXPONENT_MAX = 64n;

/** Throws JsonError if the result does not fit. */
export function calculate(
  operation: Operation,
  a: bigint | number,
  b: bigint | number,
): bigint | number {
  if (isSignedInteger(a) && isSignedInteger(b)) {
    const result = calculateInteger(operation, a, b);
    if (result === undefined || !isInteger64(result)) throw new JsonError('ERR numeric overflow');
    return result;
  }
  const result = calculateFloat(operation, Number(a), Number(b));
  if (!Number.isFinite(result)) throw new JsonError('result is not a number');
  return result;
}

export function isSignedInteger(value: bigint | number): value is bigint {
  return typeof value === 'bigint' && isInteger64(value);
}

function calculateInteger(operation: Operation, a: bigint, b: bigint): bigint | undefined {
  if (operation !== 'power') return operation === 'add' ? a + b : a * b;
  if (b < 0n) return undefined;
  // Only the parity of a high exponent matters.
  return a ** (b > EXPONENT_MAX ? EXPONENT_MAX + (b % 2n) : b);
}

function calculateFloat(operation: Operation, a: number, b: number): number {
  if (operation === 'power') return a ** b;
  return operation === 'add' ? a + b : a * b;
}
