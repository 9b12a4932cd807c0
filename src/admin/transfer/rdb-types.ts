// The value types of RDB files other than strings: their names, and how to skip them. Redis and
// Valkey share the types up to 21; from 22 on, the same number means different things.

import { badBytes } from '../../base/bytes.ts';
import type { ByteInput, Reading } from '../../rdb/byte-input.ts';
import { skipModuleFields } from '../../rdb/module-data.ts';
import { readLength, skipString } from '../../rdb/rdb-string.ts';

export const STRING_TYPE = 0;
export const MODULE_VALUE = 'value of a module';
/** The first of Valkey's own RDB version numbers. */
export const VALKEY_VERSION_MIN = 80;

const STREAM_ID_BYTES = 16;
/** The size of a time, a double and a 64-bit integer. */
const WORD_BYTES = 8;

/** Maps the id of each hash template in the file to its number of fields (Redis 8.10). */
export type HashTemplates = ReadonlyMap<number, number>;

export interface OtherType {
  readonly name: string;
  skip(input: ByteInput, templates: HashTemplates): Reading<void>;
}

type TypeTable = Readonly<Record<number, OtherType>>;

const SHARED_TYPES: TypeTable = {
  1: { name: 'list', skip: (input) => skipItems(input, { strings: 1 }) },
  2: { name: 'set', skip: (input) => skipItems(input, { strings: 1 }) },
  3: { name: 'sorted set', skip: skipOldSortedSet },
  4: { name: 'hash', skip: (input) => skipItems(input, { strings: 2 }) },
  5: { name: 'sorted set', skip: (input) => skipItems(input, { strings: 1, bytes: WORD_BYTES }) },
  7: { name: MODULE_VALUE, skip: skipModuleValue },
  9: { name: 'hash', skip: skipString },
  10: { name: 'list', skip: skipString },
  11: { name: 'set', skip: skipString },
  12: { name: 'sorted set', skip: skipString },
  13: { name: 'hash', skip: skipString },
  14: { name: 'list', skip: (input) => skipItems(input, { strings: 1 }) },
  15: { name: 'stream', skip: (input) => skipStream(input, 1) },
  16: { name: 'hash', skip: skipString },
  17: { name: 'sorted set', skip: skipString },
  18: { name: 'list', skip: (input) => skipItems(input, { lengths: 1, strings: 1 }) },
  19: { name: 'stream', skip: (input) => skipStream(input, 2) },
  20: { name: 'set', skip: skipString },
  21: { name: 'stream', skip: (input) => skipStream(input, 3) },
};

const REDIS_TYPES: TypeTable = {
  ...SHARED_TYPES,
  // Hashes with field expiry. The first two come from release candidates of Redis 7.4.
  22: { name: 'hash', skip: skipExpiringFields },
  23: { name: 'hash', skip: skipString },
  24: { name: 'hash', skip: (input) => skipTimeAnd(input, skipExpiringFields) },
  25: { name: 'hash', skip: (input) => skipTimeAnd(input, skipString) },
  26: { name: 'stream', skip: (input) => skipStream(input, 4) },
  27: { name: 'stream', skip: (input) => skipStream(input, 5) },
  28: { name: 'array', skip: skipArray },
  // Hashes whose field names are in a template. Types 29 and 31 occur only in DUMP payloads.
  30: { name: 'hash', skip: skipString },
  32: { name: 'hash', skip: skipTemplateValues },
};

const VALKEY_TYPES: TypeTable = {
  ...SHARED_TYPES,
  22: { name: 'hash', skip: (input) => skipItems(input, { strings: 2, bytes: WORD_BYTES }) },
};

/**
 * Looks up a non-string RDB value type. Returns undefined for a type that no known server writes.
 */
export function findOtherType(type: number, version: number): OtherType | undefined {
  return (version >= VALKEY_VERSION_MIN ? VALKEY_TYPES : REDIS_TYPES)[type];
}

export function* skipLengths(input: ByteInput, count: number): Reading<void> {
  for (let i = 0; i < count; i++) yield* readLength(input);
}

export function* skipStrings(input: ByteInput, count: number): Reading<void> {
  for (let i = 0; i < count; i++) yield* skipString(input);
}

/** An item consists of lengths, then strings, then raw bytes. */
interface ItemLayout {
  readonly lengths?: number;
  readonly strings?: number;
  readonly bytes?: number;
}

/** Skips a count and that many items. */
export function* skipItems(input: ByteInput, layout: ItemLayout): Reading<void> {
  const { lengths = 0, strings = 0, bytes = 0 } = layout;
  for (let left = yield* readLength(input); left > 0; left--) {
    yield* skipLengths(input, lengths);
    yield* skipStrings(input, strings);
    yield* input.skip(bytes);
  }
}

/**
 * Skips a sorted set whose scores are length-prefixed text. Lengths from 253 on encode NaN and the
 * infinities.
 */
function* skipOldSortedSet(input: ByteInput): Reading<void> {
  for (let left = yield* readLength(input); left > 0; left--) {
    yield* skipString(input);
    const length = yield* input.u8();
    if (length < 253) yield* input.skip(length);
  }
}

function skipExpiringFields(input: ByteInput): Reading<void> {
  return skipItems(input, { lengths: 1, strings: 2 });
}

function* skipTimeAnd(input: ByteInput, skip: (input: ByteInput) => Reading<void>): Reading<void> {
  yield* input.skip(WORD_BYTES);
  yield* skip(input);
}

function* skipModuleValue(input: ByteInput): Reading<void> {
  yield* readLength(input);
  yield* skipModuleFields(input);
}

function* skipTemplateValues(input: ByteInput, templates: HashTemplates): Reading<void> {
  const fields = templates.get(yield* readLength(input));
  if (fields === undefined)
    throw badBytes('a hash refers to a template that is missing from the file');
  yield* skipStrings(input, fields);
}

/** Skips an array: count │ 0, or 1 and the insert position │ { index │ tag │ value }* */
function* skipArray(input: ByteInput): Reading<void> {
  const count = yield* readLength(input);
  if ((yield* readLength(input)) !== 0) yield* readLength(input);
  for (let left = count; left > 0; left--) {
    yield* readLength(input);
    const tag = yield* readLength(input);
    if (tag === 0 || tag === 3) yield* skipString(input);
    else if (tag === 1 || tag === 2) yield* input.skip(WORD_BYTES);
    else throw badBytes(`an array has an element with the unknown tag ${tag}`);
  }
}

/**
 * Skips a stream. Format generations 1 to 5 were introduced by Redis 5.0, 7.0, 7.2, 8.6 and 8.8.
 */
function* skipStream(input: ByteInput, generation: 1 | 2 | 3 | 4 | 5): Reading<void> {
  yield* skipItems(input, { strings: 2 });
  // Skips the length and last id and, from generation 2 on, the first id, last deleted id and count
  // of entries ever added.
  yield* skipLengths(input, generation === 1 ? 3 : 8);
  for (let groups = yield* readLength(input); groups > 0; groups--) {
    yield* skipString(input);
    yield* skipLengths(input, generation === 1 ? 2 : 3);
    for (let pending = yield* readLength(input); pending > 0; pending--) {
      yield* input.skip(STREAM_ID_BYTES + WORD_BYTES);
      yield* readLength(input);
    }
    for (let consumers = yield* readLength(input); consumers > 0; consumers--) {
      yield* skipString(input);
      yield* input.skip(generation >= 3 ? 2 * WORD_BYTES : WORD_BYTES);
      yield* skipItems(input, { bytes: STREAM_ID_BYTES });
    }
    // The entries that XNACK has released.
    if (generation >= 5) yield* skipItems(input, { bytes: STREAM_ID_BYTES });
  }
  if (generation >= 4) yield* skipIdempotentProducers(input);
}

/**
 * Skips the idempotent producers of a stream: 2 settings │ count │ { producer │ count │ { message │
 * stream id }* }* │ 2 counters
 */
function* skipIdempotentProducers(input: ByteInput): Reading<void> {
  yield* skipLengths(input, 2);
  for (let producers = yield* readLength(input); producers > 0; producers--) {
    yield* skipString(input);
    for (let messages = yield* readLength(input); messages > 0; messages--) {
      yield* skipString(input);
      yield* skipLengths(input, 2);
    }
  }
  yield* skipLengths(input, 2);
}
