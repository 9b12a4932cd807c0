// Describes the cluster to clients and operators: which node to contact for a slot, and the state
// of each member. Everything is derived from the cluster map.

import {
  type ClusterUuid,
  type KeyspaceNumber,
  type NodeId,
  SLOT_COUNT,
  type Slot,
} from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { coordinators } from '../../dynamo/protocol/fallbacks.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { ClusterMember } from '../topology/topology.ts';
import type { ClusterMap } from './cluster-map.ts';
import { findReported, listReported } from './conditions/reported-conditions.ts';
import { findOutage } from './reachability.ts';
import {
  type ClusterInfo,
  type ClusterStatus,
  HEALTHY,
  type MemberHealth,
  type MemberReport,
  type MemberStatus,
  type OwnedRange,
  type Route,
  type Standing,
  showLoad,
} from './status.ts';

export interface ClusterInfoSources {
  readonly map: ClusterMap;
  readonly identity: { readonly uuid: ClusterUuid | undefined };
  /** Whether at least some reads succeed. */
  servesReads(): boolean;
  yieldsClients(): boolean;
}

export class LiveClusterInfo implements ClusterInfo {
  readonly #map: ClusterMap;
  readonly #sources: ClusterInfoSources;

  constructor(sources: ClusterInfoSources) {
    this.#map = sources.map;
    this.#sources = sources;
  }

  route(number: KeyspaceNumber, slot: Slot): Route {
    const map = this.#map;
    const keyspace = map.keyspace(number);
    const members = coordinators(map, keyspace, slot);
    const target = contactOf(map, keyspace, slot) ?? (members[0] as number);
    return { target: memberStatus(map, target), isLocal: members.includes(map.self) };
  }

  status(): ClusterStatus {
    const map = this.#map;
    const owners = ownedRanges(map);
    const served = sumOf(owners, (range) => range.to - range.from + 1);
    return {
      clusterId: map.topology.clusterId,
      clusterUuid: this.#sources.identity.uuid,
      epoch: map.epoch,
      self: map.nodeId(map.self),
      members: map.present.map((index) => memberStatus(map, index)),
      owners,
      isServing: served === SLOT_COUNT && this.#sources.servesReads(),
      yieldsClients: this.#sources.yieldsClients(),
    };
  }

  ownersTag(): string {
    const map = this.#map;
    return `${map.epoch} ${map.listAlive()}`;
  }

  ownersWithoutSelf(): readonly OwnedRange[] {
    return ownedRanges(this.#map, this.#map.self);
  }

  nodeName(id: NodeId): string {
    return this.#map.members.find((member) => member.id === id)?.name ?? id;
  }

  nodeDataCenter(id: NodeId): string {
    return this.#map.members.find((member) => member.id === id)?.dataCenter ?? '';
  }
}

/**
 * Returns the node that a client should contact: the first live node that can coordinate requests
 * for the slot, preferably in the data center of this node. The member `without` counts as down.
 */
export function contactOf(
  map: ClusterMap,
  keyspace: Keyspace,
  slot: Slot,
  without?: MemberIndex,
): MemberIndex | undefined {
  const members = coordinators(map, keyspace, slot);
  const isUp = (member: MemberIndex) => member !== without && map.isAlive(member);
  return members.find((member) => !map.isFar(member) && isUp(member)) ?? members.find(isUp);
}

/** Returns the ring as clients see it: slot ranges, each with the node to contact. */
function ownedRanges(map: ClusterMap, without?: MemberIndex): OwnedRange[] {
  const keyspace = map.topology.served[0] as Keyspace;
  const ranges: OwnedRange[] = [];
  let previous: MemberIndex | undefined;
  for (const { fromSlot, toSlot } of map.topology.spans) {
    const owner = contactOf(map, keyspace, fromSlot, without);
    if (owner !== undefined) {
      const from = owner === previous ? (ranges.pop() as OwnedRange).from : fromSlot;
      ranges.push({ from, to: toSlot, owner: map.nodeId(owner) });
    }
    previous = owner;
  }
  return ranges;
}

export function reportMember(map: ClusterMap, index: MemberIndex): MemberReport {
  const member = map.members[index] as ClusterMember;
  const { id, name, host, rack, dataCenter, capacity } = member;
  const { clientAddress, httpAddress, peerAddress } = member;
  return {
    id,
    name,
    host,
    rack,
    dataCenter,
    capacity,
    clientAddress,
    httpAddress,
    peerAddress,
    state: standingOf(map, index),
    slots: map.topology.slotCounts[index] as number,
  };
}

export function memberStatus(map: ClusterMap, index: MemberIndex): MemberStatus {
  return {
    ...reportMember(map, index),
    isAlive: map.isAlive(index),
    health: memberHealth(map, index),
    outage: findOutage(map, index),
  };
}

export function memberHealth(map: ClusterMap, index: MemberIndex): MemberHealth {
  const { detector } = map.gossip;
  const { load, epoch } = map.gossip.heartbeat(index);
  const isDiskFull = listReported(load).includes('disk-full');
  const fault = map.isRunning(index) ? findReported(load, 'isNoCopy') : undefined;
  const reported = { isDiskFull, fault, epoch, load: showLoad(load, isDiskFull) };
  if (index === map.self) return { ...HEALTHY, ...reported, clockAheadMs: map.time.aheadMs() };
  const nowMs = map.clock.monotonicMs();
  return {
    state: detector.state(index),
    phi: detector.phi(index, nowMs),
    silentMs: detector.silentMs(index, nowMs),
    answerMs: detector.answerMs(index),
    isSlow: detector.isSlow(index),
    // While a member is down, its last known clock reading is too old to warn about.
    clockAheadMs: map.isRunning(index) ? clockAheadMsOf(map, index) : undefined,
    // N, R and W depend on the number of nodes, so only members at the same epoch are compared.
    keyspacesDiffering: epoch === map.epoch ? map.fingerprints.differing(index) : [],
    ...reported,
  };
}

function standingOf(map: ClusterMap, index: MemberIndex): Standing {
  const { membership = 'in' } = map.members[index] as ClusterMember;
  const isNew = membership === 'in' && !map.topology.placement.owners.includes(index);
  return isNew ? 'joining' : membership;
}

function clockAheadMsOf(map: ClusterMap, member: MemberIndex): number | undefined {
  const machine = map.machineOf(member);
  return map.time.aheadMs(machine === map.machineOf(map.self) ? undefined : machine);
}
