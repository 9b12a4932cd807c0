// Regions of the key space are its halves, quarters, eighths and so on, over all (keyspace, slot)
// pairs, so any two regions are either nested or disjoint. Tables are split at region boundaries,
// so a large table covers smaller tables completely. It is merged with exactly the tables that it
// covers, and a compaction step never grows into neighbouring regions (like the shards of
// Cassandra's unified compaction strategy).
//
//   |               |               |      2 tables of a young run
//   |       |       |       |       |      4 of an older one, twice as dense
//   |   |   |   |   |   |   |   |   |      8 of the oldest
//
// A slot index numbers the slots of all keyspaces: keyspace · 2^14 + slot. Slots are hashes of
// keys, so the bytes of a table are spread evenly over its slots.

import { SLOT_COUNT } from '../../base/ids.ts';
import type { SlotRange } from '../engine.ts';
import type { TableInfo } from '../table-entry.ts';
import { TABLE_KEY_PREFIX_BYTES, type TableKey } from '../table-entry.ts';

const SLOT_BITS = 14;
/** Number of bits in a global slot index: 256 keyspaces of 2^14 slots. */
const SLOT_INDEX_BITS = 8 + SLOT_BITS;

/** A half-open range of global slot indexes: `to` is not included. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** A span whose length is a power of two, and which starts at a multiple of its length. */
export type Region = Span;

const EVERYWHERE: Region = { from: 0, to: 2 ** SLOT_INDEX_BITS };

export function slotIndexOf(key: TableKey): number {
  return (((key[0] as number) << SLOT_BITS) | key.readUInt16BE(1)) >>> 0;
}

/** Returns the smallest table key in the slot with this global index. */
export function keyAt(slotIndex: number): TableKey {
  const key = Buffer.alloc(TABLE_KEY_PREFIX_BYTES);
  key[0] = slotIndex >>> SLOT_BITS;
  key.writeUInt16BE(slotIndex & (2 ** SLOT_BITS - 1), 1);
  return key;
}

/** Returns the smallest region that contains the whole table. */
export function regionOf({ firstKey, lastKey }: TableInfo): Region {
  const first = slotIndexOf(firstKey);
  const bits = 32 - Math.clz32(first ^ slotIndexOf(lastKey));
  const from = (first >>> bits) << bits;
  return { from, to: from + 2 ** bits };
}

export function contains(outer: Span, inner: Span): boolean {
  return outer.from <= inner.from && inner.to <= outer.to;
}

export function intersects(one: Span, other: Span): boolean {
  return one.from < other.to && other.from < one.to;
}

/** Returns the estimated size of the part of the table that lies in the span. */
export function bytesWithin(table: TableInfo, { from, to }: Span): number {
  const own = spanOf(table);
  const both = intersection(own, { from, to });
  const shared = both.to - both.from;
  return shared <= 0 ? 0 : (table.bytes * shared) / (own.to - own.from);
}

/** Returns the smallest span that contains the parts of these tables within the region. */
export function spanWithin(tables: readonly TableInfo[], region: Region): Span {
  const spans = tables.map(spanOf).filter((span) => intersects(span, region));
  const from = Math.min(...spans.map((span) => span.from));
  const to = Math.max(...spans.map((span) => span.to));
  return { from: Math.max(from, region.from), to: Math.min(to, region.to) };
}

export function spanOf({ firstKey, lastKey }: Pick<TableInfo, 'firstKey' | 'lastKey'>): Span {
  return { from: slotIndexOf(firstKey), to: slotIndexOf(lastKey) + 1 };
}

export function spanOfSlots({ keyspace, fromSlot, toSlot }: SlotRange): Span {
  const first = keyspace * SLOT_COUNT;
  return { from: first + fromSlot, to: first + toSlot + 1 };
}

/** Returns the intersection of two spans. If they are disjoint, `from` is not less than `to`. */
export function intersection(one: Span, other: Span): Span {
  return { from: Math.max(one.from, other.from), to: Math.min(one.to, other.to) };
}

/** Divides a region of more than one slot. */
export function halvesOf({ from, to }: Region): Region[] {
  const middle = (from + to) / 2;
  return [
    { from, to: middle },
    { from: middle, to },
  ];
}

/**
 * Divides the tables' key range within a region into regions that each hold about `bytesTarget`
 * bytes or consist of a single slot.
 */
export function splitIntoRegions(
  tables: readonly TableInfo[],
  bytesTarget: number,
  within = EVERYWHERE,
): Region[] {
  // A region of up to 1.5 times the target size is not split, because its halves would be further
  // from the target.
  const bytesMax = 1.5 * bytesTarget;
  const splitRegion = (region: Region): Region[] => {
    const bytes = tables.reduce((sum, table) => sum + bytesWithin(table, region), 0);
    if (bytes === 0) return [];
    if (bytes <= bytesMax || region.to - region.from === 1) return [region];
    return halvesOf(region).flatMap(splitRegion);
  };
  return splitRegion(within);
}
