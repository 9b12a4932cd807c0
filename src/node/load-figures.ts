// Collects the figures on disk space and load that a node tells the other members.

import type { DiskSpace } from '../host/host.ts';
import type { ReplicationContext } from '../replication/replica/context.ts';
import type { LoadFigures } from './gossip-agent.ts';

/** `outcomes` counts the finished requests of clients, and `hints` the deliverable hints. */
export function collectLoadFigures(
  { engine, admission, rebuild, stalls }: ReplicationContext,
  outcomes: readonly Readonly<Record<string, number>>[],
  { hints, report, stalledGroups }: Pick<LoadFigures, 'hints' | 'report' | 'stalledGroups'>,
): LoadFigures {
  const { state, disk, dataBytes } = engine.condition();
  return {
    rejectsWrites: state !== 'open',
    freePercent: disk === undefined ? 255 : percentOf(disk.freeBytes, disk),
    dataPercent: disk === undefined ? 0 : percentOf(dataBytes, disk),
    isRebuilding: rebuild.slotsWaiting > 0,
    hints,
    stalledGroups,
    report,
    requests: outcomes.reduce((sum, counts) => sum + totalOf(counts), 0),
    refused: admission.refusedForLoad + stalls.refused,
  };
}

function percentOf(bytes: number, { totalBytes }: DiskSpace): number {
  return totalBytes === 0 ? 0 : Math.round((100 * bytes) / totalBytes);
}

function totalOf(counts: Readonly<Record<string, number>>): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}
