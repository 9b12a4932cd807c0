// Separates what a node knows about the members that do not respond from what it cannot know.
//
// Silence looks the same from both sides of a partition. So a member is reported as down only if
// it has announced its stop, if its machine refuses connections, or if this node reaches a majority
// and has no sign that the member is running. Otherwise the member is reported as unreachable.

import { isMismatch, LINK_FIXES, type LinkFault, NO_RESPONSE } from '../../base/link-fault.ts';
import { machineOf } from '../../base/process-names.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { type ClusterMember, isStandby, listDataCenters } from '../topology/topology.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { HealthCondition } from './conditions/condition.ts';
import { asShellWord } from './conditions/shell-word.ts';
import { findStoppedCommands } from './data-centers/stopped-commands.ts';
import type { MemberStatus, Outage } from './status.ts';

/** How long a recorded link fault stays valid. Gossip records a lasting fault more often. */
const FAULT_LIFETIME_MS = 30_000;
/** The number of other nodes to which a node in a minority refers the operator. */
const REFERRALS_MAX = 3;

const STALLED: Outage = { state: 'unreachable', cause: 'mtu', why: 'large packets are lost' };

/**
 * Whether the member has handed over all its slots, but cannot finish leaving because it does not
 * respond. That is the state of a dead joiner after a cancellation. Nothing moves on its account.
 */
export function isDrainedAndDown(map: ClusterMap, member: MemberIndex): boolean {
  if (map.members[member]?.membership !== 'leaving' || map.isAlive(member)) return false;
  return !map.topology.slotOwners.includes(member);
}

/**
 * Whether this node reaches at most half of the machines, including its own. Standby members do not
 * count, because nothing depends on them.
 */
export function isInMinority(map: ClusterMap): boolean {
  const counted = map.present.filter((member) => !isStandby(map.members[member] as ClusterMember));
  const reached = counted.filter((member) => map.isAlive(member));
  const expected = counted.filter((member) => !isDrainedAndDown(map, member));
  return 2 * map.machinesOf(reached).length <= map.machinesOf(expected).length;
}

/** Whether this node reaches no member of the data center, and has had the time to try. */
export function isDataCenterAway(map: ClusterMap, name: string): boolean {
  const members = map.listMembersIn(name);
  return members.every((member) => !map.isAlive(member) && !map.isUnknown(member));
}

/** Whether there is a sign that a member which does not respond is running. */
export function showsLife(map: ClusterMap, member: MemberIndex): boolean {
  const outage = findOutage(map, member);
  if (outage === undefined || isMismatch(outage.cause)) return true;
  return map.gossip.detector.isHeardWhileDown(member, map.clock.monotonicMs());
}

/** Returns what is known about a member that does not respond; undefined for any other member. */
export function findOutage(map: ClusterMap, member: MemberIndex): Outage | undefined {
  if (map.isAlive(member)) return undefined;
  if (map.isStalled(member)) return STALLED;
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

/** Says whether this node may be cut off, and why it does not reach each missing machine. */
export function findMissingMembers(map: ClusterMap): HealthCondition[] {
  const self = map.nameOf(map.self);
  const missing = map.present.flatMap((member) => {
    const outage = findOutage(map, member);
    if (outage === undefined) return [];
    const isDrained = isDrainedAndDown(map, member);
    return { ...(map.members[member] as ClusterMember), outage, isDrained };
  });
  // The first process of a machine stands for the other processes.
  const names = new Set(missing.map(({ name }) => name));
  const listed = missing
    .filter(({ name }) => name === machineOf(name) || !names.has(machineOf(name)))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const isCutOff = isInMinority(map);
  // A stalled link is a condition of both its ends (conditions/broken-links.ts).
  const silent = listed.filter(({ outage }) => outage !== STALLED);
  const conditions = silent.map((member): HealthCondition => {
    const { name, peerAddress, outage } = member;
    const problem = `${self} cannot reach ${name} at ${peerAddress}, because ${outage.why}`;
    const fix = LINK_FIXES[outage.cause];
    if (isCutOff || outage.state === 'unreachable') {
      return { kind: 'unreachable', name, problem, advice: fix };
    }
    return {
      kind: 'down',
      name,
      problem: `${name} is down; ${problem}`,
      advice: advise(map, member, fix),
    };
  });
  if (!isCutOff) return conditions;
  // It is no use to ask the stopped nodes of a data center that is away.
  const referrals = listed.filter(({ dataCenter, outage }) => {
    return outage.state !== 'down' || !isDataCenterAway(map, dataCenter);
  });
  return [describeMinority(self, referrals), ...conditions];
}

/** Returns the advice for a missing member. Use it only on a node that reaches a majority. */
function advise(
  map: ClusterMap,
  { dataCenter, isDrained, name }: ClusterMember & { readonly isDrained: boolean },
  fix: string,
): string {
  const machine = machineOf(name);
  if (name !== machine) return `wait until ${machine} has restarted this process, and read its log`;
  const hasSeveral = listDataCenters(map.members).length > 1;
  if (hasSeveral) {
    // The condition of a data center that is away has the advice for all its nodes.
    const { stopsChanges } = findStoppedCommands(map.topology, (member) => map.isAlive(member));
    if (stopsChanges || isDataCenterAway(map, dataCenter)) return fix;
  }
  if (isDrained) return `start it so that it finishes leaving, or run kvorum leave ${name} --lost`;
  const location = hasSeveral ? `, --dc ${asShellWord(dataCenter)}` : '';
  const flags = `--join${location} and --replace ${name}`;
  return `${fix}; if its machine is lost, start another node with ${flags}`;
}

function describeMinority(
  name: string,
  missing: readonly Pick<MemberStatus, 'clientAddress'>[],
): HealthCondition {
  const flags = missing.slice(0, REFERRALS_MAX).map((each) => `--url ${each.clientAddress}`);
  const problem = `${name} reaches no majority, so it may be cut off while the other nodes serve`;
  const advice =
    flags.length === 0
      ? 'first make sure that the other nodes have stopped'
      : `first ask another node, with kvorum status ${flags.join(' or ')}`;
  return { kind: 'minority', name, problem, advice };
}
