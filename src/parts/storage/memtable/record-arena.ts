// Stores the records of a memtable in one block of shared memory, so that the flush thread can read
// them. Key records are appended from the front and value records from the back. Their addresses
// are stable for the lifetime of the memtable. Keys are contiguous so that lookups touch few pages
// and a flush reads them sequentially.
//
//   ┌ 0 ┬ key ┬ key ┬ key ┬──►      free      ◄──┬ value ┬ value ┬ value ┐
//   └───┴─────┴─────┴─────┴──────────────────────┴───────┴───────┴───────┘
//
//   key     ┌ length ┐  previous   value    length  keyspace  slot   key …   padded to
//           └ u32  ? ┘  u32        u32      u8      u8        u16 BE         4 bytes
//                                           ↑ address of the key: in words from the front
//   value   ┌ length ┐  sequence   sequence >> 32, form, length   value …    padded to
//           └ u32  ? ┘  u32, low   19, 2 and 11 bits                         4 bytes
//                       ↑ address of the value: in words from the end of the memory
//
// A length that does not fit in its field is stored in the optional word before the record, and all
// bits of the field are set. For a key, the highest bit of that word is also set, which
// distinguishes it from a `previous`. `value` is the address of the newest value; a removal is an
// empty value of the removal kind. `previous` is the address of the key previously added to the
// same slot (slot-orders.ts). Address 0 means none. The overhead per key is 20 bytes plus padding.
//
// The form of a value record is its kind, SHARED or REFERENCE. In place of its bytes, a reference
// has the address of a shared value and an offset in that value, as two u32.

import { assert } from '../../../base/assert.ts';
import { type ByteSpan, LOOP_BYTES_MAX } from '../../../base/bytes.ts';
import type { ChangeView } from '../change-view.ts';
import type { StoredSpan } from '../engine.ts';
import type { KeySpan, SharedPart } from '../engine-key.ts';
import {
  type EntryKind,
  type KeyState,
  REMOVAL,
  TABLE_KEY_PREFIX_BYTES,
  type TableEntry,
  type TableKey,
  VALUE,
} from '../table-entry.ts';

/** Addresses stay below 2^31, so that JavaScript engines represent them as small integers. */
export const ARENA_BYTES_MAX = 2 ** 31 * 4 - 8;

const KEY_LENGTH_LONG = 0xff;
const LONG_KEY_MARK = 0x8000_0000;
const VALUE_LENGTH_LONG = 0x7ff;
const SEQUENCE_HIGH_BITS = 19;
const SEQUENCE_HIGH_MASK = 2 ** SEQUENCE_HIGH_BITS - 1;
const FORM_MASK = 3;
/** A value that is never overwritten in place, because references may point into it. */
export const SHARED = 2;
const REFERENCE = 3;
export const REFERENCE_BYTES = 8;
const LENGTH_SHIFT = SEQUENCE_HIGH_BITS + 2;

/** Returns the size of a value record in words. */
function valueWordsOf(form: number, length: number): number {
  const bytes = form === REFERENCE ? REFERENCE_BYTES : length;
  return (length >= VALUE_LENGTH_LONG ? 3 : 2) + ((bytes + 3) >>> 2);
}

/** The data that another thread needs to read the records. */
export interface ArenaImage {
  readonly memory: SharedArrayBuffer;
  readonly keysEnd: number;
}

interface BlockPart {
  readonly address: number;
  readonly from: number;
  readonly length: number;
}

export class RecordArena {
  #memory: SharedArrayBuffer;
  #bytes: Buffer;
  /** The same memory as 32-bit words in the byte order of the machine. */
  #words: Int32Array;
  /** Index of the first word after the keys. */
  #keysEnd: number;
  /** Number of words that the values occupy at the end of the memory. */
  #valueWords = 0;
  /** Exists only to prevent the compiler from optimizing away the reads in prefetch(). */
  readonly #prefetched = new Int32Array(1);

  /** `memory` is either empty or belongs to a read-only image. */
  constructor(memory: SharedArrayBuffer, keysEnd = 1) {
    assert(
      memory.byteLength <= ARENA_BYTES_MAX && memory.byteLength % 4 === 0,
      'the memory size is word-aligned and within the limit',
    );
    this.#memory = memory;
    this.#bytes = Buffer.from(memory);
    this.#words = new Int32Array(memory);
    this.#keysEnd = keysEnd;
  }

  get image(): ArenaImage {
    return { memory: this.#memory, keysEnd: this.#keysEnd };
  }

  /** Number of bytes that the records occupy. */
  get bytes(): number {
    return (this.#keysEnd + this.#valueWords) * 4;
  }

  get freeBytes(): number {
    // Uses the length of the typed array, because reading the size of shared memory requires a
    // runtime call.
    return (this.#words.length - this.#keysEnd - this.#valueWords) * 4;
  }

  /** Copies the key and returns its address. The caller must set its value with setValue(). */
  addKey(key: KeySpan, previous: number): number {
    const { keyspace, slot, length } = key;
    const isLong = length >= KEY_LENGTH_LONG;
    const size = (isLong ? 4 : 3) + ((length + 3) >>> 2);
    this.#makeRoom(size);
    const address = this.#keysEnd + (isLong ? 3 : 2);
    this.#keysEnd += size;
    const words = this.#words;
    if (isLong) words[address - 3] = length | LONG_KEY_MARK;
    words[address - 2] = previous;
    words[address - 1] = 0;
    const at = address * 4;
    const bytes = this.#bytes;
    bytes[at] = isLong ? KEY_LENGTH_LONG : length;
    bytes[at + 1] = keyspace;
    bytes[at + 2] = slot >>> 8;
    bytes[at + 3] = slot & 0xff;
    key.copyTo(bytes, at + 4);
    return address;
  }

  /** Copies the value into the arena. `form` is VALUE, REMOVAL or SHARED. */
  setValue(key: number, form: number, value: ByteSpan, sequence: number): void {
    const word = this.#addRecord(key, form, value.length, sequence);
    value.copyTo(this.#bytes, word * 4);
  }

  /** Stores a change whose excerpt has its source in this arena. */
  setReference(key: number, change: ChangeView, sequence: number): void {
    const { source, offset } = change.excerpt as SharedPart;
    const from = offset + change.key.length;
    const { length } = change.value;
    assert(from + length <= this.valueLengthAt(source.address), 'an excerpt lies in its source');
    const word = this.#addRecord(key, REFERENCE, length, sequence);
    this.#words[word] = source.address;
    this.#words[word + 1] = from;
  }

  /** Adds a shared value that belongs to no key, and returns its address. The caller fills it. */
  addBlock(length: number): number {
    assert(length >= VALUE_LENGTH_LONG, 'a block is large');
    const size = valueWordsOf(SHARED, length);
    this.#makeRoom(size);
    this.#valueWords += size;
    const address = this.#valueWords - 1;
    const word = this.#words.length - address;
    this.#words[word - 1] = length;
    this.#words[word + 1] = (SHARED << SEQUENCE_HIGH_BITS) | (VALUE_LENGTH_LONG << LENGTH_SHIFT);
    return address;
  }

  setBlockReference(key: number, { address, from, length }: BlockPart, sequence: number): void {
    const word = this.#addRecord(key, REFERENCE, length, sequence);
    this.#words[word] = address;
    this.#words[word + 1] = from;
  }

  /**
   * Writes the header of a key's newest value, and returns the index of the word after it. Reuses
   * the previous record if it has the same layout, so that hot keys stay in the CPU caches.
   */
  #addRecord(key: number, form: number, length: number, sequence: number): number {
    const isLong = length >= VALUE_LENGTH_LONG;
    const size = valueWordsOf(form, length);
    // Space is consumed even by an in-place overwrite, so that a memtable fills at the same rate as
    // its part of the log.
    this.#makeRoom(size);
    this.#valueWords += size;
    let address = this.valueOf(key);
    if (address === 0 || !this.#isReusable(address, size, isLong)) {
      address = this.#valueWords - (isLong ? 1 : 0);
      this.#words[key - 1] = address;
    }
    const words = this.#words;
    const word = words.length - address;
    if (isLong) words[word - 1] = length;
    words[word] = sequence;
    const high = Math.floor(sequence / 2 ** 32);
    const short = isLong ? VALUE_LENGTH_LONG : length;
    words[word + 1] = high | (form << SEQUENCE_HIGH_BITS) | (short << LENGTH_SHIFT);
    return word + 2;
  }

  #isReusable(value: number, size: number, isLong: boolean): boolean {
    const form = this.#formAt(value);
    const length = this.valueLengthAt(value);
    const wasLong = length >= VALUE_LENGTH_LONG;
    return form !== SHARED && wasLong === isLong && valueWordsOf(form, length) === size;
  }

  /** Returns the address of the key's newest value. */
  valueOf(key: number): number {
    return this.#words[key - 1] as number;
  }

  previousOf(key: number): number {
    return this.#words[key - 2] as number;
  }

  /** The address of the key that was added first, or 0. */
  get firstKey(): number {
    return this.#keyFrom(1);
  }

  /** Returns the address of the key that was added after `key`, or 0. */
  keyAfter(key: number): number {
    return this.#keyFrom(key + 1 + ((this.keyLengthAt(key) + 3) >>> 2));
  }

  sequenceAt(value: number): number {
    const word = this.#words.length - value;
    const high = (this.#words[word + 1] as number) & SEQUENCE_HIGH_MASK;
    return high * 2 ** 32 + ((this.#words[word] as number) >>> 0);
  }

  kindAt(value: number): EntryKind {
    return this.#formAt(value) === REMOVAL ? REMOVAL : VALUE;
  }

  #formAt(value: number): number {
    const packed = this.#words[this.#words.length - value + 1] as number;
    return (packed >>> SEQUENCE_HIGH_BITS) & FORM_MASK;
  }

  /** Returns the offset of a value's first byte in the memory. */
  #startOf(value: number): number {
    const words = this.#words;
    const word = words.length - value + 2;
    if (this.#formAt(value) !== REFERENCE) return word * 4;
    return (words.length - (words[word] as number) + 2) * 4 + (words[word + 1] as number);
  }

  valueLengthAt(value: number): number {
    const word = this.#words.length - value;
    const short = (this.#words[word + 1] as number) >>> LENGTH_SHIFT;
    return short === VALUE_LENGTH_LONG ? (this.#words[word - 1] as number) : short;
  }

  keyLengthAt(key: number): number {
    const short = this.#bytes[key * 4] as number;
    return short === KEY_LENGTH_LONG ? (this.#words[key - 3] as number) & ~LONG_KEY_MARK : short;
  }

  /**
   * Prefetches a word of each key and of its newest value. These reads do not depend on each other,
   * so the CPU can wait for many cache misses at once, and later reads find the lines in its
   * caches.
   */
  prefetch(keys: Int32Array): void {
    const words = this.#words;
    let sum = 0;
    for (const key of keys) sum ^= words[key - 1] as number;
    for (const key of keys) sum ^= words[words.length - (words[key - 1] as number)] as number;
    this.#prefetched[0] = sum;
  }

  /** Returns a copy of a key and its newest value. */
  entryCopyAt(key: number): TableEntry {
    const tableKey = this.#copyOf(key * 4 + 1, TABLE_KEY_PREFIX_BYTES + this.keyLengthAt(key));
    return { key: tableKey, ...this.stateCopyAt(key) };
  }

  /** Returns a copy of a key's newest value, with its kind and sequence number. */
  stateCopyAt(key: number): KeyState {
    const value = this.valueOf(key);
    return {
      kind: this.kindAt(value),
      sequence: this.sequenceAt(value),
      value: this.valueCopyAt(value),
    };
  }

  /** Points `found` at the newest value of a key, and returns its kind. */
  peekAt(key: number, found: StoredSpan): EntryKind {
    const value = this.valueOf(key);
    found.bytes = this.#bytes;
    found.from = this.#startOf(value);
    found.length = this.valueLengthAt(value);
    found.sequence = this.sequenceAt(value);
    return this.kindAt(value);
  }

  /** Returns a view of the value that is valid until the next change. */
  valueAt(value: number): Buffer {
    const at = this.#startOf(value);
    return this.#bytes.subarray(at, at + this.valueLengthAt(value));
  }

  valueCopyAt(value: number): Buffer {
    return this.#copyOf(this.#startOf(value), this.valueLengthAt(value));
  }

  /** Returns a view of the key without its keyspace and slot. */
  keyAt(key: number): Buffer {
    const at = key * 4 + 4;
    return this.#bytes.subarray(at, at + this.keyLengthAt(key));
  }

  /** Copies the table key into `target`, which has exactly its length. */
  copyTableKey(key: number, target: TableKey): void {
    const bytes = this.#bytes;
    const at = key * 4 + 1;
    const { length } = target;
    if (length > LOOP_BYTES_MAX) bytes.copy(target, 0, at, at + length);
    else for (let offset = 0; offset < length; offset++) target[offset] = bytes[at + offset]!;
  }

  isKeyAt(address: number, key: KeySpan): boolean {
    const { keyspace, slot, from, length } = key;
    const bytes = this.#bytes;
    const at = address * 4;
    if (bytes[at + 1] !== keyspace) return false;
    if (bytes[at + 2] !== slot >>> 8 || bytes[at + 3] !== (slot & 0xff)) return false;
    if (this.keyLengthAt(address) !== length) return false;
    if (length > LOOP_BYTES_MAX) {
      return bytes.compare(key.bytes, from, from + length, at + 4, at + 4 + length) === 0;
    }
    for (let offset = 0; offset < length; offset++) {
      if (bytes[at + 4 + offset] !== key.bytes[from + offset]) return false;
    }
    return true;
  }

  /**
   * Compares only the keys, not their slots. Returns a negative number if the key at `address`
   * sorts before `key`.
   */
  compareKeyAt(address: number, key: Buffer): number {
    const at = address * 4 + 4;
    return this.#bytes.compare(key, 0, key.length, at, at + this.keyLengthAt(address));
  }

  /** Like compareKeyAt(), but returns 0 for every key that begins with the prefix. */
  compareWithPrefix(address: number, prefix: Buffer): number {
    const bytes = this.#bytes;
    const at = address * 4 + 4;
    const common = Math.min(prefix.length, this.keyLengthAt(address));
    for (let offset = 0; offset < common; offset++) {
      const difference = (bytes[at + offset] as number) - (prefix[offset] as number);
      if (difference !== 0) return difference;
    }
    return common - prefix.length;
  }

  /**
   * Returns the length of the common prefix of two keys, at most `lengthMax`. The first `from`
   * bytes must already be known to be equal.
   */
  commonLength(one: number, other: number, from: number, lengthMax: number): number {
    const bytes = this.#bytes;
    const oneAt = one * 4 + 4;
    const otherAt = other * 4 + 4;
    const end = Math.min(lengthMax, this.keyLengthAt(one), this.keyLengthAt(other));
    let length = from;
    while (length < end && bytes[oneAt + length] === bytes[otherAt + length]) length++;
    return length;
  }

  /**
   * Packs `count` bytes of a key, beginning at `offset`, into one number that sorts in the same
   * order. Each byte is a digit of 1 … 256, and the end of the key is a digit of 0. Exact for up to
   * 6 bytes.
   */
  digitsAt(address: number, offset: number, count: number): number {
    const bytes = this.#bytes;
    const at = address * 4 + 4;
    const end = at + this.keyLengthAt(address);
    let number = 0;
    for (let digit = at + offset; digit < at + offset + count; digit++) {
      number = number * 257 + (digit < end ? (bytes[digit] as number) + 1 : 0);
    }
    return number;
  }

  keyspaceAt(key: number): number {
    return this.#bytes[key * 4 + 1] as number;
  }

  slotAt(key: number): number {
    const at = key * 4 + 2;
    return ((this.#bytes[at] as number) << 8) | (this.#bytes[at + 1] as number);
  }

  /** Returns the address of the key whose record begins at `word`, or 0 after the last key. */
  #keyFrom(word: number): number {
    if (word >= this.#keysEnd) return 0;
    return word + ((this.#words[word] as number) < 0 ? 3 : 2);
  }

  #copyOf(at: number, length: number): Buffer {
    const copy = Buffer.allocUnsafe(length);
    if (length > LOOP_BYTES_MAX) {
      this.#bytes.copy(copy, 0, at, at + length);
      return copy;
    }
    for (let offset = 0; offset < length; offset++)
      copy[offset] = this.#bytes[at + offset] as number;
    return copy;
  }

  #makeRoom(words: number): void {
    const free = this.#words.length - this.#keysEnd - this.#valueWords;
    if (words > free) this.#grow(words - free);
  }

  /**
   * Moves the records into memory of at least twice the size. This happens only for a single write
   * that is larger than a memtable.
   */
  #grow(words: number): void {
    const wanted = Math.max(2 * this.#memory.byteLength, this.#memory.byteLength + words * 4);
    const bytes = this.#bytes;
    assert(bytes.length < ARENA_BYTES_MAX, 'a memtable is sealed long before it reaches 8 GiB');
    const larger = new SharedArrayBuffer(Math.min(ARENA_BYTES_MAX, wanted));
    this.#memory = larger;
    this.#bytes = Buffer.from(larger);
    this.#words = new Int32Array(larger);
    const valueBytes = this.#valueWords * 4;
    this.#bytes.set(bytes.subarray(0, this.#keysEnd * 4));
    this.#bytes.set(bytes.subarray(bytes.length - valueBytes), this.#bytes.length - valueBytes);
  }
}
