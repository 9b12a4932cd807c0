// Collects the figures on disk space and load that a node tells the other members.

import type { DiskSpace } from '../../base/host/host.ts';
import { sum } from '../../base/lists/sums.ts';
import type { Demand } from '../../dynamo/admission/client-weight.ts';
import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import { diskUsageFraction } from '../topology/load-trend.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { LoadFigures } from './gossip-agent.ts';

/** Above this usage of a disk, a slow migration would harm clients more than a fast migration. */
const NEARLY_FULL = 0.8;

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
    requests: sum(outcomes.flatMap((counts) => Object.values(counts))),
    refused: admission.refusedForLoad + stalls.refused,
  };
}

/** Describes the clients that the budget for background work protects. */
export function describeDemand(
  map: ClusterMap,
  { admission, engine }: Pick<ReplicationContext, 'admission' | 'engine'>,
): Demand {
  const live = map.listAlive();
  const loads = live.map((member) => map.loadOf(member));
  const rates = loads.map(({ requestsPerSecond }) => requestsPerSecond);
  const isUrgent = map.isMigrating && loads.some((load) => diskUsageFraction([load]) > NEARLY_FULL);
  const isGathering = map.keyspaces.some(({ number }) => map.isGatheringForClients(number));
  return {
    requestsPerSecond: Math.max(0, ...rates),
    isRejecting: admission.isRejecting,
    needsBackgroundWork: isGathering || isUrgent || engine.condition().state === 'disk-full',
  };
}

function percentOf(bytes: number, { totalBytes }: DiskSpace): number {
  return totalBytes === 0 ? 0 : Math.round((100 * bytes) / totalBytes);
}
