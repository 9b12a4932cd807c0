// Validates the caller's arguments before anything is sent. TypeScript types do not protect
// JavaScript programs: an object would be stored as "[object Object]", and a misspelt option such
// as `condtion` would be ignored, so data would be lost silently.

import { badOption } from '../../base/errors.ts';

/**
 * Returns the bytes of a key or a value; a string is encoded as UTF-8. Throws BAD_OPTION for other
 * types.
 */
export function checkBytes(what: string, argument: unknown): Buffer {
  if (typeof argument === 'string') return Buffer.from(argument);
  if (Buffer.isBuffer(argument)) return argument;
  if (argument instanceof Uint8Array) {
    return Buffer.from(argument.buffer, argument.byteOffset, argument.byteLength);
  }
  const fix =
    'Pass a string or a Uint8Array. Convert objects with JSON.stringify() and numbers with ' +
    'String().';
  throw badOption(`a ${what} must be a string or bytes, not ${kindOf(argument)}`, fix);
}

/**
 * Returns `argument` if it is an array. Throws BAD_OPTION otherwise, because a string would be
 * treated as a list of characters.
 */
export function checkArray<Item>(what: string, argument: readonly Item[]): readonly Item[] {
  if (Array.isArray(argument)) return argument;
  const fix = 'Pass an array, even for a single item.';
  throw badOption(`${what} must be an array, not ${kindOf(argument)}`, fix);
}

/**
 * Returns key-value pairs as an array. Throws BAD_OPTION if `argument` is not an iterable of pairs.
 */
export function checkPairs<Pair extends readonly unknown[]>(argument: Iterable<Pair>): Pair[] {
  const pairs = Symbol.iterator in Object(argument) ? [...argument] : undefined;
  if (pairs?.every((pair) => Array.isArray(pair))) return pairs;
  const fix = 'Pass [[key, value], …], a Map, or Object.entries() of an object.';
  throw badOption('entries must be [key, value] pairs', fix);
}

/** Throws BAD_OPTION if `options` is not an object, or has a property that is not in `known`. */
export function rejectUnknownOptions(options: unknown, known: readonly string[]): void {
  if (typeof options !== 'object' || options === null) {
    const fix = `Pass { ${known[0]}: … }. Valid options: ${known.join(', ')}.`;
    throw badOption(`options must be an object, not ${kindOf(options)}`, fix);
  }
  for (const name of Object.keys(options)) {
    if (known.includes(name)) continue;
    throw badOption(`unknown option "${name}"`, `Valid options: ${known.join(', ')}.`);
  }
}

/** Returns `argument` if it is a string. Throws BAD_OPTION otherwise. */
export function checkText(what: string, argument: unknown): string {
  if (typeof argument === 'string') return argument;
  const fix = 'Pass a string, or use a codec such as codecs.json() for other values.';
  throw badOption(`${what} must be a string, not ${kindOf(argument)}`, fix);
}

/** Returns `argument` if it is an integer of at least `minimum`. Throws BAD_OPTION otherwise. */
export function checkInteger(
  what: string,
  argument: unknown,
  minimum = Number.MIN_SAFE_INTEGER,
): number {
  if (Number.isSafeInteger(argument) && (argument as number) >= minimum) return argument as number;
  const bound = minimum > Number.MIN_SAFE_INTEGER ? ` of at least ${minimum}` : '';
  throw badOption(
    `${what} must be an integer${bound}, not ${kindOf(argument)}`,
    'Correct the call.',
  );
}

/** Returns a time to wait, which may be 0 or Infinity. Throws BAD_OPTION for other arguments. */
export function checkWaitMs(argument: unknown): number {
  return argument === Number.POSITIVE_INFINITY ? argument : checkInteger('waitMs', argument, 0);
}

function kindOf(argument: unknown): string {
  if (typeof argument !== 'object' || argument === null) return String(argument);
  return Array.isArray(argument)
    ? 'an array'
    : `a ${argument.constructor?.name ?? 'null-prototype object'}`;
}
