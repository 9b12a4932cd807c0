// Decides when to relocate large values. Value files are immutable: overwritten or removed values
// remain as garbage until the file is deleted, which is possible only when no table refers to it.
// Compactions therefore copy a file's live values into another file and update the pointers to
// them.
//
//   values-7   live ▒▒▒▒ ▒▒▒▒ live ▒▒▒▒   ──►   values-12   live live
//                                               table 4, rewritten in its place, points there
//
// Relocation is due when garbage exceeds GARBAGE_SHARE_MAX of all value files. The files with the
// smallest live fraction are then evacuated (the greedy cleaning of log-structured file systems:
// Rosenblum & Ousterhout, TOCS 1992). Every compaction whose inputs refer to these files moves
// their values. In addition, a dedicated step rewrites one table at a time, provided that moving
// the values and rewriting the tables writes less than it frees. This avoids rewriting many small
// values for the sake of a few large ones until the garbage is as large as the tables.
//
// Cost with uniform overwrites: in a queue of files whose average live fraction is u, the oldest
// file has the live fraction u', with u = (u' - 1) / ln u'. For u = 0.6, u' is 0.32, so u' / (1 -
// u'), about half a byte, is moved per byte written. For u = 0.5 the cost is a quarter of a byte,
// but the files use more space. An idle or crowded node evacuates sooner (drop-reclaimer.ts).

import { sumBytes, sumOf } from '../../../base/lists/sums.ts';
import type { TableInfo } from '../table-entry.ts';
import type { ValueMoves } from '../values/value-mover.ts';
import { sumBytesByFile } from '../values/value-pointer.ts';
import { type CompactionPlan, planRewrite, valueBytesOf } from './compaction-plan.ts';
import { DEAD_SHARES } from './reclaim-plan.ts';

/** A value file that tables refer to. */
export interface ValueFileInfo {
  readonly number: number;
  /** Total size of the file's records, including garbage. */
  readonly bytes: number;
}

export interface Relocation {
  /** Numbers of the value files to evacuate. */
  readonly files: ReadonlySet<number>;
  /** A dedicated relocation step, or undefined if the step would write more than it frees. */
  readonly plan: CompactionPlan | undefined;
}

export interface CompactionStep {
  readonly plan: CompactionPlan;
  /**
   * Numbers of the value files to evacuate. The compaction moves the values in these files that its
   * input tables refer to.
   */
  readonly filesToEvacuate: ReadonlySet<number>;
}

/** A value file from which all live values can be moved. */
export interface MovableFile extends ValueFileInfo {
  readonly liveBytes: number;
}

const GARBAGE_SHARE_MAX = DEAD_SHARES.busy;
/**
 * Maximum size of the values moved at a time, as a fraction of all data. Moved values occupy space
 * twice until the old files are deleted.
 */
const ROOM_SHARE = 1 / 8;

/**
 * Whether relocation may be due in a store without corruption. Unlike planRelocation(), this does
 * not look at each reference of a table to a value file.
 */
export function hasMuchGarbage(
  tables: readonly TableInfo[],
  files: readonly ValueFileInfo[],
  shareMax: number = GARBAGE_SHARE_MAX,
): boolean {
  const bytes = sumBytes(files);
  return bytes - valueBytesOf(tables) > shareMax * bytes;
}

/**
 * Plans a relocation of large values. Returns undefined if relocation is not due. `files` are the
 * readable value files.
 */
export function planRelocation(
  sound: readonly TableInfo[],
  suspects: readonly TableInfo[],
  files: readonly ValueFileInfo[],
): Relocation | undefined {
  const candidates = findMovableFiles(sound, suspects, files);
  const liveBytes = liveBytesOf(candidates);
  const garbageBytes = garbageBytesOf(candidates);
  if (garbageBytes <= GARBAGE_SHARE_MAX * (liveBytes + garbageBytes)) return undefined;
  const sparse = candidates.filter((file) => liveShareOf(file) < 1 - GARBAGE_SHARE_MAX);
  const filesToEvacuate = takeEmptiest(sparse, ROOM_SHARE * (liveBytes + sumBytes(sound)));
  const numbers = new Set(filesToEvacuate.map(({ number }) => number));
  const users = findUsers(sound, filesToEvacuate);
  const isWorthIt =
    garbageBytesOf(filesToEvacuate) >= liveBytesOf(filesToEvacuate) + sumBytes(users);
  const urgency = garbageBytes / liveBytes / (GARBAGE_SHARE_MAX / (1 - GARBAGE_SHARE_MAX));
  return { files: numbers, plan: isWorthIt ? planOf(users, numbers, urgency) : undefined };
}

/** Omits the files that a suspect table refers to, because suspect tables are never rewritten. */
export function findMovableFiles(
  sound: readonly TableInfo[],
  suspects: readonly TableInfo[],
  files: readonly ValueFileInfo[],
): MovableFile[] {
  const held = liveBytesIn(suspects);
  const live = liveBytesIn(sound);
  return files
    .filter(({ number }) => live.has(number) && !held.has(number))
    .map((file) => ({ ...file, liveBytes: live.get(file.number) as number }));
}

/** Returns the tables that refer to any of the files. */
export function findUsers(
  tables: readonly TableInfo[],
  files: readonly ValueFileInfo[],
): TableInfo[] {
  const numbers = new Set(files.map(({ number }) => number));
  return tables.filter(({ values }) => values.some(({ file }) => numbers.has(file)));
}

/**
 * Returns the steps that are due, best first. The remaining steps are alternatives that need less
 * space.
 */
export function stepsOf(
  plan: CompactionPlan | undefined,
  relocation: Relocation | undefined,
): CompactionStep[] {
  const nothing: ReadonlySet<number> = new Set();
  const alone = plan === undefined ? [] : [{ plan, filesToEvacuate: nothing }];
  if (relocation === undefined) return alone;
  const { files, plan: own } = relocation;
  const best = (own?.urgency ?? 0) > (plan?.urgency ?? 0) ? own : plan;
  return best === undefined ? alone : [{ plan: best, filesToEvacuate: files }, ...alone];
}

/** Describes the values that a compaction of `inputs` must move out of the evacuated `files`. */
export function movesOf(
  inputs: readonly TableInfo[],
  files: ReadonlySet<number>,
  fileBytesMax: number,
): Omit<ValueMoves, 'numbersFrom' | 'largeValueBytes'> {
  const numbersCount = 1 + Math.ceil(bytesToMove(inputs, files) / fileBytesMax);
  return { from: [...files], numbersCount, fileBytesMax };
}

/** Returns the total size of the values in `files` that the tables refer to. */
export function bytesToMove(tables: readonly TableInfo[], files: ReadonlySet<number>): number {
  let sum = 0;
  for (const { values } of tables) {
    for (const { file, bytes } of values) if (files.has(file)) sum += bytes;
  }
  return sum;
}

/**
 * Returns the files with the smallest live fraction: as many as fit in `roomBytes`, but at least
 * one.
 */
export function takeEmptiest(files: readonly MovableFile[], roomBytes: number): MovableFile[] {
  const sorted = files.toSorted((one, other) => liveShareOf(one) - liveShareOf(other));
  let room = roomBytes;
  const fit = sorted.findIndex(({ liveBytes }) => {
    room -= liveBytes;
    return room < 0;
  });
  return fit < 0 ? sorted : sorted.slice(0, Math.max(1, fit));
}

/**
 * Plans a step that rewrites one table at its current level, choosing the table that moves the most
 * value bytes per table byte.
 */
function planOf(
  users: readonly TableInfo[],
  files: ReadonlySet<number>,
  urgency: number,
): CompactionPlan {
  const { table } = users
    .map((each) => ({ table: each, gain: bytesToMove([each], files) / each.bytes }))
    .reduce((best, each) => (each.gain > best.gain ? each : best));
  return { ...planRewrite('relocation', table), urgency };
}

/** Maps each value file to the size of its values that the tables refer to. */
function liveBytesIn(tables: readonly TableInfo[]): Map<number, number> {
  const live = new Map<number, number>();
  for (const { values } of tables) sumBytesByFile(values, live);
  return live;
}

function liveShareOf({ bytes, liveBytes }: MovableFile): number {
  return liveBytes / bytes;
}

export function liveBytesOf(files: readonly MovableFile[]): number {
  return sumOf(files, ({ liveBytes }) => liveBytes);
}

function garbageBytesOf(files: readonly MovableFile[]): number {
  return sumOf(files, ({ bytes, liveBytes }) => bytes - liveBytes);
}
