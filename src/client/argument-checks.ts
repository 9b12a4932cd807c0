// Validates the caller's arguments before anything is sent. TypeScript types do not protect
// JavaScript programs: an object would be stored as "[object Object]", and a misspelt option such
// as `condtion` would be ignored, so data would be lost silently.

import { KvorumError } from '../base/errors.ts';

/**
 * Returns the bytes of a key or a value; a string is encoded as UTF-8. Throws BAD_OPTION for other
 * types.
 */
export function bytesGiven(what: 'key' | 'value', given: unknown): Buffer {
  if (typeof given === 'string') return Buffer.from(given);
  if (Buffer.isBuffer(given)) return given;
  if (given instanceof Uint8Array) {
    return Buffer.from(given.buffer, given.byteOffset, given.byteLength);
  }
  const fix = 'Give a string or a Uint8Array: JSON.stringify() an object, String() a number.';
  throw badOption(`a ${what} is text or bytes, not ${kindOf(given)}`, fix);
}

/**
 * Returns `argument` if it is an array. Throws BAD_OPTION otherwise, because a string would be
 * treated as a list of characters.
 */
export function listGiven<Item>(what: string, given: readonly Item[]): readonly Item[] {
  if (Array.isArray(given)) return given;
  const fix = 'Put them in brackets, also a single one.';
  throw badOption(`${what} are an array, not ${kindOf(given)}`, fix);
}

/**
 * Returns key-value pairs as an array. Throws BAD_OPTION if `argument` is not an iterable of pairs.
 */
export function pairsGiven<Pair extends readonly unknown[]>(given: Iterable<Pair>): Pair[] {
  const pairs = Symbol.iterator in Object(given) ? [...given] : undefined;
  if (pairs?.every((pair) => Array.isArray(pair))) return pairs;
  const fix = 'Give [[key, value], …], a Map, or Object.entries() of an object.';
  throw badOption('entries are pairs of a key and a value', fix);
}

/** Throws BAD_OPTION if `options` is not an object, or has a property that is not in `known`. */
export function refuseUnknown(options: unknown, known: readonly string[]): void {
  if (typeof options !== 'object' || options === null) {
    const fix = `Write { ${known[0]}: … }. There are: ${known.join(', ')}.`;
    throw badOption(`options are an object, not ${kindOf(options)}`, fix);
  }
  for (const name of Object.keys(options)) {
    if (known.includes(name)) continue;
    throw badOption(`there is no option "${name}"`, `There are: ${known.join(', ')}.`);
  }
}

function kindOf(given: unknown): string {
  if (typeof given !== 'object' || given === null) return String(given);
  return Array.isArray(given) ? 'an array' : `a ${given.constructor?.name ?? 'strange object'}`;
}

export function badOption(message: string, fix: string): KvorumError {
  return new KvorumError('BAD_OPTION', message, fix);
}
