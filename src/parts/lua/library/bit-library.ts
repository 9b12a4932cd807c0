// The library `bit`, with the interface of Lua BitOp: operations on signed 32-bit integers.

import { checkNumber } from '../runtime/arguments.ts';
import type { NativeBody } from '../runtime/functions.ts';
import type { Values } from '../runtime/values.ts';
import type { Members } from './library-table.ts';

/**
 * Adding this offset to a double leaves no room for a fraction, so the sum is rounded to the
 * nearest even integer.
 */
const ROUNDING_OFFSET = 2 ** 52 + 2 ** 51;
const scratch = new DataView(new ArrayBuffer(8));

/**
 * Converts an argument to a 32-bit integer. Beyond ±2^51 the result is unspecified; the low bits of
 * the rounded sum match redis-server.
 */
function checkBits(args: Values, at: number): number {
  const value = checkNumber(args, at);
  if ((value | 0) === value) return value | 0;
  scratch.setFloat64(0, value + ROUNDING_OFFSET);
  return scratch.getInt32(4);
}

function fold(combine: (a: number, b: number) => number): NativeBody {
  return (args) => {
    let result = checkBits(args, 0);
    for (let at = args.length - 1; at > 0; at--) result = combine(result, checkBits(args, at));
    return result;
  };
}

function shift(apply: (bits: number, count: number) => number): NativeBody {
  return (args) => apply(checkBits(args, 0), checkBits(args, 1) & 31) | 0;
}

export const BIT_FUNCTIONS: Members = {
  arshift: shift((bits, count) => bits >> count),
  band: fold((a, b) => a & b),
  bnot: (args) => ~checkBits(args, 0),
  bor: fold((a, b) => a | b),
  bswap(args) {
    scratch.setInt32(0, checkBits(args, 0));
    return scratch.getInt32(0, true);
  },
  bxor: fold((a, b) => a ^ b),
  lshift: shift((bits, count) => bits << count),
  rol: shift((bits, count) => (bits << count) | (bits >>> (32 - count))),
  ror: shift((bits, count) => (bits >>> count) | (bits << (32 - count))),
  rshift: shift((bits, count) => bits >>> count),
  tobit: (args) => checkBits(args, 0),
  tohex(args) {
    const allDigits = (checkBits(args, 0) >>> 0).toString(16).padStart(8, '0');
    const count = args.length > 1 ? checkBits(args, 1) : 8;
    const digits = allDigits.slice(Math.max(0, 8 - Math.abs(count)));
    return count < 0 ? digits.toUpperCase() : digits;
  },
};
