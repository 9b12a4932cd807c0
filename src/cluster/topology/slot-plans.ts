// Decides where the slots of an idle topology go next. The slots are placed in copysets
// (ring/copysets/plan.ts). A ring that is still scattered is converted on request, or as part of a
// change of the members if that costs no more than the change may cost in copysets.

import { planDataCenters } from '../../dynamo/ring/copysets/data-center-plan.ts';
import {
  CopysetPlanner,
  type Plan,
  type PlanRequest,
  type ReplicationFactor,
} from '../../dynamo/ring/copysets/plan.ts';
import { computePreferenceLists } from '../../dynamo/ring/preference-list.ts';
import type { SlotAssignment } from '../../dynamo/ring/ring.ts';
import { balancedCopies, type Layout } from './layout.ts';
import type { PlacedTopology } from './placed-topology.ts';
import { planReplacement, planScatteredOwners } from './scattered-plans.ts';
import { findHotSlots, isBalanced, withEffectiveCapacity } from './steps.ts';
import { isStaying } from './topology.ts';

/** Returns an assignment that gives each member its share. Throws PLACEMENT_IMPOSSIBLE. */
export function planSlots(topology: PlacedTopology): SlotAssignment {
  const request = describeChange(topology);
  const planner = new CopysetPlanner(request);
  if (topology.placement.copysets !== undefined) {
    const plan = planner.planChange();
    const sparing = planDataCenters(request);
    return (sparing !== undefined && sparing.copies < plan.copies ? sparing : plan).assignment;
  }
  const inherited = planReplacement(topology);
  if (inherited !== undefined) return { owners: inherited };
  const conversion = planner.planAsNew();
  if (planner.isAffordable(conversion)) return conversion.assignment;
  return { owners: planScatteredOwners(topology, balancedCopies(topology.configured)) };
}

/**
 * Plans the copysets of a new cluster with these members, however much data must move. Returns
 * undefined if the topology has copysets that are as good. Throws PLACEMENT_IMPOSSIBLE.
 */
export function planNewCopysets(topology: PlacedTopology): Plan | undefined {
  const { epoch, members, placement } = topology;
  const planner = new CopysetPlanner(describeChange(topology));
  const plan = planner.planAsNew();
  if (placement.copysets === undefined || !isBalanced(topology)) return plan;
  let savedGroups = 0;
  for (const { replication, current } of listFactors(topology)) {
    const planned = computePreferenceLists({ epoch, members, ...plan.assignment }, replication);
    savedGroups += current.countGroups() - planned.countGroups();
  }
  const evensLoads = planner.necessaryCopies > 0 && plan.copies > 0;
  return savedGroups > 0 || evensLoads ? plan : undefined;
}

function describeChange(topology: PlacedTopology): PlanRequest {
  const { epoch, members, placement } = topology;
  const { owners, copysets } = placement;
  return {
    ring: { epoch, members: members.map(withEffectiveCapacity), owners, copysets },
    staying: members.flatMap((member, index) => (isStaying(member) ? [index] : [])),
    factors: listFactors(topology),
    pinnedSlots: findHotSlots(topology),
  };
}

/** Returns the distinct replication factors of the keyspaces. */
function listFactors({ configured, layouts }: PlacedTopology): ReplicationFactor[] {
  const factors = new Map<string, ReplicationFactor>();
  for (const keyspace of configured) {
    const replication = keyspace.copies ?? keyspace.n;
    const name = JSON.stringify(replication);
    const current = (layouts[0] as Layout).ringTableOf(keyspace);
    if (!factors.has(name)) factors.set(name, { replication, current });
  }
  return [...factors.values()];
}
