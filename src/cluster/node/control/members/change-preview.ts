// Computes the effect of a membership change without making it.

import { type Address, asNodeId } from '../../../../base/ids.ts';
import { nameProcess } from '../../../../base/process-names.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import {
  type JoinRules,
  withAdmittedMember,
} from '../../../topology/data-centers/standby-members.ts';
import { needsPlan, withPlan } from '../../../topology/partitions.ts';
import { PlacedTopology } from '../../../topology/placed-topology.ts';
import {
  assignContiguousOwners,
  finalPlacement,
  isBalanced,
  withChangedMember,
  withJoinedMember,
} from '../../../topology/steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  isStandby,
} from '../../../topology/topology.ts';

/**
 * A change that an operator is considering: adding a node, removing one, new capacities by name,
 * gathering or spreading a keyspace, or placing the slots in copysets.
 */
export interface ProposedChange {
  readonly add?: Pick<ClusterMember, 'name' | 'host' | 'rack' | 'dataCenter'>;
  readonly remove?: string;
  readonly capacity?: Readonly<Record<string, number>>;
  readonly gather?: string;
  readonly spread?: string;
  readonly copysets?: boolean;
}

/** Placeholders for a node that has not joined yet. Plans depend on neither ids nor addresses. */
const NEWCOMER_ID = asNodeId('0'.repeat(40));
const PLACEHOLDER_ADDRESS = 'nowhere:1' as Address;

/**
 * Returns the topology with these changes of members, before any slot moves. Throws like joined()
 * and changed().
 */
export function withProposedChange(
  topology: AgreedTopology,
  { add, remove, capacity = {} }: ProposedChange,
  rules: JoinRules,
): AgreedTopology {
  let next = topology;
  const findMember = (name: string | undefined) => next.members.find((each) => each.name === name);
  if (add !== undefined) {
    const known = findMember(add.name);
    const id = known === undefined || isPresent(known) ? NEWCOMER_ID : known.id;
    const addresses = {
      clientAddress: PLACEHOLDER_ADDRESS,
      httpAddress: PLACEHOLDER_ADDRESS,
      peerAddress: PLACEHOLDER_ADDRESS,
    };
    const member = { ...add, ...addresses, id, capacity: 1 };
    // A node that replaces another takes part wherever it is, unless the other stands by.
    const replaced = findMember(remove);
    next =
      replaced !== undefined && !isStandby(replaced)
        ? withJoinedMember(next, member)
        : withAdmittedMember(next, member, rules);
  }
  const leaver = findMember(remove);
  if (leaver !== undefined && isPresent(leaver)) {
    next = withChangedMember(next, leaver.id, { membership: 'leaving' });
  }
  for (const [name, share] of Object.entries(capacity)) {
    const known = findMember(name);
    if (known !== undefined) next = withChangedMember(next, known.id, { capacity: share });
  }
  return next;
}

/** Returns the topology in which a machine that joins has this many processes. */
export function withProcesses(
  topology: AgreedTopology,
  first: ClusterMember,
  count: number,
): AgreedTopology {
  let next = topology;
  for (let number = 2; number <= count; number++) {
    const name = nameProcess(first.name, number);
    const known = next.members.find((member) => member.name === name);
    if (known !== undefined && isPresent(known)) continue;
    const id = known?.id ?? asNodeId(String(number).padStart(NEWCOMER_ID.length, '0'));
    next = withJoinedMember(next, { ...first, id, name });
  }
  return next;
}

/** Whether `after` starts a migration, or calls for another migration than `before` does. */
export function changesGoal(before: AgreedTopology, after: AgreedTopology): boolean {
  const describeGoal = ({ members, partitions = [], placement }: AgreedTopology) => {
    const shares = members.map(
      ({ capacity, membership = 'in' }) => membership === 'in' && capacity,
    );
    const modes = partitions.map(({ keyspace, partition }) => [keyspace, partition]);
    return JSON.stringify([shares, modes, (placement.moving ?? placement).quorums]);
  };
  const isPlanned = before.placement.moving === undefined && after.placement.moving !== undefined;
  return isPlanned || describeGoal(before) !== describeGoal(after);
}

/**
 * Returns the topology with the plan that would follow once the current migration has finished.
 * Takes up to a second of CPU time. Throws PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
 */
export function withNextPlan(
  topology: AgreedTopology,
  keyspaces: readonly Keyspace[],
): PlacedTopology {
  const afterMigration = { ...topology, placement: finalPlacement(topology) };
  const next = needsPlan(afterMigration, keyspaces)
    ? withPlan(afterMigration, keyspaces)
    : afterMigration;
  return new PlacedTopology({ ...next, keyspaces });
}

/**
 * Throws the errors of withNextPlan() without the cost of planning. This works because whether the
 * members can serve the keyspaces does not depend on which slots each owns.
 */
export function checkPlacementPossible(
  topology: AgreedTopology,
  keyspaces: readonly Keyspace[],
): void {
  const afterMigration = { ...topology, placement: finalPlacement(topology) };
  const owners = isBalanced(afterMigration)
    ? afterMigration.placement.owners
    : assignContiguousOwners(topology.members);
  new PlacedTopology({ ...topology, placement: { owners }, keyspaces });
}
