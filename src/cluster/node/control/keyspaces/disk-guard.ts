// When the members change, a plan may give a whole gathered keyspace to another node. If the
// cluster has chosen that mode and the node has no room, the keyspace is spread instead.

import { machineOf } from '../../../../base/process-names.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { Layout } from '../../../topology/layout.ts';
import {
  canTakeOver,
  isGatheredForClients,
  type PartitionRules,
  SPREAD_FOR_DISK,
} from '../../../topology/partition-decision.ts';
import {
  findChoice,
  isAutomatic,
  isOnAllOwners,
  withRevisedChoice,
} from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import type { AgreedTopology } from '../../../topology/topology.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { KeyspaceSurvey, SurveyResult } from './keyspace-survey.ts';

interface GuardDependencies {
  readonly map: ClusterMap;
  readonly survey: KeyspaceSurvey;
  readonly rules: PartitionRules;
  /** Whether the plan may wait for responses and scans. Otherwise the known bounds decide. */
  readonly mayWait: boolean;
}

/** A whole copy of a keyspace that a plan creates. */
interface NewCopy {
  readonly keyspace: Keyspace;
  readonly sources: readonly MemberIndex[];
  readonly target: MemberIndex;
  /** By member, the slots that it holds of a spread keyspace, before and after the plan. */
  readonly slotsBefore: readonly number[];
  readonly slotsAfter: readonly number[];
}

/**
 * Resolves with the topology that should follow `current`: the plan, or else the choice to spread a
 * keyspace. Resolves with undefined while the nodes measure a keyspace, or have not responded.
 */
export async function withRoomOnDisks(
  current: PlacedTopology,
  plan: AgreedTopology,
  dependencies: GuardDependencies,
): Promise<AgreedTopology | undefined> {
  const { map, mayWait, survey } = dependencies;
  const copies = listNewCopies(current, plan);
  if (copies.length === 0) return plan;
  const isComplete = ({ nodeCount }: SurveyResult) => {
    return nodeCount >= map.present.filter((member) => map.isAlive(member)).length;
  };
  const bounds = await survey.run([]);
  if (mayWait && !isComplete(bounds)) return undefined;
  if (findExcessCopy(copies, bounds, dependencies) === undefined) return plan;
  const measured = await survey.run(copies.map(({ keyspace }) => keyspace.number));
  const isPending = copies.some(({ keyspace }) => !measured.hasMeasured(keyspace.number));
  if (mayWait && (!isComplete(measured) || isPending)) return undefined;
  const excess = findExcessCopy(copies, measured, dependencies);
  if (excess === undefined) return plan;
  const choice = { keyspace: excess.keyspace.number, by: 'request', atMs: map.wallMs() } as const;
  return withRevisedChoice(current, { ...choice, ...SPREAD_FOR_DISK }, current.configured);
}

function listNewCopies(current: PlacedTopology, plan: AgreedTopology): NewCopy[] {
  const gathered = current.served.filter((keyspace) => {
    const { number } = keyspace;
    const isChosen =
      isAutomatic(current, keyspace) && isGatheredForClients(findChoice(current, number));
    return isChosen && current.movesAsOne(number);
  });
  if (gathered.length === 0 || plan.placement.moving === undefined) return [];
  const planned = new PlacedTopology({ ...plan, keyspaces: current.local }, current);
  const [now, next] = planned.layouts as [Layout, Layout];
  return gathered.flatMap((keyspace) => {
    if (isOnAllOwners([next], keyspace)) return [];
    const sources = now.tableOf(keyspace).commonPrimaries ?? [];
    const targets = next.tableOf(keyspace).commonPrimaries ?? [];
    const slotsBefore = countSpreadSlots(planned, now, keyspace);
    const slotsAfter = countSpreadSlots(planned, next, keyspace);
    return targets.flatMap((target) =>
      sources.includes(target) ? [] : { keyspace, sources, target, slotsBefore, slotsAfter },
    );
  });
}

function countSpreadSlots(planned: PlacedTopology, layout: Layout, keyspace: Keyspace): number[] {
  const ring = layout.ringTableOf(keyspace);
  const counts = planned.members.map(() => 0);
  for (const { fromSlot, toSlot } of planned.spans) {
    for (const member of ring.primaries(fromSlot)) counts[member]! += toSlot + 1 - fromSlot;
  }
  return counts;
}

/** Estimates the other data that the plan gives to the target's machine, as if all were spread. */
function estimateSpreadBytes(
  { bytes, slotsAfter, slotsBefore, sources, target }: NewCopy & { readonly bytes: number },
  result: SurveyResult,
  map: ClusterMap,
): number {
  let gainedSlots = 0;
  let reportedSlots = 0;
  let reportedBytes = 0;
  for (const member of map.present) {
    const name = map.nameOf(member);
    const slots = slotsBefore[member] ?? 0;
    const isOnTarget = machineOf(name) === machineOf(map.nameOf(target));
    if (isOnTarget) gainedSlots += (slotsAfter[member] ?? 0) - slots;
    const dataBytes = result.boundSize([name], 1);
    if (!Number.isFinite(dataBytes)) continue;
    reportedSlots += slots;
    reportedBytes += Math.max(0, dataBytes - (sources.includes(member) ? bytes : 0));
  }
  return (Math.max(0, gainedSlots) * reportedBytes) / Math.max(1, reportedSlots);
}

function findExcessCopy(
  copies: readonly NewCopy[],
  result: SurveyResult,
  { map, rules }: GuardDependencies,
): NewCopy | undefined {
  const addedBytes = new Map<string, number>();
  for (const copy of copies) {
    const { keyspace, sources, target } = copy;
    const bounds = sources.map((member) => result.boundSize([map.nameOf(member)], 1));
    // A source that is rebuilding has less than the whole keyspace.
    const bound = Math.max(0, ...bounds.filter(Number.isFinite));
    const machine = machineOf(map.nameOf(target));
    const bytes = Math.min(bound, result.sizeOf(keyspace.number) ?? Infinity);
    const gatheredBytes = bytes + (addedBytes.get(machine) ?? 0);
    addedBytes.set(machine, gatheredBytes);
    const spreadBytes = estimateSpreadBytes({ ...copy, bytes }, result, map);
    const total = { gatheredBytes, spreadBytes };
    const disk = result.disks.get(machine);
    if (disk !== undefined && !canTakeOver(disk, total, rules)) return copy;
  }
  return undefined;
}
