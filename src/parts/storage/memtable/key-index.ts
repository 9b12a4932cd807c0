// The hash index of a memtable, which maps a key to the address of its record. It uses extendible
// hashing (Fagin et al., ACM TODS 1979) over equally sized open-addressing tables, stored
// contiguously in one buffer. The leading bits of a hash select the table, and the trailing bits
// select the cell. A full table is split in two, so an insertion never moves more than one table,
// which takes about 20 µs regardless of the number of keys. A lookup usually costs one cache miss,
// because everything except the cells fits in the CPU caches.
//
//   directory  ┌──┬──┬──┬──┐ 2^depth      table  ┌──────┬─────────┬──────┬─────────┬ …
//              │a │b │c │c │              of 8 B │ hash │ address │ hash │ address │
//              └──┴──┴──┴──┘              cells  └──────┴─────────┴──────┴─────────┴ …
//
// Invariant: a table of depth d fills 2^(depth - d) neighbouring entries of the directory, and all
// hashes in it have the same first d bits.

import { assert } from '../../../base/assert.ts';
import type { KeySpan } from '../engine-key.ts';
import type { RecordArena } from './record-arena.ts';

const CELLS = 1024;
const CELL_MASK = CELLS - 1;
/**
 * A table is split when 13 of 16 cells are used. A lookup of an absent key, which the write of a
 * new key does in every memtable, then probes 15 cells on average; at 7 of 8 it would probe 32.
 */
const USED_CELLS_MAX = (CELLS * 13) / 16;
const TABLE_WORDS = CELLS * 2;
/**
 * Maximum table depth. Keyed hashes are evenly distributed, so a deeper split would require all
 * hashes in a table to share this many leading bits by chance.
 */
const DEPTH_MAX = 24;

export class KeyIndex {
  readonly #arena: RecordArena;
  /** All tables. Each cell has two words, hash and address; address 0 marks an empty cell. */
  #words: Int32Array;
  #tables = 0;
  /** The number of keys and the depth of each table. */
  #used = new Int32Array(16);
  #depths = new Uint8Array(16);
  /** Maps the first bits of a hash to the number of its table. */
  #directory = new Int32Array(1);
  #depth = 0;

  /** Creates an index in `memory`, which need not be zeroed. */
  constructor(arena: RecordArena, memory: SharedArrayBuffer) {
    this.#arena = arena;
    this.#words = new Int32Array(memory);
    this.#addTable(0);
  }

  get bytes(): number {
    return this.#tables * TABLE_WORDS * 4 + this.#directory.byteLength;
  }

  /** Returns the address of the key's record, or 0 if the key is absent. */
  find(hash: number, key: KeySpan): number {
    const words = this.#words;
    const first = this.#tableOf(hash) * TABLE_WORDS;
    for (let cell = hash & CELL_MASK; ; cell = (cell + 1) & CELL_MASK) {
      const word = first + cell * 2;
      const address = words[word + 1] as number;
      if (address === 0) return 0;
      if (words[word] === hash && this.#arena.isKeyAt(address, key)) return address;
    }
  }

  /** Adds a key, which must not be in the index yet. */
  add(hash: number, address: number): void {
    let table = this.#tableOf(hash);
    while (this.#used[table] === USED_CELLS_MAX) {
      this.#split(table, hash);
      table = this.#tableOf(hash);
    }
    this.#put(table, hash, address);
  }

  #tableOf(hash: number): number {
    return this.#directory[firstBits(hash, this.#depth)] as number;
  }

  #put(table: number, hash: number, address: number): void {
    const words = this.#words;
    const first = table * TABLE_WORDS;
    let cell = hash & CELL_MASK;
    while (words[first + cell * 2 + 1] !== 0) cell = (cell + 1) & CELL_MASK;
    words[first + cell * 2] = hash;
    words[first + cell * 2 + 1] = address;
    this.#used[table] = (this.#used[table] as number) + 1;
  }

  /**
   * Splits table `low`, to which `hash` belongs: hashes whose next bit is 1 move into a new table.
   */
  #split(low: number, hash: number): void {
    const depth = this.#depths[low] as number;
    assert(depth < DEPTH_MAX, 'keyed hashes are evenly distributed');
    if (depth === this.#depth) this.#doubleDirectory();
    const high = this.#addTable(depth + 1);
    const span = 2 ** (this.#depth - depth);
    const half = firstBits(hash, depth) * span + span / 2;
    this.#directory.fill(high, half, half + span / 2);
    const first = low * TABLE_WORDS;
    const before = this.#words.slice(first, first + TABLE_WORDS);
    this.#clear(low, depth + 1);
    for (let word = 0; word < TABLE_WORDS; word += 2) {
      const address = before[word + 1] as number;
      if (address === 0) continue;
      const each = before[word] as number;
      this.#put(each << depth < 0 ? high : low, each, address);
    }
  }

  #doubleDirectory(): void {
    const before = this.#directory;
    this.#directory = new Int32Array(before.length * 2).map(
      (_, index) => before[index >>> 1] as number,
    );
    this.#depth += 1;
  }

  #addTable(depth: number): number {
    const table = this.#tables++;
    if (this.#words.length < this.#tables * TABLE_WORDS) {
      this.#words = copyInto(this.#words, new Int32Array(2 * this.#tables * TABLE_WORDS));
    }
    if (this.#used.length < this.#tables) {
      this.#used = copyInto(this.#used, new Int32Array(2 * this.#tables));
      this.#depths = copyInto(this.#depths, new Uint8Array(2 * this.#tables));
    }
    this.#clear(table, depth);
    return table;
  }

  #clear(table: number, depth: number): void {
    this.#words.fill(0, table * TABLE_WORDS, (table + 1) * TABLE_WORDS);
    this.#used[table] = 0;
    this.#depths[table] = depth;
  }
}

function copyInto<T extends Int32Array | Uint8Array>(before: T, after: T): T {
  after.set(before);
  return after;
}

/**
 * Returns the leading `count` bits of a 32-bit hash. Two shifts are needed because `count` may be
 * 0.
 */
function firstBits(hash: number, count: number): number {
  return (hash >>> 1) >>> (31 - count);
}

/**
 * Returns the 32-bit hash of a key, using HalfSipHash-1-3 (Aumasson and Bernstein, "SipHash: a fast
 * short-input PRF", 2012; Linux uses this 32-bit variant for hash tables). Clients choose the keys,
 * so the hash must be keyed: only someone who knows the seed can construct colliding keys. FNV and
 * murmur are vulnerable to such collisions with any seed. The cost is an extra 35 ns for a 16-byte
 * key. The keyspace and slot form the first word of the message; `seed` has 32 bits.
 */
export function hashOf({ keyspace, slot, bytes, from, length }: KeySpan, seed: number): number {
  const wordsEnd = length & ~3;
  let v0 = seed | 0;
  let v1 = Math.imul(seed, 0x9e3779b1) ^ 0x5bd1e995;
  let v2 = 0x6c796765 ^ v0;
  let v3 = 0x74656462 ^ v1;
  let word = (keyspace << 16) | slot;
  // One round for each word: keyspace and slot, whole words of the key, the tail with the length.
  // Then three finalization rounds with empty words.
  for (let at = -4; at < wordsEnd + 16; at += 4) {
    if (at >= 0) {
      if (at < wordsEnd) {
        word =
          (bytes[from + at] as number) |
          ((bytes[from + at + 1] as number) << 8) |
          ((bytes[from + at + 2] as number) << 16) |
          ((bytes[from + at + 3] as number) << 24);
      } else if (at === wordsEnd) {
        word = length << 24;
        for (let tail = at; tail < length; tail++)
          word |= (bytes[from + tail] as number) << ((tail & 3) * 8);
      } else {
        if (at === wordsEnd + 4) v2 ^= 0xff;
        word = 0;
      }
    }
    v3 ^= word;
    v0 = (v0 + v1) | 0;
    v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
    v0 = (v0 << 16) | (v0 >>> 16);
    v2 = (v2 + v3) | 0;
    v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
    v0 = (v0 + v3) | 0;
    v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
    v2 = (v2 + v1) | 0;
    v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
    v2 = (v2 << 16) | (v2 >>> 16);
    v0 ^= word;
  }
  return v1 ^ v3;
}
