// Decides which table to rewrite only because many of its bytes are dead: expired, or obsolete
// because a newer table has another entry of the key. The usual plan (compaction-plan.ts) is driven
// by the size of new data. It would wait for ever when values expire on an idle node, or when small
// tombstones replace large values.
//
//   level 0     [ a  b        e ]    masks: only read, for their keys
//   level 20    [ a  b  c  d  e ]    ──►    [ c  d ]    in the same level
//
// The step needs free space for at most one table, and writes nothing but what lives in it. It is
// due when it frees enough for what it costs, which bounds both the write amplification and the
// dead share of a table. Data that lives on is never rewritten for its age alone.
//
// A table of an earlier release has no sample, so nothing is known about its dead bytes. It is
// rewritten once, when no other step is due.

import type { TableInfo } from '../table-entry.ts';
import { type CompactionPlan, type PlanOptions, wholeBytesOf } from './compaction-plan.ts';
import { bytesWithin, spanOf } from './key-region.ts';

/** Estimated dead bytes of a table, its large values included. No byte is counted twice. */
export interface DeadBytes {
  readonly expired: number;
  /** Not expired, but replaced by an entry of a newer table. */
  readonly obsolete: number;
}

export interface TablesToReclaim {
  readonly sound: readonly TableInfo[];
  /** By table number. A table without an element has not been examined yet. */
  readonly dead: ReadonlyMap<number, DeadBytes | 'unsampled'>;
  /** Whether the node takes hardly any writes. */
  readonly isIdle: boolean;
}

/** Bytes that a step may write for each byte that it frees: it is due when 40 % are dead. */
const COST_MAX = 1.5;
/** On an idle node compaction competes with nothing, so a sixth is enough. */
const IDLE_COST_MAX = 5;
/** Reading a byte of a mask costs about a quarter of reading and writing it. */
const READ_COST = 1 / 4;
/** A step frees at least this share of a full table, because each step also writes a manifest. */
const FREED_SHARE_MIN = 1 / 64;
/** Allowance for the error of an estimate, as a share of the table. */
const ERROR_SHARE = 1 / 8;

/** The step that frees most for its cost; undefined if none is due. */
export function planReclaim(
  { sound, dead, isIdle }: TablesToReclaim,
  { tableBytesTarget }: Pick<PlanOptions, 'tableBytesTarget'>,
): CompactionPlan | undefined {
  const costMax = isIdle ? IDLE_COST_MAX : COST_MAX;
  const freedMin = Math.max(1, FREED_SHARE_MIN * tableBytesTarget);
  let best: CompactionPlan | undefined;
  const consider = (table: TableInfo, freed: number, masksOf: () => readonly TableInfo[]) => {
    const written = Math.min(table.bytes, Math.max(1, wholeBytesOf([table]) - freed));
    const urgencyAt = (cost: number) => (costMax * freed) / cost;
    // Finding the masks takes time in proportion to the number of tables.
    if (freed < freedMin || urgencyAt(written) < (best?.urgency ?? 1)) return;
    const masks = masksOf();
    const read = masks.reduce((sum, mask) => sum + bytesWithin(mask, spanOf(table)), 0);
    const urgency = urgencyAt(written + READ_COST * read);
    if (urgency < (best?.urgency ?? 1)) return;
    const neededBytes = Math.min(table.bytes, written + ERROR_SHARE * table.bytes);
    best = { ...rewriteOf(table, masks), urgency, neededBytes };
  };
  for (const table of sound) {
    const bytes = dead.get(table.number);
    if (bytes === undefined || bytes === 'unsampled') continue;
    const { expired, obsolete } = bytes;
    consider(table, expired, () => []);
    if (obsolete > 0) consider(table, expired + obsolete, () => newerOver(table, sound));
  }
  if (best !== undefined) return best;
  const unsampled = sound.find(({ number }) => dead.get(number) === 'unsampled');
  return unsampled && rewriteOf(unsampled, newerOver(unsampled, sound));
}

/** The sound tables that overlap `table` and are newer for every key that both have. */
export function newerOver(table: TableInfo, sound: readonly TableInfo[]): TableInfo[] {
  return sound.filter(({ level, sequenceMax, firstKey, lastKey }) => {
    const isNewer =
      table.level === 0 ? level === 0 && sequenceMax > table.sequenceMax : level < table.level;
    return isNewer && firstKey.compare(table.lastKey) <= 0 && lastKey.compare(table.firstKey) >= 0;
  });
}

function rewriteOf(table: TableInfo, masks: readonly TableInfo[]): CompactionPlan {
  return {
    kind: 'reclaim',
    inputs: [table],
    masks,
    outputs: [{ from: table.firstKey, level: table.level, isBottom: false }],
    numbersCount: 1,
    tableBytesMax: Number.POSITIVE_INFINITY,
    urgency: 1,
  };
}
