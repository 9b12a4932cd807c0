// Finds the problems that an operator should know about although requests are still served: wrong
// clocks, keyspaces that differ between nodes, missing replicas or processes, and stalled leaders.

import { isFirstProcess, machineOf, processNumberOf } from '../base/process-names.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import { findKeyspaceByNumber, isPlainDatabase, type Keyspace } from '../protocol/keyspace.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';
import { isPresent } from '../topology/topology.ts';
import { memberStatus } from './cluster-info.ts';
import type { ClusterMap } from './cluster-map.ts';
import { isClockOff } from './cluster-time.ts';
import type { ClusterWarning, MemberStatus } from './status.ts';

/** Nodes that start together have compared their replicas within this time. */
const FIRST_COMPARISON_MS = 10_000;
/**
 * How long a message from a lost member causes a warning. Such a member sends more often than this.
 */
const LOST_NODE_WARNING_MS = 30_000;
/** A supervisor has restarted a process within this time. */
const PROCESS_RESTART_MS = 20_000;

export function clusterWarnings(map: ClusterMap): ClusterWarning[] {
  const members = map.present.map((index) => memberStatus(map, index));
  const sinceMs = map.clock.monotonicMs() - LOST_NODE_WARNING_MS;
  const runningLost = [...map.lostContactMs].filter(([, contactMs]) => contactMs >= sinceMs);
  return [
    ...members.flatMap(stallWarnings),
    ...runningLost.map(([index]) => lostNodeWarning(map.nameOf(index))),
    ...warningsOf({ self: map.self, members, keyspaces: map.topology.keyspaces }),
    ...redundancyWarnings(map),
    ...rebuildWarnings(map),
    ...processWarnings(map, members),
  ];
}

function stallWarnings({ health, isAlive, name }: MemberStatus): ClusterWarning[] {
  const count = health.load.stalledGroups;
  if (!isAlive || count === 0) return [];
  const groups = count === 1 ? 'a replica group' : `${count} replica groups`;
  const what = `${name} leads ${groups} but makes no progress, so counters and collections wait`;
  const fix = `if no other node takes over within seconds, check the disk and the log of ${name}`;
  return [{ kind: 'stalled-leader', name, message: `${what}: ${fix}` }];
}

function redundancyWarnings(map: ClusterMap): ClusterWarning[] {
  const { topology } = map;
  // The further processes of a machine neither add nor remove replicas.
  const members = map.members.filter(isFirstProcess);
  const short = copyWarnings(topology);
  const hasFormerMembers = !members.every(isPresent);
  const warnings = hasFormerMembers ? short.map(escalateWarning) : [];
  // A node that has always been alone gets no warning; status reports that it has the only replica.
  if (!hasFormerMembers && members.length > 1) warnings.push(...short);
  for (const index of topology.slotHolders.filter((member) => map.isLost(member))) {
    const name = map.nameOf(index);
    const fix = 'keep the other nodes up until its slots have moved';
    const message = `the copies on ${name} are lost: ${fix}`;
    warnings.push({ kind: 'copies-given-up', name, message });
  }
  return warnings;
}

/** Warns of rebuilding nodes, except during slot migration and in a newly started cluster. */
function rebuildWarnings(map: ClusterMap): ClusterWarning[] {
  const isNew = map.clock.monotonicMs() - map.startMs < FIRST_COMPARISON_MS;
  if (map.topology.placement.moving !== undefined || (isNew && map.startedTogether())) return [];
  const rebuilding = map.present.filter((member) => {
    return map.isAlive(member) && map.gossip.heartbeat(member).load.isRebuilding;
  });
  return rebuilding.map((index) => {
    const name = map.nameOf(index);
    const message = `${name} is rebuilding its copies from the other nodes: keep them running`;
    return { kind: 'rebuilding', name, message };
  });
}

/**
 * Warns of processes that stay down on a running machine. A machine knows its surplus processes
 * only by their subdirectories, so it does not start them after it has lost its disk. They are not
 * declared lost, because their names could then never be used again.
 */
function processWarnings(map: ClusterMap, members: readonly MemberStatus[]): ClusterWarning[] {
  const uptimeMs = map.clock.monotonicMs() - map.startMs;
  const machines = Map.groupBy(members, ({ name }) => machineOf(name));
  return [...machines].flatMap(([name, processes]): ClusterWarning[] => {
    const missing = processes.filter(({ health, isAlive }) => {
      return !isAlive && (health.silentMs ?? uptimeMs) >= PROCESS_RESTART_MS;
    });
    if (missing.length === 0 || !processes.find(isFirstProcess)?.isAlive) return [];
    const count = Math.max(...processes.map((each) => processNumberOf(each.name)));
    const fix =
      `if ${name} has lost its disk, restart it with --processes ${count}, and only then with a ` +
      'lower number; otherwise read its log';
    const message = `${name} runs without ${namesOf(missing)}: ${fix}`;
    return [{ kind: 'missing-process', name, message }];
  });
}

interface ClusterFacts {
  readonly self: MemberIndex;
  readonly members: readonly MemberStatus[];
  readonly keyspaces: readonly Keyspace[];
}

const NAMES_MAX = 5;

function warningsOf(known: ClusterFacts): ClusterWarning[] {
  const clocks = known.members.flatMap(({ name, health }) => {
    return clockWarning(name, health.clockAheadMs) ?? [];
  });
  const differing = known.members.flatMap(({ health }) => health.keyspacesDiffering);
  const numbers = [...new Set(differing)].sort((a, b) => a - b);
  return [...clocks, ...numbers.map((number) => keyspaceWarning(known, number))];
}

/**
 * Warns of a lost member that still runs. It receives nothing, so it only sees the others as down.
 */
function lostNodeWarning(name: string): ClusterWarning {
  const fix = 'stop it and keep its directory, or rejoin it under another name with a new --data';
  const message = `${name} is running but was declared lost, so the cluster ignores it: ${fix}`;
  return { kind: 'lost-node', name, message };
}

function clockWarning(name: string, aheadMs: number | undefined): ClusterWarning | undefined {
  if (aheadMs === undefined || !isClockOff(aheadMs)) return undefined;
  const direction = aheadMs > 0 ? 'ahead of' : 'behind';
  const apart = `${formatDuration(Math.abs(aheadMs))} ${direction} the other nodes`;
  const message = `the clock of ${name} is ${apart}: correct it and keep it synchronized with NTP`;
  return { kind: 'clock', name, message };
}

function keyspaceWarning(
  { self, members, keyspaces }: ClusterFacts,
  number: number,
): ClusterWarning {
  const own = keyspaces.find((each) => each.number === number && !isPlainDatabase(each));
  const others = members.filter(({ health }) => health.keyspacesDiffering.includes(number));
  const label = own === undefined ? `${number}` : `${number} ("${own.name}")`;
  const where = `on ${members[self]?.name} as on ${namesOf(others)}`;
  const fix = 'give all nodes the same [[keyspaces]], or decide it with kvorum keyspace alter';
  const message = `keyspace ${label} is not the same ${where}: ${fix}`;
  return { kind: 'keyspace', name: own?.name ?? String(number), message };
}

type Copies = Pick<PlacedTopology, 'configured' | 'keyspaces'>;

/** Maps each keyspace name to the number of replicas it is missing because of too few hosts. */
export function copiesMissing({ configured, keyspaces }: Copies): Map<string, number> {
  const named = configured.filter((keyspace) => !isPlainDatabase(keyspace));
  return new Map(
    named.map(({ name, number, n }) => [name, n - findKeyspaceByNumber(keyspaces, number).n]),
  );
}

/** Warns of keyspaces that are fully served, but with fewer replicas than configured. */
export function copyWarnings(topology: Copies): ClusterWarning[] {
  const missing = copiesMissing(topology);
  const short = topology.configured.filter(({ name }) => (missing.get(name) ?? 0) > 0);
  const groups = Map.groupBy(short, ({ name, n }) => `${n - (missing.get(name) ?? 0)} of ${n}`);
  return [...groups].map(([copies, group]) => {
    const name = namesOf(group);
    const keys = group.length === missing.size ? 'keys' : `keys of ${name}`;
    const fix = 'add more nodes, each on its own host';
    return { kind: 'copies', name, message: `${keys} have ${copies} copies: ${fix}` };
  });
}

/**
 * Escalates a warning: replicas that are missing after members have left are a fault, not a choice.
 */
function escalateWarning(warning: ClusterWarning): ClusterWarning {
  return { ...warning, kind: 'copies-given-up' };
}

function namesOf(named: readonly { readonly name: string }[]): string {
  const names = named.slice(0, NAMES_MAX).map(({ name }) => name);
  if (named.length > NAMES_MAX) names.push(`${named.length - NAMES_MAX} more`);
  return names.join(', ');
}

function formatDuration(ms: number): string {
  const seconds = Math.round(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
}
