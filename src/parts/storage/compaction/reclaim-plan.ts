// Decides which table to rewrite solely to reclaim dead bytes: values that have expired, or that
// are obsolete because a newer table has an entry for the same key. Regular compaction
// (compaction-plan.ts) is driven by the size of new data, so it would never run when values expire
// on an idle node, or when small tombstones replace large values.
//
//   level 0     [ a  b        e ]    masks: only read, for their keys
//   level 20    [ a  b  c  d  e ]    ──►    [ c  d ]    in the same level
//
// A reclaim step needs free space for at most one table, and writes only that table's live data. A
// step is due when it frees enough bytes for its cost, which bounds both the write amplification
// and the dead fraction of a table. Live data is never rewritten merely because it is old.
//
// A table written by an earlier release has no sample, so its dead bytes cannot be estimated. Such
// a table is rewritten once, when no other step is due.

import { sumOf } from '../../../base/lists/sums.ts';
import type { TableInfo } from '../table-entry.ts';
import { TableLevels } from '../table-levels.ts';
import {
  bytesWithValuesOf,
  type CompactionPlan,
  type PlanOptions,
  planRewrite,
} from './compaction-plan.ts';
import { bytesWithin, spanOf } from './key-region.ts';

/** Estimated dead bytes of a table, its large values included. No byte is counted twice. */
export interface DeadBytes {
  /** Bytes of slots that have been dropped since the table was written (drop-plan.ts). */
  readonly dropped: number;
  readonly expired: number;
  /** Bytes that have not expired but are superseded by an entry in a newer table. */
  readonly obsolete: number;
}

export interface TablesToReclaim {
  readonly sound: readonly TableInfo[];
  /** The index of `sound`, if the caller has one. */
  readonly levels?: TableLevels;
  /**
   * Maps a table number to the table's dead bytes. Tables missing from the map have not been
   * examined yet.
   */
  readonly dead: ReadonlyMap<number, DeadBytes | 'unsampled'>;
  /** The share of dead bytes at which a table is worth rewriting; see DEAD_SHARES. */
  readonly deadShare: number;
}

/** The share of a file that may be dead. A share of 1/n writes n − 1 bytes per freed byte. */
export const DEAD_SHARES = {
  busy: 0.4,
  /** The node receives almost no writes, so compaction competes with no other work. */
  idle: 1 / 10,
  /** The disk needs the space (SpaceWatch.isCrowdedBy). */
  crowded: 1 / 20,
} as const;
/**
 * Reading a byte of a mask (a newer, overlapping table) costs about a quarter as much as reading
 * and rewriting a byte.
 */
const READ_COST = 1 / 4;
/**
 * A step must free at least this fraction of a full table, because each step also writes a
 * manifest.
 */
export const FREED_SHARE_MIN = 1 / 64;
/** Margin for estimation error, as a fraction of the table size. */
const ERROR_SHARE = 1 / 8;
/** Once a step is due, the masks of at most this many tables are searched for a better one. */
const SEARCHES_MAX = 1_000;

/** Estimates the free space for the rewrite of a table that has `freedBytes` of dead data. */
export function estimateNeededBytes(table: TableInfo, freedBytes: number): number {
  return Math.min(table.bytes, estimateWrittenBytes(table, freedBytes) + ERROR_SHARE * table.bytes);
}

function estimateWrittenBytes(table: TableInfo, freedBytes: number): number {
  return Math.min(table.bytes, Math.max(1, bytesWithValuesOf([table]) - freedBytes));
}

/** Returns the step that frees the most bytes for its cost, or undefined if no step is due. */
export function planReclaim(
  { sound, levels = TableLevels.of(sound), dead, deadShare }: TablesToReclaim,
  { tableBytesTarget }: Pick<PlanOptions, 'tableBytesTarget'>,
): CompactionPlan | undefined {
  const costMax = 1 / deadShare - 1;
  const freedMin = Math.max(1, FREED_SHARE_MIN * tableBytesTarget);
  let best: CompactionPlan | undefined;
  const consider = (table: TableInfo, freed: number, masksOf: () => readonly TableInfo[]) => {
    if (freed < freedMin) return;
    const written = estimateWrittenBytes(table, freed);
    const urgencyAt = (cost: number) => (costMax * freed) / cost;
    // Finding the masks takes a search in every level, so the step must be the best without them.
    if (urgencyAt(written) < (best?.urgency ?? 1)) return;
    const masks = masksOf();
    const span = spanOf(table);
    const read = sumOf(masks, (mask) => bytesWithin(mask, span));
    const urgency = urgencyAt(written + READ_COST * read);
    if (urgency < (best?.urgency ?? 1)) return;
    const neededBytes = estimateNeededBytes(table, freed);
    best = { ...planRewrite('reclaim', table), masks, urgency, neededBytes };
  };
  let searches = 0;
  for (const table of sound) {
    const bytes = dead.get(table.number);
    if (bytes === undefined || bytes === 'unsampled') continue;
    const { expired, obsolete } = bytes;
    consider(table, expired, () => []);
    if (obsolete === 0 || (best !== undefined && searches >= SEARCHES_MAX)) continue;
    consider(table, expired + obsolete, () => {
      searches += 1;
      return levels.newerOverlapping(table);
    });
  }
  if (best !== undefined) return best;
  const unsampled = sound.find(({ number }) => dead.get(number) === 'unsampled');
  if (unsampled === undefined) return undefined;
  return { ...planRewrite('reclaim', unsampled), masks: levels.newerOverlapping(unsampled) };
}
