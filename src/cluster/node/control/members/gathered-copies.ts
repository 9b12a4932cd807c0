// When the members change, a plan may give a whole gathered keyspace to another node. If the
// cluster has chosen that mode, the keyspace is spread instead, if the node has no room for it, or
// would be so full that the keyspace spreads soon afterwards (topology/partition-decision.ts).

import { sumOf } from '../../../../base/lists/sums.ts';
import { machineOf } from '../../../../base/process-names.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { moveReserveBytes } from '../../../../dynamo/protocol/move-reserve.ts';
import { forecastRoom } from '../../../topology/disk-room.ts';
import type { Layout } from '../../../topology/layout.ts';
import { canTakeOver, isGatheredForClients } from '../../../topology/partition-decision.ts';
import { findChoice, isAutomatic, isOnAllOwners } from '../../../topology/partitions.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { computeDataChanges, type SurveyedPlan } from './plan-sizes.ts';

/** Returns the keyspaces that the plan copies as a whole, and that the cluster may spread. */
export function listCopiedKeyspaces(planned: PlacedTopology): Keyspace[] {
  const [now, next] = planned.layouts as [Layout, Layout?];
  if (next === undefined) return [];
  return planned.served.filter((keyspace) => {
    const { number } = keyspace;
    const isChosen =
      isAutomatic(planned, keyspace) && isGatheredForClients(findChoice(planned, number));
    if (!isChosen || !planned.movesAsOne(number) || isOnAllOwners([next], keyspace)) return false;
    const sources = now.tableOf(keyspace).commonPrimaries ?? [];
    return next.tableOf(keyspace).commonPrimaries?.some((member) => !sources.includes(member));
  });
}

/** `bytesMax` is the size up to which a keyspace is small. */
export function findKeyspaceToSpread(plan: SurveyedPlan, bytesMax: number): Keyspace | undefined {
  const copied = listCopiedKeyspaces(plan.planned);
  if (copied.length === 0) return undefined;
  const changes = computeDataChanges(plan);
  const gains = copied.flatMap((keyspace) => {
    const receivers = computeDataChanges(plan, [keyspace]).filter((each) => each.gainedBytes > 0);
    return receivers.map((change) => ({ ...change, keyspace }));
  });
  for (const forecast of forecastRoom(changes).disks) {
    const { changeBytes, liveBytes = 0, missingBytes } = forecast;
    const ownGains = gains.filter(({ node }) => machineOf(node) === forecast.node);
    const { disk, keyspace } = ownGains.at(-1) ?? {};
    if (disk === undefined) continue;
    const gatheredBytes = sumOf(ownGains, ({ gainedBytes }) => gainedBytes);
    const spreadBytes = Math.max(0, changeBytes - gatheredBytes);
    const reserveBytes = moveReserveBytes(disk.reservedBytes, liveBytes + gatheredBytes);
    const freeBytes = Math.max(0, disk.freeBytes + disk.deadBytes - reserveBytes);
    const use = { dataBytes: liveBytes, freeBytes };
    const fits = canTakeOver(use, { gatheredBytes, spreadBytes }, { bytesMax });
    if (missingBytes !== 0 || !fits) return keyspace;
  }
  return undefined;
}
