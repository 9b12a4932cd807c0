// The live tables at one moment. A set never changes: each flush or compaction makes a new one. A
// reader that waits between two reads pins the set with which it began, so that the tables stay
// open and on the disk. The tables that a compaction replaced are removed when no pinned set
// contains them (as with LevelDB's versions).
//
//   level 0      newest first. Each table was a memtable, so their keys overlap, but not their
//                sequences.
//   level 1 …    sorted by key, without overlap. For the same key, a lower level is newer.
//   suspects     tables of any level of which a part could not be read; they may overlap any other
//
// Suspects are excluded from compaction, so the order of levels does not apply to them. They are
// read in addition to the levels, and the higher sequence wins. A suspect that cannot even be
// opened may have contained any key of its range. Such a key has an answer only if an entry is
// found that is newer than everything in the lost table.

import type { StoredSpan } from '../engine.ts';
import type { Table } from '../sstable/table-reader.ts';
import type { EntryKind, TableEntry, TableInfo, TableKey } from '../table-entry.ts';
import type { ValueFiles } from '../values/value-files.ts';

type FoundEntry = TableEntry | undefined;

export interface Lookup {
  readonly key: TableKey;
  /** hashOfTableKey(key) */
  readonly hash: number;
  /** Entries up to this sequence are ignored, and tables without newer ones are skipped. */
  readonly after: number;
}

/** A table of the manifest, shared by all sets that contain it. */
export class LiveTable {
  readonly info: TableInfo;
  /**
   * Affects only sets that are created later. Users of a set must use its `sound` and `suspects`.
   */
  isSuspect: boolean;
  /** The open table, or the error that prevented opening it. */
  readonly content: Table | Error;
  readonly #dispose: (table: LiveTable) => void;
  /** Number of sets in use that contain this table. */
  #sets = 0;
  /**
   * Whether a later set no longer contains this table, so that its file is removed with the last
   * set.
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
    this.#dispose = dispose;
  }

  covers(key: TableKey): boolean {
    const { firstKey, lastKey } = this.info;
    return isNotAbove(firstKey, key) && isNotAbove(key, lastKey);
  }

  enterSet(): void {
    this.#sets += 1;
  }

  leaveSet(): void {
    this.#sets -= 1;
    if (this.#sets === 0) this.#dispose(this);
  }
}

export class TableSet {
  /** All tables, sound ones and suspects. */
  readonly all: readonly LiveTable[];
  readonly sound: readonly LiveTable[];
  /** The value files to which the tables refer, and possibly others. */
  readonly values: ValueFiles;
  readonly level0: readonly LiveTable[];
  /** The levels from 1 on, without empty ones. */
  readonly levels: readonly (readonly LiveTable[])[];
  readonly suspects: readonly LiveTable[];
  /** Size of all tables. */
  readonly bytes: number;
  #pins = 1;

  /** The creator holds the first pin. */
  constructor(tables: readonly LiveTable[], values: ValueFiles) {
    this.all = tables;
    this.values = values;
    this.sound = tables.filter(({ isSuspect }) => !isSuspect);
    this.suspects = tables.filter(({ isSuspect }) => isSuspect);
    this.level0 = this.sound
      .filter(({ info }) => info.level === 0)
      .sort((a, b) => b.info.sequenceMax - a.info.sequenceMax);
    const deeper = this.sound.filter(({ info }) => info.level > 0);
    this.levels = [...Map.groupBy(deeper, ({ info }) => info.level)]
      .sort(([one], [other]) => one - other)
      .map(([, level]) => level.sort((a, b) => Buffer.compare(a.info.firstKey, b.info.firstKey)));
    this.bytes = tables.reduce((sum, { info }) => sum + info.bytes, 0);
    for (const table of tables) table.enterSet();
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
   * if damage hides what the newest entry is.
   */
  get(lookup: Lookup): FoundEntry | Promise<FoundEntry> {
    const found = this.#searchLevels(lookup, 0);
    if (this.suspects.length === 0) return found;
    if (found instanceof Promise) return found.then((each) => this.#searchSuspects(lookup, each));
    return this.#searchSuspects(lookup, found);
  }

  /**
   * As get(), but never waits and starts no read: returns the kind of the newest entry and points
   * `found` at its value, or `on-disk` if only get() can tell.
   */
  peek({ key, hash, after }: Lookup, found: StoredSpan): EntryKind | 'on-disk' | undefined {
    for (const table of this.suspects) {
      if (table.info.sequenceMax > after && table.covers(key)) return 'on-disk';
    }
    const end = this.level0.length + this.levels.length;
    for (let at = 0; at < end; at++) {
      const table = this.#tableAt(at, key);
      if (table === undefined || table.info.sequenceMax <= after) continue;
      const kind = (table.content as Table).peek(key, hash, found);
      if (kind !== undefined) return kind;
    }
    return undefined;
  }

  /** Searches the levels for the key, newest first, beginning with number `place`. */
  #searchLevels(lookup: Lookup, place: number): FoundEntry | Promise<FoundEntry> {
    const { key, hash, after } = lookup;
    const end = this.level0.length + this.levels.length;
    for (let at = place; at < end; at++) {
      const table = this.#tableAt(at, key);
      if (table === undefined || table.info.sequenceMax <= after) continue;
      const found = (table.content as Table).get(key, hash);
      if (found instanceof Promise) {
        return found.then((each) => each ?? this.#searchLevels(lookup, at + 1));
      }
      if (found !== undefined) return found;
    }
    return undefined;
  }

  /**
   * The table at `place` that may contain the key. Each table of level 0 is a place, and so is each
   * higher level.
   */
  #tableAt(place: number, key: TableKey): LiveTable | undefined {
    const { level0 } = this;
    const table =
      place < level0.length
        ? level0[place]
        : lastTableFrom(this.levels[place - level0.length] as readonly LiveTable[], key);
    return table?.covers(key) ? table : undefined;
  }

  /**
   * Searches the suspects that may have a newer entry than `found`. Returns a promise only if there
   * are any.
   */
  #searchSuspects(
    { key, hash, after }: Lookup,
    found: FoundEntry,
  ): FoundEntry | Promise<FoundEntry> {
    const known = Math.max(after, found?.sequence ?? 0);
    const candidates = this.suspects.filter((table) => {
      return table.covers(key) && table.info.sequenceMax > known;
    });
    const damaged = candidates.find(({ content }) => content instanceof Error);
    if (damaged !== undefined) throw damaged.content;
    if (candidates.length === 0) return found;
    const answers = candidates.map(async ({ content }) => (content as Table).get(key, hash));
    return Promise.all(answers).then((all) => all.reduce(newer, found));
  }
}

/** Returns the last table of a level whose first key is not greater than `key`. */
function lastTableFrom(level: readonly LiveTable[], key: TableKey): LiveTable | undefined {
  let low = 0;
  let high = level.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const { firstKey } = (level[middle] as LiveTable).info;
    if (isNotAbove(firstKey, key)) low = middle + 1;
    else high = middle;
  }
  return level[low - 1];
}

/** Keys mostly differ in their slot, so this loop ends long before Buffer.compare() has begun. */
function isNotAbove(one: TableKey, other: TableKey): boolean {
  const common = Math.min(one.length, other.length);
  for (let at = 0; at < common; at++) {
    if (one[at] !== other[at]) return (one[at] as number) < (other[at] as number);
  }
  return one.length <= other.length;
}

function newer(one: FoundEntry, other: FoundEntry): FoundEntry {
  return (other?.sequence ?? -1) > (one?.sequence ?? -1) ? other : one;
}
