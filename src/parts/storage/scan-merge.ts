// Merges one portion of a scan from all memtables and tables that overlap its range. For each key,
// the portion contains the entry with the highest sequence, unless that entry is a removal or was
// dropped. Memory use is limited to the portion plus one entry, block or memtable portion per
// source.
//
// The merge runs synchronously as long as all sources can be read from memory, and continues
// asynchronously when a source must read the disk. If data is corrupt, the portion ends before the
// corruption, and the merge rejects only if the portion would be empty. A scan therefore returns
// all readable entries, in order, up to the first corruption.
//
// Each source is a memtable, or one or more tables of a level, and reads at most a portion or a few
// blocks ahead. For a large value the portion initially holds a pointer, which LargeValueReads then
// resolves. The sources of the tables can serve the next portion too (paused-scans.ts).

import { assert } from '../../base/assert.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import type { DropMap } from './drop-map.ts';
import type { Entry, ScanLimits, ScanPortion, ScanRange } from './engine.ts';
import type { EngineKey } from './engine-key.ts';
import type { Memtable, MemtablePortion } from './memtable/memtable.ts';
import { isProgress, progressAt } from './sstable/prefix-ranges.ts';
import type { EntryBlocks } from './sstable/table-cursor.ts';
import { isCorruption } from './storage-errors.ts';
import {
  compareTableKeys,
  engineKeyOf,
  POINTER,
  REMOVAL,
  TABLE_KEY_PREFIX_BYTES,
  type TableEntry,
  type TableKey,
  tableKeyOf,
} from './table-entry.ts';
import type { ValueFiles } from './values/value-files.ts';
import { decodePointer, prefixOfValue, type ValuePointer } from './values/value-pointer.ts';

export interface PortionRequest {
  readonly range: ScanRange;
  readonly limits: ScanLimits;
  readonly drops: DropMap;
}

/** The key from which entries may be missing because a table cannot be opened. */
export interface Gap {
  readonly firstKey: TableKey;
  readonly error: Error;
}

const NUL = Buffer.alloc(1);
/**
 * Maximum number of hidden keys that one portion skips. Skipping this many takes a few
 * milliseconds, after which the portion ends so that other requests can run.
 */
const HIDDEN_MAX = 4096;
/** The work before a report of progress (prefix-ranges.ts) counts as this many hidden keys. */
const HIDDEN_PER_PROGRESS = 256;
/** With `copiesLazily`, each copy from a memtable is half as large as all copies before it. */
const LAZY_ENTRIES_MIN = 16;

export function boundsOf({ keyspace, fromSlot, toSlot, after }: ScanRange): KeyBounds {
  const from = tableKeyOf({ keyspace, slot: fromSlot, key: after ?? Buffer.alloc(0) });
  const to = Buffer.alloc(3);
  to[0] = keyspace;
  to.writeUInt16BE(Math.min(toSlot, SLOT_COUNT - 1) + 1, 1);
  // The smallest key greater than `after` is `after` with a zero byte appended.
  return { from: after === undefined ? from : Buffer.concat([from, NUL]), to };
}

/** Like boundsOf(), without the keys of the first slot that precede the prefix. */
export function boundsOfPrefix(range: ScanRange, prefix: Buffer | undefined): KeyBounds {
  const bounds = boundsOf(range);
  if (prefix === undefined) return bounds;
  const from = tableKeyOf({ keyspace: range.keyspace, slot: range.fromSlot, key: prefix });
  return from.compare(bounds.from) > 0 ? { from, to: bounds.to } : bounds;
}

/** Returns the part of the range that follows the given key. */
function rangeAfter({ keyspace, toSlot }: ScanRange, { slot, key }: EngineKey): ScanRange {
  return { keyspace, fromSlot: slot, toSlot, after: key };
}

export class ScanMerge {
  readonly #range: ScanRange;
  readonly #limits: ScanLimits;
  readonly #drops: DropMap;
  readonly #to: TableKey;
  readonly #sources: readonly SortedEntries[];
  /** The next entry of each source, indexed like `#sources`. */
  readonly #heads: (TableEntry | undefined)[];
  readonly #gap: Gap | undefined;
  readonly #largeValues: LargeValueReads;
  readonly #entries: Entry[] = [];
  #bytes = 0;
  /** Number of keys skipped because they were removed or dropped, or have not changed. */
  #hidden = 0;
  /** Sources from this index on have not delivered their first entry yet. */
  #primed = 0;
  /** The key at which the portion has reached a limit. */
  #pausedAt: TableKey | undefined;

  /** `gaps` must contain only gaps that overlap the range. */
  constructor(
    { range, limits, drops }: PortionRequest,
    sources: readonly SortedEntries[],
    gaps: readonly Gap[],
    largeValues: LargeValueReads,
  ) {
    this.#range = range;
    this.#limits = limits;
    this.#drops = drops;
    this.#to = boundsOf(range).to;
    this.#sources = sources;
    this.#heads = sources.map(() => undefined);
    this.#largeValues = largeValues;
    this.#gap = gaps.toSorted((a, b) => Buffer.compare(a.firstKey, b.firstKey))[0];
  }

  run(): ScanPortion | Promise<ScanPortion> {
    try {
      return this.#run();
    } catch (error) {
      return this.#cutShort(error);
    }
  }

  /**
   * Gives the table sources their next entries back, so that another merge can continue with them.
   * Returns false unless the portion has ended at a limit.
   */
  pause(): boolean {
    const pausedAt = this.#pausedAt;
    if (pausedAt === undefined) return false;
    for (const [index, source] of this.#sources.entries()) {
      const head = this.#heads[index];
      if (source instanceof TableEntries && head?.key.compare(pausedAt) === 1) source.stepBack();
    }
    return true;
  }

  #run(): ScanPortion | Promise<ScanPortion> {
    while (this.#primed < this.#sources.length) {
      const waiting = this.#advance(this.#primed);
      this.#primed += 1;
      if (waiting !== undefined) return this.#resumeAfter(waiting);
    }
    for (;;) {
      const index = this.#smallest();
      const entry = this.#heads[index];
      const isFinished = entry === undefined || compareTableKeys(entry.key, this.#to) >= 0;
      const gap = this.#gap;
      if (gap !== undefined && (isFinished || Buffer.compare(entry.key, gap.firstKey) >= 0)) {
        return this.#cutShort(gap.error);
      }
      if (isFinished) return { entries: this.#entries, next: undefined };
      if (!this.#isVisible(entry)) {
        this.#hidden += isProgress(entry) ? HIDDEN_PER_PROGRESS : 1;
        if (this.#hidden >= HIDDEN_MAX) return this.#endAtLimit(engineKeyOf(entry.key));
      } else if (!this.#add(entry)) {
        return this.#endAtLimit(this.#entries.at(-1) as Entry);
      }
      const waiting = this.#advancePast(entry.key);
      if (waiting !== undefined) return this.#resumeAfter(waiting);
    }
  }

  #resumeAfter(waiting: Promise<unknown>): Promise<ScanPortion> {
    return waiting.then(
      () => this.run(),
      (error) => this.#cutShort(error),
    );
  }

  #isVisible({ key, kind, sequence }: TableEntry): boolean {
    const { changedSince } = this.#limits;
    const isWanted = changedSince === undefined ? kind !== REMOVAL : sequence > changedSince;
    return isWanted && !this.#drops.hides(key, sequence);
  }

  /**
   * Returns the index of the source with the smallest key, preferring the newest entry among equal
   * keys. Returns -1 if all sources are exhausted.
   */
  #smallest(): number {
    let best = -1;
    for (let index = 0; index < this.#heads.length; index++) {
      const head = this.#heads[index];
      if (head === undefined) continue;
      const other = best < 0 ? undefined : this.#heads[best];
      const order = other === undefined ? -1 : compareTableKeys(head.key, other.key);
      if (order < 0 || (order === 0 && head.sequence > (other as TableEntry).sequence)) {
        best = index;
      }
    }
    return best;
  }

  /**
   * Advances every source whose next entry has the key `key`. Returns a promise if a source has to
   * read the disk.
   */
  #advancePast(key: TableKey): Promise<unknown> | undefined {
    let waiting: Promise<unknown>[] | undefined;
    for (let index = 0; index < this.#heads.length; index++) {
      const head = this.#heads[index];
      if (head === undefined || (head.key !== key && compareTableKeys(head.key, key) !== 0))
        continue;
      const moved = this.#advance(index);
      if (moved !== undefined) (waiting ??= []).push(moved);
    }
    return waiting && Promise.all(waiting);
  }

  #advance(index: number): Promise<unknown> | undefined {
    try {
      const next = (this.#sources[index] as SortedEntries).next();
      if (next instanceof Promise) return next.then((entry) => this.#setHead(index, entry));
      this.#setHead(index, next);
      return undefined;
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #setHead(index: number, entry: TableEntry | undefined): void {
    this.#heads[index] = entry;
  }

  /**
   * Adds the entry to the portion. Returns false if the portion is full, in which case the entry
   * belongs to the next portion.
   */
  #add({ key, kind, value: stored, sequence }: TableEntry): boolean {
    const { entriesMax, bytesMax, isPrefixEnough, listsLostValues } = this.#limits;
    const isLost = listsLostValues && kind === POINTER && this.#largeValues.isLost(stored);
    const prefix = kind === POINTER && isPrefixEnough ? prefixOfValue(stored) : undefined;
    const needsValue = kind === POINTER && prefix === undefined && !isLost;
    const pointer = needsValue ? decodePointer(stored) : undefined;
    const value = prefix ?? stored;
    const bytes = key.length - TABLE_KEY_PREFIX_BYTES + (pointer?.valueBytes ?? value.length);
    const isFull = this.#entries.length >= entriesMax || this.#bytes + bytes > bytesMax;
    if (isFull && this.#entries.length > 0) return false;
    if (pointer !== undefined) this.#largeValues.add(this.#entries.length, pointer);
    const at = engineKeyOf(key);
    const entry = { keyspace: at.keyspace, slot: at.slot, key: at.key, value, sequence };
    this.#entries.push(isLost ? { ...entry, isLost } : entry);
    this.#bytes += bytes;
    return true;
  }

  #endAtLimit(last: EngineKey): ScanPortion {
    this.#pausedAt = tableKeyOf(last);
    return this.#portionUpTo(last);
  }

  #portionUpTo(entry: EngineKey): ScanPortion {
    return { entries: this.#entries, next: rangeAfter(this.#range, entry) };
  }

  #cutShort(error: unknown): ScanPortion {
    const last = this.#entries.at(-1);
    if (last === undefined) throw error;
    return this.#portionUpTo(last);
  }
}

/** Entries in ascending order of keys, from the start of the scan. */
export interface SortedEntries {
  /** Returns the next entry; undefined after the last. */
  next(): TableEntry | undefined | Promise<TableEntry | undefined>;
}

/** A range of table keys. `from` is inclusive and `to` is exclusive. */
export interface KeyBounds {
  readonly from: TableKey;
  readonly to: TableKey;
}

/** The entries of a memtable. Writes that arrive during the scan may or may not be included. */
export class MemtableEntries implements SortedEntries {
  readonly #memtable: Memtable;
  readonly #limits: ScanLimits;
  #portion: MemtablePortion;
  #copied = 0;
  #at = 0;

  constructor(memtable: Memtable, range: ScanRange, limits: ScanLimits) {
    this.#memtable = memtable;
    this.#limits = limits;
    this.#portion = this.#copy(range);
  }

  next(): TableEntry | undefined {
    const { entries, hasSearchedLong, next } = this.#portion;
    const entry = entries[this.#at++];
    if (entry !== undefined) return entry;
    if (next === undefined) return undefined;
    if (hasSearchedLong && this.#at === entries.length + 1) return progressAt(boundsOf(next).from);
    this.#portion = this.#copy(next);
    this.#at = 0;
    return this.next();
  }

  #copy(range: ScanRange): MemtablePortion {
    const { bytesMax, changedSince, copiesLazily, prefix } = this.#limits;
    if (!copiesLazily) return this.#memtable.scan(range, this.#limits);
    const entriesMax = Math.max(LAZY_ENTRIES_MIN, this.#copied >> 1);
    const portion = this.#memtable.scan(range, { entriesMax, bytesMax, changedSince, prefix });
    this.#copied += portion.entries.length;
    return portion;
  }
}

/** Yields the entries of one table, or of several non-overlapping tables, in key order. */
export class TableEntries implements SortedEntries {
  readonly #cursors: Iterator<EntryBlocks, void>;
  #cursor: EntryBlocks | undefined;
  #block: readonly TableEntry[] = [];
  #at = 0;

  /** Takes each cursor only when the one before has ended. */
  constructor(cursors: Iterator<EntryBlocks, void>) {
    this.#cursors = cursors;
  }

  next(): TableEntry | undefined | Promise<TableEntry | undefined> {
    while (this.#at >= this.#block.length) {
      this.#cursor ??= this.#cursors.next().value ?? undefined;
      if (this.#cursor === undefined) return undefined;
      const block = this.#cursor.nextBlock();
      if (block instanceof Promise) return block.then((each) => this.#nextOf(each));
      this.#setBlock(block);
    }
    return this.#block[this.#at++];
  }

  /** Makes next() return the last entry again. */
  stepBack(): void {
    assert(this.#at > 0, 'only an entry of the current block is given back');
    this.#at -= 1;
  }

  #nextOf(block: readonly TableEntry[] | undefined): ReturnType<TableEntries['next']> {
    this.#setBlock(block);
    return this.next();
  }

  #setBlock(block: readonly TableEntry[] | undefined): void {
    this.#block = block ?? [];
    this.#at = 0;
    if (block === undefined) this.#cursor = undefined;
  }
}

/**
 * Reads the large values of one portion. While the portion is merged, only the pointers to these
 * values are known. When the entries of the portion are complete, the values are read in parallel,
 * which suits an SSD.
 */
export class LargeValueReads {
  readonly #files: ValueFiles;
  readonly #range: ScanRange;
  readonly #onSkipped: ((error: unknown) => void) | undefined;
  readonly #waiting: { readonly index: number; readonly pointer: ValuePointer }[] = [];

  /**
   * `range` is the range of the portion. With `onSkipped`, entries with unreadable values are
   * omitted, and their errors are passed to it.
   */
  constructor(
    files: ValueFiles,
    range: ScanRange,
    onSkipped: ((error: unknown) => void) | undefined,
  ) {
    this.#files = files;
    this.#range = range;
    this.#onSkipped = onSkipped;
  }

  /** Whether the encoded pointer leads into a damaged file. */
  isLost(pointer: Buffer): boolean {
    return this.#files.isDamagedFile(decodePointer(pointer).file);
  }

  /**
   * Records that the portion entry at `index` needs its value read. Calls must be in ascending
   * index order.
   */
  add(index: number, pointer: ValuePointer): void {
    this.#waiting.push({ index, pointer });
  }

  /**
   * Returns the portion with its values, truncated before the first unreadable value. Rejects with
   * CORRUPTION or IO_ERROR if that value belongs to the first entry.
   */
  fill(portion: ScanPortion): ScanPortion | Promise<ScanPortion> {
    return this.#waiting.length === 0 ? portion : this.#fill(portion);
  }

  async #fill({ entries, next }: ScanPortion): Promise<ScanPortion> {
    const reads = this.#waiting.map(async ({ pointer }) => this.#files.read(pointer));
    const outcomes = await Promise.allSettled(reads);
    const whole = [...entries];
    const skipped = new Set<number>();
    for (const [n, { index }] of this.#waiting.entries()) {
      const outcome = outcomes[n] as PromiseSettledResult<Buffer>;
      if (outcome.status === 'fulfilled') {
        whole[index] = { ...(whole[index] as Entry), value: outcome.value };
      } else if (this.#onSkipped !== undefined && isCorruption(outcome.reason)) {
        this.#onSkipped(outcome.reason);
        skipped.add(index);
      } else {
        const last = whole[index - 1];
        if (last === undefined) throw outcome.reason;
        const before = whole.slice(0, index).filter((_, at) => !skipped.has(at));
        return { entries: before, next: rangeAfter(this.#range, last) };
      }
    }
    if (skipped.size === 0) return { entries: whole, next };
    return { entries: whole.filter((_, index) => !skipped.has(index)), next };
  }
}
