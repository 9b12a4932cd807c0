// Formats the progress of a slot migration and the nodes that block it, for `kvorum status` and
// `kvorum leave --wait`.

import { machineOf } from '../../base/process-names.ts';
import { formatByteSize } from '../../base/size-text.ts';
import type { MigrationProgress } from '../../node/store.ts';

/** Formats the progress as `2048 of 8190 slots moved, 34 MB left, 12 s left`. */
export function formatMigration({
  slotsTotal,
  slotsLeft,
  bytesLeft,
  leftMs,
}: MigrationProgress): string {
  const bytes = bytesLeft ? [`${formatByteSize(bytesLeft)} left`] : [];
  const time = leftMs === undefined ? [] : [`${formatDurationMs(leftMs)} left`];
  return [`${slotsTotal - slotsLeft} of ${slotsTotal} slots moved`, ...bytes, ...time].join(', ');
}

/** Formats a duration as `12 s` or `5 min`. */
export function formatDurationMs(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}

interface BlockingNodes {
  /** Returns a node's downtime, as ` for 14min`. */
  readonly sinceOf?: (name: string) => string;
  /** Whether the queried node cannot tell that a node is down. */
  readonly mayBeRunning?: (name: string) => boolean;
}

/** Returns a line for each node that blocks the migration, with what an operator can do. */
export function formatBlockingNodes(
  { slotsWaiting, waitsFor }: MigrationProgress,
  { sinceOf = () => '', mayBeRunning }: BlockingNodes = {},
): string[] {
  return waitsFor.map((name) => {
    if (mayBeRunning?.(name)) {
      return `  ${slotsWaiting} slots wait for ${name}, unreachable: run kvorum status there`;
    }
    const remedies = `start it, replace it, or kvorum leave ${machineOf(name)} --lost`;
    return `  ${slotsWaiting} slots wait for ${name}, down${sinceOf(name)}: ${remedies}`;
  });
}
