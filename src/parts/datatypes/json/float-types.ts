// The types of float in which Redis 8.8 packs an array of numbers. A document of Kvorum has only
// doubles, so an element of such an array becomes the double that Redis prints for it.

import type { Steps } from '../steps.ts';
import { isContainer, isNumber, type Json, JsonError, ValueCount } from './value.ts';

/** A binary format in the manner of IEEE 754: sign │ biased exponent │ fraction */
export interface FloatType {
  /** The name in the errors of Redis. */
  readonly name: string;
  readonly exponentBits: number;
  readonly fractionBits: number;
}

export const FLOAT16: FloatType = { name: 'F16', exponentBits: 5, fractionBits: 10 };
export const BFLOAT16: FloatType = { name: 'BF16', exponentBits: 8, fractionBits: 7 };
export const FLOAT32: FloatType = { name: 'F32', exponentBits: 8, fractionBits: 23 };
export const FLOAT64: FloatType = { name: 'F64', exponentBits: 11, fractionBits: 52 };

/** A float of 32 bits keeps any number of six digits, so fewer digits need not be tried. */
const FLOAT32_DIGITS_MIN = 6;

function biasOf({ exponentBits }: FloatType): number {
  return (1 << (exponentBits - 1)) - 1;
}

/** Returns the value of a FLOAT16 or a BFLOAT16. */
export function decodeFloatBits(bits: number, type: FloatType): number {
  const { exponentBits, fractionBits } = type;
  const sign = bits >> (exponentBits + fractionBits) === 0 ? 1 : -1;
  const exponent = (bits >> fractionBits) & ((1 << exponentBits) - 1);
  const fraction = (bits & ((1 << fractionBits) - 1)) / (1 << fractionBits);
  const bias = biasOf(type);
  if (exponent > 2 * bias) return fraction === 0 ? sign * Number.POSITIVE_INFINITY : Number.NaN;
  if (exponent === 0) return sign * fraction * 2 ** (1 - bias);
  return sign * (1 + fraction) * 2 ** (exponent - bias);
}

/** Rounds to the nearest float of a type, and ties to even. Beyond its range, that is infinite. */
export function roundFloat(value: number, type: FloatType): number {
  if (type === FLOAT64) return value;
  if (type === FLOAT32) return Math.fround(value);
  const bias = biasOf(type);
  const size = Math.abs(value);
  const spacing = 2 ** (Math.max(Math.floor(Math.log2(size)), 1 - bias) - type.fractionBits);
  const nearest = Math.round(size / spacing);
  const isOddTie = nearest - size / spacing === 0.5 && nearest % 2 === 1;
  const rounded = (isOddTie ? nearest - 1 : nearest) * spacing;
  return Math.sign(value) * (rounded < 2 ** (bias + 1) ? rounded : Number.POSITIVE_INFINITY);
}

/**
 * Returns the number with the fewest digits that rounds to a finite float of this type, such as 0.1
 * for 0.100000001490116. Redis prints a whole number of 16 bits with all its digits.
 */
export function shortenFloat(float: number, type: FloatType): number {
  if (type === FLOAT64 || float === 0) return float;
  if (type !== FLOAT32 && Number.isInteger(float)) return float;
  for (let digits = type === FLOAT32 ? FLOAT32_DIGITS_MIN : 1; ; digits++) {
    const short = Number(float.toPrecision(digits));
    if (roundFloat(short, type) === float) return short;
  }
}

/** Whether Redis may print `printed` for `float`, after it has packed that without a loss. */
export function mayPrintAs(float: number, printed: number): boolean {
  return [FLOAT16, BFLOAT16, FLOAT32].some((type) => {
    return roundFloat(float, type) === float && shortenFloat(float, type) === printed;
  });
}

/**
 * Applies the option FPHA of JSON.SET to all arrays in a value. As in Redis, it also rounds the
 * numbers at the start of a mixed array. Throws JsonError if a number is beyond the type's range.
 */
export function* roundArrays(value: Json, type: FloatType, count = new ValueCount()): Steps<void> {
  if (!isContainer(value)) return;
  if (Array.isArray(value)) yield* roundLeadingNumbers(value, type, count);
  for (const child of value.values()) {
    count.add(child);
    if (count.takeStep()) yield;
    if (isContainer(child)) yield* roundArrays(child, type, count);
  }
}

function* roundLeadingNumbers(array: Json[], type: FloatType, count: ValueCount): Steps<void> {
  const isPacked = array.every(isNumber);
  for (const [index, element] of array.entries()) {
    if (!isNumber(element)) return;
    const float = roundFloat(Number(element), type);
    if (!Number.isFinite(float)) throw new JsonError(`value out of range for ${type.name}`);
    array[index] = isPacked ? shortenFloat(float, type) : float;
    count.add(element);
    if (count.takeStep()) yield;
  }
}
