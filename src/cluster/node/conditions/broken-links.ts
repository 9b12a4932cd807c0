// The links on which two running members cannot exchange data. Only the two ends can see such a
// link, so each member names its unusable peers in its heartbeats.

import { LINK_FIXES } from '../../../base/link-fault.ts';
import { machineOf } from '../../../base/process-names.ts';
import { BROKEN_LINKS_MAX } from '../../../dynamo/membership/gossip-message.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { formatNames, type HealthCondition } from './condition.ts';

/** Returns the node numbers of running members that this node cannot use, one for each machine. */
export function listBrokenLinks(map: ClusterMap): number[] {
  const nowMs = map.clock.monotonicMs();
  const broken = map.present.filter((member) => {
    if (member === map.self) return false;
    return map.isStalled(member) || map.gossip.detector.isHeardWhileDown(member, nowMs);
  });
  if (broken.length === 0) return [];
  const byMachine = new Map(broken.map((member) => [machineOf(map.nameOf(member)), member]));
  return [...byMachine.values()].slice(0, BROKEN_LINKS_MAX).map((each) => map.nodeNumber(each));
}

/** Returns the present members with which `member` has a broken link. */
export function brokenLinksOf(map: ClusterMap, member: MemberIndex): MemberIndex[] {
  const { report } = map.loadOf(member);
  const numbers = member === map.self ? listBrokenLinks(map) : (report?.brokenLinks ?? []);
  return numbers
    .flatMap((number) => map.memberNumbered(number) ?? [])
    .filter((peer) => peer !== member && map.isPresent(peer));
}

/**
 * Describes the broken links between the members that this node hears. A member with many such
 * links is the likely cause, so its links form one condition.
 */
export function findBrokenLinks(map: ClusterMap): HealthCondition[] {
  const peersByName = new Map<string, Set<string>>();
  const add = (from: MemberIndex, to: MemberIndex) => {
    peersByName.getOrInsert(map.nameOf(from), new Set()).add(map.nameOf(to));
  };
  for (const member of map.present.filter((each) => map.isRunning(each))) {
    for (const peer of brokenLinksOf(map, member).filter((each) => map.isRunning(each))) {
      add(member, peer);
      add(peer, member);
    }
  }
  const conditions: HealthCondition[] = [];
  const byName = [...peersByName].sort(([a], [b]) => (a < b ? -1 : 1));
  for (const [name, peers] of byName.sort(([, a], [, b]) => b.size - a.size)) {
    if (peers.size === 0) continue;
    for (const peer of peers) peersByName.get(peer)?.delete(name);
    const others = formatNames([...peers].sort());
    conditions.push({
      kind: 'broken-link',
      name,
      problem: `${name} is running, but cannot exchange data with ${others}`,
      advice: LINK_FIXES.mtu,
    });
  }
  return conditions;
}
