// Tracks the slots on this node that contain tombstones or expiring values ("dead" or "dying"
// keys). The engine stores a flag for each such slot (purge-watermarks.ts). In memory, each slot
// has an index of these keys (dying-keys.ts), so that purging reads only dead keys.
//
// The index is bounded, and empty after startup. For keys that are missing from the index, a slot
// records only the earliest time at which one dies. After that time the slot needs a sweep: a scan
// that finds its dead keys and rebuilds its index. It reads only marked entries (entry-marks.ts).
//
// Invariant: for each dead or expiring key, either the index lists it with a time no later than its
// death, or `unindexedFromMs` is no later than its death. The index may also list keys that have
// been overwritten.

import { ByteReader, ByteSpan } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../base/ids.ts';
import { KeySpan, type ScanPortion, type ScanRange } from '../../../../parts/storage/engine.ts';
import { readVersion } from '../../../causality/object-format.ts';
import { deadFrom } from '../../../causality/siblings.ts';
import { EMPTY_VECTOR, type VersionVector } from '../../../causality/version-vector.ts';
import { DYING_SCAN_LIMITS } from '../../../local-data/entry-marks.ts';
import type { NodeEngine, RecordPut } from '../../../local-data/node-engine.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import type { BaseContext } from '../base-context.ts';
import { flagPut, flagRemoval } from '../purge-watermarks.ts';
import { DyingKeys, type IndexMemory } from './dying-keys.ts';

const NEVER = Number.POSITIVE_INFINITY;
const BLOCK_SLOTS = 128;
/**
 * Number of tombstones assumed for a slot that was loaded at startup and is not counted yet. All of
 * its keys are also assumed to expire.
 */
const ASSUMED_TOMBSTONES = 8;

/** The keys of a slot that are dead or will die. All times are wall-clock times. */
export class SlotIndex {
  readonly keys: DyingKeys;
  /** The earliest time at which a key that is missing from `keys` dies. */
  unindexedFromMs = NEVER;
  /** The estimated number of dead or expiring keys that are missing from `keys`. */
  unindexedCount = 0;
  /** The part of `unindexedCount` that was assumed at the start, and that no scan has checked. */
  assumedCount = 0;

  constructor(memory: IndexMemory) {
    this.keys = new DyingKeys(memory);
  }

  /** The estimated number of keys that are dead or will die. */
  get count(): number {
    return this.keys.count + this.unindexedCount;
  }
}

export class DeadSlot implements SlotAt {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** The time at which the slot's flag was written, in Unix milliseconds. */
  readonly sinceMs: number;
  index: SlotIndex;
  /** Whether dead keys are being erased. Those keys are missing from the index meanwhile. */
  isErasing = false;
  /**
   * Monotonic time of the last purge, or the time at which a slot without dying keys got its
   * first dying key.
   */
  triedMs = 0;
  /** Like `triedMs`, but only a purge that has got to erase the slot's keys counts. */
  purgedMs = 0;
  /** Number of consecutive purges that erased nothing and left dead keys behind. */
  tries = 0;
  /** Number of consecutive purges on this node that found the slot's replicas out of sync. */
  mismatches = 0;
  /** The dots of non-primary nodes that prevented dead keys from being erased. */
  outsiders: VersionVector = EMPTY_VECTOR;

  constructor({ keyspace, slot }: SlotAt, sinceMs: number, index: SlotIndex) {
    this.keyspace = keyspace;
    this.slot = slot;
    this.sinceMs = sinceMs;
    this.index = index;
  }

  /**
   * The wall-clock time at which the slot's first object dies: 0 if one is already dead, Infinity
   * if none will die.
   */
  get deadFromMs(): number {
    return this.isErasing ? 0 : Math.min(this.index.keys.firstMs, this.index.unindexedFromMs);
  }
}

/** The flagged slots of a keyspace. */
class SlotTable {
  readonly slots = new Array<DeadSlot | undefined>(SLOT_COUNT).fill(undefined);
  /**
   * For each slot, the monotonic time of its next check; Infinity if it has no flag. Scanning this
   * array takes microseconds, whereas scanning all DeadSlot objects takes milliseconds.
   */
  readonly checkMs = new Float64Array(SLOT_COUNT).fill(NEVER);
  /** For each block of slots, a lower bound of its `checkMs`, so that scans skip most blocks. */
  readonly blockCheckMs = new Float64Array(SLOT_COUNT / BLOCK_SLOTS).fill(NEVER);
  count = 0;

  checkAt(slot: Slot, ms: number): void {
    const block = Math.floor(slot / BLOCK_SLOTS);
    this.checkMs[slot] = ms;
    this.blockCheckMs[block] = Math.min(this.blockCheckMs[block] as number, ms);
  }

  /** Appends the slots that are due for a check at `nowMs` to `found`, in ascending order. */
  collectDue(nowMs: number, found: DeadSlot[]): void {
    const { blockCheckMs, checkMs, slots } = this;
    for (let block = 0; block < blockCheckMs.length; block++) {
      if ((blockCheckMs[block] as number) > nowMs) continue;
      let earliestMs = NEVER;
      for (let slot = block * BLOCK_SLOTS; slot < (block + 1) * BLOCK_SLOTS; slot++) {
        const ms = checkMs[slot] as number;
        if (ms <= nowMs) found.push(slots[slot] as DeadSlot);
        if (ms < earliestMs) earliestMs = ms;
      }
      blockCheckMs[block] = earliestMs;
    }
  }
}

const NONE: readonly RecordPut[] = [];

// Keys that expire in the future get a smaller share of the index, so that there is room for
// tombstones.
const LATE_SHARE = 1 / 2;
const SOON_SHARE = 5 / 8;
const SOON_MS = 60_000;
const CROWDED_SHARE = 3 / 4;

export class DeadSlots {
  readonly #engine: NodeEngine;
  readonly #clock: Clock;
  readonly #budget: BaseContext['budget'];
  readonly #view: ClusterView;
  /** The slot tables, indexed by keyspace number. */
  readonly #tables: (SlotTable | undefined)[] = [];
  readonly #memory: IndexMemory;
  readonly #bytesMax: number;
  readonly #key = new ByteSpan();
  /**
   * The wall-clock time at the last tick(), cached because reading the clock for each write is too
   * expensive.
   */
  #nowMs = 0;

  constructor({ budget, engine, clock, view }: BaseContext) {
    this.#engine = engine;
    this.#clock = clock;
    this.#budget = budget;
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

  /** Returns the flagged slots in ascending order. */
  all(): DeadSlot[] {
    return this.toCheck(Number.MAX_VALUE);
  }

  /** Like all(), for one keyspace. */
  allIn(keyspace: KeyspaceNumber): DeadSlot[] {
    const found: DeadSlot[] = [];
    this.#tables[keyspace]?.collectDue(Number.MAX_VALUE, found);
    return found;
  }

  /**
   * Returns the slots that are due for a check at the monotonic time `nowMs`, in ascending order.
   */
  toCheck(nowMs: number): DeadSlot[] {
    const found: DeadSlot[] = [];
    for (const table of this.#tables) table?.collectDue(nowMs, found);
    return found;
  }

  /**
   * Schedules the slot's next check for the monotonic time `ms`. A key that dies earlier brings the
   * check forward.
   */
  checkAt(slot: DeadSlot, ms: number): void {
    if (this.at(slot) === slot) this.#tables[slot.keyspace]?.checkAt(slot.slot, ms);
  }

  at({ keyspace, slot }: SlotAt): DeadSlot | undefined {
    return this.#tables[keyspace]?.slots[slot];
  }

  /**
   * Refreshes the cached time and reports the index's memory usage. Must be called periodically.
   */
  tick(): void {
    this.#nowMs = this.#view.wallMs();
    this.#engine.memory.setUsage('dying-keys', this.#memory.bytes);
  }

  /**
   * Loads a flag that was written before this process started. The slot may already contain dead
   * data.
   */
  load(at: SlotAt, sinceMs: number): void {
    const { index } = this.#add(at, sinceMs);
    index.unindexedFromMs = 0;
    index.assumedCount = this.#engine.countOf(at.keyspace, at.slot) + ASSUMED_TOMBSTONES;
    index.unindexedCount = index.assumedCount;
  }

  /**
   * Replaces what load() has assumed with the number and the first time of the slot's dying keys.
   * Rejects if Engine.scan does.
   */
  async checkAssumptions({ index, keyspace, slot }: DeadSlot): Promise<void> {
    const countBefore = index.unindexedCount;
    let count = 0;
    let firstMs = NEVER;
    let range: ScanRange | undefined = { keyspace, fromSlot: slot, toSlot: slot };
    while (range !== undefined && count < index.assumedCount) {
      const { entries, next }: ScanPortion = await this.#engine.scan(range, DYING_SCAN_LIMITS);
      for (const { value } of entries) {
        const fromMs = deadFrom(readVersion(new ByteReader(value)));
        if (fromMs !== NEVER) count += 1;
        firstMs = Math.min(firstMs, fromMs);
      }
      range = next;
      await this.#budget.turn('scan');
    }
    // A sweep has begun meanwhile.
    if (index.assumedCount === 0) return;
    // The scan may have missed a key that was written meanwhile.
    const isComplete = range === undefined && index.unindexedCount === countBefore;
    if (isComplete) index.unindexedFromMs = firstMs;
    index.unindexedCount -= Math.max(0, index.assumedCount - count);
    index.assumedCount = 0;
  }

  /**
   * Returns the slot's flag if it is not stored yet, to be written together with a dead or expiring
   * object.
   */
  missingFlag(at: SlotAt): readonly RecordPut[] {
    return this.at(at) !== undefined ? NONE : [flagPut(at, this.#clock.wallMs())];
  }

  /** Whether an object that dies at the wall-clock time `fromMs` is already dead. */
  isPast(fromMs: number): boolean {
    return fromMs <= this.#view.wallMs();
  }

  /**
   * Records that an object that dies at the wall-clock time `fromMs` was written, together with its
   * slot's flag.
   */
  note(at: KeyAt | KeySpan, fromMs: number): void {
    const { index } = this.#expect(at, fromMs);
    // The key need not be indexed, because a sweep of the slot is due and will find it.
    if (index.unindexedFromMs <= Math.min(fromMs, this.#nowMs)) index.unindexedCount += 1;
    else this.addTo(index, at instanceof KeySpan ? at : at.key, fromMs);
  }

  /**
   * Records that a slot gets `count` dying keys in a table, and writes its flag. Throws the errors
   * of Engine.write. Nothing resets the index of a slot that is being rebuilt.
   */
  noteUnindexed(at: SlotAt, fromMs: number, count: number): void {
    if (this.at(at) === undefined) this.#engine.write(this.missingFlag(at));
    const { index } = this.#expect(at, fromMs);
    index.unindexedFromMs = Math.min(index.unindexedFromMs, fromMs);
    index.unindexedCount += count;
    // checkAssumptions() might scan the slot before the table is there.
    index.assumedCount = 0;
  }

  /** Prepares a slot for a key that dies at `fromMs`. */
  #expect(at: SlotAt, fromMs: number): DeadSlot {
    const slot = this.at(at) ?? this.#add(at, this.#clock.wallMs());
    const { deadFromMs } = slot;
    if (deadFromMs === NEVER) {
      slot.triedMs = this.#clock.monotonicMs();
      slot.purgedMs = slot.triedMs;
    }
    if (fromMs < deadFromMs) this.checkAt(slot, 0);
    return slot;
  }

  /**
   * Adds a key that is deleted or expired from the wall-clock time `fromMs`, or records that there
   * is no room.
   */
  addTo(index: SlotIndex, key: Buffer | ByteSpan, fromMs: number): void {
    const leftMs = fromMs - this.#nowMs;
    const share = leftMs <= 0 ? 1 : leftMs <= SOON_MS ? SOON_SHARE : LATE_SHARE;
    if (!(key instanceof ByteSpan)) this.#key.pointAt(key);
    const span = key instanceof ByteSpan ? key : this.#key;
    if (index.keys.add(span, fromMs, share * this.#bytesMax)) return;
    index.unindexedFromMs = Math.min(index.unindexedFromMs, fromMs);
    index.unindexedCount += 1;
  }

  /**
   * Empties the slot's index, which then receives only newly written keys. Returns a second index
   * for the keys that the sweep finds.
   */
  beginSweep(slot: DeadSlot): SlotIndex {
    slot.index.keys.clear();
    slot.index.unindexedFromMs = NEVER;
    slot.index.unindexedCount = 0;
    slot.index.assumedCount = 0;
    return new SlotIndex(this.#memory);
  }

  /**
   * Installs the index that the sweep built. Keys written during the sweep are appended last,
   * because the sweep may have seen their old copies.
   */
  endSweep(slot: DeadSlot, found: SlotIndex): void {
    found.keys.append(slot.index.keys);
    found.unindexedFromMs = Math.min(found.unindexedFromMs, slot.index.unindexedFromMs);
    found.unindexedCount += slot.index.unindexedCount;
    slot.index = found;
    if (this.at(slot) !== slot) found.keys.clear();
  }

  /** Returns the records of all flags, so that they can be rewritten. */
  records(): RecordPut[] {
    return this.all().map((slot) => flagPut(slot, slot.sinceMs));
  }

  /** Removes the flag of a slot that has nothing to purge. Throws the errors of Engine.write. */
  clear(at: SlotAt): void {
    const slot = this.at(at);
    if (slot === undefined) return;
    this.#engine.write([flagRemoval(slot)], 0, 'drop');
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
    slot.purgedMs = slot.triedMs;
    const table = (this.#tables[at.keyspace] ??= new SlotTable());
    table.slots[at.slot] = slot;
    table.count += 1;
    this.checkAt(slot, 0);
    return slot;
  }
}
