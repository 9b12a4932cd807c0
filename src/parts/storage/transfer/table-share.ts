// Estimates the entries and bytes that one table has between two keys, its large values included.
//
// Blocks have about the same size, so the index is enough for a table without large values. But a
// pointer may stand for a kilobyte or for many megabytes. Pointers are therefore read: in all
// blocks of a short range, and in evenly spaced blocks of a long range. That could miss a few
// values that make up much of the table, but the table's sample (sstable/table-sample.ts) has them.

import { sum } from '../../../base/lists/sums.ts';
import { bytesWithValuesOf } from '../compaction/compaction-plan.ts';
import type { DropMap } from '../drop-map.ts';
import type { KeyBounds } from '../scan-merge.ts';
import type { Table } from '../sstable/table-reader.ts';
import { decodeSample } from '../sstable/table-sample.ts';
import { hasEarlierFormat, POINTER, type TableKey } from '../table-entry.ts';
import type { RangeSize } from '../table-transfer.ts';
import type { LiveTable } from '../tables/table-set.ts';
import { decodePointer, recordBytesOf } from '../values/value-pointer.ts';

/** The number of blocks that are read between the first and the last block of a range. */
const INNER_BLOCKS_MAX = 8;
/** The sample is wrong by up to 1/64 of the table, so it is not used for smaller ranges. */
const SAMPLED_SHARE_MIN = 1 / 16;

/** Leaves out the entries that `drops` hide. Rejects like Table.get(). */
export async function measureTable(
  { content, info }: LiveTable,
  bounds: KeyBounds,
  drops: DropMap,
): Promise<RangeSize> {
  const table = content as Table;
  const isWithin = (key: TableKey) => key.compare(bounds.from) >= 0 && key.compare(bounds.to) < 0;
  const allBytes = bytesWithValuesOf([info]);
  if (drops.isEmpty && isWithin(info.firstKey) && isWithin(info.lastKey)) {
    return { entries: info.entries, bytes: allBytes };
  }
  const first = await table.findBlock(bounds.from);
  const last = await table.findBlock(bounds.to);
  const blocks = (await table.findBlock(info.lastKey)) + 1;
  const isRead = last - first - 1 <= INNER_BLOCKS_MAX;
  if (!isRead && drops.isEmpty && info.values.length === 0) {
    const share = (last - first) / blocks;
    return { entries: share * info.entries, bytes: share * info.bytes };
  }
  let entries = 0;
  let bytes = 0;
  for (const { block, weight } of chooseBlocks(first, last)) {
    const all = await table.readBlock(block);
    const kept = all.filter(({ key, sequence }) => isWithin(key) && !drops.hides(key, sequence));
    const pointers = kept.filter(({ kind }) => kind === POINTER);
    const valueBytes = sum(pointers.map(({ value }) => recordBytesOf(decodePointer(value))));
    entries += weight * kept.length;
    bytes += weight * (valueBytes + (kept.length / all.length) * (info.bytes / blocks));
  }
  if (isRead || hasEarlierFormat(info)) return { entries, bytes: Math.min(bytes, allBytes) };
  const points = decodeSample(await table.readSample()).filter(({ key }) => {
    return isWithin(key) && !drops.hides(key, info.sequenceMax);
  });
  const sampled = sum(points.map((point) => point.bytes));
  const isLarge = Math.max(sampled, bytes) >= SAMPLED_SHARE_MIN * allBytes;
  return { entries, bytes: isLarge ? sampled : bytes };
}

/** Returns the blocks to read, each with the number of blocks for which it stands. */
function chooseBlocks(first: number, last: number): { block: number; weight: number }[] {
  const innerBlocks = Math.max(0, last - first - 1);
  const count = Math.min(innerBlocks, INNER_BLOCKS_MAX);
  const weight = innerBlocks / count;
  const inner = Array.from({ length: count }, (_, index) => {
    return { block: first + 1 + Math.floor((index + 0.5) * weight), weight };
  });
  return [...[...new Set([first, last])].map((block) => ({ block, weight: 1 })), ...inner];
}
