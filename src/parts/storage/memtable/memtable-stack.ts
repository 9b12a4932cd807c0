// The memtables of an engine: the active memtable, which accepts writes, and the sealed memtables,
// which are full and are flushed to tables oldest first.
//
// Flushed memtables are kept until their memory is needed, so that lookups of recently written keys
// avoid a disk read. Scans do not use them.
//
//   newest   active │ sealed │ flushed …   oldest
//            └──── scans ────┘   at most sealedMax + 1 together
//            └──────── look-ups ────────┘
//
// Invariant: all sequences of a memtable are greater than those of older memtables. A write with
// several changes has one sequence, and all its changes are in one memtable. Hence, once a memtable
// and all older ones are flushed, every write up to the memtable's last sequence is in tables.

import { assert } from '../../../base/assert.ts';
import type { Random } from '../../../base/host/host.ts';
import type { ChangeView } from '../change-view.ts';
import type { LiveDrops } from '../drop-map.ts';
import type { SlotRange } from '../engine.ts';
import { type Change, CommonSuffix, type EngineKey } from '../engine-key.ts';
import type { ChangeTarget } from '../log/log-format.ts';
import { type SealedSummary, Summary } from '../slot-summary.ts';
import type { TableTotals } from '../table-transfer.ts';
import { Memtable, MemtableMemory } from './memtable.ts';
import { ARENA_BYTES_MAX } from './record-arena.ts';
import { BLOCK_OVERHEAD_BYTES } from './suffix-blocks.ts';

/**
 * A replay into smaller memtables may have to store each shared suffix again. So a part of the
 * suffix counts toward the fill of the memtable, which bounds that replay to this many memtables.
 */
const REPLAY_GROWTH_MAX = 64;

/**
 * Memory overhead of a change beyond its key and value, including the index. Measured with 1 M keys
 * and rounded up.
 */
const CHANGE_OVERHEAD_BYTES = 40;

export interface MemtableLimits {
  /** Number of bytes at which a memtable is full. */
  readonly memtableBytesMax: number;
  /** Maximum number of sealed memtables that may wait to be flushed. */
  readonly sealedMax: number;
  /** Called when a change of the size has left shared memory unused. See limitTo(). */
  readonly onDiscard?: () => void;
}

/** A memtable that accepts no more changes, with the summary of all writes up to its last write. */
export interface SealedMemtable {
  readonly memtable: Memtable;
  /** Replaced when the engine receives a table from another node. */
  summary: SealedSummary;
}

export interface TablesBelow {
  readonly summary: Summary;
  readonly drops: LiveDrops;
}

export class MemtableStack implements ChangeTarget {
  /** All memtables share one hash seed, so that a lookup hashes its key only once. */
  readonly #seed: number;
  readonly #configuredBytesMax: number;
  /** The size at which new memtables are full. See limitTo(). */
  #bytesMax: number;
  readonly #sealedMax: number;
  readonly #memory: MemtableMemory;
  readonly #drops: LiveDrops;
  /** Summary of the tables and of every change in the memtables. */
  readonly summary: Summary;
  /** The sealed memtables, oldest first. */
  readonly #sealed: SealedMemtable[] = [];
  /** The flushed memtables that are still cached, newest first. */
  readonly #flushed: Memtable[] = [];
  #active: Memtable;
  /**
   * Bytes written to the active memtable. Overwritten values count because they are still in the
   * log.
   */
  #activeBytes = 0;
  #activeBytesMax: number;

  /** `summary` and `drops` describe the tables. The stack owns `summary`; `drops` is shared. */
  constructor(
    random: Random,
    { memtableBytesMax, onDiscard, sealedMax }: MemtableLimits,
    { summary, drops }: TablesBelow,
  ) {
    this.#seed = random.u32();
    this.#configuredBytesMax = Math.min(memtableBytesMax, ARENA_BYTES_MAX);
    this.#bytesMax = this.#configuredBytesMax;
    this.#activeBytesMax = this.#bytesMax;
    this.#sealedMax = sealedMax;
    // This memory holds only the records, whereas CHANGE_OVERHEAD_BYTES includes the index. Changes
    // that fit according to the byte count therefore always fit in the memory.
    this.#memory = new MemtableMemory(alignToWords(this.#bytesMax), sealedMax + 1);
    this.#memory.onDiscard = onDiscard;
    this.summary = summary;
    this.#drops = drops;
    this.#active = new Memtable(this.#seed, this.#memory);
    drops.neededFrom = () => {
      return (this.#flushed.at(-1) ?? this.#sealed[0]?.memtable ?? this.#active).firstSequence;
    };
  }

  /** The fill ratio of the active memtable: 0 when empty, 1 or more when it should be sealed. */
  get fill(): number {
    return this.#activeBytes / this.#activeBytesMax;
  }

  get sealedCount(): number {
    return this.#sealed.length;
  }

  /** Whether all memtables are full, so that no write is possible before a flush. */
  get isFull(): boolean {
    const mayWait = this.#sealedMax - this.#sealed.length;
    return mayWait < 0 || (mayWait === 0 && this.fill >= 1);
  }

  /** The next memtable to be flushed. */
  get oldestSealed(): SealedMemtable | undefined {
    return this.#sealed[0];
  }

  get entries(): number {
    return this.newestFirst().reduce((sum, { entries }) => sum + entries, 0);
  }

  get memoryBytes(): number {
    return this.newestFirst().reduce((sum, { memoryBytes }) => sum + memoryBytes, 0);
  }

  /**
   * Memory used when all memtables are in use. It exceeds the configured size if small and large
   * values have touched different pages, or if readers hold old memtables.
   */
  get reservedBytes(): number {
    return Math.max(this.#bytesMax * (this.#sealedMax + 1), this.#memory.touchedBytes);
  }

  get active(): Memtable {
    return this.#active;
  }

  /** Returns the active and the sealed memtables, newest first. */
  newestFirst(): Memtable[] {
    return [this.#active, ...this.#sealed.map(({ memtable }) => memtable).reverse()];
  }

  /**
   * Returns whether `changes` changes, whose keys and values total `bytes`, fit in the active
   * memtable.
   */
  hasRoomFor(bytes: number, changes: number): boolean {
    if (this.#activeBytes >= this.#activeBytesMax) return false;
    return (
      bytes + changes * CHANGE_OVERHEAD_BYTES <= this.#active.freeBytes || this.#active.isEmpty
    );
  }

  /** The cached memtables whose entries have all been flushed to tables. */
  get flushed(): readonly Memtable[] {
    return this.#flushed;
  }

  /**
   * Sets CommonSuffix.found for the changes of a write; see Memtable.hasSuffix(). Returns how many
   * bytes the write certainly saves. Only the first suffix counts, because it may claim a block.
   */
  findSuffixes(changes: readonly Change[], sequenceMin: number): number {
    let savedBytes: number | undefined;
    for (let index = 0; index < changes.length; index++) {
      const change = changes[index] as Change;
      if (change.kind !== 'put' || !(change.excerpt instanceof CommonSuffix)) continue;
      const { key, offset } = change.excerpt;
      const suffix = change.value.subarray(offset);
      const isFound =
        !writesKey(changes.slice(0, index), key) &&
        this.#active.hasSuffix(key, suffix, sequenceMin);
      change.excerpt.found = isFound ? suffix : undefined;
      savedBytes ??= this.#active.hasBlockFor(change, change.excerpt) ? suffix.length : 0;
    }
    return savedBytes ?? 0;
  }

  apply(change: ChangeView, sequence: number): void {
    this.#makeRoom(this.#active.bytesFor(change) + CHANGE_OVERHEAD_BYTES, sequence);
    this.#activeBytes += this.#active.bytesFor(change) + CHANGE_OVERHEAD_BYTES;
    const suffix = change.suffix?.found;
    if (suffix !== undefined) this.#activeBytes += Math.ceil(suffix.length / REPLAY_GROWTH_MAX);
    this.#active.apply(change, sequence);
    this.summary.apply(change);
  }

  /** Drops a range of slots. Its entries stay in the memtables but are hidden. */
  drop(range: SlotRange, sequence: number): void {
    this.#drops.add({ ...range, sequence });
    this.#active.noteDrop(sequence);
    this.summary.drop(range);
  }

  /** Adds a received table to all summaries. `totalsAt` gets the last sequence of each summary. */
  addTotals(totalsAt: (sequence: number) => TableTotals): void {
    for (const sealed of this.#sealed) {
      const totals = totalsAt(sealed.memtable.lastSequence);
      sealed.summary = Summary.from(sealed.summary).add(totals).sealed();
    }
    this.summary.add(totalsAt(Number.POSITIVE_INFINITY));
  }

  noteTime(time: number): void {
    this.summary.noteTime(time);
  }

  /** Seals the active memtable. Later changes go into a new one. */
  seal(): void {
    assert(this.#active.lastSequence > 0, 'a memtable being sealed has something to flush');
    this.#active.seal();
    this.#sealed.push({ memtable: this.#active, summary: this.summary.sealed() });
    this.#trimFlushed(Math.max(0, this.#sealedMax - this.#sealed.length));
    this.#active = new Memtable(this.#seed, this.#memory);
    this.#activeBytes = 0;
    this.#activeBytesMax = this.#bytesMax;
  }

  /**
   * Sizes the memtables so that together they take at most `totalBytes`, and never more than
   * configured. The active and the sealed memtables keep their size, so no write has to wait.
   */
  limitTo(totalBytes: number): void {
    const shareBytes = Math.round(totalBytes / (this.#sealedMax + 1));
    const bytesMax = Math.min(shareBytes, this.#configuredBytesMax);
    if (bytesMax === this.#bytesMax) return;
    if (bytesMax < this.#bytesMax) this.#trimFlushed(0);
    this.#bytesMax = bytesMax;
    this.#memory.resize(alignToWords(bytesMax));
  }

  /** Marks a memtable as flushed. Call this once all its entries are in a table. */
  noteFlushed({ memtable }: SealedMemtable): void {
    assert(memtable === this.#sealed[0]?.memtable, 'memtables are flushed oldest first');
    this.#sealed.shift();
    if (memtable.isEmpty) memtable.release();
    else this.#flushed.unshift(memtable);
    // An oversized memtable exceeds the memory budget, so it is released. Older memtables are
    // released too, because they may hold stale values of its keys.
    if (memtable.isOversized) this.#trimFlushed(0);
  }

  /** Releases all flushed memtables except the newest `count`. */
  #trimFlushed(count: number): void {
    for (const oldest of this.#flushed.splice(count)) oldest.release();
  }

  /**
   * Seals a full memtable if `sequence` begins a new write. The replay of a long log relies on
   * this.
   */
  #makeRoom(bytes: number, sequence: number): void {
    const isFull = this.#activeBytes >= this.#activeBytesMax || bytes > this.#active.freeBytes;
    if (isFull && !this.#active.isEmpty && sequence > this.#active.lastSequence) this.seal();
  }
}

function alignToWords(bytes: number): number {
  return Math.ceil(bytes / 4) * 4;
}

function writesKey(changes: readonly Change[], { key, keyspace, slot }: EngineKey): boolean {
  return changes.some((at) => at.keyspace === keyspace && at.slot === slot && at.key.equals(key));
}

/** Returns the most bytes that a memtable stores for the keys and values in `changes`. */
export function bytesOfAll(changes: readonly Change[]): number {
  let bytes = 0;
  for (let index = 0; index < changes.length; index++) {
    const change = changes[index] as Change;
    bytes += change.key.length + (change.kind === 'put' ? change.value.length : 0);
    if (change.kind === 'put' && change.excerpt instanceof CommonSuffix) {
      bytes += BLOCK_OVERHEAD_BYTES;
    }
  }
  return bytes;
}
