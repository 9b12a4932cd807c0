// Converts scores from and to text, as Redis does from 7.2 on. Redis prints the other doubles of
// its replies, and the numbers that a script passes to a command, in the same way.

import { parseShortInteger } from '../../../base/integer64.ts';
import { decimalDigitsOf } from './decimal-digits.ts';

/** Integers up to this size are printed with all their digits. */
const EXACT_INTEGER_MAX = 2 ** 62;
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
  if (!Number.isFinite(score)) return score > 0 ? 'inf' : 'nan';
  if (Number.isInteger(score) && score <= EXACT_INTEGER_MAX) return String(BigInt(score));
  const { digits, exponent } = decimalDigitsOf(score);
  const decimals = digits.length - 1 - exponent;
  if (decimals <= -8 || (decimals >= 7 && Math.abs(exponent) >= 4)) {
    const fraction = digits.length > 1 ? `.${digits.slice(1)}` : '';
    return `${digits[0]}${fraction}e${exponent < 0 ? '' : '+'}${exponent}`;
  }
  if (decimals <= 0) return digits + '0'.repeat(-decimals);
  if (exponent < 0) return `0.${'0'.repeat(-exponent - 1)}${digits}`;
  return `${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`;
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
