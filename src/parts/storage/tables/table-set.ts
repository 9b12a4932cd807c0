// An immutable snapshot of the live tables. Each flush or compaction creates a new set. A reader
// that awaits between two reads pins the set it started with, so that its tables stay open and on
// disk. Tables replaced by a compaction are removed once no pinned set contains them (like
// LevelDB's versions).
//
//   level 0      newest first. Each table was a memtable, so their keys overlap, but not their
//                sequences.
//   level 1 …    sorted by key, without overlap. For the same key, a lower level is newer.
//   suspects     tables of any level of which a part could not be read; they may overlap any other
//
// Suspect tables are excluded from compaction, so the level order does not apply to them. They are
// searched in addition to the levels, and the higher sequence number wins. A suspect table that
// cannot be opened may have contained any key in its range. A read of such a key succeeds only if
// it finds an entry that is newer than everything in the lost table.

import { sumOf } from '../../../base/lists/sums.ts';
import type { StoredSpan } from '../engine.ts';
import type { HashedKey, Loaded, LoadListener, Table } from '../sstable/table-reader.ts';
import {
  compareTableKeys,
  type EntryKind,
  slotIndexOf,
  type TableEntry,
  type TableInfo,
  type TableKey,
} from '../table-entry.ts';
import { TableLevels } from '../table-levels.ts';
import type { ValueFiles } from '../values/value-files.ts';
import { type LoadedEntries, LoadResult } from './loaded-entries.ts';

type FoundEntry = TableEntry | undefined;

const NO_TABLE = -1;
const kept = new LoadResult();

export interface Lookup extends HashedKey {
  /**
   * Entries up to this sequence number are ignored, and tables without newer entries are skipped.
   */
  readonly after: number;
  /** Whether get() skips the suspect with this number. */
  readonly ignores?: ((table: number) => boolean) | undefined;
}

/** A table of the manifest, shared by all sets that contain it. */
export class LiveTable {
  /** Replaced when the table moves to another level. Each TableSet keeps its own `infos`. */
  info: TableInfo;
  /**
   * Whether part of the table is unreadable. A change affects only sets created later, so users of
   * a set must rely on its `sound` and `suspects` lists.
   */
  isSuspect: boolean;
  /** The open table, or the error that prevented opening it. */
  readonly content: Table | Error;
  /** The slots of its first and last keys, which spare most lookups a comparison of keys. */
  readonly #firstSlot: number;
  readonly #lastSlot: number;
  readonly #dispose: (table: LiveTable) => void;
  /** Number of sets in use that contain this table. */
  #sets = 0;
  /**
   * Whether the table has been replaced, so that its file is removed when the last set that
   * contains it is released.
   */
  isObsolete = false;

  constructor(
    info: TableInfo,
    content: Table | Error,
    isSuspect: boolean,
    dispose: (table: LiveTable) => void,
  ) {
    this.info = info;
    this.content = content;
    this.isSuspect = isSuspect || content instanceof Error;
    this.#firstSlot = slotIndexOf(info.firstKey);
    this.#lastSlot = slotIndexOf(info.lastKey);
    this.#dispose = dispose;
  }

  covers(key: TableKey, slotIndex = slotIndexOf(key)): boolean {
    if (!this.beginsAtOrBefore(key, slotIndex)) return false;
    if (slotIndex !== this.#lastSlot) return slotIndex < this.#lastSlot;
    return compareTableKeys(key, this.info.lastKey) <= 0;
  }

  /** `slotIndex` is slotIndexOf(key). */
  beginsAtOrBefore(key: TableKey, slotIndex: number): boolean {
    if (slotIndex !== this.#firstSlot) return this.#firstSlot < slotIndex;
    return compareTableKeys(this.info.firstKey, key) <= 0;
  }

  enterSet(): void {
    this.#sets += 1;
  }

  leaveSet(): void {
    this.#sets -= 1;
    if (this.#sets === 0) this.#dispose(this);
  }
}

export interface TableInfos {
  readonly sound: readonly TableInfo[];
  readonly suspects: readonly TableInfo[];
  /** The index of `sound`. */
  readonly levels: TableLevels;
}

/** What all sets of an engine share. */
export interface SharedBySets {
  readonly values: ValueFiles;
  readonly loaded: LoadedEntries;
}

export class TableSet {
  /** All tables, both intact and suspect. */
  readonly all: readonly LiveTable[];
  readonly sound: readonly LiveTable[];
  /** The value files to which the tables refer, and possibly others. */
  readonly values: ValueFiles;
  readonly level0: readonly LiveTable[];
  /** The non-empty levels from level 1 onwards. */
  readonly levels: readonly (readonly LiveTable[])[];
  readonly suspects: readonly LiveTable[];
  /** Size of all tables. */
  readonly bytes: number;
  /** What the planners of compactions need to know of the tables. */
  readonly infos: TableInfos;
  readonly #byNumber = new Map<number, LiveTable>();
  readonly #loaded: LoadedEntries;
  readonly #id: number;
  /** Number of sorted runs. Each level 0 table is a run, and so is each higher level. */
  readonly #runCount: number;
  /** The last lookup that peek() could not finish, with a copy of its key, and its run. */
  #stopped: (Lookup & { readonly runIndex: number }) | undefined;
  #pins = 1;

  /**
   * The creator of the set holds the first pin. The tables that it shares with `previous` need not
   * be sorted again.
   */
  constructor(tables: readonly LiveTable[], { loaded, values }: SharedBySets, previous?: TableSet) {
    this.#loaded = loaded;
    this.#id = loaded.takeSetId();
    this.all = tables;
    this.values = values;
    this.sound = tables.filter(({ isSuspect }) => !isSuspect);
    this.suspects = tables.filter(({ isSuspect }) => isSuspect);
    this.level0 = this.sound
      .filter(({ info }) => info.level === 0)
      .sort((a, b) => b.info.sequenceMax - a.info.sequenceMax);
    for (const table of tables) this.#byNumber.set(table.info.number, table);
    const sound = this.sound.map(({ info }) => info);
    const levels = previous === undefined ? TableLevels.of(sound) : this.#levelsAfter(previous);
    this.infos = { sound, suspects: this.suspects.map(({ info }) => info), levels };
    this.levels = levels.levels.map((level) => {
      const unchanged = previous?.levels[previous.infos.levels.levels.indexOf(level)];
      return unchanged ?? level.tables.map((info) => this.tableOf(info));
    });
    this.#runCount = this.level0.length + this.levels.length;
    this.bytes = sumOf(tables, ({ info }) => info.bytes);
    for (const table of tables) table.enterSet();
  }

  /** Returns the table with this number, unless the set lacks it. */
  find(number: number): LiveTable | undefined {
    return this.#byNumber.get(number);
  }

  /** Returns the table for an element of `infos`. */
  tableOf({ number }: TableInfo): LiveTable {
    return this.#byNumber.get(number) as LiveTable;
  }

  pin(): void {
    this.#pins += 1;
  }

  unpin(): void {
    this.#pins -= 1;
    if (this.#pins > 0) return;
    for (const table of this.all) table.leaveSet();
  }

  /**
   * Returns the newest entry of the key, which may be a removal. Throws or rejects with CORRUPTION
   * if corruption prevents determining the newest entry.
   */
  get(lookup: Lookup): FoundEntry | Promise<FoundEntry> {
    const isKept =
      this.#loaded.find(lookup.key, lookup.hash, kept) && this.#isCurrent(kept, lookup);
    const found = isKept ? copyKept(lookup) : this.#searchLevels(lookup, 0);
    if (this.suspects.length === 0) return found;
    if (found instanceof Promise) return found.then((each) => this.#searchSuspects(lookup, each));
    return this.#searchSuspects(lookup, found);
  }

  /**
   * Like get(), but never waits or starts a disk read. Returns the kind of the newest entry and
   * points `found` at its value, or returns `on-disk` if get() is required.
   */
  peek(lookup: Lookup, found: StoredSpan): EntryKind | 'on-disk' | undefined {
    const { key, hash, after } = lookup;
    for (const table of this.suspects) {
      if (table.info.sequenceMax > after && table.covers(key)) return 'on-disk';
    }
    const isKept = this.#loaded.find(key, hash, kept);
    if (isKept && this.#isCurrent(kept, lookup)) return peekKept(found);
    const { missCount } = this.#loaded;
    for (let at = 0; at < this.#runCount; at++) {
      const table = this.#tableAt(at, key);
      if (table === undefined || table.info.sequenceMax <= after) continue;
      const isTableKept = isKept && kept.table === table.info.number;
      const kind = isTableKept
        ? peekKept(found)
        : (table.content as Table).peek(lookup, this.#isOldest(at), found);
      if (kind === 'on-disk') {
        this.#stopped = { key: Buffer.from(key), hash, after, runIndex: at };
        return kind;
      }
      if (kind === undefined || found.sequence <= after) continue;
      const hasRead = !isTableKept && this.#loaded.missCount > missCount;
      if (hasRead && this.#loaded.noteRead(hash, found.length)) {
        this.#loaded.keep(key, hash, this.#resultOf(lookup, table.info.number, kind, found));
      }
      return kind;
    }
    return undefined;
  }

  /**
   * Reads what peek() needs, and keeps the result for it (loaded-entries.ts). Returns false, and
   * does not call `onLoaded`, if nothing has to be read. The key is copied.
   */
  load({ key, hash, after }: Lookup, onLoaded: () => void): boolean {
    const stopped = this.#stopped;
    const resumes =
      stopped?.hash === hash && stopped.after === after && compareTableKeys(stopped.key, key) === 0;
    const lookup = resumes ? stopped : { key: Buffer.from(key), hash, after, runIndex: 0 };
    if (this.#loaded.find(key, hash, kept) && this.#isCurrent(kept, lookup)) return false;
    let isWaiting = false;
    let hasEnded = false;
    let at = lookup.runIndex;
    let tableNumber = NO_TABLE;
    const end = (kind: Loaded, found?: StoredSpan) => {
      hasEnded = true;
      if (!isWaiting) return;
      if (kind === 'unreadable') return onLoaded();
      const result = this.#resultOf(lookup, tableNumber, kind, found);
      this.#loaded.keep(lookup.key, hash, result, onLoaded);
    };
    const loadNext = (): void => {
      while (at < this.#runCount) {
        const runIndex = at++;
        const table = this.#tableAt(runIndex, lookup.key);
        if (table === undefined || table.info.sequenceMax <= after) continue;
        tableNumber = table.info.number;
        (table.content as Table).load(lookup, this.#isOldest(runIndex), onTableLoaded);
        return;
      }
      end(undefined);
    };
    const onTableLoaded: LoadListener = (kind, found) => {
      if (kind === 'unreadable' || (kind !== undefined && found.sequence > after)) {
        end(kind, found);
        return;
      }
      // A table with an ignored entry does not lack the key.
      if (kind !== undefined) tableNumber = NO_TABLE;
      loadNext();
    };
    loadNext();
    isWaiting = !hasEnded;
    return isWaiting;
  }

  /** The result is valid until the next lookup. */
  #resultOf(lookup: Lookup, table: number, kind?: EntryKind, found?: StoredSpan): LoadResult {
    kept.pointAt(found?.bytes ?? lookup.key, found?.from, found?.length ?? 0);
    kept.sequence = found?.sequence ?? 0;
    kept.kind = kind;
    kept.table = table;
    kept.set = this.#id;
    kept.after = lookup.after;
    return kept;
  }

  /** Whether a kept result is the result of the whole lookup, and not only of its table. */
  #isCurrent(result: LoadResult, { after }: Lookup): boolean {
    return result.set === this.#id && result.after === after;
  }

  #isOldest(runIndex: number): boolean {
    return runIndex === this.#runCount - 1;
  }

  #levelsAfter(previous: TableSet): TableLevels {
    const removed = previous.infos.sound.filter((info) => {
      const table = this.find(info.number);
      return table?.info !== info || table.isSuspect;
    });
    const moved = new Set(removed.map(({ number }) => number));
    const added = this.sound
      .map(({ info }) => info)
      .filter(({ number }) => previous.find(number) === undefined || moved.has(number));
    return previous.infos.levels.with(added, removed);
  }

  /**
   * Searches the levels for the key, newest first, starting at the sorted run with index
   * `runIndex`.
   */
  #searchLevels(lookup: Lookup, runIndex: number): FoundEntry | Promise<FoundEntry> {
    const { key, hash, after } = lookup;
    for (let at = runIndex; at < this.#runCount; at++) {
      const table = this.#tableAt(at, key);
      if (table === undefined || table.info.sequenceMax <= after) continue;
      const found = (table.content as Table).get(key, hash, this.#isOldest(at));
      if (found instanceof Promise) {
        return found.then((each) => {
          return isAfter(each, after) ? each : this.#searchLevels(lookup, at + 1);
        });
      }
      if (isAfter(found, after)) return found;
    }
    return undefined;
  }

  /** Returns the table in the given sorted run that may contain the key. */
  #tableAt(runIndex: number, key: TableKey): LiveTable | undefined {
    const { level0 } = this;
    const slotIndex = slotIndexOf(key);
    const table =
      runIndex < level0.length
        ? level0[runIndex]
        : lastTableFrom(
            this.levels[runIndex - level0.length] as readonly LiveTable[],
            key,
            slotIndex,
          );
    return table?.covers(key, slotIndex) ? table : undefined;
  }

  /**
   * Searches the suspects that may have a newer entry than `found`. Returns a promise only if there
   * are any.
   */
  #searchSuspects(
    { key, hash, after, ignores }: Lookup,
    found: FoundEntry,
  ): FoundEntry | Promise<FoundEntry> {
    const known = Math.max(after, found?.sequence ?? 0);
    const candidates = this.suspects.filter((table) => {
      return table.covers(key) && table.info.sequenceMax > known && !ignores?.(table.info.number);
    });
    const damaged = candidates.find(({ content }) => content instanceof Error);
    if (damaged !== undefined) throw damaged.content;
    if (candidates.length === 0) return found;
    const results = candidates.map(async ({ content }) => (content as Table).get(key, hash));
    return Promise.all(results).then((all) => all.reduce(newer, found));
  }
}

/** Points `found` at the value of the kept result, and returns its kind. */
function peekKept(found: StoredSpan): EntryKind | undefined {
  found.pointAt(kept.bytes, kept.from, kept.length);
  found.sequence = kept.sequence;
  return kept.kind;
}

function copyKept({ key }: Lookup): FoundEntry {
  const { kind, sequence } = kept;
  return kind === undefined ? undefined : { key, kind, sequence, value: Buffer.from(kept.view()) };
}

/** Returns the last table of a level whose first key is not greater than `key`. */
function lastTableFrom(
  level: readonly LiveTable[],
  key: TableKey,
  slotIndex: number,
): LiveTable | undefined {
  let low = 0;
  let high = level.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((level[middle] as LiveTable).beginsAtOrBefore(key, slotIndex)) low = middle + 1;
    else high = middle;
  }
  return level[low - 1];
}

/** Whether the entry exists and is later than `sequence`; see transfer/engine-transfers.ts. */
function isAfter(entry: FoundEntry, sequence: number): boolean {
  return entry !== undefined && entry.sequence > sequence;
}

function newer(one: FoundEntry, other: FoundEntry): FoundEntry {
  return (other?.sequence ?? -1) > (one?.sequence ?? -1) ? other : one;
}
