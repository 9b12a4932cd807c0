// The slots of this node with dead data, or with data that will die: tombstones and expiring
// values. The engine has a mark for each slot (purge-watermarks.ts). In memory, each slot has an
// index of these keys (dying-keys.ts), so that purging reads only what has died.
//
// The index is bounded, and empty after a start. For the keys that it lacks, a slot remembers only
// when the first of them dies. From then on the slot needs a sweep: a scan that finds its dead keys
// and rebuilds its index.
//
// Invariant: the index lists each dead or expiring key with a time that is not later than its
// death, or `unindexedFromMs` is not later. It may also list keys that have been overwritten.

import { ByteSpan } from '../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type { Clock } from '../../host/host.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { type Engine, KeySpan } from '../../storage/engine.ts';
import type { Put } from '../../storage/engine-key.ts';
import type { BaseContext } from './base-context.ts';
import { DyingKeys, type IndexMemory } from './dying-keys.ts';
import { markPut, markRemoval } from './purge-watermarks.ts';

const NEVER = Number.POSITIVE_INFINITY;

/** The keys of a slot that are dead or will die. All times are wall-clock times. */
export class SlotIndex {
  readonly keys: DyingKeys;
  /** When the first key dies that `keys` lacks. */
  unindexedFromMs = NEVER;

  constructor(memory: IndexMemory) {
    this.keys = new DyingKeys(memory);
  }
}

export class DeadSlot implements SlotAt {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** When the mark was written: wall clock, in milliseconds since 1970. */
  readonly sinceMs: number;
  index: SlotIndex;
  /** Whether dead keys are being erased. Meanwhile the index lacks them. */
  isErasing = false;
  /** Monotonic time of the last purge round, or of the first dying key since the slot had none. */
  triedMs = 0;
  /** Number of consecutive rounds that erased nothing and left dead keys behind. */
  tries = 0;
  /** Number of consecutive rounds of this node that found the copies of the slot unequal. */
  mismatches = 0;
  /** The dots of nodes other than the primaries that kept dead keys from being erased. */
  outsiders: VersionVector = EMPTY_VECTOR;

  constructor({ keyspace, slot }: SlotAt, sinceMs: number, index: SlotIndex) {
    this.keyspace = keyspace;
    this.slot = slot;
    this.sinceMs = sinceMs;
    this.index = index;
  }

  /** When the first object dies, by the wall clock; 0 if it is dead, Infinity if none will die. */
  get deadFromMs(): number {
    return this.isErasing ? 0 : Math.min(this.index.keys.firstMs, this.index.unindexedFromMs);
  }
}

/** The marked slots of a keyspace. */
class SlotTable {
  readonly slots = new Array<DeadSlot | undefined>(SLOT_COUNT).fill(undefined);
  /**
   * The monotonic time before which a slot needs no check; Infinity without a mark. A pass over
   * this array takes microseconds, and a pass over the objects of all slots takes milliseconds.
   */
  readonly checkMs = new Float64Array(SLOT_COUNT).fill(NEVER);
  count = 0;
}

const NONE: readonly Put[] = [];

// Keys that die later get a smaller share of the index, so that there is room for tombstones.
const LATE_SHARE = 1 / 2;
const SOON_SHARE = 5 / 8;
const SOON_MS = 60_000;
const CROWDED_SHARE = 3 / 4;

export class DeadSlots {
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #view: ClusterView;
  /** By number of the keyspace. */
  readonly #tables: (SlotTable | undefined)[] = [];
  readonly #memory: IndexMemory;
  readonly #bytesMax: number;
  readonly #key = new ByteSpan();
  /** The wall clock at the last tick(): reading it for each write would cost too much. */
  #nowMs = 0;

  constructor({ engine, clock, view }: BaseContext) {
    this.#engine = engine;
    this.#clock = clock;
    this.#view = view;
    this.#bytesMax = engine.memory.indexBytesMax;
    this.#memory = { bytes: 0, ampleBytes: this.#bytesMax / 4 };
  }

  /** Number of slots with dead or expiring keys. */
  get size(): number {
    let size = 0;
    for (const slot of this.all()) if (slot.deadFromMs !== NEVER) size += 1;
    return size;
  }

  /** Whether the index is about to overflow, so that dead keys should be erased early. */
  get isCrowded(): boolean {
    return this.#memory.bytes > CROWDED_SHARE * this.#bytesMax;
  }

  /** The slots that have a mark, ascending. */
  all(): DeadSlot[] {
    return this.toCheck(Number.MAX_VALUE);
  }

  /** The slots that need a check by the monotonic time `nowMs`, ascending. */
  toCheck(nowMs: number): DeadSlot[] {
    const found: DeadSlot[] = [];
    for (const table of this.#tables) {
      if (table === undefined) continue;
      const { checkMs, slots } = table;
      for (let slot = 0; slot < SLOT_COUNT; slot++) {
        if ((checkMs[slot] as number) <= nowMs) found.push(slots[slot] as DeadSlot);
      }
    }
    return found;
  }

  /** The slot needs no check before the monotonic time `ms`, unless a key in it dies earlier. */
  checkAt(slot: DeadSlot, ms: number): void {
    if (this.at(slot) === slot) (this.#tables[slot.keyspace] as SlotTable).checkMs[slot.slot] = ms;
  }

  at({ keyspace, slot }: SlotAt): DeadSlot | undefined {
    return this.#tables[keyspace]?.slots[slot];
  }

  /** Call this periodically. */
  tick(): void {
    this.#nowMs = this.#view.wallMs();
    this.#engine.memory.setUsage('dying-keys', this.#memory.bytes);
  }

  /** Loads a mark from before the start. The slot may already have dead data. */
  load(at: SlotAt, sinceMs: number): void {
    this.#add(at, sinceMs).index.unindexedFromMs = 0;
  }

  /** The mark of the slot, if it has to be written together with a dead or expiring object. */
  missingMark(at: SlotAt): readonly Put[] {
    return this.at(at) !== undefined ? NONE : [markPut(at, this.#clock.wallMs())];
  }

  /** Whether an object that dies at the wall-clock time `fromMs` is already dead. */
  isPast(fromMs: number): boolean {
    return fromMs <= this.#view.wallMs();
  }

  /** Records a write, with its mark, of an object that dies at the wall-clock time `fromMs`. */
  note(at: KeyAt | KeySpan, fromMs: number): void {
    const slot = this.at(at) ?? this.#add(at, this.#clock.wallMs());
    const { deadFromMs, index } = slot;
    if (deadFromMs === NEVER) slot.triedMs = this.#clock.monotonicMs();
    if (fromMs < deadFromMs) this.checkAt(slot, 0);
    // A sweep is due, and will find the key.
    if (index.unindexedFromMs <= Math.min(fromMs, this.#nowMs)) return;
    this.addTo(index, at instanceof KeySpan ? at : at.key, fromMs);
  }

  /** Adds a key that dies at the wall-clock time `fromMs`, or records that there is no room. */
  addTo(index: SlotIndex, key: Buffer | ByteSpan, fromMs: number): void {
    const leftMs = fromMs - this.#nowMs;
    const share = leftMs <= 0 ? 1 : leftMs <= SOON_MS ? SOON_SHARE : LATE_SHARE;
    if (!(key instanceof ByteSpan)) this.#key.pointAt(key);
    const span = key instanceof ByteSpan ? key : this.#key;
    if (index.keys.add(span, fromMs, share * this.#bytesMax)) return;
    index.unindexedFromMs = Math.min(index.unindexedFromMs, fromMs);
  }

  /**
   * Empties the index of the slot, which from then on gets only the keys that are written. Returns
   * a second index for the keys that the sweep finds.
   */
  beginSweep(slot: DeadSlot): SlotIndex {
    slot.index.keys.clear();
    slot.index.unindexedFromMs = NEVER;
    return new SlotIndex(this.#memory);
  }

  /** The keys that were written meanwhile come last, because the sweep may have seen old copies. */
  endSweep(slot: DeadSlot, found: SlotIndex): void {
    found.keys.append(slot.index.keys);
    found.unindexedFromMs = Math.min(found.unindexedFromMs, slot.index.unindexedFromMs);
    slot.index = found;
    if (this.at(slot) !== slot) found.keys.clear();
  }

  /** The records of all marks, for writing them anew. */
  records(): Put[] {
    return this.all().map((slot) => markPut(slot, slot.sinceMs));
  }

  /** Removes the mark of a slot that has nothing to purge. Throws as Engine.write. */
  clear(at: SlotAt): void {
    const slot = this.at(at);
    if (slot === undefined) return;
    this.#engine.write([markRemoval(slot)], 0, 'drop');
    slot.index.keys.clear();
    this.checkAt(slot, NEVER);
    const table = this.#tables[slot.keyspace] as SlotTable;
    table.slots[slot.slot] = undefined;
    table.count -= 1;
    if (table.count === 0) this.#tables[slot.keyspace] = undefined;
  }

  #add(at: SlotAt, sinceMs: number): DeadSlot {
    const slot = new DeadSlot(at, sinceMs, new SlotIndex(this.#memory));
    slot.triedMs = this.#clock.monotonicMs();
    const table = (this.#tables[at.keyspace] ??= new SlotTable());
    table.slots[at.slot] = slot;
    table.count += 1;
    this.checkAt(slot, 0);
    return slot;
  }
}

/** The slots of a keyspace that were written to since a flush of it began. */
export interface SlotRecord {
  readonly keyspace: KeyspaceNumber;
  readonly slots: Set<Slot>;
}

/**
 * Records which slots of a keyspace are written to while it is being flushed. The flush can drop
 * the other slots without reading them. Each flush has a record of its own, because another one may
 * begin while the first still waits for the disk, and they must spare different slots.
 */
export class WrittenSlots {
  readonly #records = new Set<SlotRecord>();

  begin(keyspace: KeyspaceNumber): SlotRecord {
    const record = { keyspace, slots: new Set<Slot>() };
    this.#records.add(record);
    return record;
  }

  note({ keyspace, slot }: SlotAt): void {
    if (this.#records.size === 0) return;
    for (const record of this.#records) if (record.keyspace === keyspace) record.slots.add(slot);
  }

  end(record: SlotRecord): void {
    this.#records.delete(record);
  }
}
