// Plans changes of the members for a cluster whose ring is still scattered. These plans move
// much less data than a conversion to copysets.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { Replication } from '../../dynamo/ring/replica-rule.ts';
import { ownersIn, type Ring } from '../../dynamo/ring/ring.ts';
import { rebalance } from '../../dynamo/ring/scattered/rebalance.ts';
import { findHotSlots, isBalanced, withEffectiveCapacity } from './steps.ts';
import { type AgreedTopology, type ClusterMember, isStaying } from './topology.ts';

/** Maximum number of plans tried in search of a plan that moves no hot slot. */
const PLANS_MAX = 4;

/** Returns owners that give each member its share. Throws PLACEMENT_IMPOSSIBLE. */
export function planScatteredOwners(topology: AgreedTopology, copies: Replication): Uint16Array {
  const { members, placement, epoch } = topology;
  const owning = [...ownersIn(placement.owners)].sort((a, b) => a - b);
  const ring: Ring = {
    epoch,
    members: owning.map((index) => members[index] as ClusterMember),
    owners: placement.owners.map((owner) => owning.indexOf(owner)),
  };
  const staying = members.filter(isStaying);
  const indices = staying.map((member) => members.indexOf(member));
  const hot = findHotSlots(topology);
  let owners = placement.owners;
  let leastMoved = Number.POSITIVE_INFINITY;
  // A different seed gives an equally good plan, which may leave the hot slots in place.
  for (let seed = 1; seed <= PLANS_MAX && leastMoved > 0; seed++) {
    const rebalanced = rebalance(ring, staying.map(withEffectiveCapacity), {
      n: copies,
      seed: seed ** 3,
    });
    const planned = rebalanced.owners.map((owner) => indices[owner] as number);
    const moved = hot.filter((slot) => planned[slot] !== placement.owners[slot]).length;
    if (moved < leastMoved) {
      owners = planned;
      leastMoved = moved;
    }
  }
  return owners;
}

/**
 * Returns the new owners if exactly one member leaves and an equivalent member joins, so that only
 * its slots have to move. Otherwise returns undefined.
 */
export function planReplacement(topology: AgreedTopology): Uint16Array | undefined {
  const { members, placement } = topology;
  const owning = [...ownersIn(placement.owners)];
  const isOwner = new Set(owning);
  const going = owning.filter((index) => !isStaying(members[index] as ClusterMember));
  const coming = [...members.keys()].filter((index) => {
    return isStaying(members[index] as ClusterMember) && !isOwner.has(index);
  });
  const from = going[0];
  const to = coming[0];
  if (from === undefined || to === undefined || going.length + coming.length > 2) return undefined;
  const placementKeyOf = (index: MemberIndex) => {
    const { capacity, dataCenter, host, rack } = members[index] as ClusterMember;
    const isAlone = [...owning, to].filter((each) => members[each]?.host === host).length === 1;
    return JSON.stringify([capacity, dataCenter, rack, isAlone]);
  };
  if (placementKeyOf(from) !== placementKeyOf(to)) return undefined;
  const owners = placement.owners.map((owner) => (owner === from ? to : owner));
  return isBalanced({ ...topology, placement: { owners } }) ? owners : undefined;
}
