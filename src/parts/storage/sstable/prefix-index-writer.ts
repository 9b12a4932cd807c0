// Writes the prefix index of a table (prefix-index.ts). It collects the keys of a section, and
// sorts them with an MSD radix sort. The sort leaves a group of keys as soon as they all have one
// slot, because the bytes that they share are then their entry.

import { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { TABLE_KEY_PREFIX_BYTES, type TableKey } from '../table-entry.ts';
import { BLOCK_BYTES } from './block.ts';
import type { StorePiece } from './block-index.ts';
import { hasWideSlots, INDEXED_BYTES_MAX, LONG_HEAD } from './prefix-index.ts';

/**
 * A section ends at either limit, so the writer takes under 2 MB. A scan reads about one block of
 * the index for each section.
 */
const SECTION_KEYS_MAX = 65_536;
const SECTION_BYTES_MAX = 1024 * 1024;
/** Up to this many keys, an insertion sort is faster than counting their digits. */
const INSERTED_KEYS_MAX = 12;
/** A digit is a byte plus 1, or 0 after the end of the key. */
const DIGIT_VALUES = 257;
/** The head of an entry has room for lengths below this. */
const SHORT_LENGTHS = 15;
/** A long head, a whole key and a wide slot. */
const ENTRY_BYTES_MAX = 3 + INDEXED_BYTES_MAX + 2;
/** A short head, one added byte and a narrow slot. */
const USUAL_ENTRY_BYTES = 3;

/** The keys of a section, and the arrays for sorting them. */
class SectionKeys {
  count = 0;
  readonly bytes = Buffer.allocUnsafeSlow(SECTION_BYTES_MAX + INDEXED_BYTES_MAX);
  /** Key i has the bytes from element i to element i + 1. */
  readonly starts = new Int32Array(SECTION_KEYS_MAX + 1);
  readonly slots = new Uint16Array(SECTION_KEYS_MAX);
  /** The numbers of the keys. Sorting is stable, so the slots within a group ascend. */
  readonly order = new Uint16Array(SECTION_KEYS_MAX);
  /** The current digit of each element of `order`. */
  readonly digits = new Uint16Array(SECTION_KEYS_MAX);
  readonly #moved = new Uint16Array(SECTION_KEYS_MAX);
  readonly #positions = new Int32Array(DIGIT_VALUES);

  get isFull(): boolean {
    return this.count === SECTION_KEYS_MAX || this.starts[this.count]! >= SECTION_BYTES_MAX;
  }

  add(key: TableKey): void {
    const { bytes, count } = this;
    const end = Math.min(key.length, TABLE_KEY_PREFIX_BYTES + INDEXED_BYTES_MAX);
    let at = this.starts[count]!;
    for (let from = TABLE_KEY_PREFIX_BYTES; from < end; from++) bytes[at++] = key[from]!;
    this.starts[count + 1] = at;
    this.slots[count] = (key[1]! << 8) | key[2]!;
    this.order[count] = count;
    this.count = count + 1;
  }

  /** Returns how many bytes two keys share, at most `lengthMax`. They share the first `from`. */
  countShared(one: number, other: number, from: number, lengthMax: number): number {
    const { bytes, starts } = this;
    const oneAt = starts[one]!;
    const otherAt = starts[other]!;
    const end = Math.min(lengthMax, starts[one + 1]! - oneAt, starts[other + 1]! - otherAt);
    let length = from;
    while (length < end && bytes[oneAt + length] === bytes[otherAt + length]) length++;
    return length;
  }

  /** Sorts a group by its digit at `depth`, and leaves the sorted digits in `digits`. */
  sortGroup(from: number, to: number, depth: number): void {
    const { bytes, digits, order, starts } = this;
    let lowest = DIGIT_VALUES;
    let highest = 0;
    for (let index = from; index < to; index++) {
      const key = order[index]!;
      const at = starts[key]! + depth;
      const digit = at < starts[key + 1]! ? bytes[at]! + 1 : 0;
      digits[index] = digit;
      if (digit < lowest) lowest = digit;
      if (digit > highest) highest = digit;
    }
    if (to - from <= INSERTED_KEYS_MAX) this.#sortByInsertion(from, to);
    else this.#sortByCounting(from, to, lowest, highest);
  }

  #sortByInsertion(from: number, to: number): void {
    const { digits, order } = this;
    for (let next = from + 1; next < to; next++) {
      const digit = digits[next]!;
      const key = order[next]!;
      let index = next;
      for (; index > from && digits[index - 1]! > digit; index--) {
        digits[index] = digits[index - 1]!;
        order[index] = order[index - 1]!;
      }
      digits[index] = digit;
      order[index] = key;
    }
  }

  #sortByCounting(from: number, to: number, lowest: number, highest: number): void {
    const { digits, order } = this;
    const moved = this.#moved;
    const positions = this.#positions;
    for (let digit = lowest; digit <= highest; digit++) positions[digit] = 0;
    for (let index = from; index < to; index++) positions[digits[index]!]! += 1;
    for (let digit = lowest, position = from; digit <= highest; digit++) {
      const count = positions[digit]!;
      positions[digit] = position;
      position += count;
    }
    for (let index = from; index < to; index++) moved[positions[digits[index]!]!++] = order[index]!;
    for (let index = from, digit = lowest; index < to; index++) {
      while (positions[digit]! <= index) digit += 1;
      digits[index] = digit;
      order[index] = moved[index]!;
    }
  }
}

/** A thread usually writes one table after the other, and all of them use this memory. */
let spareKeys: SectionKeys | undefined;

export class PrefixIndexWriter {
  readonly #store: StorePiece;
  readonly #keys = spareKeys ?? new SectionKeys();
  readonly #directory = new ByteWriter();
  /** The list of the section's stored blocks, and its current block. */
  readonly #blocks = new ByteWriter();
  readonly #block = new ByteWriter(2 * BLOCK_BYTES);
  #keyspace = 0;
  #hasWideSlots = false;
  /** The keys of the first and the last entry of the block, and the lengths of these entries. */
  #firstKey = 0;
  #firstLength = 0;
  #lastKey = 0;
  #lastLength = 0;

  constructor(store: StorePiece) {
    this.#store = store;
    spareKeys = undefined;
  }

  /** Estimated length of the pieces that are not stored yet. */
  get unwrittenBytes(): number {
    const { count, slots } = this.#keys;
    const hasEntries = count > 0 && slots[0] !== slots[count - 1];
    return this.#directory.length + (hasEntries ? USUAL_ENTRY_BYTES * count : 0);
  }

  /** Copies `key`, which must be greater than all keys before. */
  add(key: TableKey): void {
    const keyspace = key[0] ?? 0;
    if (keyspace !== this.#keyspace || this.#keys.isFull) this.#endSection();
    this.#keyspace = keyspace;
    this.#keys.add(key);
  }

  /** Stores the rest of the index, and returns the length of its last piece, the directory. */
  finish(): number {
    this.#endSection();
    spareKeys = this.#keys;
    return this.#store(this.#directory.view(), false).length;
  }

  #endSection(): void {
    const keys = this.#keys;
    if (keys.count === 0) return;
    const fromSlot = keys.slots[0] as Slot;
    const toSlot = keys.slots[keys.count - 1] as Slot;
    if (fromSlot !== toSlot) {
      this.#hasWideSlots = hasWideSlots({ fromSlot, toSlot });
      this.#writeGroup(0, keys.count, 0);
      this.#endBlock();
    }
    this.#directory.u8(this.#keyspace);
    this.#directory.u16(fromSlot);
    this.#directory.u16(toSlot);
    this.#directory.bytes(this.#blocks.view());
    this.#blocks.clear();
    keys.count = 0;
  }

  /** Writes the entries of a group of keys, which have several slots and share `depth` bytes. */
  #writeGroup(from: number, to: number, depth: number): void {
    const keys = this.#keys;
    const { digits, order, slots } = keys;
    let shared = INDEXED_BYTES_MAX;
    for (let index = from + 1; index < to && shared > depth; index++) {
      shared = keys.countShared(order[from]!, order[index]!, depth, shared);
    }
    keys.sortGroup(from, to, shared);
    for (let first = from, end = from; first < to; first = end) {
      const digit = digits[first];
      while (end < to && digits[end] === digit) end += 1;
      const key = order[first]!;
      if (digit === 0) this.#writeEqualKeys(first, end, shared);
      else if (slots[key] === slots[order[end - 1]!]) this.#writeEntry(key, shared + 1);
      else this.#writeGroup(first, end, shared + 1);
    }
  }

  #writeEqualKeys(from: number, to: number, length: number): void {
    const { order, slots } = this.#keys;
    for (let index = from; index < to; index++) {
      const key = order[index]!;
      if (index === from || slots[key] !== slots[order[index - 1]!]) this.#writeEntry(key, length);
    }
  }

  #writeEntry(key: number, length: number): void {
    const keys = this.#keys;
    if (this.#block.length >= BLOCK_BYTES) this.#endBlock();
    const isFirst = this.#block.length === 0;
    if (isFirst) {
      this.#firstKey = key;
      this.#firstLength = length;
      this.#lastLength = 0;
    }
    const kept = keys.countShared(key, this.#lastKey, 0, Math.min(length, this.#lastLength));
    const removed = this.#lastLength - kept;
    const added = length - kept;
    const block = this.#block.reserve(ENTRY_BYTES_MAX);
    let at = this.#block.length;
    // The long head of the first entry gives every block the minimum length of a piece.
    if (isFirst || removed >= SHORT_LENGTHS || added >= SHORT_LENGTHS) {
      block[at++] = LONG_HEAD;
      block[at++] = removed;
      block[at++] = added;
    } else block[at++] = (removed << 4) | added;
    const start = keys.starts[key]!;
    for (let index = kept; index < length; index++) block[at++] = keys.bytes[start + index]!;
    const slot = keys.slots[key]! - keys.slots[0]!;
    if (this.#hasWideSlots) block[at++] = slot >>> 8;
    block[at++] = slot & 0xff;
    this.#block.advanceTo(at);
    this.#lastKey = key;
    this.#lastLength = length;
  }

  #endBlock(): void {
    const { offset, length } = this.#store(this.#block.view(), false);
    const start = this.#keys.starts[this.#firstKey]!;
    this.#blocks.varint(offset);
    this.#blocks.varint(length);
    this.#blocks.bytes(this.#keys.bytes.subarray(start, start + this.#firstLength));
    this.#block.clear();
  }
}
