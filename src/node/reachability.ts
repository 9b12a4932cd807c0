// Separates what a node knows about the members that do not respond from what it cannot know.
//
// Silence looks the same from both sides of a partition. So a member is reported as down only if
// it has announced its stop, if its machine refuses connections, or if this node reaches a majority
// and has no sign that the member is running. Otherwise the member is reported as unreachable.

import { isMismatch, LINK_FIXES, type LinkFault, NO_RESPONSE } from '../base/link-fault.ts';
import { machineOf } from '../base/process-names.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { ClusterMember } from '../topology/topology.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { ClusterWarning, MemberStatus, Outage } from './status.ts';

/** A fault that lasts recurs with each attempt to gossip, which is more frequent than this. */
const FAULT_LIFETIME_MS = 30_000;
/** The number of other nodes to which a node in a minority refers the operator. */
const REFERRALS_MAX = 3;

/** Whether this node reaches at most half of the machines, including its own. */
export function isInMinority(map: ClusterMap): boolean {
  const countMachines = (members: readonly MemberIndex[]) => {
    return new Set(members.map((member) => machineOf(map.nameOf(member)))).size;
  };
  const reached = map.present.filter((member) => map.isAlive(member));
  return 2 * countMachines(reached) <= countMachines(map.present);
}

/** Returns what is known about a member that does not respond; undefined for any other member. */
export function findOutage(map: ClusterMap, member: MemberIndex): Outage | undefined {
  if (map.isAlive(member)) return undefined;
  const { detector } = map.gossip;
  const nowMs = map.clock.monotonicMs();
  const recorded = map.linkFaults.get(member);
  const isRecent = recorded !== undefined && nowMs - recorded.atMs < FAULT_LIFETIME_MS;
  const fault: LinkFault = isRecent ? recorded.fault : NO_RESPONSE;
  if (isMismatch(fault.cause)) return { state: 'unreachable', ...fault };
  if (detector.isHeardWhileDown(member, nowMs)) {
    const why = `${fault.why}, although gossip shows that it is running`;
    return { state: 'unreachable', cause: fault.cause, why };
  }
  if (fault.cause === 'handshake') return { state: 'unreachable', ...fault };
  const hasStopped = fault.cause === 'closed-port' || detector.state(member) === 'left';
  return { state: hasStopped || !isInMinority(map) ? 'down' : 'unreachable', ...fault };
}

/** Warns if this node may be cut off, and says why it does not reach each missing machine. */
export function reachabilityWarnings(map: ClusterMap): ClusterWarning[] {
  const self = map.nameOf(map.self);
  const missing = map.present.flatMap((member) => {
    const outage = findOutage(map, member);
    return outage === undefined ? [] : { ...(map.members[member] as ClusterMember), outage };
  });
  // The first process of a machine stands for the other processes.
  const names = new Set(missing.map(({ name }) => name));
  const listed = missing.filter(
    ({ name }) => name === machineOf(name) || !names.has(machineOf(name)),
  );
  const warnings = listed.map(({ name, peerAddress, outage }): ClusterWarning => {
    const what = `${self} cannot reach ${name} at ${peerAddress}, because ${outage.why}`;
    return { kind: 'unreachable', name, message: `${what}: ${LINK_FIXES[outage.cause]}` };
  });
  return isInMinority(map) ? [minorityWarning(self, listed), ...warnings] : warnings;
}

function minorityWarning(
  name: string,
  missing: readonly Pick<MemberStatus, 'clientAddress'>[],
): ClusterWarning {
  const flags = missing.slice(0, REFERRALS_MAX).map((each) => `--url ${each.clientAddress}`);
  const what = `${name} reaches no majority, so it may be cut off while the other nodes serve`;
  const fix = `first ask another node, with kvorum status ${flags.join(' or ')}`;
  return { kind: 'minority', name, message: `${what}: ${fix}` };
}
