// Reads numbers as `strtod` of C does, and converts them to C integers as x86-64 does.

import { spend } from './meter.ts';
import { truncateAtNul } from './strings.ts';

const DECIMAL = /[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?/iy;
const HEXADECIMAL = /([-+]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([-+]?\d+))?/iy;
const NOT_FINITE = /([-+]?)(?:(inf(?:inity)?)|nan(?:\(\w*\))?)/iy;
/**
 * Maximum number of hexadecimal digits that are evaluated, which is more than a double can hold.
 */
const HEX_DIGITS_MAX = 20;

export interface ScannedNumber {
  readonly value: number;
  /** The index after the last character of the number. */
  readonly end: number;
}

export function isSpace(code: number): boolean {
  return code === 0x20 || (code >= 0x09 && code <= 0x0d);
}

export function skipSpaces(text: string, from: number): number {
  let at = from;
  for (; at < text.length && isSpace(text.charCodeAt(at)); at++) spend(3);
  return at;
}

function matchAt(pattern: RegExp, text: string, from: number): RegExpExecArray | null {
  pattern.lastIndex = from;
  return pattern.exec(text);
}

/** Scans the longest number that starts at `from`. */
export function scanNumber(text: string, from: number): ScannedNumber | undefined {
  spend(100);
  const decimal = matchAt(DECIMAL, text, from)?.[0];
  if (decimal === undefined) {
    const special = matchAt(NOT_FINITE, text, from);
    if (special === null) return undefined;
    const infinity = special[1] === '-' ? -Infinity : Infinity;
    return { value: special[2] === undefined ? NaN : infinity, end: from + special[0].length };
  }
  const end = from + decimal.length;
  const isBeforeX = end < text.length && (text.charCodeAt(end) | 0x20) === 0x78;
  const hex = isBeforeX ? matchAt(HEXADECIMAL, text, from) : null;
  spend(4 * (hex?.[0] ?? decimal).length);
  if (hex === null) return { value: Number(decimal), end };
  return { value: hexadecimalValue(hex), end: from + hex[0].length };
}

function hexadecimalValue([, sign, whole = '', fraction = '', exponent = '0']: string[]): number {
  const digits = (whole + fraction).replace(/^0+/, '');
  const kept = digits.slice(0, HEX_DIGITS_MAX);
  const shift = Number(exponent) + 4 * (digits.length - kept.length - fraction.length);
  const value = kept === '' ? 0 : scaleByPowerOfTwo(Number(`0x${kept}`), shift);
  return sign === '-' ? -value : value;
}

/** Returns `value * 2^exponent`, even if that power alone is out of range. */
export function scaleByPowerOfTwo(value: number, exponent: number): number {
  const clamped = Math.max(-2_200, Math.min(2_200, exponent));
  const third = Math.trunc(clamped / 3);
  return value * 2 ** third * 2 ** third * 2 ** (clamped - 2 * third);
}

/** Parses a whole string as a number, allowing spaces around it. */
export function parseNumber(text: string): number | undefined {
  const small = parseDigits(text);
  if (small !== undefined) return small;
  spend(4 * text.length);
  const content = truncateAtNul(text);
  const scanned = scanNumber(content, skipSpaces(content, 0));
  if (scanned === undefined || skipSpaces(content, scanned.end) < content.length) return undefined;
  return scanned.value;
}

/** The fast path for up to 15 decimal digits, which a double holds exactly. */
function parseDigits(text: string): number | undefined {
  if (text.length === 0 || text.length > 15) return undefined;
  let value = 0;
  for (let at = 0; at < text.length; at++) {
    const digit = text.charCodeAt(at) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return value;
}

/** Truncates to a signed 64-bit integer. NaN and values out of range become the minimum. */
export function toInt64(value: number): number {
  return Math.abs(value) < 2 ** 63 ? Math.trunc(value) + 0 : -(2 ** 63);
}

/** Truncates to an unsigned 64-bit integer. Negative values wrap around. */
export function toUint64(value: number): bigint {
  if (value >= 2 ** 64) return 0n;
  return BigInt.asUintN(64, BigInt(value >= 2 ** 63 ? value : toInt64(value)));
}
