// Parses the arguments of commands on collections. An invalid argument ends the command with the
// error that Redis gives.

import { toByteString } from '../../base/byte-strings.ts';
import { INT64_MAX, integer64, parseShortInteger } from '../../base/integer64.ts';
import { parseLongDouble } from '../../parts/datatypes/strings/long-double.ts';
import { throwReply } from './access/collection-keys.ts';
import { isSpellingOf } from './command-index.ts';
import { SYNTAX_ERROR } from './replies/error-replies.ts';
import { error } from './replies/reply.ts';

const NOT_AN_INTEGER = 'value is not an integer or out of range';
/** No option has a longer name. */
const OPTION_BYTES_MAX = 16;

export function fail(message: string): never {
  return throwReply(error(`ERR ${message}`));
}

export function failSyntax(): never {
  return throwReply(SYNTAX_ERROR);
}

/** Returns a word in lower case, or nothing if it is missing or cannot be an option. */
export function optionOf(word: Buffer | undefined): string {
  if (word === undefined || word.length > OPTION_BYTES_MAX) return '';
  return toByteString(word).toLowerCase();
}

export function parseBigInteger(word: Buffer | undefined, message = NOT_AN_INTEGER): bigint {
  return integer64(word) ?? fail(message);
}

/** Integers beyond 2^53 are rounded, which no index, count or time can notice. */
export function parseInteger(word: Buffer | undefined, message = NOT_AN_INTEGER): number {
  return (word && parseShortInteger(word)) ?? Number(parseBigInteger(word, message));
}

export function parseAtLeast(word: Buffer | undefined, min: number, message: string): number {
  const number = parseInteger(word, message);
  return number >= min ? number : fail(message);
}

/** Parses the number of elements to pop. */
export function parseCount(word: Buffer | undefined): number {
  return parseAtLeast(word, 0, 'value is out of range, must be positive');
}

export function parseKeyCount(word: Buffer | undefined): number {
  return parseAtLeast(word, 1, 'numkeys should be greater than 0');
}

/** Parses the LIMIT of SINTERCARD and ZINTERCARD, where 0 means no limit. */
export function parseLimit(word: Buffer | undefined): number {
  return parseAtLeast(word, 0, "LIMIT can't be negative") || Number.POSITIVE_INFINITY;
}

/** Parses a timeout in seconds, and returns it in milliseconds. 0 means no timeout. */
export function parseTimeoutSeconds(word: Buffer): number {
  const seconds = parseShortInteger(word) ?? parseSeconds(word);
  const ms = Math.ceil(seconds * 1_000);
  if (ms < 0) fail('timeout is negative');
  return ms >= Number(INT64_MAX) ? fail('timeout is out of range') : Math.abs(ms);
}

function parseSeconds(word: Buffer): number {
  const text = word.toString('latin1');
  const parsed = parseLongDouble(text) ?? fail('timeout is not a float or out of range');
  if (parsed === 'infinite') return text.startsWith('-') ? -1 : Number.POSITIVE_INFINITY;
  return Number(parsed.mantissa) * 2 ** parsed.exponent;
}

export function parseTimeoutMs(word: Buffer | undefined): number {
  const ms = parseInteger(word, 'timeout is not an integer or out of range');
  return ms < 0 ? fail('timeout is negative') : ms;
}

/** Whether an argument at the index `from` or later is this lower-case word, ignoring case. */
export function hasWord(args: readonly Buffer[], word: string, from: number): boolean {
  for (let at = from; at < args.length; at++)
    if (isSpellingOf(args[at] as Buffer, word)) return true;
  return false;
}

export interface MultiPop<End> {
  readonly sources: readonly Buffer[];
  readonly end: End;
  readonly count: number;
}

/** Parses `numkeys key [key ...] end [COUNT count]`, which begins at `args[from]`. */
export function parseMultiPop<End extends string>(
  args: readonly Buffer[],
  from: number,
  ends: readonly End[],
): MultiPop<End> {
  const endAt = from + 1 + parseKeyCount(args[from]);
  const end = optionOf(args[endAt]) as End;
  if (!ends.includes(end)) failSyntax();
  const hasCount = optionOf(args[endAt + 1]) === 'count' && endAt + 2 < args.length;
  const count = hasCount ? parseAtLeast(args[endAt + 2], 1, 'count should be greater than 0') : 1;
  if (args.length > endAt + (hasCount ? 3 : 1)) failSyntax();
  return { sources: args.slice(from + 1, endAt), end, count };
}
