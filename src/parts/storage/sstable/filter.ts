// The membership filter of an SSTable, used like a Bloom filter. It rules out most keys that are
// not in the table, and has no false negatives.
//
//   partition   seed u32 · bits of a segment u8 · starts u32 · fingerprints, one byte per cell
//
// The hash of a key determines its partition. Each partition is read and cached by itself. All
// partitions of a table have the same length, so finding one needs no index.

import { assert } from '../../../base/assert.ts';
import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';

/** Maximum mean number of keys in a partition, which then takes about 4 KiB, or 10.5 bits a key. */
const PARTITION_KEYS = 3072;
const HEADER_BYTES = 9;
/**
 * Maximum number of seeds to try for a partition. Each attempt succeeds with a probability far
 * above one half. Duplicate hashes are removed after the second failure.
 */
const ATTEMPTS_MAX = 100;

/** Returns the partition for a hash in the range 0 <= hash < 2^53. */
export function partitionOf(hash: number, partitions: number): number {
  return Math.floor(hash * 2 ** -53 * partitions);
}

/**
 * Returns false only if the table has no key with this hash. The hash's partition begins at `from`
 * in `bytes`, and must have been checked.
 */
export function mayContain(bytes: Buffer, from: number, hash: number): boolean {
  const segmentBits = bytes[from + 4] as number;
  const first = firstMix(hash, i32At(bytes, from));
  const second = secondMix(hash, first);
  const start = startOf(first, i32At(bytes, from + 5));
  const at = from + HEADER_BYTES;
  const found =
    (bytes[at + start] as number) ^
    (bytes[at + cellOf(start, second, 1, segmentBits)] as number) ^
    (bytes[at + cellOf(start, second, 2, segmentBits)] as number) ^
    (bytes[at + cellOf(start, second, 3, segmentBits)] as number);
  return found === (first & 0xff);
}

function i32At(bytes: Buffer, at: number): number {
  const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16);
  return high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number);
}

/** Passes over a partition. Throws BAD_BYTES if it is malformed. */
export function skipPartition(reader: ByteReader): void {
  const shape = { seed: reader.u32(), segmentBits: reader.u8(), starts: reader.u32() };
  if (shape.segmentBits > SEGMENT_BITS_MAX || shape.starts === 0) {
    throw badBytes('a filter has an invalid shape');
  }
  reader.raw(cellCountOf(shape));
}

/** Throws BAD_BYTES unless the payload is one partition. */
export function checkPartition(payload: Buffer): void {
  const reader = new ByteReader(payload);
  skipPartition(reader);
  reader.end();
}

/** Collects the hashes of all keys, 8 bytes each, and builds the filter. */
export class FilterWriter {
  #hashes: Float64Array;
  #count = 0;

  /** `expectedKeys` determines only how much memory is allocated in advance. */
  constructor(expectedKeys: number) {
    this.#hashes = new Float64Array(Math.ceil(1.02 * expectedKeys) + 64);
  }

  add(hash: number): void {
    if (this.#count === this.#hashes.length) {
      const hashes = new Float64Array(2 * this.#count);
      hashes.set(this.#hashes);
      this.#hashes = hashes;
    }
    this.#hashes[this.#count++] = hash;
  }

  /** Yields the partitions in order. */
  *finish(): Generator<Buffer, void> {
    const hashes = this.#hashes.subarray(0, this.#count);
    const partitions = Math.max(1, Math.ceil(hashes.length / PARTITION_KEYS));
    const counts = groupByPartition(hashes, partitions);
    const keysMax = counts.reduce((most, count) => Math.max(most, count));
    let from = 0;
    for (const count of counts) {
      yield encodePartition(hashes.subarray(from, from + count), keysMax);
      from += count;
    }
  }
}

/** Orders the hashes by partition, in place, and returns the number of hashes in each partition. */
function groupByPartition(hashes: Float64Array, partitions: number): Uint32Array {
  const counts = new Uint32Array(partitions);
  for (let at = 0; at < hashes.length; at++) {
    const partition = partitionOf(hashes[at] as number, partitions);
    counts[partition] = (counts[partition] as number) + 1;
  }
  let end = 0;
  const ends = counts.map((count) => (end += count));
  // The first place in each partition whose hash may belong elsewhere.
  const next = ends.map((each, partition) => each - (counts[partition] as number));
  for (let partition = 0; partition < partitions; partition++) {
    while ((next[partition] as number) < (ends[partition] as number)) {
      const from = next[partition] as number;
      const hash = hashes[from] as number;
      const home = partitionOf(hash, partitions);
      const to = next[home] as number;
      hashes[from] = hashes[to] as number;
      hashes[to] = hash;
      next[home] = to + 1;
    }
  }
  return counts;
}

/** The partition has room for `keysMax` keys. */
function encodePartition(all: Float64Array, keysMax: number): Buffer {
  let hashes = all;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    if (attempt === 2) hashes = withoutDuplicates(hashes);
    const shape = fuseShapeOf(keysMax, finalMix(attempt + 1) >>> 0);
    const fingerprints = buildFuse(hashes, shape);
    if (fingerprints === undefined) continue;
    const writer = new ByteWriter(HEADER_BYTES + fingerprints.length);
    writer.u32(shape.seed);
    writer.u8(shape.segmentBits);
    writer.u32(shape.starts);
    writer.raw(fingerprints);
    return writer.view();
  }
  assert(false, `a filter of ${hashes.length} keys is built within ${ATTEMPTS_MAX} attempts`);
}

function withoutDuplicates(hashes: Float64Array): Float64Array {
  const sorted = hashes.slice().sort();
  return sorted.filter((hash, index) => hash !== sorted[index - 1]);
}

// A binary fuse filter with four cells per key and 8-bit fingerprints (Graf and Lemire: "Binary
// Fuse Filters: Fast and Smaller Than Xor Filters", 2022). Its false-positive rate is 1 in 256.
//
// The hash of a key determines a fingerprint and four cells in four consecutive segments. A key may
// be present if the XOR of the bytes in its cells equals its fingerprint:
//
//   segments    |  0  |  1  |  2  |  3  |  4  |  5  |  ...
//   some key          | x   |   x |  x  |x    |              The first cell may be anywhere but in
//                                                            the last three segments.
//
// Building the filter solves these equations by peeling. While some cell belongs to only one key,
// that key is removed. The keys are then processed in reverse order, and each sets the byte in the
// cell that it alone owned. If keys remain but no such cell exists, the caller tries another seed.

const SEGMENT_BITS_MAX = 10;

/** The parameters that map a key's hash to its four cells. */
interface FuseShape {
  readonly seed: number;
  readonly segmentBits: number;
  /** Number of cells that can be a key's first cell. Three more segments follow them. */
  readonly starts: number;
}

function cellCountOf({ starts, segmentBits }: FuseShape): number {
  return starts + (3 << segmentBits);
}

/** Returns the shape that the paper recommends for this number of keys and four cells per key. */
function fuseShapeOf(keys: number, seed: number): FuseShape {
  const size = Math.max(keys, 2);
  const bits = Math.floor(Math.log(size) / Math.log(2.91) - 0.5);
  const segmentBits = Math.max(1, Math.min(SEGMENT_BITS_MAX, bits));
  const factor = Math.max(1.075, 0.77 + (0.305 * Math.log(600_000)) / Math.log(size));
  const segments = Math.max(4, Math.ceil((size * factor) / 2 ** segmentBits));
  return { seed, segmentBits, starts: (segments - 3) << segmentBits };
}

/**
 * Mixes a hash with the seed. The upper bits of the result select the first cell, and the lowest
 * eight bits are the fingerprint.
 */
export function firstMix(hash: number, seed: number): number {
  return finalMix((hash | 0) ^ Math.imul(hash / 2 ** 32, 0xc2b2ae35) ^ seed) >>> 0;
}

/** Returns the bits that select the other three cells, ten bits per cell. */
export function secondMix(hash: number, first: number): number {
  return finalMix((hash / 2 ** 32) ^ Math.imul(first, 0x9e3779b1));
}

function startOf(first: number, starts: number): number {
  return Math.floor(first * starts * 2 ** -32);
}

/** Returns the index of a key's cell number `way` (1 to 3). */
function cellOf(start: number, second: number, way: number, segmentBits: number): number {
  const within = (second >>> (10 * (way - 1))) & ((1 << segmentBits) - 1);
  return (start + (way << segmentBits)) ^ within;
}

/** Returns the byte for each cell, or undefined if peeling fails with this seed. */
function buildFuse(hashes: Float64Array, shape: FuseShape): Uint8Array | undefined {
  const build = new FuseBuild(hashes, shape);
  return build.count() && build.peel() ? build.assign() : undefined;
}

class FuseBuild {
  readonly #hashes: Float64Array;
  readonly #shape: FuseShape;
  /** For each cell, the number of keys that map to it and the XOR of their indexes. */
  readonly #counts: Uint8Array;
  readonly #keys: Uint32Array;
  /** The keys in peeling order and, for each key, the cell that it alone owned. */
  readonly #peeledKeys: Uint32Array;
  readonly #peeledCells: Uint32Array;
  /** The four cells of the last key passed to #locate(). */
  readonly #at = new Int32Array(4);

  constructor(hashes: Float64Array, shape: FuseShape) {
    const cellCount = cellCountOf(shape);
    this.#hashes = hashes;
    this.#shape = shape;
    this.#counts = new Uint8Array(cellCount);
    this.#keys = new Uint32Array(cellCount);
    this.#peeledKeys = new Uint32Array(hashes.length);
    this.#peeledCells = new Uint32Array(cellCount);
  }

  /** Counts the keys in each cell. Returns false if a cell has more than 255. */
  count(): boolean {
    const at = this.#at;
    for (let key = 0; key < this.#hashes.length; key++) {
      this.#locate(key);
      for (let way = 0; way < 4; way++) {
        const cell = at[way] as number;
        if (this.#counts[cell] === 255) return false;
        this.#counts[cell] = (this.#counts[cell] as number) + 1;
        this.#keys[cell] = (this.#keys[cell] as number) ^ key;
      }
    }
    return true;
  }

  /** Peels all keys. Returns false if keys remain but no cell belongs to only one key. */
  peel(): boolean {
    const at = this.#at;
    const waiting = new Uint32Array(this.#counts.length);
    let waitingCount = 0;
    for (let cell = 0; cell < this.#counts.length; cell++) {
      if (this.#counts[cell] === 1) waiting[waitingCount++] = cell;
    }
    let peeled = 0;
    while (waitingCount > 0) {
      const ownCell = waiting[--waitingCount] as number;
      if (this.#counts[ownCell] !== 1) continue;
      const key = this.#keys[ownCell] as number;
      this.#peeledKeys[peeled] = key;
      this.#peeledCells[peeled++] = ownCell;
      this.#locate(key);
      for (let way = 0; way < 4; way++) {
        const cell = at[way] as number;
        this.#keys[cell] = (this.#keys[cell] as number) ^ key;
        const left = (this.#counts[cell] as number) - 1;
        this.#counts[cell] = left;
        if (left === 1) waiting[waitingCount++] = cell;
      }
    }
    return peeled === this.#hashes.length;
  }

  /** Assigns the bytes of all cells, in reverse peeling order. */
  assign(): Uint8Array {
    const at = this.#at;
    const fingerprints = new Uint8Array(this.#counts.length);
    for (let peeled = this.#hashes.length - 1; peeled >= 0; peeled--) {
      let byte = this.#locate(this.#peeledKeys[peeled] as number) & 0xff;
      for (let way = 0; way < 4; way++) byte ^= fingerprints[at[way] as number] as number;
      fingerprints[this.#peeledCells[peeled] as number] = byte;
    }
    return fingerprints;
  }

  /** Writes the cells of `key` to #at and returns the first mix of its hash. */
  #locate(key: number): number {
    const { seed, starts, segmentBits } = this.#shape;
    const hash = this.#hashes[key] as number;
    const first = firstMix(hash, seed);
    const second = secondMix(hash, first);
    const start = startOf(first, starts);
    this.#at[0] = start;
    for (let way = 1; way < 4; way++) this.#at[way] = cellOf(start, second, way, segmentBits);
    return first;
  }
}

/**
 * The hash of a table key, uniform in 0 <= h < 2^53. Tables contain filters of these hashes, so the
 * function must never change.
 *
 * The hash has 53 bits in one number and is computed once per lookup for all tables. In a table of
 * 5 M keys, the probability that any two keys have the same hash is 1 in 700. Two halves of 32 bits
 * are mixed as in MurmurHash3, using only 32-bit multiplications: BigInt would take longer than the
 * rest of the lookup.
 */
export function hashOfTableKey(key: TableKey): number {
  let a = key.length;
  let b = 0x9e3779b9 ^ key.length;
  const whole = key.length & ~3;
  for (let at = 0; at < whole; at += 4) {
    const word =
      (key[at] as number) |
      ((key[at + 1] as number) << 8) |
      ((key[at + 2] as number) << 16) |
      ((key[at + 3] as number) << 24);
    a = mix(a, word, 0xcc9e2d51);
    b = mix(b, word, 0x1b873593);
  }
  let rest = 0;
  for (let at = whole; at < key.length; at++) rest = (rest << 8) | (key[at] as number);
  a = mix(a, rest, 0x85ebca6b);
  b = mix(b, rest, 0xc2b2ae35);
  a = finalMix(a ^ (b >>> 7));
  b = finalMix(b ^ a);
  return (b >>> 11) * 2 ** 32 + (a >>> 0);
}

function mix(half: number, word: number, factor: number): number {
  let bits = Math.imul(word, factor);
  bits = Math.imul((bits << 15) | (bits >>> 17), 0x9e3779b1) ^ half;
  return (Math.imul((bits << 13) | (bits >>> 19), 5) + 0xe6546b64) | 0;
}

/** The finalizer of MurmurHash3: every bit of the result depends on every bit of `bits`. */
function finalMix(bits: number): number {
  let h = bits ^ (bits >>> 16);
  h = Math.imul(h, 0x85ebca6b);
  h ^= h >>> 13;
  h = Math.imul(h, 0xc2b2ae35);
  return h ^ (h >>> 16);
}
