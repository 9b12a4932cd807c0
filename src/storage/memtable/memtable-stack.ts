// The memtables of an engine: the active one, which takes writes, and the sealed ones, which are
// full and wait to be flushed to tables, oldest first.
//
// Flushed ones stay as long as nobody needs their memory. They spare look-ups of what was written
// last the way to the disk; scans do without them.
//
//   newest   active │ sealed │ flushed …   oldest
//            └──── scans ────┘   at most sealedMax + 1 together
//            └──────── look-ups ────────┘
//
// Invariant: all sequences of a memtable are greater than those of older memtables. A write with
// several changes has one sequence, and all its changes are in one memtable. Hence, once a memtable
// and all older ones are flushed, every write up to the memtable's last sequence is in tables.

import { assert } from '../../base/assert.ts';
import type { Random } from '../../host/host.ts';
import type { LiveDrops } from '../drop-map.ts';
import type { SlotRange } from '../engine.ts';
import type { Change } from '../engine-key.ts';
import type { ChangeTarget } from '../log/log-format.ts';
import type { SealedSummary, Summary } from '../slot-summary.ts';
import type { ChangeView } from './change-view.ts';
import { Memtable, MemtableMemory } from './memtable.ts';
import { ARENA_BYTES_MAX } from './record-arena.ts';

/**
 * Memory for a change in addition to its key and value, index included; measured with 1 M keys and
 * rounded up.
 */
const CHANGE_BYTES = 40;

export interface MemtableLimits {
  /** A memtable is full when it has taken so many bytes. */
  readonly memtableBytesMax: number;
  /** How many sealed memtables may wait for their flush. */
  readonly sealedMax: number;
}

/** A memtable that takes no more changes, with the summary of all writes up to its last one. */
export interface SealedMemtable {
  readonly memtable: Memtable;
  readonly summary: SealedSummary;
}

export interface TablesBelow {
  readonly summary: Summary;
  readonly drops: LiveDrops;
}

export class MemtableStack implements ChangeTarget {
  /** All memtables share the seed of their hash, so that a lookup hashes its key once. */
  readonly #seed: number;
  readonly #bytesMax: number;
  readonly #sealedMax: number;
  readonly #memory: MemtableMemory;
  readonly #drops: LiveDrops;
  /** Summary of the tables and of every change in the memtables. */
  readonly summary: Summary;
  /** Oldest first. */
  readonly #sealed: SealedMemtable[] = [];
  /** Newest first. */
  readonly #flushed: Memtable[] = [];
  #active: Memtable;
  /** Bytes in the active memtable. Overwritten values count: they are still in the log. */
  #activeBytes = 0;

  /** `summary` and `drops` describe the tables. The stack owns `summary`; `drops` is shared. */
  constructor(
    random: Random,
    { memtableBytesMax, sealedMax }: MemtableLimits,
    { summary, drops }: TablesBelow,
  ) {
    this.#seed = random.u32();
    this.#bytesMax = Math.min(memtableBytesMax, ARENA_BYTES_MAX);
    this.#sealedMax = sealedMax;
    // This memory holds only the records, while CHANGE_BYTES includes the index. So changes that
    // fit by the count of bytes always fit into the memory.
    this.#memory = new MemtableMemory(Math.ceil(this.#bytesMax / 4) * 4, sealedMax + 1);
    this.summary = summary;
    this.#drops = drops;
    this.#active = new Memtable(this.#seed, this.#memory);
    drops.neededFrom = () => {
      return (this.#flushed.at(-1) ?? this.#sealed[0]?.memtable ?? this.#active).firstSequence;
    };
  }

  /** How full the active memtable is: 0 is empty, and from 1 on it should be sealed. */
  get fill(): number {
    return this.#activeBytes / this.#bytesMax;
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
   * Memory that the memtables take when all of them are in use. It exceeds the plan if small and
   * large values have touched different pages, or if readers hold old memtables.
   */
  get reservedBytes(): number {
    return Math.max(this.#bytesMax * (this.#sealedMax + 1), this.#memory.touchedBytes);
  }

  get active(): Memtable {
    return this.#active;
  }

  /** The active memtable and the sealed ones. */
  newestFirst(): Memtable[] {
    return [this.#active, ...this.#sealed.map(({ memtable }) => memtable).reverse()];
  }

  /** Whether so many changes fit into the active memtable; `bytes` are their keys and values. */
  hasRoomFor(bytes: number, changes: number): boolean {
    if (this.fill >= 1) return false;
    return bytes + changes * CHANGE_BYTES <= this.#active.freeBytes || this.#active.isEmpty;
  }

  /** Those of which all entries are in tables, too. */
  get flushed(): readonly Memtable[] {
    return this.#flushed;
  }

  apply(change: ChangeView, sequence: number): void {
    this.#makeRoom(change.key.length + change.value.length + CHANGE_BYTES, sequence);
    this.#active.apply(change, sequence);
    this.summary.apply(change);
  }

  /** Drops a range of slots. Its entries stay in the memtables but are hidden. */
  drop(range: SlotRange, sequence: number): void {
    this.#drops.add({ ...range, sequence });
    this.#active.noteDrop(sequence);
    this.summary.drop(range);
  }

  noteTime(time: number): void {
    this.summary.noteTime(time);
  }

  /** Seals the active memtable. Later changes go into a new one. */
  seal(): void {
    assert(this.#active.lastSequence > 0, 'a memtable that is sealed has something to flush');
    this.#active.seal();
    this.#sealed.push({ memtable: this.#active, summary: this.summary.sealed() });
    this.#keepFlushed(Math.max(0, this.#sealedMax - this.#sealed.length));
    this.#active = new Memtable(this.#seed, this.#memory);
    this.#activeBytes = 0;
  }

  /** Call this when all entries of the memtable are in a table. */
  noteFlushed({ memtable }: SealedMemtable): void {
    assert(memtable === this.#sealed[0]?.memtable, 'memtables are flushed oldest first');
    this.#sealed.shift();
    if (memtable.isEmpty) memtable.release();
    else this.#flushed.unshift(memtable);
    // Nobody has planned for its memory. Older ones may have older values of its keys.
    if (memtable.isOversized) this.#keepFlushed(0);
  }

  /** Releases all flushed memtables but the `count` newest. */
  #keepFlushed(count: number): void {
    for (const oldest of this.#flushed.splice(count)) oldest.release();
  }

  /**
   * Seals a full memtable if `sequence` begins a new write. The replay of a long log relies on
   * this.
   */
  #makeRoom(bytes: number, sequence: number): void {
    const isFull = this.fill >= 1 || bytes > this.#active.freeBytes;
    if (isFull && !this.#active.isEmpty && sequence > this.#active.lastSequence) this.seal();
    this.#activeBytes += bytes;
  }
}

/** Length of all keys and values. */
export function bytesOfAll(changes: readonly Change[]): number {
  let bytes = 0;
  for (const change of changes) {
    bytes += change.key.length + (change.kind === 'put' ? change.value.length : 0);
  }
  return bytes;
}
