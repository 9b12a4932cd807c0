// Tells whether a running cluster is the one that a node's member list describes. All clusters that
// began with the same names have the same id, so a node with an empty disk has only the addresses
// to go by. Some of them may be out of date, and an unrelated cluster may have had some of them.

import type { Address } from '../../../base/ids.ts';
import { numberOf } from '../../topology/topology.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';
import type { ClusterMap } from '../cluster-map.ts';

export interface MemberAddress {
  readonly number: number;
  readonly peerAddress: Address;
}

/**
 * Whether the members of a cluster have the addresses that this node knows: its own and one more,
 * or most of the others. Members that the cluster has never had say nothing.
 */
export function isListedCluster(map: ClusterMap, members: readonly MemberAddress[]): boolean {
  const compare = (member: number) => {
    const found = members.find(({ number }) => number === map.nodeNumber(member));
    return found === undefined ? [] : [found.peerAddress === map.members[member]?.peerAddress];
  };
  const others = map.present.filter((member) => member !== map.self).flatMap(compare);
  const equal = others.filter(Boolean).length;
  const [hasOwnAddress = false] = compare(map.self);
  return others.length === 0 || (hasOwnAddress ? equal > 0 : 2 * equal > others.length);
}

/** Like isListedCluster(), for an encoded topology. Throws like decodeTopology(). */
export function isListedTopology(map: ClusterMap, topology: Buffer): boolean {
  const { members } = decodeTopology(topology);
  const addresses = members.map((member) => ({ ...member, number: numberOf(member) }));
  return isListedCluster(map, addresses);
}
