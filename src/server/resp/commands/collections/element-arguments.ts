// The arguments and key positions that the commands of hashes, sets and sorted sets share.

import { integer64, parseShortInteger } from '../../../../base/integer64.ts';
import { error, type Reply } from '../../protocol/reply.ts';
import { allKeys, type KeySpec, oneKey } from '../../session/command.ts';

export const NOT_POSITIVE = error('ERR value is out of range, must be positive');
export const NO_KEY_COUNT = error('ERR numkeys should be greater than 0');
export const NEGATIVE_LIMIT = error("ERR LIMIT can't be negative");
/** No option has a longer name. */
const OPTION_BYTES_MAX = 16;

/** Arguments that the command refuses, with its reply. */
export interface Refused {
  readonly refused: Reply;
}

/** Parses a 64-bit integer that is used as a count or an index, and so may be rounded. */
export function parseInteger(word: Buffer | undefined): number | undefined {
  const value = word && (parseShortInteger(word) ?? integer64(word));
  return value === undefined ? undefined : Number(value);
}

/** Returns undefined unless the word is an integer of at least `min`. */
export function parseAtLeast(min: number, word: Buffer | undefined): number | undefined {
  const value = parseInteger(word);
  return value !== undefined && value >= min ? value : undefined;
}

/** Returns an argument in lower case, to be compared with the names of options. */
export function optionOf(word: Buffer | undefined): string {
  if (word === undefined || word.length > OPTION_BYTES_MAX) return '';
  return word.toString('latin1').toLowerCase();
}

/** Describes the keys of `… numkeys key [key ...]`, where `numkeys` is the argument `countAt`. */
export function countedKeys(countAt: number, access: string): KeySpec {
  return { ...oneKey(access), first: countAt + 1, last: countAt + 1, countAt };
}

/** Describes the keys of `destination numkeys key [key ...]`. */
export function destinationAndCountedKeys(): KeySpec {
  const parts = [oneKey('OW update'), countedKeys(2, 'RO access')];
  return { first: 1, last: 1, step: 1, countAt: 2, access: [], parts };
}

/** Describes the keys of `destination key [key ...]`. */
export function destinationAndKeys(access: string): KeySpec {
  const parts = [oneKey(access), { ...allKeys('RO access'), first: 2 }];
  return { first: 1, last: -1, step: 1, access: [], parts };
}
