// The deleted and expiring keys of one slot, each with the time at which it dies. The list is an
// append-only buffer, so a write allocates no object and does no lookup. If a key has several
// entries, the last entry is authoritative; the earlier entries are removed before the buffer
// grows.
//
//   entry   u48 time of death, in milliseconds since 1970 │ u16 key length │ key

import { type ByteSpan, NO_BYTES } from '../../../../base/bytes.ts';

const HEAD_BYTES = 8;
/** Sentinel time that marks an entry as superseded by a later entry for the same key. */
const REPLACED = 2 ** 48 - 1;
const TIME_MAX = REPLACED - 1;
const CAPACITY_MIN = 64;
const KEPT_BYTES_MAX = 1_024;
/** Buffers up to this size double when they grow; larger buffers grow by a quarter. */
const DOUBLING_BYTES_MAX = 64 * 1024;
/** Scratch hash table for removing duplicates, shared by all short lists. */
const SMALL_TABLE = new Int32Array(1_024);

/** Tracks the total memory of all DyingKeys lists on a node. */
export interface IndexMemory {
  bytes: number;
  /** While the total memory is at most this size, short lists keep their buffers for reuse. */
  readonly ampleBytes: number;
}

export class DyingKeys {
  /** A lower bound for the times of all entries; Infinity if the list is empty. */
  firstMs = Number.POSITIVE_INFINITY;
  readonly #memory: IndexMemory;
  #buffer = NO_BYTES;
  #length = 0;
  #count = 0;
  /** Number of entries that were added since duplicates were last removed. */
  #unchecked = 0;

  constructor(memory: IndexMemory) {
    this.#memory = memory;
  }

  /** Number of entries, including duplicates. */
  get count(): number {
    return this.#count;
  }

  /**
   * Adds a key. Returns false and adds nothing if the total size of all lists would exceed
   * `bytesMax`.
   */
  add({ bytes, from, length }: ByteSpan, deadFromMs: number, bytesMax: number): boolean {
    if (this.#memory.bytes > bytesMax) return false;
    const size = HEAD_BYTES + length;
    if (this.#length + size > this.#buffer.length && !this.#makeRoom(size, bytesMax)) return false;
    const buffer = this.#buffer;
    const at = this.#length;
    const timeMs = Math.min(deadFromMs, TIME_MAX);
    buffer.writeUIntBE(timeMs, at, 6);
    buffer.writeUInt16BE(length, at + 6);
    for (let i = 0; i < length; i++) buffer[at + HEAD_BYTES + i] = bytes[from + i] as number;
    this.#length = at + size;
    this.#count += 1;
    this.#unchecked += 1;
    if (timeMs < this.firstMs) this.firstMs = timeMs;
    return true;
  }

  /** Removes and returns the keys that are dead at `nowMs`. The result may contain duplicates. */
  takeDead(nowMs: number): Iterable<Buffer> {
    if (this.firstMs > nowMs) return [];
    this.#removeDuplicates();
    const before = this.#buffer;
    const { keys } = this.between(-1, nowMs);
    this.#retain((at) => timeAt(before, at) > nowMs);
    const isKept = before.length <= KEPT_BYTES_MAX && this.#memory.bytes <= this.#memory.ampleBytes;
    if (!isKept && this.#length < before.length / 4) this.#resize(2 * this.#length);
    return keys;
  }

  /**
   * Returns the keys that die in the interval (`fromMs`, `toMs`], and the earliest time of death
   * after it.
   */
  between(fromMs: number, toMs: number): { keys: Iterable<Buffer>; nextMs: number } {
    const buffer = this.#buffer;
    const isInRange = (timeMs: number) => timeMs > fromMs && timeMs <= toMs;
    let size = 0;
    let nextMs = Number.POSITIVE_INFINITY;
    for (let at = 0; at < this.#length; at = endOf(buffer, at)) {
      const timeMs = timeAt(buffer, at);
      if (isInRange(timeMs)) size += endOf(buffer, at) - at;
      else if (timeMs > toMs && timeMs < nextMs) nextMs = timeMs;
    }
    const found = Buffer.allocUnsafe(size);
    for (let at = 0, to = 0; to < size; at = endOf(buffer, at)) {
      if (isInRange(timeAt(buffer, at))) to = copyEntry(buffer, at, found, to);
    }
    return { keys: keysIn(found), nextMs };
  }

  /** Moves all entries of `later` to the end of this list. */
  append(later: DyingKeys): void {
    const length = this.#length + later.#length;
    if (length > this.#buffer.length) this.#resize(length);
    later.#buffer.copy(this.#buffer, this.#length, 0, later.#length);
    this.#length = length;
    this.#count += later.#count;
    this.#unchecked += later.#count;
    this.firstMs = Math.min(this.firstMs, later.firstMs);
    later.clear();
  }

  clear(): void {
    this.#length = 0;
    this.#count = 0;
    this.#unchecked = 0;
    this.firstMs = Number.POSITIVE_INFINITY;
    this.#resize(0);
  }

  #makeRoom(size: number, bytesMax: number): boolean {
    this.#removeDuplicates();
    const capacity = this.#buffer.length;
    // The buffer grows at 80 % full, because a nearly full list would be deduplicated too often.
    if (this.#length + size <= capacity * 0.8) return true;
    const growth = capacity > DOUBLING_BYTES_MAX ? capacity >> 2 : capacity;
    const larger = Math.max(CAPACITY_MIN, capacity + growth, this.#length + size);
    if (this.#memory.bytes + larger - capacity <= bytesMax) this.#resize(larger);
    return this.#length + size <= this.#buffer.length;
  }

  #resize(capacity: number): void {
    if (capacity === this.#buffer.length) return;
    // The buffer is unpooled, because a pooled buffer would keep the whole pool in memory.
    const buffer = capacity === 0 ? NO_BYTES : Buffer.allocUnsafeSlow(capacity);
    this.#buffer.copy(buffer, 0, 0, this.#length);
    this.#memory.bytes += capacity - this.#buffer.length;
    this.#buffer = buffer;
  }

  /**
   * Removes superseded entries. Does nothing until an eighth of the entries are new, which bounds
   * the amortized cost per entry.
   */
  #removeDuplicates(): void {
    if (this.#count < 2 || 8 * this.#unchecked < this.#count) return;
    this.#unchecked = 0;
    const buffer = this.#buffer;
    const mask = 2 ** Math.ceil(Math.log2(2 * this.#count)) - 1;
    // A hash table with open addressing: for each key, the offset of its last entry plus 1.
    const table = mask < SMALL_TABLE.length ? SMALL_TABLE : new Int32Array(mask + 1);
    table.fill(0, 0, mask + 1);
    let hasDuplicates = false;
    for (let at = 0; at < this.#length; at = endOf(buffer, at)) {
      let index = hashAt(buffer, at) & mask;
      while (table[index] !== 0 && !isSameKey(buffer, at, (table[index] as number) - 1)) {
        index = (index + 1) & mask;
      }
      if (table[index] !== 0) {
        buffer.writeUIntBE(REPLACED, (table[index] as number) - 1, 6);
        hasDuplicates = true;
      }
      table[index] = at + 1;
    }
    if (hasDuplicates) this.#retain((at) => timeAt(buffer, at) !== REPLACED);
  }

  #retain(isKept: (at: number) => boolean): void {
    const buffer = this.#buffer;
    let length = 0;
    this.#count = 0;
    this.firstMs = Number.POSITIVE_INFINITY;
    for (let at = 0, end = 0; at < this.#length; at = end) {
      end = endOf(buffer, at);
      if (!isKept(at)) continue;
      this.firstMs = Math.min(this.firstMs, timeAt(buffer, at));
      this.#count += 1;
      length = length === at ? end : copyEntry(buffer, at, buffer, length);
    }
    this.#length = length;
  }
}

function* keysIn(entries: Buffer): Iterable<Buffer> {
  for (let at = 0; at < entries.length; at = endOf(entries, at)) {
    yield entries.subarray(at + HEAD_BYTES, endOf(entries, at));
  }
}

function timeAt(buffer: Buffer, at: number): number {
  return buffer.readUIntBE(at, 6);
}

function endOf(buffer: Buffer, at: number): number {
  return at + HEAD_BYTES + (((buffer[at + 6] as number) << 8) | (buffer[at + 7] as number));
}

/**
 * Copies an entry and returns the end offset of the copy. Within one buffer, `to` must not be
 * greater than `at`.
 */
function copyEntry(source: Buffer, at: number, target: Buffer, to: number): number {
  const size = endOf(source, at) - at;
  for (let i = 0; i < size; i++) target[to + i] = source[at + i] as number;
  return to + size;
}

/** Returns the FNV-1a hash of the entry's key. */
function hashAt(buffer: Buffer, at: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let i = at + HEAD_BYTES, end = endOf(buffer, at); i < end; i++) {
    hash = Math.imul(hash ^ (buffer[i] as number), 0x01000193);
  }
  return hash ^ (hash >>> 15);
}

function isSameKey(buffer: Buffer, one: number, other: number): boolean {
  // The comparison starts at the length field, so that the key lengths are compared first.
  for (let i = 6, size = endOf(buffer, one) - one; i < size; i++) {
    if (buffer[one + i] !== buffer[other + i]) return false;
  }
  return true;
}
