// Remembers when the keys that a purge has erased were last written. An absent key may have been
// deleted a moment ago, and an abandoned write must not bring it back (stale-write-guard.ts).
//
// The answer is an upper bound, which is exact unless knowledge is missing:
//
//   recent keys   A set-associative cache has the time of each key, under a hash.
//   older keys    An entry that leaves the cache raises a bound for its whole slot.
//   unseen keys   After a start, a flush or a rebuild, any key of the slot may have been erased.
//
// Source: the timestamp cache of CockroachDB, with its low-water mark (Taft et al., SIGMOD 2020).

import { type KeyspaceNumber, SLOT_COUNT } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import { digestOfKey } from '../../protocol/key-digest.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';

/** The cache takes 512 KiB. It has the deletes of a pause of 3 s at 10,000 deletes a second. */
const SET_COUNT = 8_192;
const WAYS = 4;
/** With the numbers of the keyspace and the slot, a tag has the 53 bits of a safe integer. */
const HASH_BITS = 30;

type TimeUnit = Pick<Keyspace, 'isLinearizable'>;

export class ErasedKeys {
  readonly #seed: number;
  /** The cache, which is allocated by the first purge. An unused entry has the time 0. */
  #tags = new Float64Array(0);
  #times = new Float64Array(0);
  /** The latest time that has left the cache, by the result of tableOf() and then by slot. */
  readonly #evictedTimes: (Float64Array | undefined)[] = [];
  /** By keyspace and then by slot. */
  readonly #unseenUntil: (Float64Array | undefined)[] = [];

  constructor(seed: number) {
    this.#seed = seed;
  }

  /** Records the erasure of a key. `time` is a position if the keyspace is linearizable. */
  record(unit: TimeUnit, at: KeyAt, time: number): void {
    if (this.#tags.length === 0) {
      this.#tags = new Float64Array(SET_COUNT * WAYS);
      this.#times = new Float64Array(SET_COUNT * WAYS);
    }
    const { first, tag } = this.#locate(unit, at);
    const index = this.#find(first, tag) ?? this.#evictOldest(first);
    this.#tags[index] = tag;
    this.#times[index] = Math.max(this.#times[index] as number, time);
  }

  /** Returns a bound for the times that record() has got for the key, or 0. */
  lastTimeOf(unit: TimeUnit, at: KeyAt): number {
    const { first, tag } = this.#locate(unit, at);
    const index = this.#find(first, tag);
    const evicted = this.#evictedTimes[tableOf(unit, at)]?.[at.slot] ?? 0;
    return index === undefined ? evicted : Math.max(evicted, this.#times[index] as number);
  }

  /** Records that keys of these slots may have been deleted until `time`, without a record. */
  recordUnseen(keyspace: KeyspaceNumber, slots: SlotSet, time: HybridTime): void {
    if (slots.size === 0) return;
    const times = (this.#unseenUntil[keyspace] ??= new Float64Array(SLOT_COUNT));
    for (const { fromSlot, toSlot } of slots.spans()) times.fill(time, fromSlot, toSlot + 1);
  }

  unseenUntil({ keyspace, slot }: SlotAt): HybridTime {
    return this.#unseenUntil[keyspace]?.[slot] ?? 0;
  }

  /** Returns the first index of the key's set, and the tag of its entry. */
  #locate(unit: TimeUnit, at: KeyAt): { first: number; tag: number } {
    const { high, low } = digestOfKey(this.#seed, at);
    const slotNumber = tableOf(unit, at) * SLOT_COUNT + at.slot;
    const tag = slotNumber * 2 ** HASH_BITS + (low >>> (32 - HASH_BITS));
    return { first: ((high >>> 0) % SET_COUNT) * WAYS, tag };
  }

  #find(first: number, tag: number): number | undefined {
    for (let index = first; index < first + WAYS; index++) {
      if (this.#tags[index] === tag) return index;
    }
    return undefined;
  }

  /** Frees the entry with the earliest time in a set, and returns its index. */
  #evictOldest(first: number): number {
    const times = this.#times;
    let oldest = first;
    for (let index = first + 1; index < first + WAYS; index++) {
      if ((times[index] as number) < (times[oldest] as number)) oldest = index;
    }
    const time = times[oldest] as number;
    if (time === 0) return oldest;
    const slotNumber = Math.floor((this.#tags[oldest] as number) / 2 ** HASH_BITS);
    const table = Math.floor(slotNumber / SLOT_COUNT);
    const evicted = (this.#evictedTimes[table] ??= new Float64Array(SLOT_COUNT));
    const slot = slotNumber % SLOT_COUNT;
    evicted[slot] = Math.max(evicted[slot] as number, time);
    times[oldest] = 0;
    return oldest;
  }
}

/** A keyspace may become linearizable, so its positions are kept apart from its times. */
function tableOf({ isLinearizable }: TimeUnit, { keyspace }: SlotAt): number {
  return 2 * keyspace + (isLinearizable ? 1 : 0);
}
