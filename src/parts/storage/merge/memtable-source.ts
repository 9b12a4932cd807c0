// The entries of a sealed memtable in the order of tables: a counting sort by slot, then a
// comparison sort of the few keys of each slot. The keys are contiguous in the arena, so counting
// and distributing them reads memory once each. A slot is sorted just before its keys are written,
// while what the sort has read is still in the CPU caches.

import { SLOT_COUNT } from '../../../base/ids.ts';
import { EntrySpan, KeyBuffer } from '../entry-span.ts';
import type { RecordArena } from '../memtable/record-arena.ts';
import { sortKeys } from '../memtable/slot-orders.ts';
import { TABLE_KEY_PREFIX_BYTES } from '../table-entry.ts';
import type { MergeSource } from './entry-merge.ts';

const KEYSPACES = 256;
/** Slots are prepared together until they have this many keys, whose cache misses then overlap. */
const PREFETCHED_KEYS_MIN = 32;

export class MemtableSource implements MergeSource {
  readonly entry = new EntrySpan();
  readonly #key = new KeyBuffer();
  readonly #arena: RecordArena;
  /** Addresses of the keys grouped by slot; within an unsorted slot in the order of insertion. */
  readonly #keys: Int32Array;
  /** The end index in `#keys` of each non-empty slot, in ascending slot order. */
  readonly #ends: Int32Array;
  #sortedSlots = 0;
  #sortedKeys = 0;
  #next = 0;

  constructor(arena: RecordArena) {
    this.#arena = arena;
    const { buckets, slotIndexes } = countKeys(arena);
    let start = 0;
    // Replace each slot's key count with its start index (prefix sum).
    this.#ends = slotIndexes.map((slotIndex) => {
      const bucket = buckets[Math.floor(slotIndex / SLOT_COUNT)] as Int32Array;
      const count = bucket[slotIndex % SLOT_COUNT] as number;
      bucket[slotIndex % SLOT_COUNT] = start;
      start += count;
      return start;
    });
    this.#keys = new Int32Array(start);
    for (let key = arena.firstKey; key !== 0; key = arena.keyAfter(key)) {
      const bucket = buckets[arena.keyspaceAt(key)] as Int32Array;
      const slot = arena.slotAt(key);
      const slotIndex = bucket[slot] as number;
      this.#keys[slotIndex] = key;
      bucket[slot] = slotIndex + 1;
    }
  }

  get count(): number {
    return this.#keys.length;
  }

  next(): boolean {
    if (this.#next === this.#keys.length) return false;
    if (this.#next === this.#sortedKeys) this.#sortSlots();
    const { entry } = this;
    const arena = this.#arena;
    const address = this.#keys[this.#next++] as number;
    entry.key = this.#key.resize(TABLE_KEY_PREFIX_BYTES + arena.keyLengthAt(address));
    arena.copyTableKey(address, entry.key);
    entry.kind = arena.peekAt(address, entry.value);
    return true;
  }

  #sortSlots(): void {
    const ends = this.#ends;
    const wanted = Math.min(this.#sortedKeys + PREFETCHED_KEYS_MIN, this.#keys.length);
    let last = this.#sortedSlots;
    while ((ends[last] as number) < wanted) last += 1;
    this.#arena.prefetch(this.#keys.subarray(this.#sortedKeys, ends[last]));
    while (this.#sortedSlots <= last) {
      const from = this.#sortedKeys;
      this.#sortedKeys = ends[this.#sortedSlots++] as number;
      if (this.#sortedKeys - from < 2) continue;
      sortKeys(this.#arena, this.#keys.subarray(from, this.#sortedKeys));
    }
  }
}

/**
 * Counts the keys by keyspace and slot. `slotIndexes` lists keyspace × SLOT_COUNT + slot for each
 * non-empty slot, in ascending order.
 */
function countKeys(arena: RecordArena) {
  const none = new Int32Array(0);
  const buckets = new Array<Int32Array>(KEYSPACES).fill(none);
  const slotIndexes: number[] = [];
  for (let key = arena.firstKey; key !== 0; key = arena.keyAfter(key)) {
    const keyspace = arena.keyspaceAt(key);
    let bucket = buckets[keyspace] as Int32Array;
    if (bucket === none) {
      bucket = new Int32Array(SLOT_COUNT);
      buckets[keyspace] = bucket;
    }
    const slot = arena.slotAt(key);
    if (bucket[slot] === 0) slotIndexes.push(keyspace * SLOT_COUNT + slot);
    bucket[slot] = (bucket[slot] as number) + 1;
  }
  return { buckets, slotIndexes: Int32Array.from(slotIndexes).sort() };
}
