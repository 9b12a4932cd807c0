// Implements INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.

import { integer64, isInteger64 } from '../../base/integer64.ts';
import type { EditResult, ValueBefore } from './edited.ts';
import { errorResult, malformedResult, NOT_AN_INTEGER, stringValueResult } from './edited.ts';
import { formatLongDouble, parseLongDouble, sumOf } from './long-double.ts';

const OVERFLOW = errorResult('ERR increment or decrement would overflow');
const NOT_A_FLOAT = 'ERR value is not a valid float';
const INFINITE = errorResult('ERR increment would produce NaN or Infinity');

/** Adds an integer to the value. The only argument is the increment. */
export function addInteger([by]: readonly Buffer[], before: ValueBefore | undefined): EditResult {
  const added = integer64(by);
  if (added === undefined) return malformedResult(NOT_AN_INTEGER);
  const old = before === undefined ? 0n : integer64(before.value);
  if (old === undefined) return errorResult(NOT_AN_INTEGER);
  const sum = old + added;
  if (!isInteger64(sum)) return OVERFLOW;
  const text = String(sum);
  const make = () => Buffer.from(text, 'latin1');
  return { answer: sum, next: { length: text.length, make, effect: added } };
}

/** Adds a floating-point number to the value. The only argument is the increment. */
export function addFloat([by]: readonly Buffer[], before: ValueBefore | undefined): EditResult {
  const added = parseLongDouble(by?.toString('latin1') ?? '');
  if (added === undefined) return malformedResult(NOT_A_FLOAT);
  const old = parseLongDouble(before?.value.toString('latin1') ?? '0');
  if (old === undefined) return errorResult(NOT_A_FLOAT);
  const sum = sumOf(old, added);
  if (sum === 'infinite') return INFINITE;
  const text = formatLongDouble(sum);
  return stringValueResult(text, text);
}
