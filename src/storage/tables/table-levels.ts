// An index of tables by level and key. A terabyte has about 15,000 tables, so the tables that
// overlap a range are found by binary search, and never by a pass over all tables.

import { type Span, slotIndexOf } from '../compaction/key-region.ts';
import type { TableInfo, TableKey } from '../table-entry.ts';

export class TableLevels {
  /** The tables of level 0, which may overlap. */
  readonly flushed: readonly TableInfo[];
  /** The non-empty levels from 1 on, in ascending order. */
  readonly levels: readonly Level[];

  /** Takes linear time if most tables of each level are in key order already. */
  constructor(tables: readonly TableInfo[]) {
    const byLevel = Map.groupBy(tables, ({ level }) => level);
    this.flushed = byLevel.get(0) ?? [];
    this.levels = [...byLevel]
      .filter(([level]) => level > 0)
      .sort(([one], [other]) => one - other)
      .map(([level, each]) => new Level(level, each.sort(byFirstKey)));
  }

  /** Returns the tables that overlap `table` and have the newer entry for every shared key. */
  newerOverlapping(table: TableInfo): TableInfo[] {
    const newer = this.flushed.filter(({ sequenceMax, firstKey, lastKey }) => {
      if (table.level === 0 && sequenceMax <= table.sequenceMax) return false;
      return sortsAtOrBefore(firstKey, table.lastKey) && sortsAtOrBefore(table.firstKey, lastKey);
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
  /** The tables do not overlap, and are in key order. */
  readonly tables: readonly TableInfo[];
  /** The slot indexes of the first and the last key of each table. */
  readonly #firstSlots: Int32Array;
  readonly #lastSlots: Int32Array;

  constructor(level: number, tables: readonly TableInfo[]) {
    this.level = level;
    this.tables = tables;
    this.#firstSlots = new Int32Array(tables.length);
    this.#lastSlots = new Int32Array(tables.length);
    tables.forEach(({ firstKey, lastKey }, index) => {
      this.#firstSlots[index] = slotIndexOf(firstKey);
      this.#lastSlots[index] = slotIndexOf(lastKey);
    });
  }

  /** Returns the tables that have a slot in common with the span. */
  within({ from, to }: Span): TableInfo[] {
    return this.tables.slice(countBelow(this.#lastSlots, from), countBelow(this.#firstSlots, to));
  }

  /** Whether any table has a slot in common with the span. */
  intersects({ from, to }: Span): boolean {
    return countBelow(this.#lastSlots, from) < countBelow(this.#firstSlots, to);
  }

  /** Appends the tables whose key range overlaps that of the given table to `found`. */
  collectOverlapping({ firstKey, lastKey }: TableInfo, found: TableInfo[]): void {
    const { tables } = this;
    const slotIndex = slotIndexOf(firstKey);
    // A large slot may have many tables, so the search continues among them by key.
    let low = countBelow(this.#lastSlots, slotIndex);
    let high = this.#lastSlots[low] === slotIndex ? tables.length : low;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const endsLater = (this.#lastSlots[middle] as number) > slotIndex;
      if (endsLater || sortsAtOrBefore(firstKey, (tables[middle] as TableInfo).lastKey)) {
        high = middle;
      } else {
        low = middle + 1;
      }
    }
    for (let at = low; at < tables.length; at++) {
      const table = tables[at] as TableInfo;
      if (!sortsAtOrBefore(table.firstKey, lastKey)) return;
      found.push(table);
    }
  }
}

/** Returns how many of the ascending numbers are less than `limit`. */
function countBelow(ascending: Int32Array, limit: number): number {
  let low = 0;
  let high = ascending.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ascending[middle] as number) < limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

function byFirstKey(one: TableInfo, other: TableInfo): number {
  return sortsAtOrBefore(one.firstKey, other.firstKey) ? -1 : 1;
}

/**
 * Returns whether `one` sorts at or before `other`. Keys usually differ in their slot bytes, so
 * this loop is much faster than a call to Buffer.compare().
 */
export function sortsAtOrBefore(one: TableKey, other: TableKey): boolean {
  const common = Math.min(one.length, other.length);
  for (let at = 0; at < common; at++) {
    if (one[at] !== other[at]) return (one[at] as number) < (other[at] as number);
  }
  return one.length <= other.length;
}
