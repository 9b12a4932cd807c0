// What a change of the members would lead to, found out without any change.

import { type Address, asNodeId } from '../../base/ids.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { anyOwnersAmong, changed, isBalanced, joined, planned } from '../../topology/steps.ts';
import {
  type AgreedTopology,
  balancedCopies,
  type ClusterMember,
  isPresent,
  PlacedTopology,
} from '../../topology/topology.ts';

/** What an operator thinks of: a node that joins, one that leaves, or other capacities by name. */
export interface ChangeIdea {
  readonly add?: Pick<ClusterMember, 'name' | 'host' | 'rack' | 'dataCenter'>;
  readonly remove?: string;
  readonly capacity?: Readonly<Record<string, number>>;
}

/** A node that has not joined yet has neither an id nor addresses. Plans depend on neither. */
const NEWCOMER_ID = asNodeId('0'.repeat(40));
const NOWHERE = 'nowhere:1' as Address;

/** The topology with these changes, before any slot moves. Throws as joined() and changed(). */
export function withIdea(
  topology: AgreedTopology,
  { add, remove, capacity = {} }: ChangeIdea,
): AgreedTopology {
  let next = topology;
  const called = (name: string | undefined) => next.members.find((each) => each.name === name);
  if (add !== undefined) {
    const known = called(add.name);
    const id = known === undefined || isPresent(known) ? NEWCOMER_ID : known.id;
    const addresses = { clientAddress: NOWHERE, httpAddress: NOWHERE, peerAddress: NOWHERE };
    next = joined(next, { ...add, ...addresses, id, capacity: 1 });
  }
  const leaver = called(remove);
  if (leaver !== undefined && isPresent(leaver)) {
    next = changed(next, leaver.id, { membership: 'leaving' });
  }
  for (const [name, share] of Object.entries(capacity)) {
    const known = called(name);
    if (known !== undefined) next = changed(next, known.id, { capacity: share });
  }
  return next;
}

/**
 * The topology with the plan that follows from it, once the slots that move have arrived. Takes up
 * to a second of processor time. Throws PLACEMENT_IMPOSSIBLE or LEVEL_IMPOSSIBLE.
 */
export function withNextPlan(
  topology: AgreedTopology,
  keyspaces: readonly Keyspace[],
): PlacedTopology {
  const { placement } = topology;
  const resting = { ...topology, placement: { owners: (placement.moving ?? placement).owners } };
  const next = isBalanced(resting) ? resting : planned(resting, balancedCopies(keyspaces));
  return new PlacedTopology({ ...next, keyspaces });
}

/**
 * Throws what withNextPlan() would, without the time that a plan takes: whether members can serve
 * the keyspaces does not depend on which slots each of them owns.
 */
export function refuseImpossible(topology: AgreedTopology, keyspaces: readonly Keyspace[]): void {
  const { members, placement } = topology;
  const resting = { ...topology, placement: { owners: (placement.moving ?? placement).owners } };
  const owners = isBalanced(resting) ? resting.placement.owners : anyOwnersAmong(members);
  new PlacedTopology({ ...topology, placement: { owners }, keyspaces });
}
