// What a check (check.ts) needs beyond a majority, and which plain writes it is then sure to find.

import type { Slot } from '../../../base/ids.ts';
import type { ReadCoverage } from '../../../dynamo/objects/change.ts';
import { coverageOf } from '../../../dynamo/objects/read-coverage.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  countAlive,
  defaultRequirement,
  fromAny,
  intersects,
  type QuorumRequirement,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { intersectingCountOf } from '../../raft/majority.ts';
import type { Group } from '../log/group.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { isWithinDataCenter } from '../proposals/required-copies.ts';

interface CheckedGroup {
  readonly context: Pick<ReplicationContext, 'view'>;
  readonly group: Group;
}

/**
 * Returns how many trusted members must check a batch. Half of an even group has every settled
 * entry and knows every later term, as a majority does. It may miss a plain write of another data
 * center, which only `local-quorum` allows.
 */
export function quorumOfCheck({ context, group }: CheckedGroup, keyspace: Keyspace): number {
  const { id, majority } = group;
  if (!hasLocalWrites(keyspace) || !group.spansDataCenters) return majority;
  // Without a live majority, the check must fail before the commands are logged in vain.
  const mayCommit = 1 + group.liveOthers().length >= majority;
  const isComplete = id.members.every((member) => context.view.isPresent(member));
  return mayCommit && isComplete ? intersectingCountOf(id.members) : majority;
}

/** Returns the members that a home check needs, or undefined if the batch must check them. */
export function requirementOfHomeCheck(
  checked: CheckedGroup,
  keyspace: Keyspace,
  home: string,
): QuorumRequirement | undefined {
  if (!hasLocalWrites(keyspace)) return undefined;
  const need = requirementForHome(checked, keyspace, home);
  return isWithinDataCenter(need, home) ? need : undefined;
}

function hasLocalWrites({ isLinearizable, w }: Keyspace): boolean {
  return w === 'local-quorum' && !isLinearizable;
}

/**
 * Returns the responses that find every acknowledged plain write, as far as the live members allow:
 * with `local-quorum`, for example, a quorum near each client.
 */
export function requirementOfCheck(
  leader: CheckedGroup,
  keyspace: Keyspace,
  proposals: readonly Proposal[],
): QuorumRequirement {
  if (proposals.length === 0) return [];
  const homes = [proposals[0]!.home];
  let need = requirementForHome(leader, keyspace, homes[0]!);
  for (const { home } of proposals) {
    if (homes.includes(home)) continue;
    homes.push(home);
    need = need.concat(requirementForHome(leader, keyspace, home));
  }
  return need;
}

function requirementForHome(
  { context, group }: CheckedGroup,
  keyspace: Keyspace,
  home: string,
): QuorumRequirement {
  const r = defaultRequirement(keyspace, 'R', home) ?? [];
  const w = defaultRequirement(keyspace, 'W', home) ?? [];
  let need = intersects(r, w, keyspace) ? r : w;
  for (let at = 0; at < need.length; at++) {
    const clause = need[at]!;
    // Half of the members meet each local majority, and the check meets every other majority.
    const enough = clause.orMajority === undefined ? clause.needed : clause.needed - 1;
    const needed = Math.min(enough, countAlive(context.view, group.id.members, clause));
    if (needed < clause.needed) need = need.with(at, { ...clause, needed, orMajority: undefined });
  }
  return need;
}

interface CheckedSlot {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
  /** See quorumOfCheck() and requirementOfCheck(). */
  readonly quorum: number;
  readonly need: QuorumRequirement;
}

export function coverageOfCheck(
  { context }: CheckedGroup,
  { keyspace, need, quorum, slot }: CheckedSlot,
): ReadCoverage {
  if (keyspace.isLinearizable) return 'all';
  const place = { keyspace, at: { keyspace: keyspace.number, slot } };
  const coverage = coverageOf(context.view, place, fromAny(quorum));
  if (coverage !== 'some' || need.length !== 1) return coverage;
  return coverageOf(context.view, place, need);
}
