// The arithmetic of JSON.NUMINCRBY and its relatives. Two integers give an exact integer of 64 bits
// or an error, and any other pair gives a float.

import { INT64_MAX, INT64_MIN, UINT64_MAX } from '../../../base/integer64.ts';
import { JsonError } from './value.ts';

export type Operation = 'add' | 'multiply' | 'power';

/** With a higher exponent, the power of any integer but -1, 0 and 1 overflows. */
const EXPONENT_MAX = 64n;

interface Operands {
  readonly value: bigint | number;
  readonly operand: bigint | number;
  /** As in Redis 8.8, two signed integers may give an unsigned integer only in an array. */
  readonly isInArray: boolean;
}

/** Throws JsonError if the result does not fit. */
export function calculate(
  operation: Operation,
  { value, operand, isInArray }: Operands,
): bigint | number {
  if (typeof value === 'bigint' && typeof operand === 'bigint') {
    const result = calculateInteger(operation, value, operand);
    const max = isInArray || value > INT64_MAX || operand > INT64_MAX ? UINT64_MAX : INT64_MAX;
    if (result !== undefined && result >= INT64_MIN && result <= max) return result;
    throw new JsonError('ERR numeric overflow');
  }
  const result = calculateFloat(operation, Number(value), Number(operand));
  if (!Number.isFinite(result)) throw new JsonError('result is not a number');
  return result;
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
