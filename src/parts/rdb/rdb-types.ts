// The value types of RDB files and DUMP payloads other than strings: how to read a collection in
// each of its encodings, and how to skip what Kvorum does not have. Redis and Valkey share the
// types up to 21; from 22 on, the same number means different things.

import { badBytes } from '../../base/bytes.ts';
import type { CollectionType } from '../../base/data-types.ts';
import { integer64 } from '../../base/integer64.ts';
import { fieldPart } from '../datatypes/collection-part.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import { type ModuleType, readModuleValue, skipModuleFields } from './module-data.ts';
import {
  decodeIntset,
  decodeListpack,
  decodeZiplist,
  decodeZipmap,
  itemBytes,
  type PackedItem,
} from './packed-lists.ts';
import { readStream, type StreamGeneration } from './rdb-stream.ts';
import { readLength, skipString } from './rdb-string.ts';
import type { ValueInput } from './value-input.ts';

export const STRING_TYPE = 0;
export const MODULE_VALUE = 'value of a module';
/** The first of Valkey's own RDB version numbers. */
export const VALKEY_VERSION_MIN = 80;

/** The size of a time, a double and a 64-bit integer. */
export const WORD_BYTES = 8;
/** A node of a quicklist holds either one large element or a listpack. */
const NODE = { plain: 1, packed: 2 } as const;

type Reader = (input: ValueInput) => Reading<void>;

export type OtherType =
  | { readonly type: CollectionType; readonly read: Reader }
  | { readonly unsupported: string; readonly skip: (input: ByteInput) => Reading<void> };

type TypeTable = Readonly<Record<number, OtherType>>;

/** Returns a reader of a count followed by that many items. */
function counted(readItem: Reader): Reader {
  return function* (input) {
    for (let left = yield* readLength(input.bytes); left > 0; left--) yield* readItem(input);
  };
}

/** How the items of a packed list form parts. */
interface Layout {
  readonly width: number;
  emit(input: ValueInput, items: readonly [Buffer, Buffer, Buffer]): void;
}

const ELEMENTS: Layout = {
  width: 1,
  emit: (input, [value]) => input.emit({ kind: 'element', value }),
};
const FIELDS: Layout = {
  width: 2,
  emit: (input, [field, value]) => input.emit({ kind: 'field', field, value }),
};
const MEMBERS: Layout = {
  width: 2,
  emit: (input, [member, score]) => emitMember(input, member, parseScore(score)),
};
const FIELDS_WITH_EXPIRY: Layout = {
  width: 3,
  emit(input, [field, value, time]) {
    const ms = integer64(time);
    if (ms === undefined) throw badBytes('the expiry of a field is not an integer');
    input.emit(fieldPart(field, value, Number(ms) || undefined));
  },
};

/** Returns a reader of one string that holds a packed list. */
function packed(decode: (bytes: Buffer) => Iterable<PackedItem>, layout: Layout): Reader {
  return function* (input) {
    const bytes = yield* input.packed();
    const items: Buffer[] = [];
    for (const item of bytes === undefined ? [] : decode(bytes)) {
      if (items.push(itemBytes(item)) < layout.width) continue;
      layout.emit(input, items.splice(0) as [Buffer, Buffer, Buffer]);
    }
    if (items.length > 0) throw badBytes('a packed hash or sorted set ends within an element');
  };
}

const readPackedElements = packed(decodeListpack, ELEMENTS);

function stream(generation: StreamGeneration): OtherType {
  return { type: 'stream', read: (input) => readStream(input, generation) };
}

const SHARED_TYPES: TypeTable = {
  1: { type: 'list', read: counted(readElement) },
  2: { type: 'set', read: counted(readElement) },
  3: { type: 'zset', read: counted(readMemberWithTextScore) },
  4: { type: 'hash', read: counted(readField) },
  5: { type: 'zset', read: counted(readMember) },
  7: { unsupported: MODULE_VALUE, skip: skipModuleValue },
  9: { type: 'hash', read: packed(decodeZipmap, FIELDS) },
  10: { type: 'list', read: packed(decodeZiplist, ELEMENTS) },
  11: { type: 'set', read: packed(decodeIntset, ELEMENTS) },
  12: { type: 'zset', read: packed(decodeZiplist, MEMBERS) },
  13: { type: 'hash', read: packed(decodeZiplist, FIELDS) },
  14: { type: 'list', read: counted(packed(decodeZiplist, ELEMENTS)) },
  15: stream(1),
  16: { type: 'hash', read: packed(decodeListpack, FIELDS) },
  17: { type: 'zset', read: packed(decodeListpack, MEMBERS) },
  18: { type: 'list', read: counted(readQuicklistNode) },
  19: stream(2),
  20: { type: 'set', read: readPackedElements },
  21: stream(3),
};

const REDIS_TYPES: TypeTable = {
  ...SHARED_TYPES,
  // Hashes whose fields may expire. The first two come from release candidates of Redis 7.4.
  22: { type: 'hash', read: fieldsAfterExpiries(1) },
  23: { type: 'hash', read: packed(decodeListpack, FIELDS_WITH_EXPIRY) },
  24: { type: 'hash', read: afterTime(fieldsAfterExpiries) },
  25: { type: 'hash', read: afterTime(() => packed(decodeListpack, FIELDS_WITH_EXPIRY)) },
  26: stream(4),
  27: stream(5),
  28: { unsupported: 'array', skip: skipArray },
  // Hashes whose field names are in a template. Types 29 and 31 occur only in DUMP payloads.
  30: { unsupported: 'packed hash with a template', skip: skipString },
  32: { type: 'hash', read: readTemplateValues },
};

const VALKEY_TYPES: TypeTable = {
  ...SHARED_TYPES,
  22: { type: 'hash', read: counted(readFieldBeforeExpiry) },
};

/** What precedes the content of a value. */
export interface ValueHeader {
  readonly type: number;
  /** The RDB version, which gives the type byte its meaning. */
  readonly version: number;
  /** The result of readModuleType(). */
  readonly moduleType?: ModuleType | undefined;
}

/** Looks up a non-string value type. Returns undefined for a type that no known server writes. */
export function findOtherType({ type, version, moduleType }: ValueHeader): OtherType | undefined {
  if (moduleType !== undefined) {
    return { type: moduleType.type, read: (input) => readModuleValue(input, moduleType) };
  }
  return (version >= VALKEY_VERSION_MIN ? VALKEY_TYPES : REDIS_TYPES)[type];
}

function* readElement(input: ValueInput): Reading<void> {
  input.emit({ kind: 'element', value: yield* input.string() });
}

function* readQuicklistNode(input: ValueInput): Reading<void> {
  const container = yield* readLength(input.bytes);
  if (container === NODE.plain) yield* readElement(input);
  else if (container === NODE.packed) yield* readPackedElements(input);
  else throw badBytes(`a list has a node of the unknown kind ${container}`);
}

function* readField(input: ValueInput): Reading<void> {
  input.emit({ kind: 'field', field: yield* input.string(), value: yield* input.string() });
}

/** Each field follows its expiry, which is 0 for none, and 1 for the time `firstMs`. */
function fieldsAfterExpiries(firstMs: number): Reader {
  return counted(function* (input) {
    const offset = yield* readLength(input.bytes);
    const expiresAt = offset === 0 ? undefined : firstMs + offset - 1;
    input.emit(fieldPart(yield* input.string(), yield* input.string(), expiresAt));
  });
}

function* readFieldBeforeExpiry(input: ValueInput): Reading<void> {
  const field = yield* input.string();
  const value = yield* input.string();
  const ms = yield* input.time();
  input.emit(fieldPart(field, value, ms === -1 ? undefined : ms));
}

/** Reads the earliest expiry of a hash, and then its fields. */
function afterTime(readerOf: (firstMs: number) => Reader): Reader {
  return function* (input) {
    yield* readerOf(yield* input.time())(input);
  };
}

function* readTemplateValues(input: ValueInput): Reading<void> {
  const fields = input.templates?.get(yield* readLength(input.bytes));
  if (fields === undefined) throw badBytes('a hash refers to a template that is missing');
  for (const field of fields) input.emit({ kind: 'field', field, value: yield* input.string() });
}

function* readMember(input: ValueInput): Reading<void> {
  const member = yield* input.string();
  emitMember(input, member, (yield* input.bytes.take(WORD_BYTES)).readDoubleLE());
}

/** The scores that a length from 253 on stands for. */
const SPECIAL_SCORES = [Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY];

function* readMemberWithTextScore(input: ValueInput): Reading<void> {
  const member = yield* input.string();
  const length = yield* input.bytes.u8();
  const score = SPECIAL_SCORES[length - 253] ?? parseScore(yield* input.bytes.take(length));
  emitMember(input, member, score);
}

/** Parses a score as a server prints it. Returns NaN for other text. */
export function parseScore(text: Buffer | string): number {
  const score = String(text).replace(/^([+-]?)inf$/, '$1Infinity');
  return /^[+-]?(Infinity|[\d.]+(e[+-]?\d+)?)$/.test(score) ? Number(score) : Number.NaN;
}

function emitMember(input: ValueInput, member: Buffer, score: number): void {
  if (Number.isNaN(score)) throw badBytes('a sorted set has a score that is not a number');
  input.emit({ kind: 'member', member, score });
}

/** The module id has been read. */
function* skipModuleValue(input: ByteInput): Reading<void> {
  yield* skipModuleFields(input);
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
