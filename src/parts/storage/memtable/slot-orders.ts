// Provides the sorted keys of each slot for scans of a memtable that is still being written. A slot
// with few keys is sorted for every portion. For a large slot the sorted keys are cached, and newly
// added keys are merged in, so that paging through the slot does not sort it again for every
// portion.

import { assert } from '../../../base/assert.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import type { RecordArena } from './record-arena.ts';

/**
 * Minimum number of keys for which the sort order is cached. Sorting fewer keys costs less than the
 * rest of the work for a portion.
 */
const CACHED_KEYS_MIN = 128;
/** If more than one key in 16 is new, sorting all of them is faster than merging. */
const MERGE_FACTOR_MIN = 16;

const matches = new Int32Array(CACHED_KEYS_MIN);
const NO_MATCHES = new Int32Array(0);

export class SlotOrders {
  readonly #arena: RecordArena;
  readonly #lists: SlotLists;
  readonly #sortedKeys = new Map<number, Int32Array>();
  #bytes = 0;

  constructor(arena: RecordArena, lists: SlotLists) {
    this.#arena = arena;
    this.#lists = lists;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns the addresses of all keys in the slot, sorted by key. */
  keysOf(keyspace: number, slot: number): Int32Array {
    const count = this.#lists.countOf(keyspace, slot);
    if (count < CACHED_KEYS_MIN) return this.#sortNewest(keyspace, slot, count);
    const slotIndex = keyspace * SLOT_COUNT + slot;
    const kept = this.#sortedKeys.get(slotIndex);
    if (kept?.length === count) return kept;
    const canMerge = kept !== undefined && (count - kept.length) * MERGE_FACTOR_MIN < count;
    const keys = canMerge
      ? this.#merge(kept, this.#sortNewest(keyspace, slot, count - kept.length))
      : this.#sortNewest(keyspace, slot, count);
    this.#sortedKeys.set(slotIndex, keys);
    this.#bytes += keys.byteLength - (kept?.byteLength ?? 0);
    return keys;
  }

  /** Like keysOf(), for the keys that begin with the prefix. A small slot sorts only these keys. */
  keysWithPrefix(keyspace: number, slot: number, prefix: Buffer): Int32Array {
    const arena = this.#arena;
    if (this.#lists.countOf(keyspace, slot) >= CACHED_KEYS_MIN) {
      const keys = this.keysOf(keyspace, slot);
      const from = countLeading(keys, (key) => arena.compareWithPrefix(key, prefix) < 0);
      const to = countLeading(keys, (key) => arena.compareWithPrefix(key, prefix) <= 0);
      return keys.subarray(from, to);
    }
    let count = 0;
    for (let key = this.#lists.headOf(keyspace, slot); key !== 0; key = arena.previousOf(key)) {
      if (arena.compareWithPrefix(key, prefix) === 0) matches[count++] = key;
    }
    if (count === 0) return NO_MATCHES;
    const keys = matches.slice(0, count);
    sortKeys(arena, keys, prefix.length);
    return keys;
  }

  /** Returns the index of the first key in `keys` that is greater than `after`. */
  indexAfter(keys: Int32Array, after: Buffer, from = 0): number {
    return countLeading(keys, (key) => this.#arena.compareKeyAt(key, after) <= 0, from);
  }

  #sortNewest(keyspace: number, slot: number, count: number): Int32Array {
    const keys = this.#lists.newest(keyspace, slot, count);
    sortKeys(this.#arena, keys);
    return keys;
  }

  #merge(many: Int32Array, few: Int32Array): Int32Array {
    const all = new Int32Array(many.length + few.length);
    let from = 0;
    for (const [index, key] of few.entries()) {
      const to = this.indexAfter(many, this.#arena.keyAt(key), from);
      all.set(many.subarray(from, to), from + index);
      all[to + index] = key;
      from = to;
    }
    all.set(many.subarray(from), from + few.length);
    return all;
  }
}

/** Counts the keys at the start for which `holds` is true. It is true for the first `from` keys. */
function countLeading(keys: Int32Array, holds: (key: number) => boolean, from = 0): number {
  return from + bisect(keys.length - from, (at) => holds(keys[from + at] as number));
}

const KEYSPACES = 256;
/** The per-slot index that all keyspaces without keys share. */
const NO_KEYS = new Int32Array(SLOT_COUNT * 2);

/**
 * Keeps the keys of each slot in a linked list, newest first. The links are in the records; this
 * class holds the head and the length of each list. The cost of a scan therefore depends only on
 * the slots it reads, and adding a key costs two stores.
 */
export class SlotLists {
  readonly #arena: RecordArena;
  /**
   * One row per keyspace, with two words per slot: the address of the newest key and the number of
   * keys.
   */
  readonly #rows = new Array<Int32Array>(KEYSPACES).fill(NO_KEYS);
  #bytes = 0;

  constructor(arena: RecordArena) {
    this.#arena = arena;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Returns the address of the slot's newest key, or 0. */
  headOf(keyspace: number, slot: number): number {
    return (this.#rows[keyspace] as Int32Array)[slot * 2] as number;
  }

  countOf(keyspace: number, slot: number): number {
    return (this.#rows[keyspace] as Int32Array)[slot * 2 + 1] as number;
  }

  /**
   * Makes the new key at `address` the head of the list. Its record must already link to the old
   * head.
   */
  push(keyspace: number, slot: number, address: number): void {
    let row = this.#rows[keyspace] as Int32Array;
    if (row === NO_KEYS) row = this.#allocateRow(keyspace);
    row[slot * 2] = address;
    row[slot * 2 + 1] = (row[slot * 2 + 1] as number) + 1;
  }

  /** Returns the addresses of the newest `count` keys, newest first. */
  newest(keyspace: number, slot: number, count: number): Int32Array {
    const keys = new Int32Array(count);
    let address = this.headOf(keyspace, slot);
    for (let index = 0; index < count; index++) {
      keys[index] = address;
      address = this.#arena.previousOf(address);
    }
    return keys;
  }

  #allocateRow(keyspace: number): Int32Array {
    assert(keyspace >= 0 && keyspace < KEYSPACES, 'the keyspace number is between 0 and 255');
    const row = new Int32Array(SLOT_COUNT * 2);
    this.#rows[keyspace] = row;
    this.#bytes += row.byteLength;
    return row;
  }
}

// The keys of a slot are sorted with an MSD radix sort (Sedgewick and Wayne, Algorithms, 5.1). Up
// to 4,096 keys are sorted at once: the five bytes after the common prefix and the key's index are
// packed into a float64, and a typed array of these numbers is sorted in native code. Keys with
// equal digits are then sorted by the following bytes. Larger sets of keys are first partitioned by
// one byte.

/**
 * Maximum number of keys sorted at once, which takes about 1 ms. A key's index and five digits fit
 * exactly in a float64: 2^12 × 257^5 < 2^53.
 */
const PACKED_SORT_KEYS_MAX = 4096;
const DIGITS = 5;
const DIGIT_VALUES = 257;

/**
 * Sorts the addresses `keys` by their keys, in place. All keys are in one slot, and their first
 * `depth` bytes are known to be equal.
 */
export function sortKeys(arena: RecordArena, keys: Int32Array, depth = 0): void {
  if (keys.length < 2) return;
  const common = commonLength(arena, keys, depth);
  if (keys.length <= PACKED_SORT_KEYS_MAX) sortFew(arena, keys, common);
  else sortMany(arena, keys, common);
}

/**
 * Returns the length of the common prefix of all keys. The first `depth` bytes must already be
 * known to be equal.
 */
function commonLength(arena: RecordArena, keys: Int32Array, depth: number): number {
  const first = keys[0] as number;
  let common = arena.keyLengthAt(first);
  for (let index = 1; index < keys.length && common > depth; index++) {
    common = arena.commonLength(first, keys[index] as number, depth, common);
  }
  return common;
}

function sortFew(arena: RecordArena, keys: Int32Array, common: number): void {
  const count = keys.length;
  const packed = new Float64Array(count);
  for (let index = 0; index < count; index++) {
    packed[index] =
      arena.digitsAt(keys[index] as number, common, DIGITS) * PACKED_SORT_KEYS_MAX + index;
  }
  packed.sort();
  const before = keys.slice();
  let tied = 0;
  let digitsBefore = -1;
  for (let index = 0; index < count; index++) {
    const number = packed[index] as number;
    const digits = Math.floor(number / PACKED_SORT_KEYS_MAX);
    keys[index] = before[number - digits * PACKED_SORT_KEYS_MAX] as number;
    if (digits === digitsBefore) continue;
    if (index - tied > 1) sortKeys(arena, keys.subarray(tied, index), common + DIGITS);
    tied = index;
    digitsBefore = digits;
  }
  if (count - tied > 1) sortKeys(arena, keys.subarray(tied), common + DIGITS);
}

function sortMany(arena: RecordArena, keys: Int32Array, common: number): void {
  const digits = new Uint16Array(keys.length);
  const ends = new Int32Array(DIGIT_VALUES);
  for (let index = 0; index < keys.length; index++) {
    const digit = arena.digitsAt(keys[index] as number, common, 1);
    digits[index] = digit;
    ends[digit] = (ends[digit] as number) + 1;
  }
  for (let digit = 1; digit < DIGIT_VALUES; digit++) {
    ends[digit] = (ends[digit] as number) + (ends[digit - 1] as number);
  }
  const starts = ends.slice();
  const before = keys.slice();
  for (let index = keys.length - 1; index >= 0; index--) {
    const digit = digits[index] as number;
    const slotIndex = (starts[digit] as number) - 1;
    starts[digit] = slotIndex;
    keys[slotIndex] = before[index] as number;
  }
  for (let digit = 1; digit < DIGIT_VALUES; digit++) {
    sortKeys(arena, keys.subarray(starts[digit], ends[digit]), common + 1);
  }
}
