// The errors for a key that cannot be locked until an operator or a restart repairs another group.

import { KvorumError } from '../../../base/errors.ts';
import { OUTAGE_FIX } from '../../../base/link-fault.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { GroupId } from '../../../dynamo/protocol/group-id.ts';

const FIX = `Nothing was done. ${OUTAGE_FIX}`;

export function undecidedKeyError(view: ClusterView, home: GroupId): KvorumError {
  const why =
    'a key is locked by an undecided transaction across replica groups, ' +
    `and too few of the nodes that decide it respond: ${namesOf(view, home)}`;
  return new KvorumError('NOT_ENOUGH_REPLICAS', why, FIX);
}

export function unavailableGroupError(view: ClusterView, group: GroupId): KvorumError {
  const why = `too few replicas of one of the keys are up: ${namesOf(view, group)}`;
  return new KvorumError('NOT_ENOUGH_REPLICAS', why, FIX);
}

function namesOf(view: ClusterView, { members }: GroupId): string {
  const known = members.filter((member) => member < view.memberCount);
  return known.map((member) => view.nameOf(member)).join(', ');
}
