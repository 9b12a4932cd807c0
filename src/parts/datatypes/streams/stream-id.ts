// The id of a stream entry: 64 bits of milliseconds and 64 bits of sequence number, held as one
// number. So ids are compared with `<`, and the next id is `id + 1n`.

import { assert } from '../../../base/assert.ts';
import { badBytes } from '../../../base/bytes.ts';

export type StreamId = bigint;

export const PART_MAX = 2n ** 64n - 1n;
export const MIN_ID: StreamId = 0n;
export const MAX_ID: StreamId = 2n ** 128n - 1n;
export const ID_BYTES = 16;
/** Redis accepts leading zeros and spaces up to this length. */
const TEXT_BYTES_MAX = 127;

/**
 * Ids are split into their parts here. The methods of Buffer for 64-bit integers, and conversions
 * between bigints and numbers or text, take several times as long as those of a DataView.
 */
const idBytes = new Uint8Array(ID_BYTES);
const idView = new DataView(idBytes.buffer);
const MS_AT = 0;
const SEQUENCE_AT = 8;

export function streamId(ms: bigint, sequence: bigint): StreamId {
  return (ms << 64n) | sequence;
}

export function msOf(id: StreamId): bigint {
  return id >> 64n;
}

/** Returns the lowest id of a millisecond since 1970. */
export function firstIdAt(ms: number): StreamId {
  idView.setUint32(MS_AT, ms / 2 ** 32);
  idView.setUint32(MS_AT + 4, ms);
  return idView.getBigUint64(MS_AT) << 64n;
}

/** Returns the difference of each part as a signed 64-bit integer, rounded beyond 2^53. */
export function subtractIds(id: StreamId, other: StreamId): { ms: number; sequence: number } {
  idView.setBigInt64(MS_AT, msOf(id) - msOf(other));
  idView.setBigInt64(SEQUENCE_AT, id - other);
  return { ms: readSignedPart(MS_AT), sequence: readSignedPart(SEQUENCE_AT) };
}

function splitId(id: StreamId): void {
  idView.setBigUint64(MS_AT, id >> 64n);
  idView.setBigUint64(SEQUENCE_AT, id);
}

function readSignedPart(at: number): number {
  return idView.getInt32(at) * 2 ** 32 + idView.getUint32(at + 4);
}

function formatPart(at: number): string {
  const part = readSignedPart(at);
  return part >= 0 && part <= Number.MAX_SAFE_INTEGER ? `${part}` : `${idView.getBigUint64(at)}`;
}

export function formatId(id: StreamId): string {
  splitId(id);
  return `${formatPart(MS_AT)}-${formatPart(SEQUENCE_AT)}`;
}

/** Parses `ms-sequence`, or `ms` alone with the given sequence number. */
export function parseId(word: Buffer, missingSequence = 0n): StreamId | undefined {
  if (word.length > TEXT_BYTES_MAX) return undefined;
  const [, first, second] = /^\s*\+?(\d+)(?:-\s*\+?(\d+))?$/.exec(word.toString('latin1')) ?? [];
  if (first === undefined) return undefined;
  const ms = BigInt(first);
  const sequence = second === undefined ? missingSequence : BigInt(second);
  return ms <= PART_MAX && sequence <= PART_MAX ? streamId(ms, sequence) : undefined;
}

/** Returns `prefix` followed by the id in big-endian order, so that keys sort like ids. */
export function keyOfId(id: StreamId, prefix?: Buffer): Buffer {
  const at = prefix?.length ?? 0;
  const key = Buffer.allocUnsafe(at + ID_BYTES);
  prefix?.copy(key);
  storeId(key, at, id);
  return key;
}

/** Stores an id at an offset of `target`, which must have room, and returns its end. */
export function storeId(target: Buffer, at: number, id: StreamId): number {
  assert(id >= MIN_ID && id <= MAX_ID, 'the id of a stream entry has 128 bits');
  splitId(id);
  for (let offset = 0; offset < ID_BYTES; offset++) target[at + offset] = idBytes[offset]!;
  return at + ID_BYTES;
}

/** Reads the id at the end of a key. */
export function idOfKey(key: Buffer): StreamId {
  return loadId(key, key.length - ID_BYTES);
}

/** Reads the id at an offset. Throws BAD_BYTES. */
export function loadId(bytes: Buffer, at: number): StreamId {
  if (at < 0 || at + ID_BYTES > bytes.length) throw badBytes('the id of a stream entry is cut off');
  for (let offset = 0; offset < ID_BYTES; offset++) idBytes[offset] = bytes[at + offset]!;
  return streamId(idView.getBigUint64(MS_AT), idView.getBigUint64(SEQUENCE_AT));
}
