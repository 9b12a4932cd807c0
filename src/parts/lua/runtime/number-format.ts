// Formats numbers as `printf` of C does.
//
// JavaScript rounds a value that is exactly between two results away from zero, and C rounds it to
// the even digit. Such values, and those beyond the range of toFixed(), take an exact path.

import { spend } from './meter.ts';

/** Formats a number as Lua's `tostring` does, with `%.14g`. */
export function formatNumber(value: number): string {
  return formatGeneral(value, 14);
}

/** Formats a number like `%.{precision}g` in C. */
export function formatGeneral(value: number, precision: number): string {
  if ((value | 0) === value && value !== 0 && precision >= 10) return String(value);
  return formatFloat(value, { style: 'g', precision, keepsPoint: false });
}

export interface FloatFormat {
  readonly style: 'e' | 'f' | 'g';
  /** The printf precision, at most 99. */
  readonly precision: number;
  /** Whether the printf flag `#` is set, which keeps the decimal point. */
  readonly keepsPoint: boolean;
}

export function formatFloat(value: number, format: FloatFormat): string {
  // NaN is printed with a minus sign, because JavaScript has no reliable sign for NaN and on x86-64
  // invalid operations such as 0/0 set the sign.
  if (Number.isNaN(value)) return '-nan';
  const sign = value < 0 || Object.is(value, -0) ? '-' : '';
  const magnitude = Math.abs(value);
  if (magnitude === Infinity) return `${sign}inf`;
  spend(500 + 20 * format.precision);
  const { style, precision, keepsPoint } = format;
  let text: string;
  if (style === 'g') text = formatGeneralStyle(magnitude, Math.max(precision, 1), keepsPoint);
  else if (style === 'f') text = formatFixed(magnitude, precision);
  else text = formatScientific(significantDigits(magnitude, precision + 1));
  return sign + (keepsPoint && !text.includes('.') ? text.replace(/e|$/, '.$&') : text);
}

interface Digits {
  readonly digits: string;
  /** The power of ten of the first digit. */
  readonly exponent: number;
}

function formatGeneralStyle(magnitude: number, precision: number, keepsZeros: boolean): string {
  if (!keepsZeros && magnitude >= 1e-4 && magnitude < 1e15) {
    // Up to 15 digits, the shortest text that identifies a double is also its rounded value.
    const shortest = String(magnitude);
    if (shortest.length <= precision && (precision <= 15 || Number.isInteger(magnitude))) {
      return shortest;
    }
  }
  const rounded = significantDigits(magnitude, precision);
  const { exponent } = rounded;
  let end = precision;
  while (!keepsZeros && end > 1 && rounded.digits[end - 1] === '0') end--;
  const digits = rounded.digits.slice(0, end);
  if (exponent < -4 || exponent >= precision) return formatScientific({ digits, exponent });
  if (exponent < 0) return `0.${'0'.repeat(-exponent - 1)}${digits}`;
  return insertPoint(digits.padEnd(exponent + 1, '0'), exponent + 1);
}

function formatScientific({ digits, exponent }: Digits): string {
  const power = String(Math.abs(exponent)).padStart(2, '0');
  return `${insertPoint(digits, 1)}e${exponent < 0 ? '-' : '+'}${power}`;
}

function insertPoint(digits: string, at: number): string {
  return at >= digits.length ? digits : `${digits.slice(0, at)}.${digits.slice(at)}`;
}

function formatFixed(magnitude: number, decimals: number): string {
  if (magnitude < 1e21 && !mayBeTie(magnitude, decimals)) return magnitude.toFixed(decimals);
  const digits = roundExactly(magnitude, decimals).padStart(decimals + 1, '0');
  return insertPoint(digits, digits.length - decimals);
}

function significantDigits(magnitude: number, count: number): Digits {
  const text = magnitude.toExponential(count - 1);
  const end = text.indexOf('e');
  const exponent = Number(text.slice(end + 1));
  const digits = text[0] + text.slice(2, end);
  const decimals = count - 1 - exponent;
  // A tie that was rounded up to an even digit is already correct.
  const isOdd = digits.charCodeAt(count - 1) % 2 === 1;
  if (!isOdd || !mayBeTie(magnitude, decimals)) return { digits, exponent };
  const exact = roundExactly(magnitude, decimals);
  // Rounding 9.5 up to 10 changes the exponent, and is correct although the digit 1 is odd.
  return { digits: exact.length === count ? exact : digits, exponent };
}

/**
 * Whether rounding to `decimals` places may be a tie. A value with exactly one more decimal than
 * `decimals` has exactly as many binary places.
 */
function mayBeTie(magnitude: number, decimals: number): boolean {
  if (decimals < 0) return Number.isInteger(magnitude);
  const scaled = magnitude * 2 ** decimals;
  return !Number.isInteger(scaled) && Number.isInteger(2 * scaled);
}

/** Returns the digits of `magnitude * 10^decimals`, rounded half to even. */
function roundExactly(magnitude: number, decimals: number): string {
  spend(5_000);
  let whole = magnitude;
  let binaryPlaces = 0n;
  for (; !Number.isInteger(whole); whole *= 2) binaryPlaces++;
  const numerator = BigInt(whole) * 10n ** BigInt(Math.max(decimals, 0));
  const denominator = (10n ** BigInt(Math.max(-decimals, 0))) << binaryPlaces;
  const quotient = numerator / denominator;
  const excess = 2n * (numerator % denominator) - denominator;
  const roundsUp = excess > 0n || (excess === 0n && quotient % 2n === 1n);
  return String(roundsUp ? quotient + 1n : quotient);
}
