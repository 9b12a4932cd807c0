// Normally a compaction omits a removal as soon as no older entry of its key is left. But a reader
// of changes (ScanLimits.changedSince) learns only from the removal that a key is gone. So the
// owner of the engine may have removals retained in the last level, and release them later.

import type { RemovalRetention } from '../engine.ts';
import type { EntrySpan } from '../entry-span.ts';
import type { TableInfo } from '../table-entry.ts';
import { type CompactionPlan, planRewrite, type TablesToPlan } from './compaction-plan.ts';
import { intersects, spanOf } from './key-region.ts';

/** A table with fewer removals than this share of its entries waits for its next merge. */
const RELEASED_SHARE_MIN = 1 / 4;

export function isRetained(retention: RemovalRetention, { key, sequence }: EntrySpan): boolean {
  return sequence > (retention[key[0] as number] ?? Number.POSITIVE_INFINITY);
}

/** Plans the rewrite of a table of the last level that has many removals, none of them retained. */
export function planRelease(
  { sound, suspects }: Pick<TablesToPlan, 'sound' | 'suspects'>,
  retention: RemovalRetention,
  lastLevel: number,
): CompactionPlan | undefined {
  const table = sound.find((each) => {
    if (each.level !== lastLevel || each.removals < RELEASED_SHARE_MIN * each.entries) return false;
    if (mayHaveRetained(each, retention)) return false;
    return !suspects.some((suspect) => intersects(spanOf(suspect), spanOf(each)));
  });
  if (table === undefined) return undefined;
  const outputs = [{ from: table.firstKey, level: lastLevel, isBottom: true }];
  return { ...planRewrite('reclaim', table), outputs };
}

function mayHaveRetained(table: TableInfo, retention: RemovalRetention): boolean {
  for (let keyspace = table.firstKey[0]!; keyspace <= table.lastKey[0]!; keyspace++) {
    if (table.sequenceMax > (retention[keyspace] ?? Number.POSITIVE_INFINITY)) return true;
  }
  return false;
}
