// A reader's view of the engine: the memtables, newest first, followed by the tables. The engine
// has one current view and replaces it when a memtable is sealed or flushed, or when tables are
// replaced. A read keeps the view that it started with, however long it waits. A snapshot is a view
// without the active memtable.

import { thenOrNow } from '../../base/maybe-promise.ts';
import { SlotSet } from '../../base/slot-set.ts';
import { intersection, keyAt, spanOf, spanOfSlots } from './compaction/key-region.ts';
import type { DropMap } from './drop-map.ts';
import type {
  PeekResult,
  Reader,
  SampledKey,
  SampleRequest,
  ScanLimits,
  ScanPortion,
  ScanRange,
} from './engine.ts';
import type { EngineKey, Stored } from './engine-key.ts';
import { KeySpan } from './engine-key.ts';
import { sampleKeys } from './key-sample.ts';
import type { Memtable } from './memtable/memtable.ts';
import { PausedScans } from './paused-scans.ts';
import {
  boundsOf,
  boundsOfPrefix,
  type Gap,
  LargeValueReads,
  MemtableEntries,
  ScanMerge,
  type TableEntries,
} from './scan-merge.ts';
import { hashOfTableKey } from './sstable/filter.ts';
import { PrefixRanges } from './sstable/prefix-ranges.ts';
import { damageOf, type Table } from './sstable/table-reader.ts';
import {
  engineKeyOf,
  isVisible,
  type KeyState,
  POINTER,
  StoredSpan,
  storedOf,
  type TableEntry,
  type TableKey,
  tableKeyOf,
  temporaryTableKeyOf,
} from './table-entry.ts';
import { sourcesOfTables, tablesWithin } from './table-sources.ts';
import { AbandonedSlots } from './tables/abandoned-slots.ts';
import type { LiveTable, TableSet } from './tables/table-set.ts';
import { pointAtPrefix } from './values/value-pointer.ts';

export interface Layers {
  /**
   * The unflushed memtables, newest first, all with the same hash seed. The first may still accept
   * writes.
   */
  readonly memtables: readonly Memtable[];
  /**
   * Flushed memtables that are still in memory, newest first. Their entries are also in the tables.
   */
  readonly flushed?: readonly Memtable[];
  readonly tables: TableSet;
  readonly drops: DropMap;
  readonly abandoned?: AbandonedSlots;
}

const NONE_ABANDONED = new AbandonedSlots();
const lookupKey = new KeySpan();
const unusedSpan = new StoredSpan();

export class LayeredView implements Reader {
  readonly #memtables: readonly Memtable[];
  /** The unflushed memtables followed by the flushed memtables. */
  readonly #inMemory: readonly Memtable[];
  readonly tables: TableSet;
  readonly #drops: DropMap;
  readonly #abandoned: AbandonedSlots;
  readonly #onError: (error: unknown) => void;
  readonly #paused = new PausedScans();

  /** `onError` is called with every error that a read throws, rejects with or skips. */
  constructor(layers: Layers, onError: (error: unknown) => void) {
    this.#memtables = layers.memtables;
    this.#inMemory = [...layers.memtables, ...(layers.flushed ?? [])];
    this.tables = layers.tables;
    this.#drops = layers.drops;
    this.#abandoned = layers.abandoned ?? NONE_ABANDONED;
    this.#onError = onError;
  }

  /**
   * Retains the memtables' memory and the tables' files until unpin(). Flushed memtables are not
   * pinned and their memory may be reused, because a lookup reads them only before it first waits.
   */
  pin(): void {
    for (const memtable of this.#memtables) memtable.hold();
    this.tables.pin();
  }

  unpin(): void {
    for (const memtable of this.#memtables) memtable.release();
    this.tables.unpin();
  }

  get(at: EngineKey): Stored | undefined | Promise<Stored | undefined> {
    const after = this.#drops.sequenceAt(at);
    const hash = this.#inMemory[0]?.hashOf(lookupKey.of(at));
    for (const memtable of this.#inMemory) {
      const found = memtable.get(at, hash);
      if (found !== undefined) return storedOf(found, after);
    }
    if (this.tables.all.length === 0) return undefined;
    return this.#runRead(() => this.#getFromTables(at, after));
  }

  /** Looks up a key in memory without copying; see Engine.peek and Engine.peekPrefix. */
  peek(key: KeySpan, found: StoredSpan, isPrefixEnough = false): PeekResult {
    const peeked = this.peekMemory(key, found);
    if (peeked !== 'on-disk') return peeked;
    found.isInTable = true;
    return this.#peekTables(key, this.#drops.sequenceAt(key), found, isPrefixEnough);
  }

  /** Looks up a key in the memtables only; see Engine.peekMemory. */
  peekMemory(key: KeySpan, found: StoredSpan): PeekResult {
    found.omittedBytes = 0;
    found.isInTable = false;
    const hash = this.#inMemory[0]?.hashOf(key);
    for (let index = 0; index < this.#inMemory.length; index++) {
      const kind = this.#inMemory[index]!.peek(key, found, hash);
      if (kind === undefined) continue;
      return isVisible(kind, found.sequence, this.#drops.sequenceAt(key)) ? 'found' : 'absent';
    }
    return this.tables.all.length === 0 ? 'absent' : 'on-disk';
  }

  /** Loads the table blocks of a key into the cache; see Engine.load. */
  load(span: KeySpan, onLoaded: () => void): boolean {
    const { tables } = this;
    if (tables.all.length === 0) return false;
    const hash = this.#inMemory[0]?.hashOf(span);
    for (const memtable of this.#inMemory) {
      if (memtable.peek(span, unusedSpan, hash) !== undefined) return false;
    }
    const key = temporaryTableKeyOf(span);
    const lookup = { key, hash: hashOfTableKey(key), after: this.#drops.sequenceAt(span) };
    const isLoading = tables.load(lookup, () => {
      tables.unpin();
      onLoaded();
    });
    if (isLoading) tables.pin();
    return isLoading;
  }

  scan(range: ScanRange, limits: ScanLimits): ScanPortion | Promise<ScanPortion> {
    if (limits.prefix?.length === 0) return this.scan(range, { ...limits, prefix: undefined });
    return this.#runRead(() => {
      const largeValues = new LargeValueReads(
        this.tables.values,
        range,
        limits.skipsCorrupt && !limits.listsLostValues ? this.#onError : undefined,
      );
      const { sources, gaps } = this.#openTables(range, limits);
      const { changedSince = -1 } = limits;
      const memtables = this.#memtables
        .filter(({ lastSequence }) => lastSequence > changedSince)
        .map((memtable) => new MemtableEntries(memtable, range, limits));
      const request = { range, limits, drops: this.#drops };
      const merge = new ScanMerge(request, [...memtables, ...sources], gaps, largeValues);
      return thenOrNow(merge.run(), (portion) => {
        // Which suspects a portion reads depends on its range.
        const mayResume = sources.length > 0 && this.tables.suspects.length === 0 && merge.pause();
        if (mayResume) this.#paused.pause(portion.next as ScanRange, limits, sources);
        return largeValues.fill(portion);
      });
    });
  }

  /** Samples the keys of a slot; see Engine.sample. */
  async sample(request: SampleRequest): Promise<SampledKey[]> {
    const range = { keyspace: request.keyspace, fromSlot: request.slot, toSlot: request.slot };
    const { level0, levels, suspects } = this.tables;
    const runs = [...[...level0, ...suspects].map((table) => [table]), ...levels];
    const tables = runs
      .flatMap((run) => [...tablesWithin(run, boundsOf(range))])
      .filter((table) => this.#firstVisible(table, range) !== undefined)
      .flatMap(({ content }) => (damageOf(content) === undefined ? [content as Table] : []));
    return await this.#runRead(() => sampleKeys(request, this.#memtables, tables));
  }

  /** Returns the damaged tables that may have visible entries in the slot. */
  suspectsIn({ keyspace, slot }: Omit<EngineKey, 'key'>): LiveTable[] {
    const range = { keyspace, fromSlot: slot, toSlot: slot };
    return this.tables.suspects
      .flatMap((table) => [...tablesWithin([table], boundsOf(range))])
      .filter((table) => this.#firstVisible(table, range) !== undefined);
  }

  /** Whether a memtable has a newer entry of the key, or a drop hides the entry. */
  isReplacedInMemory({ key, sequence }: TableEntry): boolean {
    const span = lookupKey.of(engineKeyOf(key));
    const hash = this.#inMemory[0]?.hashOf(span);
    const isNewerIn = (memtable: Memtable) => {
      return memtable.peek(span, unusedSpan, hash) !== undefined && unusedSpan.sequence > sequence;
    };
    return this.#drops.hides(key, sequence) || this.#memtables.some(isNewerIn);
  }

  /** Whether a table other than the suspect has a newer entry of the key. Fails like get(). */
  async isReplacedInTables({ key, sequence }: TableEntry, suspect: number): Promise<boolean> {
    const at = engineKeyOf(key);
    const ignores = (table: number) => table === suspect || this.#abandoned.has(table, at);
    const lookup = { key, hash: hashOfTableKey(key), after: sequence, ignores };
    const found = await this.#runRead(() => this.tables.get(lookup));
    return found !== undefined && found.sequence > sequence;
  }

  #peekTables(
    span: KeySpan,
    after: number,
    found: StoredSpan,
    isPrefixEnough: boolean,
  ): PeekResult {
    const key = temporaryTableKeyOf(span);
    try {
      const kind = this.tables.peek({ key, hash: hashOfTableKey(key), after }, found);
      if (kind === undefined) return 'absent';
      if (kind === 'on-disk') return kind;
      if (kind === POINTER && !(isPrefixEnough && pointAtPrefix(found))) return 'on-disk';
      return isVisible(kind, found.sequence, after) ? 'found' : 'absent';
    } catch {
      // Ignore the error, because get() will hit it again and report it.
      return 'on-disk';
    }
  }

  #getFromTables(at: EngineKey, after: number): Stored | undefined | Promise<Stored | undefined> {
    const key = tableKeyOf(at);
    const ignores = this.tables.suspects.length === 0 ? undefined : this.#abandonedAt(at);
    const found = this.tables.get({ key, hash: hashOfTableKey(key), after, ignores });
    if (found instanceof Promise) return found.then((each) => this.#withLargeValue(each, after));
    return this.#withLargeValue(found, after);
  }

  #abandonedAt({ keyspace, slot }: EngineKey): (table: number) => boolean {
    return (table) => this.#abandoned.has(table, { keyspace, slot });
  }

  /** Reads a large value from its value file. */
  #withLargeValue(
    state: KeyState | undefined,
    after: number,
  ): Stored | undefined | Promise<Stored> {
    const stored = storedOf(state, after);
    if (stored === undefined || state?.kind !== POINTER) return stored;
    return this.tables.values.stored(state);
  }

  #openTables(
    range: ScanRange,
    limits: ScanLimits,
  ): { readonly sources: readonly TableEntries[]; readonly gaps: readonly Gap[] } {
    const resumed = this.#paused.resume(range, limits);
    if (resumed !== undefined) return { sources: resumed, gaps: [] };
    const { changedSince = -1, marks, prefix } = limits;
    const bounds = boundsOfPrefix(range, prefix);
    const reaches = (table: LiveTable) => {
      return (
        table.info.sequenceMax > changedSince && this.#firstVisible(table, range) !== undefined
      );
    };
    const suspects = (limits.skipsCorrupt ? [] : this.tables.suspects)
      .flatMap((table) => [...tablesWithin([table], bounds)])
      .filter(reaches);
    const isAbandoned = ({ info }: LiveTable, { key }: TableEntry) => {
      return this.#abandoned.has(info.number, engineKeyOf(key));
    };
    const scan = {
      bounds,
      changedSince: limits.changedSince,
      marks,
      ranges: prefix && new PrefixRanges(range.keyspace, prefix, SlotSet.ofSpans([range])),
      fillCache: !limits.isSinglePass,
      suspects,
      reaches,
      isAbandoned,
    };
    const gaps = suspects.flatMap((table) => this.#gapsOf(table, range));
    return { sources: sourcesOfTables(this.tables, scan), gaps };
  }

  /**
   * Returns the first slot index in the range at which the table may have a visible entry, or
   * undefined if there is none.
   */
  #firstVisible({ info }: LiveTable, range: ScanRange): number | undefined {
    const span = intersection(spanOf(info), spanOfSlots(range));
    const slotIndex = this.#abandoned
      .hiding(info.number, this.#drops)
      .firstKept(span, info.sequenceMax);
    return slotIndex < span.to ? slotIndex : undefined;
  }

  #gapsOf(table: LiveTable, range: ScanRange): Gap[] {
    const slotIndex = this.#firstVisible(table, range);
    const error = damageOf(table.content);
    if (error === undefined || slotIndex === undefined) return [];
    const keys = [table.info.firstKey, keyAt(slotIndex)].sort(Buffer.compare);
    return [{ firstKey: keys[1] as TableKey, error }];
  }

  /** Runs `read`, and pins the view if it has to wait. */
  #runRead<T>(read: () => T | Promise<T>): T | Promise<T> {
    try {
      const result = read();
      if (!(result instanceof Promise)) return result;
      this.pin();
      return this.#awaitAndUnpin(result);
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  async #awaitAndUnpin<T>(result: Promise<T>): Promise<T> {
    try {
      return await result;
    } catch (error) {
      this.#onError(error);
      throw error;
    } finally {
      this.unpin();
    }
  }
}
