// In-memory lists of the live keys of slots, with the metadata that eviction needs for each key.
// Without a list, choosing victims requires scanning the slot in the engine, past all unpurged
// tombstones of earlier evictions. The lists are a cache: they exist only as far as their memory
// budget allows.
//
// The list of a slot is a single buffer of records, which avoids allocating an object per key:
//
//   u32 hash · u32 counted bytes · f64 time of the write · f64 expiry · u16 key length · key

import { ByteSpan, NO_BYTES } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';

/** The eviction metadata of a live key. One object is reused for many keys. */
export class KeyMetadata {
  readonly key = new ByteSpan();
  /** The key's hash, from hashKey(). */
  hash = 0;
  /** Number of bytes that the key counts towards the limit, or 0 if it is deleted. */
  bytes = 0;
  /** Time of the write in milliseconds since 1970. */
  writtenMs = 0;
  /** Expiry time in milliseconds since 1970, or 0 for never. */
  expiresAt = 0;
}

/** The memory that the lists of all keyspaces share. */
export interface ListBudget {
  usedBytes: number;
  readonly bytesMax: number;
}

const BYTES_AT = 4;
const WRITTEN_AT = 8;
const EXPIRY_AT = 16;
const LENGTH_AT = 24;
const KEY_AT = 26;
/**
 * Maximum size of a list (about 1,500 keys). Lists must be short because every write searches its
 * slot's list.
 */
const LIST_BYTES_MAX = 64 * 1024;
/** Memory overhead of the JavaScript objects behind a buffer. */
const LIST_OVERHEAD_BYTES = 256;
const GROWTH_FACTOR = 1.5;
const INITIAL_BUFFER_BYTES = 192;

interface List {
  buffer: Buffer;
  length: number;
}

export class KeyLists {
  readonly #budget: ListBudget;
  readonly #lists = new Map<Slot, List>();
  readonly #facts = new KeyMetadata();

  constructor(budget: ListBudget) {
    this.#budget = budget;
  }

  has(slot: Slot): boolean {
    return this.#lists.has(slot);
  }

  /** Begins an empty list. The caller must keep it complete with update(). */
  begin(slot: Slot): void {
    this.drop(slot);
    const budget = this.#budget;
    if (budget.usedBytes + LIST_OVERHEAD_BYTES > budget.bytesMax) return;
    budget.usedBytes += LIST_OVERHEAD_BYTES;
    this.#lists.set(slot, { buffer: NO_BYTES, length: 0 });
  }

  drop(slot: Slot): void {
    const list = this.#lists.get(slot);
    if (list === undefined) return;
    this.#budget.usedBytes -= LIST_OVERHEAD_BYTES + list.buffer.length;
    this.#lists.delete(slot);
  }

  dropAll(): void {
    for (const slot of this.#lists.keys()) this.drop(slot);
  }

  /**
   * Adds, changes or removes a key if its slot has a list. Drops a list that outgrows its memory
   * limit.
   */
  update(slot: Slot, facts: KeyMetadata): void {
    const list = this.#lists.get(slot);
    if (list === undefined) return;
    const at = find(list, facts);
    const recordBytes = KEY_AT + facts.key.length;
    if (facts.bytes === 0) {
      if (at === list.length) return;
      list.buffer.copyWithin(at, at + recordBytes, list.length);
      list.length -= recordBytes;
      return;
    }
    if (at === list.length) {
      if (!this.#reserve(list, at + recordBytes)) {
        this.drop(slot);
        return;
      }
      list.length += recordBytes;
      list.buffer.writeUInt32LE(facts.hash, at);
      list.buffer.writeUInt16LE(facts.key.length, at + LENGTH_AT);
      facts.key.copyTo(list.buffer, at + KEY_AT);
    }
    list.buffer.writeUInt32LE(facts.bytes, at + BYTES_AT);
    list.buffer.writeDoubleLE(facts.writtenMs, at + WRITTEN_AT);
    list.buffer.writeDoubleLE(facts.expiresAt, at + EXPIRY_AT);
  }

  /** Visits the keys of a slot that has a list, and removes those for which `visit` is false. */
  filter(slot: Slot, visit: (facts: KeyMetadata) => boolean): void {
    const list = this.#lists.get(slot) as List;
    const { buffer } = list;
    const facts = this.#facts;
    let kept = 0;
    for (let at = 0; at < list.length;) {
      facts.key.pointAt(buffer, at + KEY_AT, buffer.readUInt16LE(at + LENGTH_AT));
      facts.hash = buffer.readUInt32LE(at);
      facts.bytes = buffer.readUInt32LE(at + BYTES_AT);
      facts.writtenMs = buffer.readDoubleLE(at + WRITTEN_AT);
      facts.expiresAt = buffer.readDoubleLE(at + EXPIRY_AT);
      const end = at + KEY_AT + facts.key.length;
      if (visit(facts)) {
        if (kept < at) buffer.copyWithin(kept, at, end);
        kept += end - at;
      }
      at = end;
    }
    list.length = kept;
  }

  #reserve(list: List, bytes: number): boolean {
    const before = list.buffer.length;
    if (bytes <= before) return true;
    const size = Math.max(bytes, INITIAL_BUFFER_BYTES, Math.ceil(before * GROWTH_FACTOR));
    const budget = this.#budget;
    if (bytes > LIST_BYTES_MAX || budget.usedBytes + size - before > budget.bytesMax) return false;
    // Avoid the shared buffer pool, because a small buffer would keep 8 KB of it alive.
    const larger = Buffer.allocUnsafeSlow(size);
    list.buffer.copy(larger, 0, 0, list.length);
    list.buffer = larger;
    budget.usedBytes += size - before;
    return true;
  }
}

/** Returns the offset of the key's record, or the length of the list if there is none. */
function find({ buffer, length }: List, { hash, key }: KeyMetadata): number {
  let at = 0;
  while (at < length) {
    const end = at + KEY_AT + buffer.readUInt16LE(at + LENGTH_AT);
    const isCandidate = buffer.readUInt32LE(at) === hash;
    const keyEnd = key.from + key.length;
    if (isCandidate && buffer.compare(key.bytes, key.from, keyEnd, at + KEY_AT, end) === 0) break;
    at = end;
  }
  return at;
}
