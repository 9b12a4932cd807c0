// Keeps a member that has left out of the cluster. Its service may start again at any time, as
// after a reboot, and its `--join` is then no wish to return. It is admitted only on evidence that
// somebody wants it: its directory is empty, its pod is new, or autoscaling waits for a node.

import { badOption, type KvorumError } from '../../../../base/errors.ts';
import type { NodeId } from '../../../../base/ids.ts';
import { countMachines, isFirstProcess } from '../../../../base/process-names.ts';
import { lostMemberError } from '../../../topology/steps.ts';
import { type AgreedTopology, type ClusterMember, isStaying } from '../../../topology/topology.ts';

/** Returns the member if it has left. The further processes of a machine follow its first. */
export function findLeftMember({ members }: AgreedTopology, id: NodeId): ClusterMember | undefined {
  const member = members.find((each) => each.id === id);
  return member?.membership === 'gone' && isFirstProcess(member) ? member : undefined;
}

/** Checks a node that has merely restarted. Throws BAD_OPTION if it must stay out. */
export function checkRestartedMember(topology: AgreedTopology, id: NodeId): void {
  const left = findLeftMember(topology, id);
  const { members, wanted = 0 } = topology;
  if (left !== undefined && wanted <= countMachines(members.filter(isStaying))) {
    throw leftMemberError(left);
  }
}

/** Throws BAD_OPTION for the directory of a lost member, whose name another node may have. */
export function refuseLostDirectory(
  { members }: AgreedTopology,
  node: Pick<ClusterMember, 'id' | 'name'>,
): void {
  const isLost = members.some(({ id, membership }) => id === node.id && membership === 'lost');
  if (isLost) throw lostMemberError(node);
}

export function leftMemberError({ name }: ClusterMember): KvorumError {
  const fix =
    'Disable its service. To add it again, start it with --join and an empty data directory; ' +
    'it has handed over all its keys.';
  return badOption(`"${name}" has left its cluster, and stays out`, fix);
}
