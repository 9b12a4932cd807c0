// Formats the progress of a slot migration and the nodes that block it, for `kvorum status` and
// `kvorum leave --wait`.

import { machineOf } from '../../../base/process-names.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type {
  MigrationProgress,
  TransferProgress,
} from '../../../cluster/node/control/members/move-progress.ts';

/** Formats the progress as `2048 of 8190 slots moved, 1.2 GB copied, 3.4 GB left, …`. */
export function formatMigration(moves: MigrationProgress): string {
  const { slotsTotal, slotsLeft } = moves;
  const slots = `${slotsTotal - slotsLeft} of ${slotsTotal} slots moved`;
  return [slots, ...listTransferFigures(moves)].join(', ');
}

/** Returns those of `1.2 GB copied`, `3.4 GB left`, `96 MB/s` and `36 s left` that are known. */
export function listTransferFigures(progress: TransferProgress): string[] {
  const { bytesDone, bytesLeft, bytesPerSecond, leftMs } = progress;
  return [
    ...(bytesDone ? [`${formatByteSize(bytesDone)} copied`] : []),
    ...(bytesLeft ? [`${formatByteSize(bytesLeft)} left`] : []),
    ...(bytesPerSecond ? [`${formatByteSize(bytesPerSecond)}/s`] : []),
    ...(leftMs === undefined ? [] : [`${formatDurationMs(leftMs)} left`]),
  ];
}

/** Formats a duration as `12 s`, `5 min` or `2.8 h`. */
export function formatDurationMs(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7_200 ? `${Math.ceil(seconds / 60)} min` : `${(seconds / 3_600).toFixed(1)} h`;
}

interface BlockingNodes {
  /** Returns a node's downtime, as ` for 14min`. */
  readonly sinceOf?: (name: string) => string;
  /** Whether the queried node cannot tell that a node is down. */
  readonly mayBeRunning?: (name: string) => boolean;
  /** Whether other lines say what to do about a node that is down. */
  readonly hasAdvice?: boolean;
}

/** Returns a line for each node that blocks the migration, with what an operator can do. */
export function formatBlockingNodes(
  { slotsWaiting, waitsFor }: MigrationProgress,
  { sinceOf = () => '', mayBeRunning, hasAdvice }: BlockingNodes = {},
): string[] {
  return waitsFor.map((name) => {
    if (mayBeRunning?.(name)) {
      return `  ${slotsWaiting} slots wait for ${name}, unreachable: run kvorum status there`;
    }
    const remedies = `start it, replace it, or kvorum leave ${machineOf(name)} --lost`;
    const line = `  ${slotsWaiting} slots wait for ${name}, down${sinceOf(name)}`;
    return hasAdvice ? line : `${line}: ${remedies}`;
  });
}
