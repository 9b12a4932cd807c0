// Implements INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.

import { addIntegers, type ExactInteger, parseExactInteger } from '../../../base/exact-integer.ts';
import { isInteger64 } from '../../../base/integer64.ts';
import type { EditResult, NextValue, ValueBefore } from './edited.ts';
import { errorResult, malformedResult, NOT_AN_INTEGER, stringValueResult } from './edited.ts';
import { formatLongDouble, parseLongDouble, sumOf } from './long-double.ts';

/** The length of the smallest 64-bit integer. */
const INTEGER_BYTES_MAX = 20;
const OVERFLOW = errorResult('ERR increment or decrement would overflow');
const NOT_A_FLOAT = 'ERR value is not a valid float';
const INFINITE = errorResult('ERR increment would produce NaN or Infinity');

/** Adds an integer to the value. The only argument is the increment. */
export function addInteger(words: readonly Buffer[], before: ValueBefore | undefined): EditResult {
  const added = parseOperand(words[0]);
  if (added === undefined) return malformedResult(NOT_AN_INTEGER);
  const old = before === undefined ? 0 : parseOperand(before.value);
  if (old === undefined) return errorResult(NOT_AN_INTEGER);
  const sum = addIntegers(old, added);
  return isInteger64(sum) ? new Sum(sum, added) : OVERFLOW;
}

function parseOperand(word: Buffer | undefined): ExactInteger | undefined {
  const value = word && parseExactInteger(word, INTEGER_BYTES_MAX);
  return value !== undefined && isInteger64(value) ? value : undefined;
}

/** One object serves as the result and as its new value. */
class Sum implements EditResult, NextValue {
  readonly effect: ExactInteger;
  readonly answer: ExactInteger;

  constructor(sum: ExactInteger, increment: ExactInteger) {
    this.answer = sum;
    this.effect = increment;
  }

  get next(): NextValue {
    return this;
  }

  get length(): number {
    return String(this.answer).length;
  }

  make(): Buffer {
    return Buffer.from(String(this.answer), 'latin1');
  }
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
