// Floating-point numbers with 64 significant bits, as Redis uses for INCRBYFLOAT (the x86 `long
// double`). With the 53 bits of JavaScript, 3.0 plus 1.000000000000000005 would give a different
// reply than Redis. A number is mantissa × 2^exponent, where both are exact integers.

export interface Finite {
  readonly mantissa: bigint;
  readonly exponent: number;
}

export type LongDouble = Finite | 'infinite';

const SIGNIFICANT_BITS = 64;
/** The largest number is just below 2^16384, and the smallest is about 10^-4950. */
const BITS_MAX = 16_384;
const DECIMAL_EXPONENT_MAX = 4_932;
const DECIMAL_EXPONENT_MIN = -4_950;
/** Maximum length of a number's text. Redis rejects longer input. */
const TEXT_MAX = 5 * 1024;
const FRACTION_DIGITS = 17;

const ZERO: Finite = { mantissa: 0n, exponent: 0 };
export const LONG_DOUBLE_MAX: Finite = {
  mantissa: 2n ** BigInt(SIGNIFICANT_BITS) - 1n,
  exponent: BITS_MAX - SIGNIFICANT_BITS,
};
const DECIMAL = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i;
const HEXADECIMAL = /^([+-]?)0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITE = /^[+-]?inf(inity)?$/i;

/**
 * Parses the text as the C function `strtold` does. Returns undefined if Redis would not accept it
 * as a number.
 */
export function parseLongDouble(text: string): LongDouble | undefined {
  if (text.length >= TEXT_MAX) return undefined;
  if (INFINITE.test(text)) return 'infinite';
  const hexadecimal = HEXADECIMAL.exec(text);
  const [, sign, whole, fraction = '', power] = hexadecimal ?? DECIMAL.exec(text) ?? [];
  if (whole === undefined || whole + fraction === '') return undefined;
  const digits = BigInt(`${hexadecimal === null ? '' : '0x'}${whole}${fraction}`);
  if (digits === 0n) return ZERO;
  const mantissa = sign === '-' ? -digits : digits;
  if (hexadecimal !== null) {
    const exponent = Number(power ?? 0) - 4 * fraction.length;
    return Math.abs(exponent) > BITS_MAX ? undefined : finite(rounded(mantissa, exponent));
  }
  const exponent = Number(power ?? 0) - fraction.length;
  const magnitude = exponent + String(digits).length - 1;
  if (magnitude > DECIMAL_EXPONENT_MAX || magnitude < DECIMAL_EXPONENT_MIN) return undefined;
  if (exponent >= 0) return finite(rounded(mantissa * 10n ** BigInt(exponent), 0));
  const divisor = 10n ** BigInt(-exponent);
  // Keep enough bits for the quotient, plus a sticky bit that records a non-zero remainder.
  const shift = Math.max(0, bitsOf(divisor) - bitsOf(digits) + SIGNIFICANT_BITS + 2);
  const scaled = mantissa << BigInt(shift);
  const quotient = scaled / divisor;
  const rest = scaled % divisor === 0n ? 0n : sign === '-' ? -1n : 1n;
  return finite(rounded(2n * quotient + rest, -shift - 1));
}

function finite(value: Finite): Finite | undefined {
  return isOverflow(value) ? undefined : value;
}

export function sumOf(a: LongDouble, b: LongDouble): LongDouble {
  if (a === 'infinite' || b === 'infinite') return 'infinite';
  const exponent = Math.min(a.exponent, b.exponent);
  const sum = rounded(shifted(a, exponent) + shifted(b, exponent), exponent);
  return isOverflow(sum) ? 'infinite' : sum;
}

export function differenceOf(a: Finite, { mantissa, exponent }: Finite): LongDouble {
  return sumOf(a, { mantissa: -mantissa, exponent });
}

export function isBelow(a: Finite, b: Finite): boolean {
  const exponent = Math.min(a.exponent, b.exponent);
  return shifted(a, exponent) < shifted(b, exponent);
}

function isOverflow({ mantissa, exponent }: Finite): boolean {
  return bitsOf(mantissa) + exponent > BITS_MAX;
}

function shifted(value: Finite, exponent: number): bigint {
  return value.mantissa << BigInt(value.exponent - exponent);
}

/**
 * Formats a number like `%.17Lf` in C: at most 17 digits after the point, but without trailing
 * zeros.
 */
export function formatLongDouble({ mantissa, exponent }: Finite): string {
  const scaled = mantissa * 10n ** BigInt(FRACTION_DIGITS);
  const units = exponent >= 0 ? scaled << BigInt(exponent) : dividedByPower(scaled, -exponent);
  const digits = String(units < 0n ? -units : units).padStart(FRACTION_DIGITS + 1, '0');
  const point = digits.length - FRACTION_DIGITS;
  const fraction = digits.slice(point).replace(/0+$/, '');
  const text = digits.slice(0, point) + (fraction === '' ? '' : `.${fraction}`);
  return units < 0n ? `-${text}` : text;
}

function rounded(mantissa: bigint, exponent: number): Finite {
  const excess = bitsOf(mantissa) - SIGNIFICANT_BITS;
  if (excess <= 0) return { mantissa, exponent };
  return { mantissa: dividedByPower(mantissa, excess), exponent: exponent + excess };
}

/** Returns value ÷ 2^power rounded to the nearest integer, with ties to even. */
function dividedByPower(value: bigint, power: number): bigint {
  const isNegative = value < 0n;
  const magnitude = isNegative ? -value : value;
  const shift = BigInt(power);
  const half = 1n << (shift - 1n);
  const quotient = magnitude >> shift;
  const rest = magnitude - (quotient << shift);
  const isUp = rest > half || (rest === half && (quotient & 1n) === 1n);
  const nearest = isUp ? quotient + 1n : quotient;
  return isNegative ? -nearest : nearest;
}

function bitsOf(value: bigint): number {
  const text = (value < 0n ? -value : value).toString(16);
  return 4 * text.length - Math.clz32(Number.parseInt(text[0] as string, 16)) + 28;
}
