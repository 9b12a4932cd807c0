// The id of a stream entry: 64 bits of milliseconds and 64 bits of sequence number, held as one
// number. So ids are compared with `<`, and the next id is `id + 1n`.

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
  const [ms, sequence] = [BigInt(first), second === undefined ? missingSequence : BigInt(second)];
  return ms <= PART_MAX && sequence <= PART_MAX ? streamId(ms, sequence) : undefined;
}

/** Returns `prefix` followed by the id in big-endian order, so that keys sort like ids. */
export function keyOfId(id: StreamId, prefix?: Buffer): Buffer {
  const at = prefix?.length ?? 0;
  const key = Buffer.allocUnsafe(at + ID_BYTES);
  prefix?.copy(key);
  key.writeBigUInt64BE(id >> 64n, at);
  key.writeBigUInt64BE(id & PART_MAX, at + 8);
  return key;
}

/** Reads the id at the end of a key. */
export function idOfKey(key: Buffer): StreamId {
  const at = key.length - ID_BYTES;
  return streamId(key.readBigUInt64BE(at), key.readBigUInt64BE(at + 8));
}
