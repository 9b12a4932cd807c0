// Decides when to move large values. A value file is never changed: values that are overwritten or
// removed become garbage in it until the file is deleted, which is possible when no table refers to
// it. So compactions copy its live values into another file and update the pointers to them.
//
//   values-7   live ▒▒▒▒ ▒▒▒▒ live ▒▒▒▒   ──►   values-12   live live
//                                               table 4, rewritten in its place, points there
//
// Relocation is due when more than GARBAGE_SHARE_MAX of all value files is garbage. Then the files
// with the smallest live share are given up (the greedy cleaning of log-structured file systems:
// Rosenblum & Ousterhout, TOCS 1992). Every compaction whose inputs refer to these files moves the
// values. In addition, a step of its own rewrites one table at a time, if moving the values and
// rewriting the tables writes less than it frees: many small values are not rewritten for a few
// large ones before the garbage is as large as the tables.
//
// The cost, if values are overwritten uniformly: in a queue of files whose average live share is u,
// the oldest file has the live share u', with u = (u' - 1) / ln u'. For u = 0.6, u' is 0.32, and u'
// / (1 - u'), about half a byte, is moved for each byte written. For u = 0.5 it is a quarter of a
// byte, but the files take more space.

import type { TableInfo, ValueUse } from '../table-entry.ts';
import type { ValueMoves } from '../values/value-mover.ts';
import { bytesOfUses, liveBytesByFile } from '../values/value-pointer.ts';
import { bytesOf, type CompactionPlan } from './compaction-plan.ts';

/** A value file that tables refer to. */
export interface ValueFileInfo {
  readonly number: number;
  /** Size of all its records, garbage included. */
  readonly bytes: number;
}

export interface Relocation {
  /** Numbers of the value files that are given up. */
  readonly files: ReadonlySet<number>;
  /** A step only for relocation; undefined if it would write more than it frees. */
  readonly plan: CompactionPlan | undefined;
}

export interface CompactionStep {
  readonly plan: CompactionPlan;
  /**
   * Numbers of the value files that are given up. The compaction moves those of their values to
   * which the inputs refer.
   */
  readonly givenUp: ReadonlySet<number>;
}

interface Candidate extends ValueFileInfo {
  readonly liveBytes: number;
}

const GARBAGE_SHARE_MAX = 0.4;
/**
 * Limit of the values that are moved at a time, as a share of all data: they take space twice until
 * the old files are deleted.
 */
const ROOM_SHARE = 1 / 8;

/**
 * Returns undefined if relocation is not due. `files` are the readable value files. Files to which
 * a suspect refers are kept, because a suspect is never rewritten.
 */
export function planRelocation(
  sound: readonly TableInfo[],
  suspects: readonly TableInfo[],
  files: readonly ValueFileInfo[],
): Relocation | undefined {
  const held = liveBytesByFile(usesOf(suspects));
  const live = liveBytesByFile(usesOf(sound));
  const candidates = files
    .filter(({ number }) => live.has(number) && !held.has(number))
    .map((file) => ({ ...file, liveBytes: live.get(file.number) as number }));
  const liveBytes = liveBytesOf(candidates);
  const garbageBytes = garbageBytesOf(candidates);
  if (garbageBytes <= GARBAGE_SHARE_MAX * (liveBytes + garbageBytes)) return undefined;
  const givenUp = smallestLiveShare(candidates, ROOM_SHARE * (liveBytes + bytesOf(sound)));
  const numbers = new Set(givenUp.map(({ number }) => number));
  const users = sound.filter((table) => bytesToMove([table], numbers) > 0);
  const isWorthIt = garbageBytesOf(givenUp) >= liveBytesOf(givenUp) + bytesOf(users);
  const urgency = garbageBytes / liveBytes / (GARBAGE_SHARE_MAX / (1 - GARBAGE_SHARE_MAX));
  return { files: numbers, plan: isWorthIt ? planOf(users, numbers, urgency) : undefined };
}

/** The steps that are due, the best one first; the others need less space. */
export function stepsOf(
  plan: CompactionPlan | undefined,
  relocation: Relocation | undefined,
): CompactionStep[] {
  const nothing: ReadonlySet<number> = new Set();
  const alone = plan === undefined ? [] : [{ plan, givenUp: nothing }];
  if (relocation === undefined) return alone;
  const { files, plan: own } = relocation;
  const best = (own?.urgency ?? 0) > (plan?.urgency ?? 0) ? own : plan;
  return best === undefined ? alone : [{ plan: best, givenUp: files }, ...alone];
}

/** The values that a compaction of `inputs` has to move out of `files`, which are given up. */
export function movesOf(
  inputs: readonly TableInfo[],
  files: ReadonlySet<number>,
  fileBytesMax: number,
): Omit<ValueMoves, 'numbersFrom' | 'largeValueBytes'> {
  const numbersCount = 1 + Math.ceil(bytesToMove(inputs, files) / fileBytesMax);
  return { from: [...files], numbersCount, fileBytesMax };
}

/** Size of the values in `files` to which the tables refer. */
export function bytesToMove(tables: readonly TableInfo[], files: ReadonlySet<number>): number {
  return bytesOfUses(usesOf(tables).filter(({ file }) => files.has(file)));
}

/** The files with the smallest live share: as many as `roomBytes` allows, but at least one. */
function smallestLiveShare(candidates: readonly Candidate[], roomBytes: number): Candidate[] {
  const share = ({ bytes, liveBytes }: Candidate) => liveBytes / bytes;
  const sorted = candidates
    .filter((file) => share(file) < 1 - GARBAGE_SHARE_MAX)
    .sort((one, other) => share(one) - share(other));
  let room = roomBytes;
  const fit = sorted.findIndex(({ liveBytes }) => {
    room -= liveBytes;
    return room < 0;
  });
  return fit < 0 ? sorted : sorted.slice(0, Math.max(1, fit));
}

/**
 * A step that rewrites one table at its level: the one that moves the most bytes of values per byte
 * of its own.
 */
function planOf(
  users: readonly TableInfo[],
  files: ReadonlySet<number>,
  urgency: number,
): CompactionPlan {
  const gain = (table: TableInfo) => bytesToMove([table], files) / table.bytes;
  const table = users.reduce((best, each) => (gain(each) > gain(best) ? each : best));
  return {
    kind: 'relocation',
    inputs: [table],
    outputs: [{ from: table.firstKey, level: table.level, isBottom: false }],
    numbersCount: 1,
    tableBytesMax: Number.POSITIVE_INFINITY,
    urgency,
  };
}

function usesOf(tables: readonly TableInfo[]): ValueUse[] {
  return tables.flatMap(({ values }) => values);
}

function liveBytesOf(files: readonly Candidate[]): number {
  return files.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
}

function garbageBytesOf(files: readonly Candidate[]): number {
  return files.reduce((sum, { bytes, liveBytes }) => sum + bytes - liveBytes, 0);
}
