// The id of a stream entry: 64 bits of milliseconds and 64 bits of sequence number, held as one
// number. So ids are compared with `<`, and the next id is `id + 1n`.

import { assert } from '../../base/assert.ts';
import { badBytes } from '../../base/bytes.ts';

export type StreamId = bigint;

export const PART_MAX = 2n ** 64n - 1n;
export const MIN_ID: StreamId = 0n;
export const MAX_ID: StreamId = 2n ** 128n - 1n;
export const ID_BYTES = 16;
/** Redis accepts leading zeros and spaces up to this length. */
const TEXT_BYTES_MAX = 127;

export function streamId(ms: bigint, sequence: bigint): StreamId {
  return (ms << 64n) | sequence;
}

export function msOf(id: StreamId): bigint {
  return id >> 64n;
}

export function formatId(id: StreamId): string {
  return `${id >> 64n}-${id & PART_MAX}`;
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

/** The methods of Buffer for 64-bit integers take several times as long as those of a DataView. */
const idBytes = new Uint8Array(ID_BYTES);
const idView = new DataView(idBytes.buffer);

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
  idView.setBigUint64(0, id >> 64n);
  idView.setBigUint64(8, id);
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
  return streamId(idView.getBigUint64(0), idView.getBigUint64(8));
}
