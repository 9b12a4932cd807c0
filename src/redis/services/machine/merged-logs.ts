// Merges the slow logs, the ACL logs and the latency samples of the processes of a machine into the
// logs that a single server would have. The processes share a wall clock.

import { sum } from '../../../base/lists/sums.ts';
import {
  ACCESS_LOG_ENTRIES_MAX,
  type AccessLogEntry,
  GROUPING_MS,
  isSameDenial,
} from '../../auth/access-log.ts';
import { type LatencyEvent, SAMPLES_MAX } from '../../diagnostics/latency-monitor.ts';
import type { SlowCommand, SlowLog } from '../../diagnostics/slow-log.ts';
import { combineByKey } from './process-figures.ts';

/** A page must fit into a frame. This is room for about 2,000 entries of the largest size. */
const PAGE_BYTES_MAX = 16 * 1024 * 1024;

interface SlowLogPage {
  /** The number of commands that the process has ever logged. */
  readonly total: number;
  /** The newest entries, with their words in base64. */
  readonly entries: readonly (Omit<SlowCommand, 'words'> & { readonly words: string[] })[];
}

export function readSlowLogPage(log: SlowLog, count: number): SlowLogPage {
  const entries = log.latest(count).map((entry) => {
    return { ...entry, words: entry.words.map((word) => word.toString('base64')) };
  });
  let bytes = 0;
  const fitting = entries.filter((entry) => {
    bytes += JSON.stringify(entry).length;
    return bytes <= PAGE_BYTES_MAX;
  });
  return { total: log.total, entries: fitting };
}

/**
 * Returns the newest entries. An id is the rank of its entry among all entries ever logged, so ids
 * are consecutive and stable, which tools rely on to find new entries.
 */
export function mergeSlowLogs(pages: readonly SlowLogPage[], count: number): SlowCommand[] {
  const total = sum(pages.map((page) => page.total));
  const entries = pages.flatMap((page) => page.entries);
  // A single log keeps its order even if the clock was set back.
  if (pages.length > 1) entries.sort((a, b) => b.atUs - a.atUs);
  return entries.slice(0, count).map((entry, index) => ({
    ...entry,
    id: total - 1 - index,
    words: entry.words.map((word) => Buffer.from(word, 'base64')),
  }));
}

/** Returns the entries, newest first. Repetitions on different processes become one entry. */
export function mergeAccessLogs(logs: readonly (readonly AccessLogEntry[])[]): AccessLogEntry[] {
  if (logs.length === 1) return logs.flat();
  const entries = logs.flatMap((log, index) => {
    return log.map((entry) => ({ ...entry, id: entry.id * logs.length + index }));
  });
  const merged: AccessLogEntry[] = [];
  for (const entry of entries.sort((a, b) => b.updatedAtMs - a.updatedAtMs)) {
    const index = merged.findIndex((each) => {
      return isSameDenial(each, entry) && each.createdAtMs - entry.updatedAtMs < GROUPING_MS;
    });
    const later = merged[index];
    if (later !== undefined) {
      const { id, createdAtMs } = entry.createdAtMs <= later.createdAtMs ? entry : later;
      merged[index] = { ...later, id, createdAtMs, count: later.count + entry.count };
    } else if (merged.length < ACCESS_LOG_ENTRIES_MAX) merged.push(entry);
  }
  return merged;
}

export function mergeLatencyEvents(
  lists: readonly (readonly [name: string, event: LatencyEvent][])[],
): Map<string, LatencyEvent> {
  return new Map(combineByKey(lists, mergeSamples));
}

function mergeSamples(events: readonly LatencyEvent[]): LatencyEvent {
  const lists = events.map(({ samples }) => {
    return samples.map(({ atSeconds, tookMs }) => [atSeconds, tookMs] as const);
  });
  const samples = combineByKey(lists, (times) => Math.max(...times))
    .map(([atSeconds, tookMs]) => ({ atSeconds, tookMs }))
    .sort((a, b) => a.atSeconds - b.atSeconds);
  const maximumMs = Math.max(...events.map((event) => event.maximumMs));
  return { samples: samples.slice(-SAMPLES_MAX), maximumMs };
}
