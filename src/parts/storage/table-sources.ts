// Chooses what a scan reads from the tables. Each table of level 0 is a source of the merge, and so
// is each other level. The cost does not depend on the number of tables outside the scan's range.
//
// A scan for marks reads only the blocks with such entries and the copies of the other marked
// entries (sstable-format.ts). The merge therefore does not see an unmarked entry that has replaced
// a marked entry. So each entry that was read is looked up in the newer tables, where the filters
// usually rule it out. Memtables are merged completely. A suspect may be newer or older than any
// other table, so a scan that reaches one reads everything.

import { ByteSpan } from '../../base/bytes.ts';
import { bisect } from '../../base/lists/bisect.ts';
import { type MaybePromise, mapInTurn, someInTurn, thenOrNow } from '../../base/maybe-promise.ts';
import { type KeyBounds, TableEntries } from './scan-merge.ts';
import { hashOfTableKey } from './sstable/filter.ts';
import { hasPrefix, type PrefixRanges, progressAt } from './sstable/prefix-ranges.ts';
import type { CursorOptions, EntryBlocks } from './sstable/table-cursor.ts';
import { damageOf, type Table } from './sstable/table-reader.ts';
import { ALL_MARKS, REMOVAL, type TableEntry, type TableKey } from './table-entry.ts';
import type { LiveTable, TableSet } from './tables/table-set.ts';

/** Tables that do not overlap, in the order of their keys. */
type Run = readonly LiveTable[];

export interface TableScan {
  readonly bounds: KeyBounds;
  /** See ScanLimits.marks. */
  readonly marks: number | undefined;
  /** See ScanLimits.changedSince. */
  readonly changedSince: number | undefined;
  /** The keys of ScanLimits.prefix in all slots of the scan. */
  readonly ranges: PrefixRanges | undefined;
  /** Whether the blocks that the scan reads are added to the cache. */
  readonly fillCache: boolean;
  /** The suspects that the scan reaches. */
  readonly suspects: readonly LiveTable[];
  /** Whether the entry's slot has abandoned the suspect. */
  readonly isAbandoned: (suspect: LiveTable, entry: TableEntry) => boolean;
  /** Whether a table within the bounds may have an entry for the scan. */
  readonly reaches: (table: LiveTable) => boolean;
}

/** The runs share this much memory for the blocks that they read ahead. */
const READ_AHEAD_BYTES = 512 * 1024;
/** A larger read would go to the thread pool even if the page cache has its bytes. */
const READ_BYTES_MAX = 64 * 1024;

export function sourcesOfTables(set: TableSet, scan: TableScan): TableEntries[] {
  const { marks, suspects } = scan;
  const runs = [...set.level0.map((table) => [table]), ...set.levels];
  const readBytesMax = Math.min(READ_BYTES_MAX, READ_AHEAD_BYTES / runs.length);
  if (marks === undefined || suspects.length > 0) {
    const readable = suspects.filter(({ content }) => damageOf(content) === undefined);
    return [
      ...runs.map((run) => new TableEntries(cursorsOf(run, scan, { readBytesMax }))),
      ...readable.map((table) => new TableEntries(cursorsOfSuspect(table, scan))),
    ];
  }
  const sources: TableEntries[] = [];
  for (const [index, run] of runs.entries()) {
    const newer = runs.slice(0, index);
    for (const readsCopies of [false, true]) {
      const options = { marks, readsCopies, readBytesMax };
      sources.push(new TableEntries(cursorsOf(run, scan, options, newer)));
    }
  }
  return sources;
}

/** Yields the tables of the run that overlap the bounds. */
export function* tablesWithin(run: Run, { from, to }: KeyBounds): Generator<LiveTable, void> {
  for (let at = firstEndingFrom(run, from); at < run.length; at++) {
    const table = run[at] as LiveTable;
    if (table.info.firstKey.compare(to) >= 0) return;
    yield table;
  }
}

/** Returns the index of the first table whose last key is not before `key`. */
function firstEndingFrom(run: Run, key: TableKey): number {
  return bisect(run.length, (at) => (run[at] as LiveTable).info.lastKey.compare(key) < 0);
}

/** Entries whose keys are also in one of the runs `newer` are returned as removals. */
function* cursorsOf(
  run: Run,
  { bounds, changedSince, fillCache, ranges, reaches }: TableScan,
  options: CursorOptions,
  newer: readonly Run[] = [],
): Generator<EntryBlocks, void> {
  for (const table of tablesWithin(run, bounds)) {
    const hasMarks = ((table.info.marks ?? ALL_MARKS) & (options.marks ?? 0)) !== 0;
    if ((options.marks !== undefined && !hasMarks) || !reaches(table)) continue;
    if (ranges !== undefined) {
      const { firstKey, lastKey } = table.info;
      if (!ranges.overlaps(spanOver(firstKey), spanOver(lastKey))) continue;
      const hasAdvanced = firstKey.compare(bounds.from) > 0 && !hasPrefix(firstKey, ranges.prefix);
      if (hasAdvanced) yield blocksOf([progressAt(firstKey)]);
    }
    const cursor = (table.content as Table).cursor(bounds.from, bounds.to, {
      ...options,
      changedSince,
      fillCache,
      ranges,
    });
    if (newer.length === 0) yield cursor;
    else
      yield {
        nextBlock: () =>
          thenOrNow(cursor.nextBlock(), (block) => block && hideReplaced(block, newer)),
      };
  }
}

function spanOver(key: TableKey): ByteSpan {
  const span = new ByteSpan();
  span.pointAt(key);
  return span;
}

function blocksOf(entries: readonly TableEntry[]): EntryBlocks {
  const blocks = [entries];
  return { nextBlock: () => blocks.pop() };
}

function* cursorsOfSuspect(suspect: LiveTable, scan: TableScan): Generator<EntryBlocks, void> {
  const withoutAbandoned = (block: readonly TableEntry[] | undefined) => {
    return block?.filter((entry) => !scan.isAbandoned(suspect, entry));
  };
  for (const cursor of cursorsOf([suspect], scan, { ignoresPrefixIndex: true })) {
    yield { nextBlock: () => thenOrNow(cursor.nextBlock(), withoutAbandoned) };
  }
}

/** Turns entries that a newer run replaces into removals, which count towards the merge's limit. */
function hideReplaced(
  entries: readonly TableEntry[],
  newer: readonly Run[],
): MaybePromise<TableEntry[]> {
  return mapInTurn(entries, (entry) => {
    const hash = hashOfTableKey(entry.key);
    const isReplaced = someInTurn(newer, (run) => hasLaterEntry(run, entry, hash));
    return thenOrNow(isReplaced, (is): TableEntry => (is ? { ...entry, kind: REMOVAL } : entry));
  });
}

/** Whether the run has a later entry of the key. A newer run may hold an older, dropped entry. */
function hasLaterEntry(
  run: Run,
  { key, sequence }: TableEntry,
  hash: number,
): MaybePromise<boolean> {
  const table = run.length === 1 ? run[0] : run[firstEndingFrom(run, key)];
  if (!table?.covers(key)) return false;
  return thenOrNow(
    (table.content as Table).get(key, hash),
    (found) => (found?.sequence ?? 0) > sequence,
  );
}
