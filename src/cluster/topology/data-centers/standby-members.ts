// Admits the nodes of a new data center without moving a copy. A node that joins in a data center
// that is not in use becomes a standby member, which has neither slots nor a vote. It takes part
// once an operator gives its data center copies (data-center-steps.ts).
//
// A data center that was given up is new again, and its names are free. Its lost members are
// renamed, and a node with an empty directory gets another id. So the cluster still recognizes and
// refuses an old directory, even at the address of its successor.

import { asNodeId, type NodeId } from '../../../base/ids.ts';
import { machineOf, nameProcess, processNumberOf } from '../../../base/process-names.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { countHosts } from '../../../dynamo/ring/replica-rule.ts';
import { withJoinedMember } from '../steps.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  isStandby,
  isStaying,
} from '../topology.ts';

/** What a join depends on beside the agreed topology. */
export interface JoinRules {
  readonly topology: { readonly configured: readonly Keyspace[] };
}

/** The hexadecimal digits at the end of an id that tell a node from its lost namesake. */
const EPOCH_DIGITS = 12;

/** Like withJoinedMember(), but follows the rules above. Throws BAD_OPTION. */
export function withAdmittedMember(
  topology: AgreedTopology,
  newcomer: ClusterMember,
  rules: JoinRules,
): AgreedTopology {
  const freed = withFreedNames(topology, newcomer.dataCenter);
  const id = chooseId(freed, newcomer);
  const next = withJoinedMember(freed, { ...newcomer, id });
  if (next === freed) return topology;
  const index = next.members.findIndex((each) => each.id === id);
  const member = next.members[index] as ClusterMember;
  if (!isStaying(member) && !isStandby(member)) return next;
  if (!mustWait(topology, member, rules.topology.configured)) {
    if (!isStandby(member)) return next;
    return { ...next, members: next.members.with(index, { ...member, membership: 'in' }) };
  }
  const members = next.members.with(index, { ...member, membership: 'standby' });
  return { ...next, members, wanted: topology.wanted };
}

/** Returns the names of the data centers in which members own slots, or will. */
export function listDataCentersInUse(members: readonly ClusterMember[]): string[] {
  return [...new Set(members.filter(isStaying).map(({ dataCenter }) => dataCenter))];
}

export function hasStandbyMembers(members: readonly ClusterMember[], dataCenter: string): boolean {
  return members.some((member) => isStandby(member) && member.dataCenter === dataCenter);
}

function mustWait(
  { members }: AgreedTopology,
  { dataCenter, id }: ClusterMember,
  keyspaces: readonly Keyspace[],
): boolean {
  if (listDataCentersInUse(members).includes(dataCenter)) return false;
  // A member without slots may restart in another data center, and be the last that stays.
  if (!members.some((each) => isStaying(each) && each.id !== id)) return false;
  if (hasStandbyMembers(members, dataCenter)) return true;
  // A total that lacks hosts asks for copies anywhere, unless its levels need a single data center.
  const hosts = countHosts(members.filter(isStaying));
  const totals = keyspaces.filter(({ copies }) => copies === undefined);
  return totals.every(({ n }) => n <= hosts) || totals.some(countsByDataCenter);
}

function countsByDataCenter({ r, w }: Keyspace): boolean {
  return [r, w].some((level) => level === 'local-quorum' || level === 'each-quorum');
}

/** Renames the lost members of a data center that has no other members: `n4` becomes `n4#12`. */
function withFreedNames(topology: AgreedTopology, dataCenter: string): AgreedTopology {
  const isThere = (member: ClusterMember) => member.dataCenter === dataCenter;
  if (topology.members.some((member) => isThere(member) && isPresent(member))) return topology;
  const members = topology.members.map((member) => {
    const { membership, name } = member;
    if (!isThere(member) || membership !== 'lost' || name.includes('#')) return member;
    const machine = `${machineOf(name)}#${topology.epoch}`;
    return { ...member, name: nameProcess(machine, processNumberOf(name)) };
  });
  return { ...topology, members };
}

/** A node derives its id from its name, so it asks for the id of a renamed member. */
function chooseId({ epoch, members }: AgreedTopology, { id, name }: ClusterMember): NodeId {
  const holder = members.find((member) => member.id === id);
  if (holder?.membership !== 'lost' || holder.name === name) return id;
  const successor = members.find((member) => member.name === name);
  const digits = epoch.toString(16).padStart(EPOCH_DIGITS, '0');
  return successor?.id ?? asNodeId(`${id.slice(0, -EPOCH_DIGITS)}${digits}`);
}
