// An index of tables by level and key. A terabyte has about 15,000 tables, so the tables that
// overlap a range are found by binary search, and never by a pass over all tables.

import { bisect, countBelow } from '../../base/lists/bisect.ts';
import type { Span } from './compaction/key-region.ts';
import { compareTableKeys, slotIndexOf, type TableInfo, type TableKey } from './table-entry.ts';

export class TableLevels {
  /** The tables of level 0, which may overlap. */
  readonly flushed: readonly TableInfo[];
  /** The non-empty levels from 1 on, in ascending order. */
  readonly levels: readonly Level[];

  static of(tables: readonly TableInfo[]): TableLevels {
    return new TableLevels([], []).with(tables, []);
  }

  private constructor(flushed: readonly TableInfo[], levels: readonly Level[]) {
    this.flushed = flushed;
    this.levels = levels;
  }

  /** Returns the index after a change. It reads the keys only of the added tables. */
  with(added: readonly TableInfo[], removed: readonly TableInfo[]): TableLevels {
    const gone = new Set(removed);
    const addedByLevel = Map.groupBy(added, ({ level }) => level);
    const levels = new Map(this.levels.map((each) => [each.level, each]));
    for (const level of new Set([...added, ...removed].map((table) => table.level))) {
      if (level === 0) continue;
      const before = levels.get(level) ?? new Level(level);
      levels.set(level, before.with(addedByLevel.get(level) ?? [], gone));
    }
    return new TableLevels(
      [...this.flushed.filter((table) => !gone.has(table)), ...(addedByLevel.get(0) ?? [])],
      [...levels.values()]
        .filter(({ tables }) => tables.length > 0)
        .sort((one, other) => one.level - other.level),
    );
  }

  /**
   * Returns the tables that must move up by one level, so that `table` fits into its level below
   * them. Returns undefined if a table would have to leave level 1.
   */
  findTablesToLift(table: TableInfo): TableInfo[] | undefined {
    const lifted: TableInfo[] = [];
    let arriving = [table];
    for (let number = table.level; arriving.length > 0; number--) {
      if (number === 0) return undefined;
      const level = this.levels.find((each) => each.level === number);
      const displaced: TableInfo[] = [];
      for (const each of arriving) level?.collectOverlapping(each, displaced);
      arriving = [...new Set(displaced)];
      lifted.push(...arriving);
    }
    return lifted;
  }

  /** Returns the tables that overlap `table` and have the newer entry for every shared key. */
  newerOverlapping(table: TableInfo): TableInfo[] {
    const newer = this.flushed.filter(({ sequenceMax, firstKey, lastKey }) => {
      if (table.level === 0 && sequenceMax <= table.sequenceMax) return false;
      return (
        compareTableKeys(firstKey, table.lastKey) <= 0 &&
        compareTableKeys(table.firstKey, lastKey) <= 0
      );
    });
    for (const level of this.levels) {
      if (level.level >= table.level) break;
      level.collectOverlapping(table, newer);
    }
    return newer;
  }
}

export class Level {
  readonly level: number;
  readonly #tables: TableInfo[] = [];
  /** The slot indexes of the first and the last key of each table. */
  readonly #firstSlots: number[] = [];
  readonly #lastSlots: number[] = [];

  constructor(level: number) {
    this.level = level;
  }

  /** The tables do not overlap, and are in key order. */
  get tables(): readonly TableInfo[] {
    return this.#tables;
  }

  /** Returns a copy of the level after a change. */
  with(added: readonly TableInfo[], removed: ReadonlySet<TableInfo>): Level {
    const next = new Level(this.level);
    let at = 0;
    const keepUntil = (end: number) => {
      for (; at < end; at++) {
        const table = this.#tables[at] as TableInfo;
        if (!removed.has(table)) next.#push(table, this.#firstSlots[at]!, this.#lastSlots[at]!);
      }
    };
    for (const table of added.toSorted((one, other) => one.firstKey.compare(other.firstKey))) {
      keepUntil(this.#countEndingBefore(table.firstKey));
      next.#push(table, slotIndexOf(table.firstKey), slotIndexOf(table.lastKey));
    }
    keepUntil(this.#tables.length);
    return next;
  }

  /** Returns the tables that have a slot in common with the span. */
  within({ from, to }: Span): TableInfo[] {
    return this.tables.slice(countBelow(this.#lastSlots, from), countBelow(this.#firstSlots, to));
  }

  /** Whether any table has a slot in common with the span. */
  intersects({ from, to }: Span): boolean {
    return countBelow(this.#lastSlots, from) < countBelow(this.#firstSlots, to);
  }

  /** Whether a table has slots both inside and outside the span. */
  crosses({ from, to }: Span): boolean {
    const crossesBefore = (slotIndex: number) => {
      return (this.#firstSlots[countBelow(this.#lastSlots, slotIndex)] ?? slotIndex) < slotIndex;
    };
    return crossesBefore(from) || crossesBefore(to);
  }

  /** Appends the tables whose key range overlaps that of the given table to `found`. */
  collectOverlapping({ firstKey, lastKey }: TableInfo, found: TableInfo[]): void {
    for (let at = this.#countEndingBefore(firstKey); at < this.#tables.length; at++) {
      const table = this.#tables[at] as TableInfo;
      if (compareTableKeys(table.firstKey, lastKey) > 0) return;
      found.push(table);
    }
  }

  #countEndingBefore(key: TableKey): number {
    const slotIndex = slotIndexOf(key);
    // A large slot may have many tables, so the search continues among them by key.
    const first = countBelow(this.#lastSlots, slotIndex);
    if (this.#lastSlots[first] !== slotIndex) return first;
    const count = countBelow(this.#lastSlots, slotIndex + 1) - first;
    const endsBefore = (at: number) => compareTableKeys(this.#tables[first + at]!.lastKey, key) < 0;
    return first + bisect(count, endsBefore);
  }

  #push(table: TableInfo, firstSlot: number, lastSlot: number): void {
    this.#tables.push(table);
    this.#firstSlots.push(firstSlot);
    this.#lastSlots.push(lastSlot);
  }
}
