// The encoding of an object, on disk and between nodes. An object begins with its version, so
// readVersion can read both. The values come last, so that encoding copies each of them only once.
//
//   u8      format: 1, or 2 for an object with a counter; 3 and 4 are the same with origins
//           or a collection; 5 is 3 with a table, and needs neither
//   vector  the context (vector-format.ts)
//   varint  number of siblings; then for each, ascending by dot:
//     u8      flags: 1 tombstone, 2 expires, 32 exclusive; from format 3 on also 4 derived,
//             8 blind delete, 16 collection
//     varint  actor, as the index of its entry in the context
//     varint  the counter of that entry minus the counter of the dot, usually 0
//     u56     hybrid time
//     varint  expiry in milliseconds, with flag 2 only
//     origin  of the write, with flag 4 only (origin-format.ts)
//     origin  of the deleted value, with flag 8 only
//   ------  a version ends here
//   varint  length of the value, for each sibling that is not a tombstone
//   raw     the values, in the same order
//   counter formats 2 and 4 only: for each sibling what the nodes have added (counter-format.ts)
//   bytes   format 5 only: the table of the only sibling (entry-table-format.ts)
//
// Example: an object with the single value "hi", written with counter 300 by actor (5, 1) at
// 1,800,000,000,000 ms:
//
//   01                        format
//   01  05 01 ac 02           context: one entry, actor (5, 1), counter 300
//   01                        one sibling
//   00  00 00                 no flags; entry 0 of the context; exactly its counter
//   0d 18 c2 e2 80 00 00      time 1,800,000,000,000 · 2048
//   02                        the value has two bytes
//   68 69                     "hi"
//
// Overhead in addition to the values: 18 to 23 bytes with one writer (7 for the time, 1 to 5 for
// the counter), about 6 bytes per additional writer and about 11 per additional sibling. The time
// has a fixed length, because as a varint it would take 8 bytes and three times as long to process.
//
// Invariant: every decoded object is valid. The format cannot express a sibling that the context
// does not cover, or a tombstone with a value.

import { assert } from '../../base/assert.ts';
import {
  ByteReader,
  ByteSpan,
  ByteWriter,
  badBytes,
  NO_BYTES,
  storeVarint,
  VARINT_BYTES_MAX,
} from '../../base/bytes.ts';
import { hasCounter } from './counter.ts';
import { readCounter, writeCounter } from './counter-format.ts';
import { compareDots, type Dot } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import { readOrigin, writeOrigin } from './origin-format.ts';
import { type ObjectVersion, versionOf } from './siblings.ts';
import {
  hasTable,
  type SiblingFacts,
  type StoredObject,
  type UnfinishedSibling,
  type Versioned,
} from './stored-object.ts';
import { readVector, writeVector } from './vector-format.ts';
import type { VersionVector } from './version-vector.ts';

export const FORMAT = 1;
export const COUNTED_FORMAT = 2;
export const ORIGIN_FORMAT = 3;
export const COUNTED_ORIGIN_FORMAT = 4;
export const TABLE_FORMAT = 5;
export const TOMBSTONE = 1;
export const EXPIRES = 2;
export const DERIVED = 4;
export const BLIND_DELETE = 8;
export const COLLECTION = 16;
export const EXCLUSIVE = 32;
export const SIBLING_BYTES_MIN = 10;
export const TIME_HIGH_MAX = 2 ** 21 - 1;

// Everything except the values is written here first, to learn the exact size to allocate.
const scratch = new ByteWriter(1024);
/** The lengths of the values of the object that is being read. */
const valueLengths: number[] = [];

export function encodeObject(object: StoredObject): Buffer {
  scratch.clear();
  writeMetadata(scratch, object);
  const valuesFrom = scratch.length;
  writeCounters(scratch, object);
  const table = object.siblings[0]?.table;
  if (table !== undefined) scratch.varint(table.length);
  let size = scratch.length + (table?.length ?? 0);
  for (const sibling of object.siblings) size += sibling.value.length;
  // Allocates from the buffer pool, which takes 0.07 µs versus 1 µs for separate memory
  // (allocUnsafeSlow).
  const bytes = Buffer.allocUnsafe(size);
  scratch.copyTo(bytes, 0, 0, valuesFrom);
  let at = valuesFrom;
  for (const { value } of object.siblings) {
    bytes.set(value, at);
    at += value.length;
  }
  scratch.copyTo(bytes, at, valuesFrom, scratch.length);
  if (table !== undefined) bytes.set(table, size - table.length);
  return bytes;
}

/**
 * Encodes objects with one value that differ only in that value and in its expiry time. Either all
 * of them expire, or none does.
 */
export class ObjectTemplate {
  readonly #expires: boolean;
  /** The encoded version before and after the expiry time. */
  readonly #front = new ByteSpan();
  readonly #origins = new ByteSpan();

  constructor(context: VersionVector, sibling: SiblingFacts) {
    const version = { context, siblings: [sibling] };
    assert(
      !sibling.isTombstone && !hasCounter(version) && !hasTable(version),
      'a template is for plain values',
    );
    this.#expires = sibling.expiresAt !== 0;
    const w = new ByteWriter();
    writeVersionStart(w, version);
    writeIdentity(w, context, sibling);
    const frontLength = w.length;
    writeOrigins(w, sibling);
    const bytes = w.view();
    this.#front.pointAt(bytes, 0, frontLength);
    this.#origins.pointAt(bytes, frontLength, bytes.length - frontLength);
  }

  /** Appends the bytes that writeObject() would write. */
  write(w: ByteWriter, value: ByteSpan, expiresAt: number): void {
    assert(this.#expires === (expiresAt !== 0), 'an object expires if its template does');
    const fixedBytes = this.#front.length + this.#origins.length + 2 * VARINT_BYTES_MAX;
    const bytes = w.reserve(fixedBytes + value.length);
    let at = this.#front.copyTo(bytes, w.length);
    if (this.#expires) at = storeVarint(bytes, at, expiresAt);
    at = storeVarint(bytes, this.#origins.copyTo(bytes, at), value.length);
    w.advanceTo(value.copyTo(bytes, at));
  }
}

/**
 * Decodes an object whose values are views of `bytes`. Throws BAD_BYTES unless `bytes` is exactly
 * one object.
 */
export function decodeObject(bytes: Buffer): StoredObject {
  const r = new ByteReader(bytes);
  const object = readObject(r);
  r.end();
  return object;
}

/** Like decodeObject(), for bytes that are valid only during the call. It copies the values. */
export function decodeObjectCopy({ bytes, from, length }: ByteSpan): StoredObject {
  const r = new ByteReader(bytes, from);
  const object = readObject(r, 'copies');
  if (r.at !== from + length) throw badBytes(`an object of ${length} bytes has another length`);
  return object;
}

export function writeObject(w: ByteWriter, object: StoredObject): void {
  writeMetadata(w, object);
  for (const { value } of object.siblings) w.raw(value);
  writeCounters(w, object);
  const table = object.siblings[0]?.table;
  if (table !== undefined) w.bytes(table);
}

function writeCounters(w: ByteWriter, object: StoredObject): void {
  if (hasCounter(object)) for (const sibling of object.siblings) writeCounter(w, sibling);
}

/** Reads an object. Throws BAD_BYTES if the input is malformed. */
export function readObject(r: ByteReader, values: 'views' | 'copies' = 'views'): StoredObject {
  const format = readFormat(r);
  const object = readAfterFormat(r, format);
  const { siblings } = object;
  for (let i = 0; i < siblings.length; i++) {
    valueLengths[i] = siblings[i]!.isTombstone ? 0 : r.varint();
  }
  for (let i = 0; i < siblings.length; i++) {
    siblings[i]!.value = values === 'views' ? r.raw(valueLengths[i]!) : r.rawCopy(valueLengths[i]!);
  }
  if (isCountedFormat(format)) {
    for (const sibling of siblings) sibling.counter = readCounter(r, sibling);
  } else if (format === TABLE_FORMAT) {
    siblings[0]!.table = values === 'views' ? r.bytes() : r.rawCopy(r.varint());
  }
  return object;
}

export function writeVersion(w: ByteWriter, version: ObjectVersion): void {
  writeVersionStart(w, version);
  for (const sibling of version.siblings) {
    writeIdentity(w, version.context, sibling);
    if (sibling.expiresAt !== 0) w.varint(sibling.expiresAt);
    writeOrigins(w, sibling);
  }
}

function writeVersionStart(w: ByteWriter, version: ObjectVersion): void {
  w.u8(formatOf(version));
  writeVector(w, version.context);
  w.varint(version.siblings.length);
}

/**
 * Returns the oldest format that can express the object, so that earlier releases can read as many
 * objects as possible.
 */
function formatOf(version: ObjectVersion): number {
  if (hasTable(version)) {
    assert(version.siblings.length === 1 && !hasCounter(version), 'a table has the only sibling');
    return TABLE_FORMAT;
  }
  if (needsFlags(version)) return hasCounter(version) ? COUNTED_ORIGIN_FORMAT : ORIGIN_FORMAT;
  return hasCounter(version) ? COUNTED_FORMAT : FORMAT;
}

function needsFlags(version: ObjectVersion): boolean {
  return hasOrigins(version) || hasCollection(version);
}

export function hasCollection({ siblings }: ObjectVersion): boolean {
  for (const { isCollection } of siblings) if (isCollection) return true;
  return false;
}

/** Whether the object needs a format with the fields `origin` and `deleted`. */
export function hasOrigins({ siblings }: ObjectVersion): boolean {
  for (const { origin, deleted } of siblings) if (origin || deleted) return true;
  return false;
}

export function isCountedFormat(format: number): boolean {
  return format === COUNTED_FORMAT || format === COUNTED_ORIGIN_FORMAT;
}

/** Whether a counter or a table follows the values, so that a version is never the whole object. */
export function isMergedFormat(format: number): boolean {
  return isCountedFormat(format) || format === TABLE_FORMAT;
}

/** Returns the highest flags value that a string or tombstone may have in this format. */
export function flagsMaxOf(format: number): number {
  return TOMBSTONE | EXPIRES | (format < ORIGIN_FORMAT ? 0 : DERIVED | BLIND_DELETE);
}

/** Reads a version, or the version at the start of an object. Throws BAD_BYTES. */
export function readVersion(r: ByteReader): ObjectVersion {
  return versionOf(readAfterFormat(r, readFormat(r)));
}

/** Returns how many bytes at the start of an object are its version. Throws BAD_BYTES. */
export function lengthOfVersion(object: Buffer): number {
  const r = new ByteReader(object);
  readVersion(r);
  return r.at;
}

/** Reads only the context at the start of a version or an object. Throws BAD_BYTES. */
export function readContext(r: ByteReader): VersionVector {
  readFormat(r);
  return readVector(r);
}

function readFormat(r: ByteReader): number {
  const format = r.u8();
  if (format < FORMAT || format > TABLE_FORMAT) {
    throw badBytes(`an object has format ${format}; expected ${FORMAT} to ${TABLE_FORMAT}`);
  }
  return format;
}

function readAfterFormat(r: ByteReader, format: number): Versioned<UnfinishedSibling> {
  const context = readVector(r);
  const count = r.varint();
  if (count * SIBLING_BYTES_MIN > r.left)
    throw badBytes(`${count} siblings in ${r.left} bytes cannot fit`);
  const siblings = new Array<UnfinishedSibling>(count);
  for (let i = 0; i < count; i++) {
    const flags = r.u8();
    const facts = readFacts(r, context, { flags: flags & ~EXCLUSIVE, format });
    if ((flags & EXCLUSIVE) !== 0) facts.isExclusive = true;
    if (i > 0 && compareDots(siblings[i - 1]!.dot, facts.dot) >= 0) {
      throw badBytes('the siblings of an object are not in ascending order');
    }
    siblings[i] = facts;
  }
  const version = { context, siblings };
  if (format === TABLE_FORMAT) {
    if (count !== 1) throw badBytes(`an object with a table has ${count} siblings`);
  } else if (format >= ORIGIN_FORMAT && !needsFlags(version)) {
    throw badBytes(`an object of format ${format} has no origin`);
  }
  return version;
}

function writeMetadata(w: ByteWriter, object: StoredObject): void {
  writeVersion(w, object);
  for (const { isTombstone, value } of object.siblings) {
    if (isTombstone) assert(value.length === 0, 'a tombstone has no value');
    else w.varint(value.length);
  }
}

/** Writes the flags, the dot and the time of a sibling. */
function writeIdentity(w: ByteWriter, context: VersionVector, sibling: SiblingFacts): void {
  const { dot, time, origin, deleted, expiresAt, isTombstone } = sibling;
  const index = indexOf(context, dot);
  const originFlags = (origin ? DERIVED : 0) | (deleted ? BLIND_DELETE : 0);
  const kindFlag = isTombstone ? TOMBSTONE : sibling.isCollection ? COLLECTION : 0;
  const exclusiveFlag = sibling.isExclusive ? EXCLUSIVE : 0;
  w.u8(kindFlag | (expiresAt === 0 ? 0 : EXPIRES) | originFlags | exclusiveFlag);
  w.varint(index);
  w.varint(context[index]!.counter - dot.counter);
  writeTime(w, time);
}

function writeOrigins(w: ByteWriter, { deleted, origin, time }: SiblingFacts): void {
  if (origin) writeOrigin(w, origin, time);
  if (deleted) writeOrigin(w, deleted, time);
}

function readFacts(
  r: ByteReader,
  context: VersionVector,
  { flags, format }: { readonly flags: number; readonly format: number },
): UnfinishedSibling {
  const mayBeCollection = format >= ORIGIN_FORMAT && (flags & TOMBSTONE) === 0;
  if (flags > flagsMaxOf(format) + (mayBeCollection ? COLLECTION : 0))
    throw badBytes(`a sibling has unknown flags ${flags}`);
  const dot = readDot(r, context);
  const time = readTime(r);
  const expires = (flags & EXPIRES) !== 0;
  const expiresAt = expires ? r.varint() : 0;
  if (expires && expiresAt === 0) throw badBytes('a sibling expires at 0');
  const isTombstone = (flags & TOMBSTONE) !== 0;
  if (format === FORMAT) return { dot, time, expiresAt, isTombstone, value: NO_BYTES };
  return {
    dot,
    time,
    expiresAt,
    isTombstone,
    value: NO_BYTES,
    origin: (flags & DERIVED) === 0 ? undefined : readOrigin(r, time),
    deleted: (flags & BLIND_DELETE) === 0 ? undefined : readOrigin(r, time),
    isCollection: (flags & COLLECTION) === 0 ? undefined : true,
    counter: undefined,
  };
}

function writeTime(w: ByteWriter, time: HybridTime): void {
  const high = Math.floor(time / 2 ** 32);
  assert(high >= 0 && high <= TIME_HIGH_MAX, 'a hybrid time has 53 bits');
  w.u8(high >>> 16);
  w.u16(high & 0xffff);
  w.u32(time >>> 0);
}

function readTime(r: ByteReader): HybridTime {
  const high = r.u8() * 2 ** 16 + r.u16();
  if (high > TIME_HIGH_MAX) throw badBytes('a hybrid time has more than 53 bits');
  return high * 2 ** 32 + r.u32();
}

function readDot(r: ByteReader, context: VersionVector): Dot {
  const entry = context[r.varint()];
  const gap = r.varint();
  if (entry === undefined || gap >= entry.counter) {
    throw badBytes('a sibling is not covered by the context of its object');
  }
  const isDot = gap === 0 && !entry.isClosed;
  return isDot ? entry : { actor: entry.actor, counter: entry.counter - gap };
}

function indexOf(context: VersionVector, dot: Dot): number {
  let index = 0;
  while (index < context.length && context[index]!.actor !== dot.actor) index++;
  assert(index < context.length, 'the context of an object covers its siblings');
  return index;
}
