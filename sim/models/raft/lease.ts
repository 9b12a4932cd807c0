// The read lease in the model of the log (register/lease-rules.ts). It has no clocks: a grant ends
// only after the lease, which ../register/ checks. Here leaders change and skip entries instead.
//
//   both others grant ──► they apply what they had marked ──► the holder gets their objects

import { type Member, marksOf, type Stimulus } from './member.ts';

export const LEASE_KINDS = ['grant', 'acquire', 'end-lease', 'end-grant'] as const;
export type LeaseKind = (typeof LEASE_KINDS)[number];

/** Any member can become the leader, so the same member may hold every lease. */
const HOLDER = 2;

/** Returns what can happen to the member next. */
export function listLeaseStimuli(
  members: readonly Member[],
  kind: LeaseKind,
  member: Member,
): Stimulus[] {
  const { grant, isHolding, raft, written } = member;
  const others = members.filter((other) => other !== member);
  switch (kind) {
    case 'grant':
      return grant === undefined && raft.self !== HOLDER ? [{ kind, holder: HOLDER }] : [];
    case 'acquire':
      if (isHolding || written.isRebuilding) return [];
      if (!others.every((other) => hasGranted(other, member))) return [];
      return [{ kind, objects: others.flatMap((other) => other.written.objects) }];
    case 'end-lease':
      return isHolding ? [{ kind }] : [];
    case 'end-grant':
      return grant !== undefined && !members[grant.holder]!.isHolding ? [{ kind }] : [];
  }
}

function hasGranted(grantor: Member, holder: Member): boolean {
  const { grant, written } = grantor;
  if (grant?.holder !== holder.raft.self || written.isRebuilding) return false;
  return !marksOf(grantor).some((position) => grant.awaited.includes(position));
}

/** A grantor that has restarted serves only after the lease that it has forgotten. */
export function withoutForgottenLease(members: readonly Member[]): readonly Member[] {
  const holder = members.find(({ isHolding }) => isHolding);
  if (members.every((each) => !holder || each === holder || each.grant)) return members;
  return members.map((each) => (each === holder ? { ...each, isHolding: false } : each));
}
