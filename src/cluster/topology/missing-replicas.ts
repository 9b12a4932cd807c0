// Decides whether a slot can migrate although some of its replicas take no part in the handover.
//
// It can if, on both sides, the missing replicas neither form a quorum nor prevent one. Then each
// acknowledged write is on an old primary that hands it over, enough new primaries receive it, and
// each read meets one of them. The missing replicas are merely stale when they return.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { OtherSide } from '../../dynamo/protocol/cluster-view.ts';
import { majority } from '../../dynamo/protocol/consistency-level.ts';
import {
  countInClause,
  defaultRequirement,
  fromAny,
  type MemberLocations,
  type QuorumRequirement,
} from '../../dynamo/protocol/quorum-requirement.ts';

export function canMigrateWithout(
  isMissing: (member: MemberIndex) => boolean,
  sides: readonly OtherSide[],
  locations: MemberLocations,
): boolean {
  const meets = (members: readonly MemberIndex[], need: QuorumRequirement) => {
    return need.every((clause) => countInClause(locations, members, clause) >= clause.needed);
  };
  return sides.every((side) => {
    const missing = side.primaries.filter(isMissing);
    const others = side.primaries.filter((member) => !isMissing(member));
    return listQuorums(side, locations).every((need) => {
      return meets(others, need) && !meets(missing, need);
    });
  });
}

/** Returns the quorums of reads and writes from each data center, and the majority of the log. */
function listQuorums(
  { keyspace, primaries }: OtherSide,
  locations: MemberLocations,
): QuorumRequirement[] {
  const homes = new Set(primaries.map((member) => locations.dataCenterOf(member)));
  const levels = [...homes].flatMap((home) => {
    return [defaultRequirement(keyspace, 'R', home), defaultRequirement(keyspace, 'W', home)];
  });
  return [...levels.filter((need) => need !== undefined), fromAny(majority(primaries.length))];
}
