// Tells an operator of changes to the placement that move data, and therefore need the operator's
// decision: the conversion of a scattered ring, and the addition of a data center.

import { nameGroup, type PreferenceTable } from '../../../../dynamo/ring/preference-list.ts';
import type { Layout } from '../../../topology/layout.ts';
import type { PlacedTopology } from '../../../topology/placed-topology.ts';
import { isStandby } from '../../../topology/topology.ts';
import type { HealthCondition } from '../../conditions/condition.ts';

/** Returns no advice during a migration, or before the first decision of a new cluster. */
export function adviseConversion(topology: PlacedTopology): HealthCondition[] {
  const { definitions, layouts, placement, served, slotOwners } = topology;
  if (placement.copysets || placement.moving || definitions === undefined) return [];
  const layout = layouts[0] as Layout;
  const keyspace = served.find((each) => hasOwnerInSeveralGroups(layout.tableOf(each)));
  if (keyspace === undefined) return [];
  const groups = layout.tableOf(keyspace).countGroups();
  const nodes = slotOwners.length;
  const what = `the slots of ${nodes} nodes are scattered over ${groups} replica groups`;
  const cost = 'batches are small and many commands are forwarded';
  const advice = 'preview the conversion with kvorum plan --copysets, and start it with --yes';
  return [{ kind: 'placement', name: keyspace.name, problem: `${what}, so ${cost}`, advice }];
}

export function adviseAddition({ members }: PlacedTopology): HealthCondition[] {
  const names = new Set(members.filter(isStandby).map(({ dataCenter }) => dataCenter));
  return [...names].map((name) => {
    const problem = `the nodes of data center ${name} stand by, and have no copies`;
    const advice = `once all have joined, run kvorum data-center add ${name}`;
    return { kind: 'placement', name, problem, advice };
  });
}

function hasOwnerInSeveralGroups({ lists }: PreferenceTable): boolean {
  const owners = new Set(lists.map(({ primaries }) => primaries[0]));
  const pairs = new Set(lists.map(({ primaries }) => `${primaries[0]} ${nameGroup(primaries)}`));
  return pairs.size > owners.size;
}
