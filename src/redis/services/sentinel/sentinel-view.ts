// Decides how a sentinel describes the cluster: which machine is the master, and which addresses
// count as replicas and as sentinels.
//
// Every node serves every key, so any machine would do as the master, and sentinels that disagree
// lose no data. But clients close their connections whenever the master changes. So all sentinels
// of a data center apply one rule: the master is the ready machine with the highest failover epoch,
// and then with the first name. A machine that takes over raises its epoch above all others, so
// that the former master returns as a replica.
//
// A machine with neither a Sentinel port nor a replica port lists the Redis ports of all machines
// in every role, because its clients may be unable to reach any other port.

import { type Address, joinAddress, type NodeId, splitAddress } from '../../../base/ids.ts';
import { machineOf } from '../../../base/process-names.ts';
import type { ClusterStatus, MemberStatus } from '../../../cluster/node/status.ts';
import type { MachinePorts, SentinelReport } from './sentinel-report.ts';

export interface Machine {
  readonly name: string;
  /** The id of its first process. */
  readonly id: NodeId;
  readonly dataCenter: string;
  /** Whether any of its processes is ready. */
  readonly isReady: boolean;
  readonly failoverEpoch: number;
  readonly masterAddress: Address;
  readonly sentinelAddress: Address;
  readonly replicaAddress: Address | undefined;
}

/** An entry of SENTINEL REPLICAS or SENTINEL SENTINELS. */
export interface Instance {
  readonly role: 'slave' | 'sentinel';
  /** As in Redis, a replica is named by its address, and a sentinel by its id. */
  readonly name: string;
  readonly id: NodeId;
  readonly address: Address;
  readonly isUp: boolean;
}

export interface SentinelView {
  /** The machine of this node. */
  readonly own: Machine;
  readonly master: Machine;
  readonly replicas: readonly Instance[];
  /** The sentinels of the other machines. */
  readonly sentinels: readonly Instance[];
  /** The highest failover epoch of all machines, including the machines that are down. */
  readonly highestEpoch: number;
  /** Whether the replicas and the sentinels are Redis ports, which report the role `master`. */
  readonly listsRedisPorts: boolean;
}

type Reports = ReadonlyMap<NodeId, SentinelReport>;

/** Returns undefined if this node is not a member. */
export function buildView(
  { members, self }: ClusterStatus,
  reports: Reports,
): SentinelView | undefined {
  const ownMember = members.find(({ id }) => id === self);
  if (ownMember === undefined) return undefined;
  const sorted = members.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const groups = Map.groupBy(sorted, ({ name }) => machineOf(name));
  const listsRedisPorts = hasOnlyRedisPort(reports.get(self)?.ports ?? {});
  const described = Array.from(groups.values(), (processes) => describeMachine(processes, reports));
  const machines = listsRedisPorts ? described.map(useRedisPort) : described;
  const own = machines.find(({ name }) => name === machineOf(ownMember.name)) as Machine;
  const master = chooseMaster(machines, own);
  const replicas = machines.filter((machine) => machine !== master).flatMap(describeReplica);
  // Most clients that read from replicas fail without a replica, although the master could serve.
  const hasReplica = replicas.some(({ isUp }) => isUp);
  if (!hasReplica && !listsRedisPorts) replicas.push(...describeReplica(master));
  return {
    own,
    master,
    replicas,
    sentinels: machines.filter((machine) => machine !== own).map(describeSentinel),
    highestEpoch: Math.max(...machines.map(({ failoverEpoch }) => failoverEpoch)),
    listsRedisPorts,
  };
}

/** `machines` are sorted by name. */
function chooseMaster(machines: readonly Machine[], own: Machine): Machine {
  const ready = machines.filter(({ isReady }) => isReady);
  ready.sort((a, b) => b.failoverEpoch - a.failoverEpoch);
  return ready.find(({ dataCenter }) => dataCenter === own.dataCenter) ?? ready[0] ?? own;
}

function describeMachine(processes: readonly MemberStatus[], reports: Reports): Machine {
  const first = processes[0] as MemberStatus;
  const known = processes.flatMap(({ id }) => reports.get(id) ?? []);
  const ready = processes.find(({ id, isAlive }) => isAlive && reports.get(id)?.isReady);
  const { id, clientAddress } = ready ?? first;
  const { shared, sentinel, replica } = (reports.get(id) ?? known[0])?.ports ?? {};
  const { host, port } = splitAddress(clientAddress);
  return {
    name: machineOf(first.name),
    id: first.id,
    dataCenter: first.dataCenter,
    isReady: ready !== undefined,
    failoverEpoch: Math.max(0, ...known.map(({ failoverEpoch }) => failoverEpoch)),
    masterAddress: joinAddress(host, shared ?? port),
    // The Redis port answers SENTINEL too, but clients that check ROLE reject it as a replica.
    sentinelAddress: joinAddress(host, sentinel ?? shared ?? port),
    replicaAddress: replica === undefined ? undefined : joinAddress(host, replica),
  };
}

export function hasOnlyRedisPort({ sentinel, replica }: MachinePorts): boolean {
  return sentinel === undefined && replica === undefined;
}

function useRedisPort(machine: Machine): Machine {
  const { masterAddress } = machine;
  return { ...machine, sentinelAddress: masterAddress, replicaAddress: masterAddress };
}

function describeReplica({ id, isReady, replicaAddress: address }: Machine): Instance[] {
  return address === undefined
    ? []
    : [{ role: 'slave', name: address, id, address, isUp: isReady }];
}

function describeSentinel({ id, isReady, sentinelAddress }: Machine): Instance {
  return { role: 'sentinel', name: id, id, address: sentinelAddress, isUp: isReady };
}
