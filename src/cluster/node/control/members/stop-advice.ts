// Decides whether a node may stop temporarily, which an operator checks before each step of a
// rolling restart. The processes of a machine stop together, so they are judged together.
//
// This node may learn of a problem later than others. So a node that is suspect, or has sent
// nothing yet, counts as down here, although requests are still sent to a suspect node. Neither
// does a node count that reports an unusable disk, damage, or a broken link to a node that stays.

import type { Load } from '../../../../dynamo/membership/gossip-message.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import { hasVoterMajority } from '../../../topology/topology.ts';
import { memberHealth } from '../../cluster-info.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { brokenLinksOf } from '../../conditions/broken-links.ts';
import { describeReported, findReported } from '../../conditions/reported-conditions.ts';
import { findStoppedCommands, MAJORITY_COMMANDS } from '../../data-centers/stopped-commands.ts';
import { isDrainedAndDown } from '../../reachability.ts';
import { servedRequests } from '../../served-requests.ts';

export interface StopAdvice {
  readonly isSafe: boolean;
  /** Why the node must keep running; undefined if it may stop. */
  readonly why: string | undefined;
}

/** The repairs that a member has not finished. */
export type Backlog = Pick<Load, 'hints' | 'isRebuilding'>;

/** What the other members have reported about a stop. */
export interface StopReports {
  /** Members that hold a reservation to stop (stop-reservations.ts). They count as down. */
  readonly reserved: ReadonlySet<MemberIndex>;
  /** Backlogs that were just read. For any other member, its last heartbeat counts. */
  readonly backlogs?: ReadonlyMap<MemberIndex, Backlog>;
}

export interface StopCircumstances extends StopReports {
  /** Whether a membership change or a slot migration is in progress. */
  readonly isMoving: boolean;
}

export function stopAdvice(
  map: ClusterMap,
  member: MemberIndex,
  circumstances: StopCircumstances,
): StopAdvice {
  const leavers = map.processesOf(member);
  const why = leavers.length > 0 ? reasonToStay(map, leavers, circumstances) : undefined;
  return { isSafe: why === undefined, why };
}

function reasonToStay(
  map: ClusterMap,
  leavers: readonly MemberIndex[],
  { backlogs, isMoving, reserved: reservers }: StopCircumstances,
): string | undefined {
  const present = map.present.filter((member) => !isDrainedAndDown(map, member));
  const reserved = new Set([...reservers].flatMap((member) => map.processesOf(member)));
  const others = present.filter((member) => !leavers.includes(member));
  const running = others.filter((member) => memberHealth(map, member).state === 'alive');
  const alive = new Set(running.filter((member) => findFault(map, member, running) === undefined));
  if (!isServedBy(map, alive)) {
    const unable = others.filter((member) => {
      return !running.includes(member) || memberHealth(map, member).isDiskFull;
    });
    const reasons = [
      'without it some keys have too few replicas for reads or writes',
      ...(unable.length === 0 ? [] : [`down or full: ${namesOf(map, unable)}`]),
      ...running.flatMap((each) =>
        unable.includes(each) ? [] : (findFault(map, each, running) ?? []),
      ),
    ];
    return reasons.join('; ');
  }
  if (leavers.some((leaver) => isNeededForMajority(map, leaver, alive))) {
    return 'without it too few voters are left to decide membership changes';
  }
  if (isNeededForReplicaGroups(map, leavers, alive)) {
    return `without it ${MAJORITY_COMMANDS} lack a majority of the replicas`;
  }
  const staying = new Set([...alive].filter((member) => !reserved.has(member)));
  const mayLoseReserved = staying.size < alive.size && leavers.some((each) => map.isRunning(each));
  const areTooFew = () => {
    if (
      !isServedBy(map, staying) ||
      !hasVoterMajority(map.topology, (member) => staying.has(member))
    )
      return true;
    return isNeededForReplicaGroups(map, leavers, staying);
  };
  if (mayLoseReserved && areTooFew()) {
    const names = namesOf(map, [...alive.intersection(reserved)]);
    return `${names} may stop at any moment, and then too few nodes would be left`;
  }
  const loadOf = (member: MemberIndex) => {
    return backlogs?.get(member) ?? map.loadOf(member);
  };
  // The repairs of an unusable node cannot end before it has been stopped and repaired.
  const isUnusable = leavers.some((leaver) => isUnusableNode(map, leaver));
  const rebuilding = (isUnusable ? others : present).filter((each) => loadOf(each).isRebuilding);
  if (rebuilding.length > 0) return `copies are being rebuilt on ${namesOf(map, rebuilding)}`;
  if (isUnusable) return undefined;
  // Hints block a stop only if all nodes are up, because they stay for as long as their target is
  // down.
  const hintHolders = present.filter((member) => loadOf(member).hints > 0);
  if (alive.size === others.length && hintHolders.length > 0) {
    return `hints are still being delivered by ${namesOf(map, hintHolders)}`;
  }
  return isMoving ? 'slots are moving between nodes' : undefined;
}

/** Returns why a running member is not a usable replica: a reported fault or a broken link. */
function findFault(
  map: ClusterMap,
  member: MemberIndex,
  staying: readonly MemberIndex[],
): string | undefined {
  const name = map.nameOf(member);
  const kind = findReported(map.loadOf(member), 'isNoCopy');
  if (kind !== undefined) return describeReported(kind, name).problem;
  const peers = brokenLinksOf(map, member).filter((peer) => staying.includes(peer));
  return peers.length === 0
    ? undefined
    : `${name} cannot exchange data with ${namesOf(map, peers)}`;
}

function isUnusableNode(map: ClusterMap, member: MemberIndex): boolean {
  if (!map.isRunning(member)) return false;
  const isDiskUnusable = findReported(map.loadOf(member), 'yieldsClients');
  return (
    isDiskUnusable !== undefined ||
    map.rejectsWrites(member) ||
    brokenLinksOf(map, member).length > 0
  );
}

/** Whether reads and writes of all keys find enough replicas, from each data center. */
function isServedBy(map: ClusterMap, alive: ReadonlySet<MemberIndex>): boolean {
  const view = {
    dataCenterOf: (member: MemberIndex) => map.dataCenterOf(member),
    isAlive: (member: MemberIndex) => alive.has(member),
    acceptsWrites: () => true,
  };
  // `local-quorum` needs different replicas in each data center.
  const homes = new Set(map.present.map((member) => map.dataCenterOf(member)));
  return [...homes].every((home) => {
    const { reads, writes } = servedRequests(map.topology, { ...view, home });
    return reads === 'all' && writes === 'all';
  });
}

/**
 * Whether the stop ends a majority of replicas. A keyspace that never survives this stop, as with
 * two copies, is no reason to wait, and neither is a majority that is missing already.
 */
function isNeededForReplicaGroups(
  map: ClusterMap,
  leavers: readonly MemberIndex[],
  alive: ReadonlySet<MemberIndex>,
): boolean {
  const listStopped = (isAlive: (member: MemberIndex) => boolean) => {
    return findStoppedCommands(map.topology, isAlive).majority;
  };
  const stopped = listStopped((member) => alive.has(member));
  if (stopped.length === 0) return false;
  const isLeaver = (member: MemberIndex) => leavers.includes(member);
  const unavoidable = [
    ...listStopped((member) => map.isPresent(member) && !isLeaver(member)),
    ...listStopped((member) => alive.has(member) || (isLeaver(member) && map.isRunning(member))),
  ];
  return stopped.some((name) => !unavoidable.includes(name));
}

/** Whether the live voters form a majority only with `leaver`. */
function isNeededForMajority(
  { topology }: ClusterMap,
  leaver: MemberIndex,
  alive: ReadonlySet<MemberIndex>,
): boolean {
  if (hasVoterMajority(topology, (member) => alive.has(member))) return false;
  return hasVoterMajority(topology, (member) => member === leaver || alive.has(member));
}

function namesOf({ members }: ClusterMap, indices: readonly MemberIndex[]): string {
  return indices.map((member) => members[member]?.name).join(', ');
}
