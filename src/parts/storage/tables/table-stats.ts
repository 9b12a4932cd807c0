// The figures of a table set, for the statistics and the memory budget of the engine.

import type { EngineStats } from '../engine.ts';
import type { TableSet } from './table-set.ts';

export function tableStats(
  set: TableSet,
): Pick<EngineStats, 'tablesPerLevel' | 'tableBytes' | 'liveBytes' | 'tableMemoryBytes'> {
  const tablesPerLevel: number[] = [];
  const bytesPerLevel: number[] = [];
  for (const { info } of set.all) {
    for (let level = tablesPerLevel.length; level <= info.level; level++) {
      tablesPerLevel.push(0);
      bytesPerLevel.push(0);
    }
    tablesPerLevel[info.level] = (tablesPerLevel[info.level] as number) + 1;
    bytesPerLevel[info.level] = (bytesPerLevel[info.level] as number) + info.bytes;
  }
  // The last level holds each key once, and usually it holds most keys.
  const liveBytes = Math.max(0, ...bytesPerLevel);
  return { tablesPerLevel, tableBytes: set.bytes, liveBytes, tableMemoryBytes: tableMemoryOf(set) };
}

export function tableMemoryOf(set: TableSet): number {
  let bytes = 0;
  for (const { content } of set.all) if (!(content instanceof Error)) bytes += content.memoryBytes;
  return bytes;
}

/** Returns the estimated size of the filters and indexes that lookups need in the cache. */
export function metadataBytesOf({ levels, sound }: TableSet): number {
  const oldestLevel = levels.at(-1)?.[0]?.info.level;
  let bytes = 0;
  for (const { content, info } of sound) {
    if (!(content instanceof Error)) bytes += content.metadataBytes(info.level === oldestLevel);
  }
  return bytes;
}
