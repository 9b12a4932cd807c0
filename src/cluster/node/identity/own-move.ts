// Collects the facts by which a node at a new address decides whether it may take part
// (move-verdict.ts). They come from the introductions of every process at an address that the node
// has heard of.

import type { Sender } from '../../../base/host/host.ts';
import { type Address, INCARNATION_EPOCH_MS, isLoopback, joinAddress } from '../../../base/ids.ts';
import { isFirstProcess, isSameMachine, machineOf } from '../../../base/process-names.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { type DiskState, NO_DISK_STATE } from '../../../dynamo/protocol/disk-state.ts';
import type { Introduction } from '../../../dynamo/protocol/wire/introduction.ts';
import type { FrameHeader } from '../../../dynamo/protocol/wire/wire.ts';
import type { RollbackDetector } from '../../../dynamo/replication/replica/recovery/rollback-detector.ts';
import type { AddressRecord } from '../../../parts/storage/open-engine.ts';
import { type ClusterMember, numberOf } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ClusterIdentity } from './cluster-identity.ts';
import { type HostComparison, HostNames, type ResolveHost } from './host-names.ts';
import { type Lineage, listMachines } from './lineage.ts';
import { type Answer, judgeMove, type MoveVerdict } from './move-verdict.ts';

/** A process that has not introduced itself for this long is gone. */
const FRESH_MS = 2_000;

/** The other nodes that the configuration names. */
export interface Contacts {
  readonly listed: readonly ClusterMember[];
  /** The Redis or HTTP addresses of `--join`. */
  readonly seeds: readonly Address[];
}

interface Heard {
  readonly address: Address;
  readonly atMs: number;
  /** What the process has seen of this node's disk. */
  readonly seen: DiskState;
}

interface HeardMover extends Heard {
  /** False if it has an ancestor of this node's UUID. */
  readonly mayFound: boolean;
}

interface HeardMember extends Heard, Answer, Pick<Sender, 'machine'> {
  readonly uuid: Buffer | undefined;
}

interface OwnMoveDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly lineage: Lineage;
  readonly rollback: RollbackDetector;
}

interface MoveOptions extends Contacts {
  readonly current: Address;
  readonly previous: AddressRecord;
  readonly directoryCreatedMs: number | undefined;
  readonly resolveHost: ResolveHost | undefined;
}

/** Unless these addresses have a host in common, the configuration is that of another system. */
interface Placement {
  readonly configured: readonly Address[];
  readonly stored: readonly Address[];
}

export class OwnMove {
  readonly #map: ClusterMap;
  readonly #identity: ClusterIdentity;
  readonly #lineage: Lineage;
  readonly #rollback: RollbackDetector;
  readonly #previousAddress: Address;
  readonly #directoryCreatedMs: number;
  readonly #hostNames: HostNames;
  /** The addresses by which the configuration places the node; undefined if they raise no doubt. */
  #placement: Placement | undefined;
  readonly #candidates = new Set<Address>();
  /** The addresses that have answered or have refused a connection. */
  readonly #tried = new Set<Address>();
  /** The addresses that are new in the member list, by node number. */
  readonly #expected = new Map<number, Address>();
  readonly #misplaced = new Map<number, string>();
  readonly #members = new Map<number, HeardMember>();
  readonly #movers = new Map<number, HeardMover>();
  /** The addresses of processes with a descendant of this node's UUID, which they may replace. */
  readonly #descendants = new Set<Address>();
  #originalAt: Address | undefined;
  #hasUnknownSeeds: boolean;
  #isMajorityMoving = false;
  #place = { state: 'unknown', sinceMs: 0 };
  #steady = { movers: '', sinceMs: 0 };

  constructor({ identity, lineage, map, rollback }: OwnMoveDependencies, options: MoveOptions) {
    const { directoryCreatedMs = 0, listed, previous, resolveHost, seeds } = options;
    this.#map = map;
    this.#identity = identity;
    this.#lineage = lineage;
    this.#rollback = rollback;
    this.#directoryCreatedMs = directoryCreatedMs;
    this.#previousAddress = previous.peerAddress;
    this.#hostNames = new HostNames(map.clock, resolveHost);
    this.#placement = findNewPlacement(map, options);
    const { members } = map.topology;
    for (const { name, peerAddress } of listed) {
      const known = members.find((member) => member.name === name);
      const isNew =
        known?.peerAddress !== peerAddress && !previous.configured.includes(peerAddress);
      if (known !== undefined && isNew) this.#expected.set(numberOf(known), peerAddress);
    }
    const usual = members.flatMap(({ clientAddress, httpAddress }) => [clientAddress, httpAddress]);
    const isKnown = (seed: Address) => usual.includes(seed) || previous.configured.includes(seed);
    this.#hasUnknownSeeds = listed.length === 0 && seeds.length > 0 && !seeds.some(isKnown);
    const stored = map.present.map((member) => members[member] as ClusterMember);
    this.addCandidates([previous, ...stored, ...listed]);
  }

  /** The addresses to ask. */
  get candidates(): Address[] {
    const own = this.#map.members[this.#map.self]?.peerAddress;
    return [...this.#candidates].filter((address) => address !== own);
  }

  /** Whether a running member has answered, or most machines are moving. */
  get hasFoundCluster(): boolean {
    return this.#members.size > 0 || this.#isMajorityMoving;
  }

  /**
   * The UUID of the members to join: that of a member that has moved with this node, or else the
   * most frequent. In a tie, this node keeps its own.
   */
  get uuid(): Buffer | undefined {
    const members = this.#listFresh(this.#members).map(([, member]) => member);
    const countEqual = ({ uuid }: HeardMember) => {
      return members.filter((other) => uuid !== undefined && other.uuid?.equals(uuid)).length;
    };
    const rankOwn = ({ uuid }: HeardMember) => Number(this.#identity.has(uuid));
    const [mostFrequent] = members.toSorted((one, other) => {
      return countEqual(other) - countEqual(one) || rankOwn(other) - rankOwn(one);
    });
    return (members.find(({ isFellow }) => isFellow) ?? mostFrequent)?.uuid;
  }

  addCandidates(members: readonly { readonly peerAddress: Address }[]): void {
    for (const { peerAddress } of members) this.#candidates.add(peerAddress);
  }

  /** Records that a seed is a running member. */
  confirmSeed(): void {
    this.#hasUnknownSeeds = false;
    this.#placement = undefined;
  }

  recordFailure(address: Address): void {
    this.#tried.add(address);
  }

  /** Records the introduction of a process with data of this node's cluster, or of a branch. */
  recordIntroduction(header: FrameHeader, introduction: Introduction, from: Sender): void {
    const map = this.#map;
    const { address, machine } = from;
    const { hasDiverged, members, standing } = introduction;
    const own = members.find(({ number }) => number === map.selfNumber);
    const seen = own?.seen ?? NO_DISK_STATE;
    const { clusterUuid: uuid, sender } = header;
    const isBranch = this.#lineage.isBranch(uuid);
    this.#tried.add(address);
    if (isBranch && this.#lineage.isDescendant(uuid, introduction)) {
      this.#descendants.add(address);
      this.#candidates.add(address);
    }
    if (standing === 'member') {
      if (isBranch && !this.#descendants.has(address)) return;
      const isTaken = own?.isUp && own.peerAddress !== map.members[map.self]?.peerAddress;
      const takenAt = isTaken ? own.peerAddress : undefined;
      this.#recordMember(header, { address, machine, seen, takenAt, hasDiverged });
    } else if (sender !== map.selfNumber) {
      // Of moved nodes with different UUIDs, the latest founds the branch, and the others follow.
      if (isBranch && !this.#lineage.isAncestor(uuid, introduction)) return;
      this.#recordMover(sender, { address, seen, mayFound: !isBranch });
    }
    this.addCandidates(members.filter(({ number }) => this.#mayBePresent(number)));
  }

  /** Records the answer of a running member. */
  #recordMember(
    { clusterUuid: uuid, sender }: FrameHeader,
    answer: Pick<HeardMember, 'address' | 'machine' | 'seen' | 'takenAt' | 'hasDiverged'>,
  ): void {
    const map = this.#map;
    const { address, seen } = answer;
    if (sender === map.selfNumber) {
      this.#originalAt = address;
      return;
    }
    this.#members.set(sender, {
      ...answer,
      uuid,
      atMs: map.clock.monotonicMs(),
      isAhead: !this.#rollback.contains(seen),
      isFellow: this.#movers.get(sender)?.address === address && !this.#identity.has(uuid),
    });
    const expected = this.#expected.get(sender) ?? address;
    if (expected === address) this.#misplaced.delete(sender);
    else {
      const name = map.nameOf(map.memberNumbered(sender) as MemberIndex);
      const why = `its member list has ${name} at ${expected}, but ${name} runs at ${address}`;
      this.#misplaced.set(sender, why);
    }
  }

  judge(): MoveVerdict {
    const map = this.#map;
    const nowMs = map.clock.monotonicMs();
    const members = new Map(this.#listFresh(this.#members));
    const movers = new Map(this.#listFresh(this.#movers));
    const isMoving = (member: MemberIndex) => {
      return member === map.self || movers.has(map.nodeNumber(member));
    };
    const machines = listMachines(map);
    const moving = machines.filter(isMoving);
    this.#isMajorityMoving = 2 * moving.length > machines.length;
    if (moving.join() !== this.#steady.movers) {
      this.#steady = { movers: moving.join(), sinceMs: nowMs };
    }
    const isTaken = members.values().some(({ takenAt }) => takenAt !== undefined);
    const state = isTaken ? 'taken' : members.size > 0 ? 'free' : 'unknown';
    if (state !== this.#place.state) this.#place = { state, sinceMs: nowMs };
    const originals = [...members.values()].filter(
      ({ uuid }) => !this.#identity.conflictsWith(uuid),
    );
    const silent = map.present.filter((member) => {
      return !isMoving(member) && !members.has(map.nodeNumber(member));
    });
    const awaited = silent.map((member) => (map.members[member] as ClusterMember).peerAddress);
    const first = machines.find((each) => map.nameOf(each) === machineOf(map.nameOf(map.self)));
    const founder = moving.find((member) => movers.get(map.nodeNumber(member))?.mayFound ?? true);
    const seenRun = Math.max(0, ...members.values().map(({ seen }) => seen.run));
    return judgeMove({
      answeredMs: nowMs - this.#place.sinceMs,
      originalAt: this.#originalAt,
      misplaced: this.#misplaced.values().next().value,
      isCopied: this.#directoryCreatedMs > INCARNATION_EPOCH_MS + seenRun,
      configuredHosts: this.#compareHosts(originals),
      answers: [...members.values()],
      isAnswerDue: [this.#previousAddress, ...awaited].some((each) => !this.#tried.has(each)),
      hasUnknownSeeds: this.#hasUnknownSeeds && originals.length > 0,
      awaitsFirstProcess:
        first !== undefined && first !== map.self && !members.has(map.nodeNumber(first)),
      isMajorityMoving: this.#isMajorityMoving,
      missing: machines
        .filter((member) => !isMoving(member) && !this.#expected.has(map.nodeNumber(member)))
        .map((member) => map.nameOf(member)),
      isFirst: moving[0] === map.self,
      isFounder: founder === map.self,
      steadyMs: nowMs - this.#steady.sinceMs,
    });
  }

  /**
   * Passes on where the other members are, and what they have seen of this node's disk. The node
   * has taken them for down meanwhile, so it would not wait for them before it votes.
   */
  finish(): void {
    const map = this.#map;
    const members = this.#listFresh(this.#members).filter(([, { uuid }]) =>
      this.#identity.has(uuid),
    );
    const heard = [...this.#listFresh(this.#movers), ...members];
    for (const [number, { address, seen }] of heard) {
      const member = map.memberNumbered(number);
      if (member === undefined) continue;
      map.recordAddresses(member, { peerAddress: address });
      this.#rollback.observe(member, { sender: NO_DISK_STATE, receiver: seen });
    }
  }

  #compareHosts(originals: readonly HeardMember[]): HostComparison {
    if (this.#placement === undefined || originals.length === 0) return 'shared';
    const { configured, stored } = this.#placement;
    const running = originals.map(({ address }) => address);
    // A host may have a second interface. But all loopback addresses connect from the same source.
    const sources = originals.flatMap(({ machine }) => {
      return isLoopback(machine) ? [] : joinAddress(machine, 0);
    });
    return this.#hostNames.compare(configured, [...stored, ...running, ...sources]);
  }

  #recordMover(sender: number, mover: Omit<HeardMover, 'atMs'>): void {
    const map = this.#map;
    const { address } = mover;
    const member = map.memberNumbered(sender);
    if (member === undefined) return;
    this.#movers.set(sender, { ...mover, atMs: map.clock.monotonicMs() });
    this.#candidates.add(address);
    // The introductions of this node pass the address on to the other moved members.
    map.recordAddresses(member, { peerAddress: address });
    // The member has followed the list, unless this is another copy beside its running original.
    const isStillRunning = this.#listFresh(this.#members).some(([number]) => number === sender);
    if (this.#expected.get(sender) === address && !isStillRunning) this.#misplaced.delete(sender);
  }

  #mayBePresent(number: number): boolean {
    const member = this.#map.memberNumbered(number);
    return member === undefined || this.#map.isPresent(member);
  }

  #listFresh<Each extends Heard>(heard: ReadonlyMap<number, Each>): [number, Each][] {
    const sinceMs = this.#map.clock.monotonicMs() - FRESH_MS;
    return [...heard].filter(([, { atMs }]) => atMs >= sinceMs);
  }
}

/**
 * Returns undefined if the configuration still has an address of the previous start, or has never
 * named another node. A further process is admitted only after the first process of its machine.
 */
function findNewPlacement(
  map: ClusterMap,
  { current, listed, previous, seeds }: MoveOptions,
): Placement | undefined {
  const own = map.members[map.self] as ClusterMember;
  if (!isFirstProcess(own)) return undefined;
  const listOthers = (members: readonly ClusterMember[]) => {
    return members.filter((each) => !isSameMachine(each, own)).map((each) => each.peerAddress);
  };
  const configured = [...listOthers(listed), ...seeds];
  if (configured.some((address) => previous.configured.includes(address))) return undefined;
  const stored = listOthers(map.present.map((member) => map.members[member] as ClusterMember));
  if (configured.length > 0) return { configured, stored };
  if (previous.configured.length === 0) return undefined;
  return { configured: [current], stored: [previous.peerAddress] };
}
