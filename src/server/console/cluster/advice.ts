// Presents the verdict and the conditions that the queried node reports.

import type { Member, StatusResponse, TransferProgress } from '../../api/status.ts';
import type { Cluster } from '../shell/contexts.ts';
import {
  capitalize,
  formatCount,
  formatDuration,
  formatList,
  formatSize,
} from '../text/formatting.ts';
import { countMachines } from './machines.ts';

export interface Advice {
  readonly level: 'bad' | 'warning' | 'info';
  readonly what: string;
  readonly remedy: string;
}

/**
 * Returns whether a current member is down. That includes members that the queried node has not
 * heard from since it started.
 */
export function isDown({ isAlive, state }: Member): boolean {
  return state !== 'gone' && state !== 'lost' && !isAlive;
}

/** Whether the queried node does not reach a member, but cannot tell that it is down. */
export function mayBeRunning(member: Member, { isInMinority = false }: StatusResponse): boolean {
  return isDown(member) && (isInMinority || member.outage?.state === 'unreachable');
}

const LEVELS = { critical: 'bad', warning: 'warning', note: 'info' } as const;

/** Returns the conditions that the node lists, worst first, and what else is worth knowing. */
export function collectAdvice({ conditions, members, moves }: StatusResponse): readonly Advice[] {
  // The notice on every page covers a minority.
  const advice = conditions
    .filter(({ kind }) => kind !== 'minority')
    .map(({ advice, problem, severity }): Advice => {
      return {
        level: LEVELS[severity],
        what: problem,
        remedy: advice.replace(/^[a-z]+ /, capitalize),
      };
    });
  if (countMachines(members) === 1 && !conditions.some(({ kind }) => kind === 'copies-given-up')) {
    const remedy = 'Take backups, or add two more nodes, each on its own host.';
    advice.push({ level: 'info', what: 'Each key has only one replica, on this machine', remedy });
  }
  if (moves !== undefined) {
    const done = moves.slotsTotal - moves.slotsLeft;
    const total = formatCount(moves.slotsTotal);
    const progress = [
      `${formatCount(done)} of ${total} slots are done`,
      ...describeTransfer(moves),
    ];
    const what = `Slot migration in progress: ${progress.join(' · ')}`;
    const { slotsWaiting, waitsFor } = moves;
    const remedy =
      slotsWaiting === 0
        ? 'No action is needed. The Ring page shows the progress.'
        : `${formatCount(slotsWaiting)} slots are blocked until ${formatList(waitsFor)} is back.`;
    advice.push({ level: 'info', what, remedy });
  }
  return advice;
}

export const VERDICTS = {
  ok: 'Healthy',
  warning: 'Degraded',
  bad: 'Requests are refused',
} as const;

export function verdictOf({ status, isStale }: Cluster): keyof typeof VERDICTS {
  if (isStale || status.conditions.some(({ kind }) => kind === 'requests-refused')) return 'bad';
  return status.verdict === 'healthy' ? 'ok' : 'warning';
}

/** Each key is counted by its first live replica, so the total needs the reports of all of them. */
export function areAllKeysCounted({ nodes, status }: Cluster): boolean {
  const haveAllReported = nodes.every(({ missing }) => missing === undefined || missing === 'down');
  return haveAllReported && status.isServing && !status.isInMinority;
}

export function describeTransfer(progress: TransferProgress): string[] {
  const { bytesDone, bytesLeft, bytesPerSecond, leftMs } = progress;
  return [
    bytesDone ? `${formatSize(bytesDone)} copied` : [],
    bytesLeft === undefined ? [] : `${formatSize(bytesLeft)} left`,
    bytesPerSecond ? `${formatSize(bytesPerSecond)}/s` : [],
    leftMs === undefined ? [] : `about ${formatDuration(leftMs, 2)}`,
  ].flat();
}
