// Decides what to rewrite so that dropped slots stop taking disk space. A table whose slots are all
// dropped is simply deleted (compactor.ts). The other files are freed in two phases:
//
//   1 Each table with dropped entries is rewritten in its level. The manifest records how many
//     bytes of each value file these entries referred to.
//   2 The value files with dropped bytes are evacuated in batches (relocation.ts). A file has
//     values of all slots, so a batch rewrites every table that refers to it.
//
// Overwrites make a file cheaper to clean the longer it waits, but a drop does not. So these steps
// are due at a far smaller share of dead bytes than those of reclaim-plan.ts and relocation.ts.

import { sumBytes, sumOf } from '../../../base/lists/sums.ts';
import type { DropMap } from '../drop-map.ts';
import type { TableInfo } from '../table-entry.ts';
import type { TableInfos } from '../tables/table-set.ts';
import { type CompactionPlan, planRewrite } from './compaction-plan.ts';
import { spanOf } from './key-region.ts';
import { type DeadBytes, estimateNeededBytes } from './reclaim-plan.ts';
import {
  type CompactionStep,
  findUsers,
  liveBytesOf,
  type MovableFile,
  takeEmptiest,
  type ValueFileInfo,
} from './relocation.ts';

/**
 * A batch moves this many bytes of values for each byte of the tables that it rewrites, if there is
 * room. A larger batch would save little, and its values occupy space twice until it ends.
 */
const MOVED_PER_TABLE_BYTE = 4;

export interface DropLimits {
  /** The free space that a step or a batch may use. */
  readonly roomBytes: number;
  /** A file is rewritten if at least this share of it is dropped. */
  readonly shareMin: number;
}

export interface TablesWithDrops extends TableInfos {
  readonly dead: ReadonlyMap<number, DeadBytes | 'unsampled'>;
  /** The drops that a compaction may apply. */
  readonly drops: DropMap;
}

/** Plans the rewrite that frees the most for its cost, and needs at most `roomBytes`. */
export function planDroppedTable(
  { sound, levels, dead, drops }: TablesWithDrops,
  { roomBytes, shareMin }: DropLimits,
): CompactionPlan | undefined {
  let best: { table: TableInfo; bytes: DeadBytes; neededBytes: number } | undefined;
  let bestShare = shareMin;
  for (const table of sound) {
    const bytes = dead.get(table.number);
    if (bytes === undefined || bytes === 'unsampled') continue;
    const share = bytes.dropped / table.bytes;
    if (share < bestShare || drops.findLastIn(spanOf(table)) <= table.droppedUpTo) continue;
    const neededBytes = estimateNeededBytes(table, bytes.dropped);
    if (neededBytes > roomBytes) continue;
    best = { table, bytes, neededBytes };
    bestShare = share;
  }
  if (best === undefined) return undefined;
  const { table, bytes, neededBytes } = best;
  const masks = bytes.obsolete > 0 ? levels.newerOverlapping(table) : [];
  return { ...planRewrite('dropped', table), masks, neededBytes };
}

export interface FilesWithDrops {
  readonly sound: readonly TableInfo[];
  readonly files: readonly ValueFileInfo[];
  /** Maps the number of a value file to its dropped bytes. */
  readonly droppedBytes: ReadonlyMap<number, number> | undefined;
}

/**
 * Returns the value files that are worth evacuating. A few large values do not justify the rewrite
 * of many small values.
 */
export function findDroppedFiles(
  { sound, files, droppedBytes }: FilesWithDrops,
  { shareMin }: DropLimits,
): ValueFileInfo[] {
  const droppedOf = ({ number }: ValueFileInfo) => droppedBytes?.get(number) ?? 0;
  const due = files.filter((file) => droppedOf(file) >= shareMin * file.bytes);
  const freedBytes = sumOf(due, (file) => droppedOf(file));
  const tableBytes = sumBytes(sound.filter(({ values }) => values.length > 0));
  return freedBytes >= shareMin * tableBytes ? due : [];
}

/** Chooses the files to evacuate next. Returns none if `roomBytes` is too small for any file. */
export function chooseBatch(
  sound: readonly TableInfo[],
  files: readonly MovableFile[],
  roomBytes: number,
): MovableFile[] {
  const users = findUsers(sound, files);
  const preferredBytes = MOVED_PER_TABLE_BYTE * sumBytes(users);
  const valueRoomBytes = roomBytes - findLargestBytes(users);
  const fitting = files.filter(({ liveBytes }) => liveBytes <= valueRoomBytes);
  // At least half of the room is left to the tables and to other compactions.
  return takeEmptiest(fitting, Math.min(preferredBytes, valueRoomBytes, roomBytes / 2));
}

/** Returns the free space with which every step of the batch fits. */
export function estimateBatchBytes(
  sound: readonly TableInfo[],
  batch: readonly MovableFile[],
): number {
  return liveBytesOf(batch) + findLargestBytes(findUsers(sound, batch));
}

function findLargestBytes(tables: readonly TableInfo[]): number {
  return tables.reduce((most, { bytes }) => Math.max(most, bytes), 0);
}

/**
 * Plans a step that moves the values of one table out of the batch. It moves at most
 * `movedBytesMax`, unless the table has more than that in a single file.
 */
export function planEvacuation(
  sound: readonly TableInfo[],
  batch: readonly MovableFile[],
  movedBytesMax: number,
): CompactionStep | undefined {
  const [table] = findUsers(sound, batch);
  if (table === undefined) return undefined;
  const numbers = new Set(batch.map(({ number }) => number));
  const filesToEvacuate = new Set<number>();
  let movedBytes = 0;
  for (const { file, bytes } of table.values.filter(({ file }) => numbers.has(file))) {
    movedBytes += bytes;
    if (movedBytes > movedBytesMax && filesToEvacuate.size > 0) break;
    filesToEvacuate.add(file);
  }
  return { plan: planRewrite('dropped', table), filesToEvacuate };
}
