// Estimates what the tables hold in a range of keys, and divides a range into parts of about one
// table.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { bytesWithValuesOf } from '../compaction/compaction-plan.ts';
import { intersection, spanOf, spanOfSlots } from '../compaction/key-region.ts';
import type { DeadBytes } from '../compaction/reclaim-plan.ts';
import { type DropMap, NO_DROPS } from '../drop-map.ts';
import { boundsOf, type KeyBounds } from '../scan-merge.ts';
import { engineKeyOf, type TableInfo, tableKeyOf } from '../table-entry.ts';
import { tablesWithin } from '../table-sources.ts';
import type { RangePart, RangeSize, TransferRange } from '../table-transfer.ts';
import type { LiveTable, TableSet } from '../tables/table-set.ts';
import { measureTable } from './table-share.ts';

/** The tables of an engine at one moment. The caller pins them. */
export interface FlushedData {
  readonly set: TableSet;
  readonly drops: DropMap;
  /** The estimates by table number. */
  readonly dead: ReadonlyMap<number, DeadBytes | 'unsampled'>;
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
export function findTablesIn(
  { set, drops }: Pick<FlushedData, 'set' | 'drops'>,
  range: TransferRange,
): LiveTable[] {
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
    const { info } = table;
    if (info.sequenceMax < since) continue;
    const lastDrop = data.drops.findLastIn(intersection(spanOf(info), spanOfSlots(range)));
    const drops = lastDrop > info.droppedUpTo ? data.drops : NO_DROPS;
    const size = await measureTable(table, bounds, drops);
    entries += size.entries;
    bytes += size.bytes * liveShareOf(info, data);
  }
  return { entries: Math.round(entries), bytes: Math.round(bytes) };
}

function liveShareOf(table: TableInfo, { dead }: FlushedData): number {
  const estimate = dead.get(table.number);
  if (estimate === undefined || estimate === 'unsampled') return 1;
  return Math.max(0, 1 - (estimate.expired + estimate.obsolete) / bytesWithValuesOf([table]));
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
  for (let high = ends.length - 1; low < high;) {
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
