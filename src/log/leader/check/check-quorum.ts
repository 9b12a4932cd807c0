// Decides what a leader does next in a check (check.ts), given the responses so far. It is pure.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Responses } from '../../raft/majority.ts';

/**
 * `unconfirmed`: too few members confirm the term. `untrusted`: the term is confirmed, but too few
 * live members can vouch for their copies, so another leader would not help.
 */
export type CheckFailure = 'unconfirmed' | 'untrusted';

export interface CheckProgress {
  /** The members that have confirmed the term, including the leader. */
  readonly responses: Responses;
  /** Whether the responses include what the clients need in addition to a majority. */
  readonly isNeedMet: boolean;
  /** Whether the members of the leader's data center stand in for a majority; see Check. */
  readonly isEnoughNearby?: boolean;
  readonly pendingCount: number;
  readonly hasAskedAll: boolean;
  /** Whether the leader has heard of a later term. */
  readonly isDeposed: boolean;
}

export interface CheckedGroup {
  readonly id: { readonly members: readonly MemberIndex[] };
  readonly majority: number;
  isMajority(responses: Responses): boolean;
}

export interface Liveness {
  isAlive(member: MemberIndex): boolean;
  isUnknown(member: MemberIndex): boolean;
}

export function decideCheck(
  progress: CheckProgress,
  group: CheckedGroup,
  liveness: Liveness,
): 'checked' | 'wait' | 'ask-all' | CheckFailure {
  const { responses } = progress;
  const isMajority = group.isMajority(responses);
  if (isMajority && progress.isNeedMet) return 'checked';
  if (progress.isEnoughNearby && progress.isNeedMet) return 'checked';
  if (progress.isDeposed) return 'unconfirmed';
  if (progress.pendingCount > 0) return 'wait';
  if (!progress.hasAskedAll) return 'ask-all';
  if (isMajority || responses.size < group.majority) return 'unconfirmed';
  for (const member of group.id.members) {
    const mayRespond = liveness.isAlive(member) || liveness.isUnknown(member);
    if (mayRespond && !responses.has(member)) return 'unconfirmed';
  }
  return 'untrusted';
}
