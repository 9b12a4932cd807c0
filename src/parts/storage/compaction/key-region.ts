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

import { SLOT_COUNT } from '../../../base/ids.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import type { SlotRange } from '../engine.ts';
import {
  SLOT_BITS,
  slotIndexOf,
  TABLE_KEY_PREFIX_BYTES,
  type TableInfo,
  type TableKey,
} from '../table-entry.ts';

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
  const ownFrom = slotIndexOf(table.firstKey);
  const ownTo = slotIndexOf(table.lastKey) + 1;
  const shared = Math.min(ownTo, to) - Math.max(ownFrom, from);
  return shared <= 0 ? 0 : (table.bytes * shared) / (ownTo - ownFrom);
}

/**
 * Returns, for each region, the smallest span that contains the parts of the tables within it. The
 * regions are disjoint and in ascending order.
 */
export function spansWithin(tables: readonly TableInfo[], regions: readonly Region[]): Span[] {
  const spans = regions.map(({ from, to }) => ({ from: to, to: from }));
  for (const table of tables) {
    const own = spanOf(table);
    const { first, end } = indexesOverlapping(regions, own);
    for (let at = first; at < end; at++) {
      const part = intersection(own, regions[at] as Region);
      const span = spans[at] as (typeof spans)[number];
      span.from = Math.min(span.from, part.from);
      span.to = Math.max(span.to, part.to);
    }
  }
  return spans;
}

/** Finds the regions that overlap the span. They are disjoint and in ascending order. */
export function indexesOverlapping(
  regions: readonly Region[],
  { from, to }: Span,
): { readonly first: number; readonly end: number } {
  return {
    first: bisect(regions.length, (at) => (regions[at] as Region).to <= from),
    end: bisect(regions.length, (at) => (regions[at] as Region).from < to),
  };
}

/** Returns the regions of the tables, each once. */
export function distinctRegionsOf(tables: readonly TableInfo[]): Region[] {
  // Regions are nested or disjoint, so no two of them have the same middle.
  const byMiddle = new Map<number, Region>();
  for (const table of tables) {
    const region = regionOf(table);
    byMiddle.set(region.from + region.to, region);
  }
  return [...byMiddle.values()];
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
  const regions: Region[] = [];
  // Each half looks only at the tables that reach its parent, so a table is visited once for each
  // region that it overlaps.
  const splitRegion = (region: Region, candidates: readonly Extent[]): void => {
    let bytes = 0;
    for (const extent of candidates) {
      const shared = Math.min(extent.to, region.to) - Math.max(extent.from, region.from);
      if (shared > 0) bytes += (extent.bytes * shared) / (extent.to - extent.from);
    }
    if (bytes === 0) return;
    if (bytes <= bytesMax || region.to - region.from === 1) {
      regions.push(region);
      return;
    }
    const reaching = candidates.filter((extent) => intersects(extent, region));
    for (const half of halvesOf(region)) splitRegion(half, reaching);
  };
  splitRegion(within, tables.map(extentOf));
  return regions;
}

interface Extent extends Span {
  readonly bytes: number;
}

function extentOf(table: TableInfo): Extent {
  const { from, to } = spanOf(table);
  return { from, to, bytes: table.bytes };
}
