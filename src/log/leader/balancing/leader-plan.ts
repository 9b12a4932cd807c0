// Finds the owners of each replica group of a keyspace, and spreads the leaders evenly over them.
// The owners of a slot are the nodes to which CLUSTER SLOTS sends clients: its first live primary
// in each data center. The plan is a pure function, so nodes with the same view agree on it.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import { isInCentralDataCenter } from './leader-policy.ts';

/** Slots that have the same primaries in the same order. */
export interface SlotBundle {
  readonly primaries: readonly MemberIndex[];
  readonly slotCount: number;
}

export interface GroupPlan {
  /** The members, in the order in which they take over the group's first slot. */
  readonly primaries: readonly MemberIndex[];
  readonly slotsByOwner: Map<MemberIndex, number>;
  slotCount: number;
  /** Undefined if all members are down. */
  leader: MemberIndex | undefined;
}

/** The keys are the members of the groups in ascending order, joined by commas. */
export type LeaderPlan = ReadonlyMap<string, Readonly<GroupPlan>>;

type Members = Pick<ClusterView, 'isAlive' | 'dataCenterOf'>;

/** Keyspaces with the same groups get different leaders if they differ in `rotation`. */
export function planLeaders(
  bundles: readonly SlotBundle[],
  view: Members,
  rotation: number,
): LeaderPlan {
  const groups = new Map<string, GroupPlan>();
  const ownedSlots = new Map<MemberIndex, number>();
  for (const { primaries, slotCount } of bundles) {
    const name = primaries.toSorted((a, b) => a - b).join();
    const empty = { primaries, slotsByOwner: new Map(), slotCount: 0, leader: undefined };
    const group = groups.getOrInsert(name, empty);
    group.slotCount += slotCount;
    for (const owner of findOwners(primaries, view)) {
      addTo(group.slotsByOwner, owner, slotCount);
      addTo(ownedSlots, owner, slotCount);
    }
  }
  assignLeaders([...groups.values()], ownedSlots, rotation);
  return groups;
}

/** Leaves out the owners that are not going to lead, because another data center is central. */
function findOwners(primaries: readonly MemberIndex[], view: Members): MemberIndex[] {
  const live = primaries
    .filter((member) => view.isAlive(member))
    .map((member) => ({ member, dataCenter: view.dataCenterOf(member) }));
  const group = { live, majority: majority(primaries.length) };
  const central = live.find((each) => isInCentralDataCenter(each, group));
  if (central !== undefined) return [central.member];
  return live
    .filter((each) => each === live.find(({ dataCenter }) => dataCenter === each.dataCenter))
    .map(({ member }) => member);
}

/**
 * Gives each group to the owner that leads the fewest slots in proportion to the slots that it
 * owns. The largest groups come first. A second pass corrects the choices that were made before the
 * other groups had leaders.
 */
function assignLeaders(
  groups: GroupPlan[],
  ownedSlots: ReadonlyMap<MemberIndex, number>,
  rotation: number,
): void {
  const ledSlots = new Map<MemberIndex, number>();
  const loadOf = (owner: MemberIndex) => (ledSlots.get(owner) ?? 0) / (ownedSlots.get(owner) ?? 1);
  groups.sort((a, b) => b.slotCount - a.slotCount);
  for (const group of [...groups, ...groups]) {
    if (group.leader !== undefined) addTo(ledSlots, group.leader, -group.slotCount);
    const owners = [...group.slotsByOwner.keys()];
    const lowestLoad = Math.min(...owners.map(loadOf));
    const best = owners.filter((owner) => loadOf(owner) === lowestLoad);
    if (best.length === 0) continue;
    group.leader = best[rotation % best.length] as MemberIndex;
    addTo(ledSlots, group.leader, group.slotCount);
  }
}

function addTo(counts: Map<MemberIndex, number>, member: MemberIndex, count: number): void {
  counts.set(member, (counts.get(member) ?? 0) + count);
}
