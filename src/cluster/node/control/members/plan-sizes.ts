// Computes how many bytes each member gains and releases by a plan, from the sizes that the nodes
// have reported for its slots (disk-survey.ts).

import { machineOf } from '../../../../base/process-names.ts';
import type { SlotSpan } from '../../../../base/slot-set.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import type { DataChange, NodeDisk } from '../../../topology/disk-room.ts';
import type { Layout } from '../../../topology/layout.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { type ClusterMember, isPresent } from '../../../topology/topology.ts';
import type { DiskReport } from './disk-survey.ts';

export interface SurveyedPlan {
  readonly current: PlacedTopology;
  /** Its migration begins where that of `current` ends. */
  readonly planned: PlacedTopology;
  /** Spans of slots that have the same members in each layout of the two topologies. */
  readonly spans: readonly SlotSpan[];
  readonly reports: ReadonlyMap<string, Omit<DiskReport, 'moveBytesPerSecond'>>;
}

/** Returns the change of each member that is present, by the data of these keyspaces. */
export function computeDataChanges(
  plan: SurveyedPlan,
  keyspaces: readonly Keyspace[] = plan.current.configured,
): DataChange[] {
  const { current, planned, reports, spans } = plan;
  const [first, last = first] = planned.layouts as [Layout, Layout?];
  const changes = planned.members.map(({ name }) => {
    const disk = findDisk(name, reports);
    return { node: name, disk, gainedBytes: 0, releasedBytes: 0, pendingBytes: 0 };
  });
  for (const keyspace of keyspaces) {
    const sizes = planned.members.map(({ name }) => reports.get(name)?.spanBytes[keyspace.number]);
    if (!first.has(keyspace.number) || sizes.every((each) => each === undefined)) continue;
    for (const [at, { fromSlot: slot }] of spans.entries()) {
      const storedOn = (member: MemberIndex) => sizes[member]?.[at] ?? 0;
      const primaries = current.primaries(keyspace, slot);
      const bytes = findMedian(primaries.flatMap((member) => sizes[member]?.[at] ?? []));
      const replicas = current.replicas(keyspace, slot);
      const before = first.tableOf(keyspace).primaries(slot);
      const after = last.tableOf(keyspace).primaries(slot);
      for (const member of new Set([...replicas, ...before, ...after])) {
        const change = changes[member] as (typeof changes)[number];
        const copiedBytes = replicas.includes(member) ? Math.min(bytes, storedOn(member)) : 0;
        const nowBytes = primaries.includes(member) ? bytes : copiedBytes;
        const beforeBytes = before.includes(member) ? bytes : 0;
        const afterBytes = after.includes(member) ? bytes : 0;
        change.pendingBytes += beforeBytes - nowBytes;
        change.gainedBytes += Math.max(0, afterBytes - beforeBytes);
        change.releasedBytes += Math.max(0, beforeBytes - afterBytes);
      }
    }
  }
  return changes.filter((_, member) => isPresent(planned.members[member] as ClusterMember));
}

/** A process that has not reported is on the disk of another process of its machine. */
export function findDisk(node: string, reports: SurveyedPlan['reports']): NodeDisk | undefined {
  const own = reports.get(node);
  if (own !== undefined) return own.disk;
  const sibling = [...reports.values()].find((each) => machineOf(each.node) === machineOf(node));
  return sibling?.disk && { ...sibling.disk, liveBytes: 0, deadBytes: 0 };
}

/** Of two sizes, the larger counts, because a replica that is rebuilding has too little. */
function findMedian(sizes: readonly number[]): number {
  return sizes.toSorted((a, b) => a - b)[Math.floor(sizes.length / 2)] ?? 0;
}
