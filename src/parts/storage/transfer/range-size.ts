// Estimates what the tables hold in a range of keys, from their indexes, and divides a range into
// parts of about one table.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { bytesWithValuesOf } from '../compaction/compaction-plan.ts';
import { intersection, spanOf, spanOfSlots } from '../compaction/key-region.ts';
import type { DropMap } from '../drop-map.ts';
import { boundsOf, type KeyBounds } from '../scan-merge.ts';
import type { Table } from '../sstable/table-reader.ts';
import { engineKeyOf, tableKeyOf } from '../table-entry.ts';
import { tablesWithin } from '../table-sources.ts';
import type { RangePart, RangeSize, TransferRange } from '../table-transfer.ts';
import type { LiveTable, TableSet } from '../tables/table-set.ts';

/** The tables of an engine at one moment. The caller pins them. */
export interface FlushedData {
  readonly set: TableSet;
  readonly drops: DropMap;
}

const NUL = Buffer.alloc(1);

/** The bounds include `from`, and exclude `to`. */
export function boundsOfTransfer(range: TransferRange): KeyBounds {
  const { keyspace, last, toSlot } = range;
  const bounds = boundsOf(range);
  if (last === undefined) return bounds;
  const lastKey = tableKeyOf({ keyspace, slot: toSlot, key: last });
  return { from: bounds.from, to: Buffer.concat([lastKey, NUL]) };
}

/** Returns the intact tables that may have visible entries in the range. */
export function findTablesIn({ set, drops }: FlushedData, range: TransferRange): LiveTable[] {
  const bounds = boundsOfTransfer(range);
  const runs = [...set.level0.map((table) => [table]), ...set.levels];
  return runs
    .flatMap((run) => [...tablesWithin(run, bounds)])
    .filter(({ info }) => {
      const span = intersection(spanOf(info), spanOfSlots(range));
      return drops.firstKept(span, info.sequenceMax) < span.to;
    });
}

/** Leaves out the tables whose entries are all older than the sequence `since`. */
export async function measureRange(
  data: FlushedData,
  range: TransferRange,
  since = 0,
): Promise<RangeSize> {
  const bounds = boundsOfTransfer(range);
  let entries = 0;
  let bytes = 0;
  for (const table of findTablesIn(data, range)) {
    if (table.info.sequenceMax < since) continue;
    const share = await measureShare(table, bounds);
    entries += share * table.info.entries;
    bytes += share * bytesWithValuesOf([table.info]);
  }
  return { entries: Math.round(entries), bytes: Math.round(bytes) };
}

/** Returns the share of the table's entries that lies within the bounds. */
async function measureShare({ content, info }: LiveTable, bounds: KeyBounds): Promise<number> {
  const isWithin = (key: Buffer) => key.compare(bounds.from) >= 0 && key.compare(bounds.to) < 0;
  if (isWithin(info.firstKey) && isWithin(info.lastKey)) return 1;
  const table = content as Table;
  const first = await table.findBlock(bounds.from);
  const last = await table.findBlock(bounds.to);
  if (last - first > 1) return (last - first) / ((await table.findBlock(info.lastKey)) + 1);
  // A table often spans a range in which it has nothing.
  let entries = 0;
  for (let block = first; block <= last; block++) {
    entries += (await table.readBlock(block)).filter(({ key }) => isWithin(key)).length;
  }
  return entries / info.entries;
}

/**
 * Returns the longest beginning of the range that is within `sizeMax`, and ends where compactions
 * end their tables (compaction/key-region.ts). A large slot is divided where one of its tables
 * ends. A part is larger than `sizeMax` if there is no such place.
 */
export async function findFirstPart(
  data: FlushedData,
  range: TransferRange,
  sizeMax: RangeSize,
): Promise<RangePart> {
  const ends = [range, ...listRegionEnds(range), ...listTableEnds(data, range)];
  const measureUpTo = async (index: number): Promise<RangePart> => {
    const { toSlot, last } = ends[index] as RangeEnd;
    const part = { ...range, toSlot, last };
    return { range: part, ...(await measureRange(data, part)) };
  };
  let low = 0;
  for (let high = ends.length - 1; low < high; ) {
    const middle = (low + high) >>> 1;
    const { bytes, entries } = await measureUpTo(middle);
    if (bytes <= sizeMax.bytes && entries <= sizeMax.entries) high = middle;
    else low = middle + 1;
  }
  return await measureUpTo(low);
}

type RangeEnd = Pick<TransferRange, 'toSlot' | 'last'>;

/** Returns the ends of the regions around the first slot that lie before the range's end. */
function listRegionEnds({ fromSlot, toSlot }: TransferRange): RangeEnd[] {
  const ends = new Set<number>();
  for (let slots = SLOT_COUNT; slots >= 1; slots /= 2) ends.add(fromSlot | (slots - 1));
  return [...ends].filter((end) => end < toSlot).map((end) => ({ toSlot: end as Slot }));
}

/** Returns the last keys of the tables that end in the first slot, in descending order. */
function listTableEnds(data: FlushedData, range: TransferRange): RangeEnd[] {
  const last = range.fromSlot === range.toSlot ? range.last : undefined;
  const firstSlot = { ...range, toSlot: range.fromSlot, last };
  const { to } = boundsOfTransfer(firstSlot);
  return findTablesIn(data, firstSlot)
    .map(({ info }) => info.lastKey)
    .filter((key) => key.compare(to) < 0)
    .sort((one, other) => other.compare(one))
    .map((key) => ({ toSlot: range.fromSlot, last: engineKeyOf(key).key }));
}
