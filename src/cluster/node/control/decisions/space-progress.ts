// Adapts the steps of a migration to the members' disks. While a member that gives up slots is
// short of space, the tranches are small, and each is finished without waiting for the next, so
// that the member frees space early. Slots do not begin to fill on a member without room.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import { slotsWaitingFor } from '../../../../dynamo/replication/repair/handover.ts';
import type { Layout } from '../../../topology/layout.ts';
import { computeSmallestTranche, type Progress } from '../../../topology/steps.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { listReported, type ReportedKind } from '../../conditions/reported-conditions.ts';

export function withDiskSpace(progress: Progress, map: ClusterMap): Progress {
  const [now, next] = map.topology.layouts;
  if (now === undefined || next === undefined) return progress;
  const listMembersWith = (...kinds: ReportedKind[]) => {
    return map.present.filter((member) => {
      return listReported(map.loadOf(member)).some((kind) => kinds.includes(kind));
    });
  };
  const crowded = listMembersWith('move-paused')
    .map((member) => findSlotsOnlyIn(map, member, { layout: next, other: now }))
    .reduce((all, slots) => all.union(slots), SlotSet.NONE);
  const relieving = listMembersWith('disk-full', 'disk-low', 'move-paused')
    .map((member) => findSlotsOnlyIn(map, member, { layout: now, other: next }))
    .filter((slots) => slots.size > 0);
  if (relieving.length === 0) return { ...progress, crowded };
  const tranche = computeSmallestTranche(SLOT_COUNT - (progress.unchanged?.size ?? 0));
  return { ...progress, crowded, relieving, tranche, isOverdue: true };
}

/**
 * Returns the slots that a full member keeps, and that migrate although it cannot store the writes
 * that it has missed. `number` stands for all its twins, whose quorums may differ.
 */
export function findSlotsWithoutFullMember(
  map: ClusterMap,
  number: KeyspaceNumber,
  member: MemberIndex,
): SlotSet {
  if (!map.rejectsWrites(member)) return SlotSet.NONE;
  const { topology } = map;
  const full = map.present.filter((each) => map.rejectsWrites(each));
  const twins = topology.configured.filter((each) => topology.twinOf(each.number) === number);
  return topology.slotsWhere((slot) => {
    return twins.every((keyspace) => {
      const isKept = topology.layouts.every((layout) => {
        return layout.tableOf(keyspace).primaries(slot).includes(member);
      });
      return isKept && topology.migratesWithout(full, keyspace, slot);
    });
  });
}

/** Whether this node gives up more slots in the migration than it gains, over all keyspaces. */
export function isShrinking({ self, topology }: ClusterMap): boolean {
  const countSlots = (layout: Layout) => {
    return sumOf(topology.configured, (keyspace) => {
      const table = layout.tableOf(keyspace);
      return topology.slotsWhere((slot) => table.primaries(slot).includes(self)).size;
    });
  };
  const [now, next] = topology.layouts;
  return now !== undefined && next !== undefined && countSlots(next) < countSlots(now);
}

/** Returns the slots of which the member is a primary in `layout`, but not in `other`. */
function findSlotsOnlyIn(
  map: ClusterMap,
  member: MemberIndex,
  { layout, other }: { readonly layout: Layout; readonly other: Layout },
): SlotSet {
  const { topology } = map;
  let found = SlotSet.NONE;
  for (const keyspace of topology.configured) {
    if (topology.twinOf(keyspace.number) !== keyspace.number) continue;
    const isIn = (side: Layout, slot: Slot) => {
      return side.tableOf(keyspace).primaries(slot).includes(member);
    };
    const slots = topology.slotsWhere((slot) => isIn(layout, slot) && !isIn(other, slot));
    found = found.union(slotsWaitingFor(map, keyspace.number, slots));
  }
  return found;
}
