// The wire format of the items in a batch: each key with its encoded object (put-batch.ts) or only
// the object's version (get-batch.ts).
//
//   slot u16 · key length u16 · bytes length u32 · key · bytes
//
// Items are written once, into one buffer. The local log and memtable copy an object from that
// buffer, and so do the frames for the other nodes. No JavaScript object is allocated per key.

import { ByteSpan, badBytes } from '../../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';

const HEAD_BYTES = 8;
const INITIAL_BUFFER_BYTES = 4096;
/** Total capacity of all pooled buffers, enough for a few full batches. */
const SPARE_BYTES_MAX = 4 * 1024 * 1024;
/** Enough for the batches that are in flight for the ten replica sets of a node among six. */
const SPARES_MAX = 64;
/** A batch of this size accepts no more requests. */
export const BATCH_BYTES_MAX = 512 * 1024;

/**
 * Pool of released batches, because allocating the memory for a few requests costs more than
 * serving them.
 */
const spares: BatchItems[] = [];
let spareBytes = 0;

export class BatchItems {
  #buffer = Buffer.allocUnsafe(INITIAL_BUFFER_BYTES);
  #length = 0;
  #count = 0;
  #lastOffset = 0;

  /**
   * Returns an empty instance from the pool. The owner calls release() when nothing reads the items
   * any more.
   */
  static take(): BatchItems {
    const spare = spares.pop();
    if (spare === undefined) return new BatchItems();
    spareBytes -= spare.#buffer.length;
    return spare;
  }

  release(): void {
    if (spareBytes + this.#buffer.length > SPARE_BYTES_MAX || spares.length >= SPARES_MAX) return;
    spareBytes += this.#buffer.length;
    this.#length = 0;
    this.#count = 0;
    spares.push(this);
  }

  get count(): number {
    return this.#count;
  }

  /** Total size of all items in bytes. */
  get length(): number {
    return this.#length;
  }

  /** The memory to which the bytes of an item are written, after begin(). */
  get buffer(): Buffer {
    return this.#buffer;
  }

  /** All items, as a view that stays valid until the next begin(). */
  view(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Makes room for items of this total size, which saves the copies of growing in steps. */
  reserve(bytes: number): void {
    if (bytes > this.#buffer.length) this.#grow(bytes);
  }

  /**
   * Writes the key of the next item. Returns the offset in `buffer` at which the caller may write
   * up to `bytesMax` bytes. The item is not added until end() is called.
   */
  begin(key: KeySpan, bytesMax: number): number {
    const { bytes, from, length, slot } = key;
    const start = this.#length;
    const at = start + HEAD_BYTES + length;
    if (at + bytesMax > this.#buffer.length) this.#grow(at + bytesMax);
    const buffer = this.#buffer;
    buffer[start] = slot >>> 8;
    buffer[start + 1] = slot & 0xff;
    buffer[start + 2] = length >>> 8;
    buffer[start + 3] = length & 0xff;
    for (let i = 0; i < length; i++) buffer[start + HEAD_BYTES + i] = bytes[from + i] as number;
    return at;
  }

  /** Adds the item whose bytes are in `buffer` from `at`, as returned by begin(), up to `end`. */
  end(at: number, end: number): void {
    const buffer = this.#buffer;
    const start = this.#length;
    const length = end - at;
    buffer[start + 4] = length >>> 24;
    buffer[start + 5] = length >>> 16;
    buffer[start + 6] = length >>> 8;
    buffer[start + 7] = length;
    this.#length = end;
    this.#lastOffset = start;
    this.#count += 1;
  }

  /** Appends an item with the first few bytes of a span, such as the version of an object. */
  addPrefix(key: KeySpan, { bytes, from }: ByteSpan, length: number): void {
    const at = this.begin(key, length);
    const { buffer } = this;
    for (let i = 0; i < length; i++) buffer[at + i] = bytes[from + i] as number;
    this.end(at, at + length);
  }

  /** The offset of the item that end() has just added. The next three methods use that item too. */
  get lastOffset(): number {
    return this.#lastOffset;
  }

  /** The slot is a hash of the key already, and the last byte separates most keys of a slot. */
  hashLastKey(): number {
    const buffer = this.#buffer;
    const start = this.#lastOffset;
    const keyEnd = start + HEAD_BYTES + buffer.readUInt16BE(start + 2);
    return buffer.readUInt16BE(start) + (buffer[keyEnd - 1] as number);
  }

  /** Whether the item at `offset` has the same slot, key and bytes as the last item. */
  lastEquals(offset: number): boolean {
    const buffer = this.#buffer;
    const start = this.#lastOffset;
    for (let i = 0; start + i < this.#length; i++) {
      if (buffer[offset + i] !== buffer[start + i]) return false;
    }
    return true;
  }

  removeLast(): void {
    this.#length = this.#lastOffset;
    this.#count -= 1;
  }

  #grow(bytes: number): void {
    const larger = Buffer.allocUnsafe(Math.max(bytes, 2 * this.#buffer.length));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }
}

/** Reads items one after the other. `key` and `value` are valid until the next call of next(). */
export class ItemReader {
  readonly key = new KeySpan();
  readonly value = new ByteSpan();
  /** Index of the current item. */
  index = -1;
  readonly #items: Buffer;
  #at = 0;

  constructor(keyspace: KeyspaceNumber, items: Buffer) {
    this.key.keyspace = keyspace;
    this.#items = items;
  }

  /** Returns the bytes of the current item and all following items. */
  fromCurrent(): Buffer {
    return this.#items.subarray(this.key.from - HEAD_BYTES);
  }

  /** Advances to the next item. Returns false after the last item. Throws BAD_BYTES. */
  next(): boolean {
    const items = this.#items;
    const start = this.#at;
    if (start === items.length) return false;
    if (start + HEAD_BYTES > items.length) throw badBytes('a batch item is truncated');
    const slot = items.readUInt16BE(start);
    const keyLength = items.readUInt16BE(start + 2);
    const length = items.readUInt32BE(start + 4);
    const from = start + HEAD_BYTES;
    const end = from + keyLength + length;
    if (slot >= SLOT_COUNT) throw badBytes(`slot ${slot} is out of range`);
    if (end > items.length) throw badBytes('a batch item is truncated');
    this.key.slot = slot as Slot;
    this.key.pointAt(items, from, keyLength);
    this.value.pointAt(items, from + keyLength, length);
    this.#at = end;
    this.index += 1;
    return true;
  }
}
