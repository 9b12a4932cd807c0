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

/**
 * Returns a line for each dead node that blocks the migration, with what an operator can do.
 * `sinceOf` returns a node's downtime, as ` for 14min`.
 */
export function formatBlockingNodes(
  { slotsWaiting, waitsFor }: MigrationProgress,
  sinceOf: (name: string) => string = () => '',
): string[] {
  return waitsFor.map((name) => {
    const remedies = `start it, replace it, or kvorum leave ${machineOf(name)} --lost`;
    return `  ${slotsWaiting} slots wait for ${name}, down${sinceOf(name)}: ${remedies}`;
  });
}
