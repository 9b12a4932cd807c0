// Converts scores from and to text, as Redis 7.0 does with `strtod` and `%.17g` of C.

import { parseShortInteger } from '../base/integer64.ts';

const DIGITS = 17;
const DECIMAL = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^([+-]?)0x([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i;
const INFINITE = /^[+-]?inf(?:inity)?$/i;
/** Matches a number whose digits before the exponent are all zeros. */
const ZERO = /^[+-]?(?:0x[0.]*(?:p|$)|[0.]*(?:e|$))/i;

/** Parses a score or a weight. Returns undefined also if it is too large or small for a double. */
export function parseScore(word: Buffer): number | undefined {
  const short = parseShortInteger(word);
  if (short !== undefined) return short;
  const text = word.toString('latin1');
  const value = parseDouble(text);
  if (value === 0) return ZERO.test(text) ? value : undefined;
  return Number.isFinite(value) || INFINITE.test(text) ? value : undefined;
}

/** Parses the limit of a range. There Redis allows leading blanks, overflow, and no text for 0. */
export function parseScoreLimit(word: Buffer): number | undefined {
  if (word.length === 0) return 0;
  return parseShortInteger(word) ?? parseDouble(word.toString('latin1').replace(/^[\t-\r ]+/, ''));
}

export function formatScore(score: number): string {
  if (Number.isSafeInteger(score)) return Object.is(score, -0) ? '-0' : String(score);
  if (score < 0) return `-${formatScore(-score)}`;
  if (score === Infinity) return 'inf';
  const [mantissa = '', power] = roundHalfToEven(score).split('e');
  const exponent = Number(power);
  const digits = mantissa.replace('.', '').replace(/0+$/, '');
  if (exponent < -4 || exponent >= DIGITS) {
    const sign = exponent < 0 ? '-' : '+';
    return `${withPoint(digits, 1)}e${sign}${String(Math.abs(exponent)).padStart(2, '0')}`;
  }
  if (exponent < 0) return `0.${'0'.repeat(-exponent - 1)}${digits}`;
  return withPoint(digits.padEnd(exponent + 1, '0'), exponent + 1);
}

function parseDouble(text: string): number | undefined {
  if (DECIMAL.test(text)) return Number(text);
  if (INFINITE.test(text)) return text.startsWith('-') ? -Infinity : Infinity;
  const [, sign, whole, fraction = '', power = '0'] = HEXADECIMAL.exec(text) ?? [];
  if (whole === undefined || whole + fraction === '') return undefined;
  const digits = Number(`0x${whole}${fraction}`);
  const magnitude = digits === 0 ? 0 : digits * 2 ** (Number(power) - 4 * fraction.length);
  if (Number.isNaN(magnitude)) return undefined;
  return sign === '-' ? -magnitude : magnitude;
}

/** Returns the exponential form with 17 digits. JavaScript would round a tie up, and C to even. */
function roundHalfToEven(value: number): string {
  const longer = value.toExponential(DIGITS);
  const isTie = /[02468]5e/.test(longer) && /^.{19}0+e/.test(value.toExponential(60));
  return isTie ? longer.replace('5e', 'e') : value.toExponential(DIGITS - 1);
}

function withPoint(digits: string, at: number): string {
  return at >= digits.length ? digits : `${digits.slice(0, at)}.${digits.slice(at)}`;
}
