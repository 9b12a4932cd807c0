// The serialization format of DUMP and RESTORE:
//
//   u8 type │ value (rdb-types.ts) │ u16 version, little-endian │ CRC-64 of all before

import type { CollectionType } from '../../base/data-types.ts';
import { hasCode } from '../../base/errors.ts';
import { type CollectionPart, isProducerPart } from '../datatypes/collection-part.ts';
import { STEP_ELEMENTS, type Steps } from '../datatypes/steps.ts';
import { ByteInput, type Reading } from './byte-input.ts';
import { COLLECTION_ENCODERS, firstExpiryOf } from './collection-encoders.ts';
import { Crc64 } from './crc64.ts';
import { KEY_METADATA, readModuleType, skipKeyMetadata } from './module-data.ts';
import { encodeString, readString } from './rdb-string.ts';
import { findOtherType, STRING_TYPE, type ValueHeader } from './rdb-types.ts';
import { type Obstacle, ValueInput } from './value-input.ts';

/** The opcode that precedes each function library. */
const LIBRARY = 245;
/** The RDB version of Redis 7.0, which every later release can read. */
const VERSION = 10;
/** The version of Redis 7.4, the first with expiring fields. */
const FIELD_EXPIRY_VERSION = 12;
/** The version of Redis 8.6, the first with idempotent producers. */
const PRODUCERS_VERSION = 13;
/**
 * Redis uses versions up to 79 and Valkey from 80. Strings are encoded the same way in every
 * version, and a new encoding would be rejected by its tag, so future versions are accepted too.
 */
const VERSION_MAX = 99;
/** Maximum number of libraries in a dump; more than fit into a cluster's space for functions. */
const LIBRARIES_MAX = 10_000;
const FOOTER_BYTES = 10;
/** One step parses this much of a collection. */
const STEP_BYTES = 16 * 1024;

export function dumpOf(value: Buffer): Buffer {
  return withFooter(Buffer.concat([Buffer.of(STRING_TYPE), ...encodeString(value)]));
}

export function* dumpOfCollection(
  type: CollectionType,
  parts: readonly CollectionPart[],
): Steps<Buffer> {
  const checksum = new Crc64();
  const done: Buffer[] = [];
  let pieces: Buffer[] = [];
  const flush = () => {
    done.push(Buffer.concat(pieces));
    checksum.add(done.at(-1) as Buffer);
    pieces = [];
  };
  for (const piece of COLLECTION_ENCODERS[type](parts)) {
    if (pieces.push(piece) < STEP_ELEMENTS) continue;
    flush();
    yield;
  }
  pieces.push(Buffer.of(versionFor(parts), 0));
  flush();
  return Buffer.concat([...done, checksum.bytes()]);
}

/** Returns a dump without its footer, and the RDB version that gives its type a meaning. */
export function payloadOfCollection(type: CollectionType, parts: readonly CollectionPart[]) {
  const payload = Buffer.concat([...COLLECTION_ENCODERS[type](parts)]);
  return { payload, version: versionFor(parts) };
}

function versionFor(parts: readonly CollectionPart[]): number {
  if (parts.some(isProducerPart)) return PRODUCERS_VERSION;
  return firstExpiryOf(parts) === undefined ? VERSION : FIELD_EXPIRY_VERSION;
}

/** Serializes libraries for FUNCTION DUMP and RESTORE: (u8 245 │ string)*, version and checksum. */
export function dumpOfLibraries(libraries: readonly Buffer[]): Buffer {
  const parts = libraries.flatMap((each) => [Buffer.of(LIBRARY), ...encodeString(each)]);
  return withFooter(Buffer.concat(parts));
}

/** Adds the version and the checksum. */
export function withFooter(content: Buffer): Buffer {
  const body = Buffer.concat([content, Buffer.of(VERSION, 0)]);
  return Buffer.concat([body, checksumOf(body).bytes()]);
}

function checksumOf(bytes: Buffer): Crc64 {
  const checksum = new Crc64();
  checksum.add(bytes);
  return checksum;
}

/**
 * Why a dump cannot be read. `seal`: its version or checksum is wrong. `content`: it holds another
 * type, or malformed bytes. `size`: its decompressed strings exceed the limit.
 */
export type DumpFault = 'seal' | 'content' | 'size';

/**
 * Returns the string value in a dump. Metadata that modules have attached to the key is dropped.
 */
export function parseDumpedValue(dump: Buffer, bytesMax: number): Buffer | DumpFault {
  return parseDump(dump, function* (input) {
    if ((yield* readType(input)) !== STRING_TYPE) return 'content';
    const value = yield* readString(input, bytesMax);
    return input.left > 0 ? 'content' : (value ?? 'size');
  });
}

/** A dump without its footer, and the RDB version that gives its type a meaning. */
export interface DumpPayload {
  readonly payload: Buffer;
  readonly version: number;
}

/** Returns undefined if the version or the checksum is wrong. */
export function unsealDump(dump: Buffer): DumpPayload | undefined {
  return isSealed(dump) ? splitDump(dump) : undefined;
}

function splitDump(dump: Buffer): DumpPayload {
  const end = dump.length - FOOTER_BYTES;
  return { payload: dump.subarray(0, end), version: dump.readUInt16LE(end) };
}

/** Returns the type of the collection in a dump, or undefined if the dump holds something else. */
export function collectionTypeOfDump(dump: Buffer): CollectionType | undefined {
  return dump.length < FOOTER_BYTES ? undefined : collectionTypeOfPayload(splitDump(dump));
}

export function collectionTypeOfPayload(source: DumpPayload): CollectionType | undefined {
  const header = typeOfPayload(source);
  const other = header && findOtherType(header);
  return other !== undefined && 'type' in other ? other.type : undefined;
}

/**
 * Passes the parts of the collection in a dump to `onPart`, which may throw BAD_BYTES. Returns
 * undefined if these were all parts. `bytesMax` limits each element.
 */
export function* parseDumpedCollection(
  dump: Buffer,
  bytesMax: number,
  onPart: (part: CollectionPart) => void,
): Steps<DumpFault | Obstacle | undefined> {
  const source = unsealDump(dump);
  return source === undefined ? 'seal' : yield* parseCollectionPayload(source, bytesMax, onPart);
}

/** See parseDumpedCollection(). */
export function* parseCollectionPayload(
  { payload, version }: DumpPayload,
  bytesMax: number,
  onPart: (part: CollectionPart) => void,
): Steps<DumpFault | Obstacle | undefined> {
  const end = payload.length;
  const input = new ByteInput();
  const value = new ValueInput(input, { bytesMax, onPart });
  const reading = readCollection(value, { end, version });
  for (let at = 0; at < end; at += STEP_BYTES) {
    if (at > 0) yield;
    input.add(payload.subarray(at, at + STEP_BYTES));
    const step = advance(reading);
    if (step.done) return step.value ?? (yield* finishValue(value));
  }
  return 'content';
}

/** Like advance(), this turns the BAD_BYTES of `onPart` into a fault. */
function* finishValue(value: ValueInput): Steps<DumpFault | Obstacle | undefined> {
  try {
    return yield* value.finish();
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return 'content';
    throw error;
  }
}

/** As a closure, this generator would cost V8 a new hidden class for each payload. */
function* readCollection(
  value: ValueInput,
  { end, version }: { readonly end: number; readonly version: number },
): Reading<DumpFault | undefined> {
  const other = findOtherType(yield* readHeader(value.bytes, version));
  if (other === undefined || !('type' in other)) return 'content';
  yield* other.read(value);
  return value.bytes.position < end ? 'content' : undefined;
}

export function parseDumpedLibraries(
  dump: Buffer,
  bytesMax: number,
): readonly Buffer[] | DumpFault {
  return parseDump(dump, function* (input) {
    const libraries: Buffer[] = [];
    for (let room = bytesMax; input.left > 0;) {
      if ((yield* input.u8()) !== LIBRARY) return 'content';
      const library = yield* readString(input, room);
      if (library === undefined || libraries.length === LIBRARIES_MAX) return 'size';
      libraries.push(library);
      room -= library.length;
    }
    return libraries;
  });
}

/**
 * Returns the header of the value in a dump. The checksum is not verified, because Redis omits it
 * in some of the payloads that it logs.
 */
export function typeOfDump(dump: Buffer): ValueHeader | undefined {
  return dump.length < FOOTER_BYTES ? undefined : typeOfPayload(splitDump(dump));
}

function typeOfPayload({ payload, version }: DumpPayload): ValueHeader | undefined {
  const header = parseBytes(payload, (input) => readHeader(input, version));
  return header === 'content' ? undefined : header;
}

function* readHeader(input: ByteInput, version: number): Reading<ValueHeader> {
  const type = yield* readType(input);
  return { type, version, moduleType: yield* readModuleType(input, type) };
}

function* readType(input: ByteInput): Reading<number> {
  const first = yield* input.u8();
  if (first !== KEY_METADATA) return first;
  yield* skipKeyMetadata(input);
  return yield* input.u8();
}

function parseDump<Content>(
  dump: Buffer,
  parse: (input: ByteInput) => Reading<Content | DumpFault>,
): Content | DumpFault {
  return isSealed(dump) ? parseBytes(dump.subarray(0, -FOOTER_BYTES), parse) : 'seal';
}

function isSealed(dump: Buffer): boolean {
  const end = dump.length - FOOTER_BYTES;
  if (end < 0 || dump.readUInt16LE(end) > VERSION_MAX) return false;
  return checksumOf(dump.subarray(0, end + 2)).matches(dump.subarray(end + 2));
}

/** Runs a parser on complete input. Returns `content` if the bytes are malformed or truncated. */
function parseBytes<Result>(
  bytes: Buffer,
  parse: (input: ByteInput) => Reading<Result>,
): Result | 'content' {
  const input = new ByteInput();
  input.add(bytes);
  const { done, value } = advance(parse(input));
  return done ? value : 'content';
}

/** Runs a parser until it needs more bytes. It ends with `content` if the bytes are malformed. */
function advance<Result>(reading: Reading<Result>): IteratorResult<undefined, Result | 'content'> {
  try {
    return reading.next();
  } catch (error) {
    if (hasCode(error, 'BAD_BYTES')) return { done: true, value: 'content' };
    throw error;
  }
}
