// The copies that a logged write needs, in addition to a majority, before it is acknowledged.

import { KvorumError } from '../../../base/errors.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import {
  countInClause,
  defaultRequirement,
  type QuorumRequirement,
  requirementOf,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import { haveSameMembers } from '../../../dynamo/ring/preference-list.ts';
import type { Group } from '../log/group.ts';
import type { Proposal } from './proposal.ts';

/**
 * Returns the copies for which the result of a logged proposal waits. A vote needs only a majority,
 * because its writes are copied with the `commit` that follows it.
 */
export function awaitedCopiesOf(
  view: ClusterView,
  group: Group,
  proposal: Proposal,
): QuorumRequirement | undefined {
  const { command } = proposal;
  const isVote = command.kind === 'commit' && command.request.kind === 'prepare';
  return isVote ? undefined : requiredCopiesOf(view, group, proposal);
}

/** Like awaitedCopiesOf(), but only if the copies are those in the client's data center. */
export function homeCopiesOf(
  view: ClusterView,
  group: Group,
  proposal: Proposal,
): QuorumRequirement | undefined {
  const need = awaitedCopiesOf(view, group, proposal);
  return need && isWithinDataCenter(need, proposal.home) ? need : undefined;
}

export function isWithinDataCenter(need: QuorumRequirement, dataCenter: string): boolean {
  return need.length === 1 && need[0]?.dataCenter === dataCenter;
}

/** Returns the copies that the proposal's client wants, or undefined if a majority must do. */
export function requiredCopiesOf(
  view: ClusterView,
  group: Group,
  { command, home, keyspace: number }: Proposal,
): QuorumRequirement | undefined {
  if (command.kind === 'barrier') return undefined;
  const keyspace = view.keyspace(number, command.slot);
  const w = command.kind === 'write' ? command.request.w : undefined;
  try {
    const need =
      w === undefined
        ? defaultRequirement(keyspace, 'W', home)
        : requirementOf(keyspace, { letter: 'W', level: w, home });
    // During a migration, N may differ between the two sides.
    if (keyspace.n !== group.id.members.length) return undefined;
    const other = w === undefined ? view.otherSide(keyspace, command.slot) : undefined;
    if (other === undefined || other.keyspace.w === keyspace.w) return need;
    // While W changes, the same group needs both values. HandOver.copy() serves another group.
    if (!haveSameMembers(other.primaries, group.id.members)) return need;
    return [...(need ?? []), ...(defaultRequirement(other.keyspace, 'W', home) ?? [])];
  } catch (error) {
    // The level was possible in the topology in which the proposal began.
    if (!(error instanceof KvorumError)) throw error;
    return undefined;
  }
}

/** Whether every majority of the group meets the requirement, as it does with the default W. */
export function isMetByMajority(view: ClusterView, need: QuorumRequirement, group: Group): boolean {
  const { members } = group.id;
  for (const clause of need) {
    const otherCount = members.length - countInClause(view, members, clause);
    if (group.majority - otherCount < clause.needed) return false;
  }
  return true;
}
