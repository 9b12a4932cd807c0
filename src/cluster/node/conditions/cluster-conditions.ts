// Finds the conditions that any node can tell from the topology and from gossip: wrong clocks,
// differing keyspaces, missing replicas or processes, overloaded nodes, stalled leaders, and an
// open upgrade.

import { isFirstProcess, machineOf, processNumberOf } from '../../../base/process-names.ts';
import { formatRelease, NEW_FEATURES } from '../../../base/release.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import {
  findKeyspaceByNumber,
  isPlainDatabase,
  type Keyspace,
} from '../../../dynamo/protocol/keyspace.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import { isPresent } from '../../topology/topology.ts';
import { memberStatus } from '../cluster-info.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { MemberStatus } from '../status.ts';
import { estimateReturnMs, isClockOff } from '../time/cluster-time.ts';
import { formatNames, type HealthCondition } from './condition.ts';

/** Time after startup within which the nodes of a new cluster compare their replicas. */
const FIRST_COMPARISON_MS = 10_000;
/**
 * How long a message from a lost member causes a warning. Such a member sends more often than this.
 */
const LOST_NODE_WARNING_MS = 30_000;
/** Time allowed for a supervisor to restart a process before the process counts as missing. */
const PROCESS_RESTART_MS = 20_000;

export function findClusterConditions(map: ClusterMap): HealthCondition[] {
  const members = map.present.map((index) => memberStatus(map, index));
  const sinceMs = map.clock.monotonicMs() - LOST_NODE_WARNING_MS;
  const runningLost = [...map.lostContactMs].filter(([, contactMs]) => contactMs >= sinceMs);
  return [
    ...members.flatMap(findStalledLeader),
    ...members.flatMap(findOverload),
    ...runningLost.map(([index]) => describeLostNode(map, index)),
    ...findDisagreements({ self: map.self, members, keyspaces: map.topology.keyspaces }),
    ...findDistantClusterTime(map.time.lastingDistanceMs()),
    ...findMissingCopies(map),
    ...findRebuilds(map),
    ...findMissingProcesses(map, members),
    ...findOpenUpgrade(map),
  ];
}

function findOpenUpgrade(map: ClusterMap): HealthCondition[] {
  const { present, releases } = map;
  if (map.hasRelease(releases.own)) return [];
  const earlier = present.filter((member) => releases.isBefore(member, releases.own));
  const holding = present.filter((member) => releases.isHolding(member));
  if (earlier.length === 0 && holding.length === 0) return [];
  const listMachines = (members: readonly MemberIndex[]) => formatNames(map.machinesOf(members));
  const name = formatRelease(releases.own);
  const state = holding.length > 0 ? `is held open by ${listMachines(holding)}` : 'is under way';
  const problem = `the upgrade to ${name} ${state}, and these features wait (${NEW_FEATURES})`;
  const steps = [
    ...(earlier.length > 0 ? [`upgrade ${listMachines(earlier)}`] : []),
    ...(holding.length > 0 ? ['run kvorum upgrade finish'] : []),
  ];
  const advice = `${steps.join(' and ')}, after which no node can go back`;
  return [{ kind: 'upgrade', name, problem, advice }];
}

function findStalledLeader({ health, isAlive, name }: MemberStatus): HealthCondition[] {
  const count = health.load.stalledGroups;
  if (!isAlive || count === 0) return [];
  const groups = count === 1 ? 'a replica group' : `${count} replica groups`;
  const cause = `${name} leads ${groups} but makes no progress`;
  const problem = `${cause}, so counters and collections wait`;
  const advice = `if no other node takes over in seconds, check the disk and the log of ${name}`;
  return [{ kind: 'stalled-leader', name, problem, advice }];
}

function findOverload({ health, isAlive, name }: MemberStatus): HealthCondition[] {
  const { busyPercent = 0, refusedPerSecond } = health.load;
  if (!isAlive || refusedPerSecond === 0) return [];
  const rate = `${refusedPerSecond} ${refusedPerSecond === 1 ? 'request' : 'requests'} a second`;
  const problem = `${name} is overloaded, and rejects ${rate} while it is ${busyPercent} % busy`;
  const advice =
    'if it is busy, spread the clients, or add nodes or CPU; otherwise check its disk and network';
  return [{ kind: 'overloaded', name, problem, advice }];
}

function findMissingCopies(map: ClusterMap): HealthCondition[] {
  const { topology } = map;
  // The further processes of a machine neither add nor remove replicas.
  const members = map.members.filter(isFirstProcess);
  const short = findShortKeyspaces(topology);
  const hasFormerMembers = !members.every(isPresent);
  const conditions = hasFormerMembers ? short.map(escalate) : [];
  // A node that has always been alone gets no warning; status reports that it has the only replica.
  if (!hasFormerMembers && members.length > 1) conditions.push(...short);
  for (const index of topology.slotOwners.filter((member) => map.isLost(member))) {
    const name = map.nameOf(index);
    const advice = 'keep the other nodes up until its slots have moved';
    const problem = `the copies on ${name} are lost`;
    conditions.push({ kind: 'copies-given-up', name, problem, advice });
  }
  return conditions;
}

/** Finds rebuilding nodes, except during slot migration and in a newly started cluster. */
function findRebuilds(map: ClusterMap): HealthCondition[] {
  const isNew = map.clock.monotonicMs() - map.startMs < FIRST_COMPARISON_MS;
  if (map.topology.placement.moving !== undefined || (isNew && map.startedTogether())) return [];
  const rebuilding = map.listAlive().filter((member) => map.isRebuilding(member));
  return rebuilding.map((index) => {
    const name = map.nameOf(index);
    const problem = `${name} is rebuilding its copies from the other nodes`;
    return { kind: 'rebuilding', name, problem, advice: 'keep them running' };
  });
}

/**
 * Finds processes that stay down on a running machine. A machine knows its surplus processes
 * only by their subdirectories, so it does not start them after it has lost its disk. They are not
 * declared lost, because their names could then never be used again.
 */
function findMissingProcesses(
  map: ClusterMap,
  members: readonly MemberStatus[],
): HealthCondition[] {
  const uptimeMs = map.clock.monotonicMs() - map.startMs;
  const machines = Map.groupBy(members, ({ name }) => machineOf(name));
  return [...machines].flatMap(([name, processes]): HealthCondition[] => {
    const missing = processes.filter(({ health, isAlive }) => {
      return !isAlive && (health.silentMs ?? uptimeMs) >= PROCESS_RESTART_MS;
    });
    if (missing.length === 0 || !processes.find(isFirstProcess)?.isAlive) return [];
    const count = Math.max(...processes.map((each) => processNumberOf(each.name)));
    const advice =
      `if ${name} has lost its disk, restart it with --processes ${count}, and only then with a ` +
      'lower number; otherwise read its log';
    const problem = `${name} runs without ${namesOf(missing)}`;
    return [{ kind: 'missing-process', name, problem, advice }];
  });
}

interface ClusterFacts {
  readonly self: MemberIndex;
  readonly members: readonly MemberStatus[];
  readonly keyspaces: readonly Keyspace[];
}

function findDisagreements(known: ClusterFacts): HealthCondition[] {
  const clocks = known.members.flatMap(({ name, health }) => {
    return findWrongClock(name, health.clockAheadMs) ?? [];
  });
  const differing = known.members.flatMap(({ health }) => health.keyspacesDiffering);
  const numbers = [...new Set(differing)].sort((a, b) => a - b);
  return [...clocks, ...numbers.map((number) => describeKeyspace(known, number))];
}

/** A lost member of this data center receives nothing, so it only sees the others as down. */
function describeLostNode(map: ClusterMap, member: MemberIndex): HealthCondition {
  const name = map.nameOf(member);
  const dataCenter = map.dataCenterOf(member);
  if (map.listMembersIn(dataCenter).length === 0) {
    const problem = `${name} has tried to return, but the data center ${dataCenter} was given up`;
    const advice = 'keep it stopped, or start it with --join and an empty data directory';
    return { kind: 'lost-node', name, problem, advice };
  }
  const advice =
    'stop it and keep its directory, or rejoin it under another name with a new --data';
  const problem = `${name} is running but was declared lost, so the cluster ignores it`;
  return { kind: 'lost-node', name, problem, advice };
}

function findWrongClock(name: string, aheadMs: number | undefined): HealthCondition | undefined {
  if (aheadMs === undefined || !isClockOff(aheadMs)) return undefined;
  const direction = aheadMs > 0 ? 'ahead of' : 'behind';
  const apart = `${formatDuration(Math.abs(aheadMs))} ${direction} the other nodes`;
  const problem = `the clock of ${name} is ${apart}`;
  const advice = 'correct it and keep it synchronized with NTP';
  return { kind: 'clock', name, problem, advice };
}

function findDistantClusterTime(aheadMs: number | undefined): HealthCondition[] {
  if (aheadMs === undefined) return [];
  const distance = formatDuration(Math.abs(aheadMs));
  const cause =
    aheadMs > 0
      ? `${distance} ahead of the clocks, because a step back would revive expired keys`
      : `${distance} behind the clocks, because a step would end locks early`;
  const problem = `cluster time, by which keys expire, is ${cause}`;
  const wait = `wait about ${formatDuration(estimateReturnMs(aheadMs))} for it to return`;
  const advice = `${wait}, or stop all nodes and start them again, which takes that step`;
  return [{ kind: 'clock', name: 'the cluster', problem, advice }];
}

function describeKeyspace(
  { self, members, keyspaces }: ClusterFacts,
  number: number,
): HealthCondition {
  const own = keyspaces.find((each) => each.number === number && !isPlainDatabase(each));
  const others = members.filter(({ health }) => health.keyspacesDiffering.includes(number));
  const label = own === undefined ? `${number}` : `${number} ("${own.name}")`;
  const where = `on ${members[self]?.name} as on ${namesOf(others)}`;
  const advice = 'give all nodes the same [[keyspaces]], or decide it with kvorum keyspace alter';
  const problem = `keyspace ${label} is not the same ${where}`;
  return { kind: 'keyspace', name: own?.name ?? String(number), problem, advice };
}

type Copies = Pick<PlacedTopology, 'configured' | 'keyspaces'>;

/** Maps each keyspace name to the number of replicas it is missing because of too few hosts. */
export function copiesMissing({ configured, keyspaces }: Copies): Map<string, number> {
  const named = configured.filter((keyspace) => !isPlainDatabase(keyspace));
  return new Map(
    named.map(({ name, number, n }) => [name, n - findKeyspaceByNumber(keyspaces, number).n]),
  );
}

/** Finds keyspaces that are fully served, but with fewer replicas than configured. */
export function findShortKeyspaces(topology: Copies): HealthCondition[] {
  const missing = copiesMissing(topology);
  const short = topology.configured.filter(({ name }) => (missing.get(name) ?? 0) > 0);
  const groups = Map.groupBy(short, ({ name, n }) => `${n - (missing.get(name) ?? 0)} of ${n}`);
  return [...groups].map(([copies, group]) => {
    const name = namesOf(group);
    const keys = group.length === missing.size ? 'keys' : `keys of ${name}`;
    const advice = 'add more nodes, each on its own host';
    return { kind: 'copies', name, problem: `${keys} have ${copies} copies`, advice };
  });
}

/** Reports missing replicas as `copies-given-up`, for replicas lost because members have left. */
function escalate(condition: HealthCondition): HealthCondition {
  return { ...condition, kind: 'copies-given-up' };
}

function namesOf(named: readonly { readonly name: string }[]): string {
  return formatNames(named.map(({ name }) => name));
}

function formatDuration(ms: number): string {
  const seconds = Math.round(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}
