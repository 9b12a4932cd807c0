// The cluster as this node sees it: the topology, combined with what gossip knows of the members.
// Everything that routes a request uses this class.

import { KvorumError } from '../../base/errors.ts';
import type { Clock, Random } from '../../base/host/host.ts';
import {
  type Address,
  INCARNATION_EPOCH_MS,
  type KeyspaceNumber,
  type NodeId,
  type Slot,
} from '../../base/ids.ts';
import type { LinkFault } from '../../base/link-fault.ts';
import { isSameMachine, machineOf } from '../../base/process-names.ts';
import type { SlotSet, SlotSpan } from '../../base/slot-set.ts';
import { actorOf, compareDots } from '../../dynamo/causality/dot.ts';
import type { VectorEntry, VersionVector } from '../../dynamo/causality/version-vector.ts';
import { Gossip } from '../../dynamo/membership/gossip.ts';
import type { Load } from '../../dynamo/membership/gossip-message.ts';
import type { GossipPreset } from '../../dynamo/membership/gossip-preset.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { ClusterView, OtherSide } from '../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { clusterTagOf } from '../../dynamo/protocol/wire/wire.ts';
import { findRecord } from '../topology/keyspace-records.ts';
import { MemberReleases } from '../topology/member-releases.ts';
import { isGatheredForClients } from '../topology/partition-decision.ts';
import { findChoice } from '../topology/partitions.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';
import { type Addresses, type ClusterMember, isPresent, numberOf } from '../topology/topology.ts';
import { keepsStructure } from '../topology/topology-codec.ts';
import { KeyspaceFingerprints } from './keyspace-fingerprints.ts';
import { ClusterTime } from './time/cluster-time.ts';

export interface ClusterMapOptions {
  readonly topology: PlacedTopology;
  readonly self: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly preset: GossipPreset;
  /** See NodeOptions. */
  readonly release?: number | undefined;
  readonly holdsUpgrade?: boolean | undefined;
}

/**
 * A margin larger than any clock skew from which a lost member's incarnation may have been derived.
 */
const YEAR_S = 365 * 86_400;
/** Nodes that are launched by one command start within this time of each other. */
const JOINT_START_WINDOW_MS = 2_000;

export class ClusterMap implements ClusterView {
  /** Whether the server of this node publishes keyspace events. */
  ranksWrites = false;
  topology: PlacedTopology;
  structureEpoch: number;
  readonly self: MemberIndex;
  readonly clusterTag: number;
  readonly selfNumber: number;
  /**
   * The members of the topology, with the current addresses of those whose address has changed
   * since.
   */
  members: readonly ClusterMember[];
  /** The active members: all except those that have left permanently. */
  present: readonly MemberIndex[] = [];
  isSettled = false;
  /** The highest epoch that another node has reported. */
  highestSeenEpoch = 0;
  readonly gossip: Gossip;
  readonly time: ClusterTime;
  readonly releases: MemberReleases;
  readonly fingerprints: KeyspaceFingerprints;
  /** When this node started, by the monotonic clock. */
  readonly startMs: number;
  /** Maps each lost member that is still running to the time of its last message. */
  readonly lostContactMs = new Map<MemberIndex, number>();
  /** Maps a member to the latest fault of its link, until the member responds again. */
  readonly linkFaults = new Map<MemberIndex, { fault: LinkFault; atMs: number }>();
  readonly clock: Clock;
  readonly #byAddress = new Map<Address, MemberIndex>();
  readonly #addressChanges = new Map<MemberIndex, AddressChange>();
  readonly #byNumber = new Map<number, MemberIndex>();
  /** Node numbers, by member index. */
  #numbers: readonly number[] = [];
  /** Members that have left permanently, including lost members. */
  #absent: ReadonlySet<MemberIndex> = new Set();

  /** Throws BAD_OPTION if `self` is not a member. */
  constructor({ topology, self, clock, random, preset, ...announced }: ClusterMapOptions) {
    this.clock = clock;
    this.startMs = clock.monotonicMs();
    this.topology = topology;
    this.structureEpoch = topology.epoch;
    this.clusterTag = clusterTagOf(topology.clusterId);
    this.members = topology.members;
    this.self = this.members.findIndex((member) => member.id === self);
    if (this.self < 0) throw notAMember(self);
    this.releases = new MemberReleases(this.self, announced);
    this.time = new ClusterTime(clock);
    this.#rebuildIndexes();
    this.selfNumber = this.#numbers[this.self] as number;
    this.fingerprints = new KeyspaceFingerprints(topology.keyspaces, topology.definitions);
    this.gossip = new Gossip({
      members: this.#numbers,
      self: this.self,
      generation: Math.max(1, clock.wallMs() - INCARNATION_EPOCH_MS),
      epoch: this.epoch,
      preset,
      rng: (below) => Math.floor((random.u32() / 2 ** 32) * below),
      nowMs: clock.monotonicMs(),
      beside: this.fingerprints.stamps,
    });
    this.#describeMembersToGossip();
  }

  get epoch(): number {
    return this.topology.epoch;
  }

  /** The cluster's release. A single node needs no decision to use its own release. */
  get release(): number {
    const isAlone = this.present.length === 1 && this.present[0] === this.self;
    const recorded = this.topology.release;
    return isAlone ? Math.max(recorded, this.releases.allowed) : recorded;
  }

  hasRelease(release: number): boolean {
    return this.release >= release;
  }

  get isChanging(): boolean {
    return !this.isSettled || this.isBehind;
  }

  /** Switches routing to a new topology. Existing members keep their indexes in it. */
  setTopology(topology: PlacedTopology): void {
    this.isSettled = false;
    this.gossip.isAwaited = true;
    const known = this.members.length;
    if (!keepsStructure(this.topology, topology)) this.structureEpoch = topology.epoch;
    this.topology = topology;
    this.members = topology.members;
    this.#rebuildIndexes();
    this.gossip.extend(this.#numbers.slice(known));
    this.#describeMembersToGossip();
    this.fingerprints.setKeyspaces(topology.keyspaces, topology.definitions);
  }

  /**
   * Records the new addresses of this node, or of a member that has reported them itself. They
   * enter the topology later (address-updater.ts), because the voters must reach each other before
   * they can decide.
   */
  recordAddresses(member: MemberIndex, to: Partial<Addresses>): void {
    const known = this.topology.members[member];
    if (known === undefined || (member !== this.self && this.isRunning(member))) return;
    this.#addressChanges.set(member, { from: known.peerAddress, to });
    this.#rebuildIndexes();
  }

  #describeMembersToGossip(): void {
    this.gossip.absent = this.#absent;
    this.gossip.setDataCenters(
      this.members.map(({ dataCenter }, member) => {
        return member === this.self || !this.#absent.has(member) ? dataCenter : undefined;
      }),
    );
  }

  #rebuildIndexes(): void {
    const members = this.topology.members.map((member, index) => {
      const { from, to } = this.#addressChanges.get(index) ?? {};
      if (index === this.self || member.peerAddress === from) return { ...member, ...to };
      this.#addressChanges.delete(index);
      return member;
    });
    this.members = members;
    this.#numbers = members.map(numberOf);
    this.#absent = new Set(members.flatMap((member, index) => (isPresent(member) ? [] : [index])));
    this.present = [...members.keys()].filter((member) => !this.#absent.has(member));
    this.#byNumber.clear();
    this.#byAddress.clear();
    for (const [index, { peerAddress }] of members.entries()) {
      this.#byNumber.set(this.#numbers[index] as number, index);
      if (!this.#absent.has(index)) this.#byAddress.set(peerAddress, index);
    }
    const machines = new Set(this.present.map((member) => this.machineOf(member)));
    machines.delete(this.machineOf(this.self));
    this.time.setMachines(machines);
  }

  machineOf(member: MemberIndex): string {
    return machineOf((this.members[member] as ClusterMember).name);
  }

  /** Returns the sorted names of the machines of these members. */
  machinesOf(members: readonly MemberIndex[]): string[] {
    return [...new Set(members.map((member) => this.machineOf(member)))].sort();
  }

  /** Returns 3 for members on one machine, 2 in one rack, 1 in one data center, or else 0. */
  nearnessOf(one: MemberIndex, other: MemberIndex): number {
    const a = this.members[one] as ClusterMember;
    const b = this.members[other] as ClusterMember;
    if (isSameMachine(a, b) || a.host === b.host) return 3;
    if (a.dataCenter !== b.dataCenter) return 0;
    return a.rack === b.rack ? 2 : 1;
  }

  /** An incarnation number that no member has reached yet. */
  get beyondIncarnation(): number {
    const nowS = Math.floor((this.wallMs() - INCARNATION_EPOCH_MS) / 1000);
    return Math.max(0, nowS) + YEAR_S;
  }

  /** Returns a version vector that covers all writes of the members that have left permanently. */
  formerWrites(): VersionVector {
    const former = [...this.#absent].map((index): VectorEntry => {
      // Topologies that an early build of 0.1.0 has stored have no last incarnation for lost
      // members.
      const { lastIncarnation = this.beyondIncarnation } = this.members[index] as ClusterMember;
      const actor = actorOf(this.nodeNumber(index), lastIncarnation + 1);
      return { actor, counter: 0, isClosed: true };
    });
    return former.sort(compareDots);
  }

  startedTogether(): boolean {
    const since = this.gossip.heartbeat(this.self).generation - JOINT_START_WINDOW_MS;
    return this.present.every((member) => this.gossip.heartbeat(member).generation > since);
  }

  wallMs(): number {
    return this.time.wallMs();
  }

  recentMs(): number {
    return this.time.reachedMs;
  }

  erasableMs(): number {
    return this.time.erasableMs();
  }

  get memberCount(): number {
    return this.members.length;
  }

  get isMigrating(): boolean {
    return this.topology.placement.moving !== undefined;
  }

  get spans(): readonly SlotSpan[] {
    return this.topology.spans;
  }

  get isBehind(): boolean {
    return this.highestSeenEpoch > this.epoch;
  }

  get keyspaces(): readonly Keyspace[] {
    return this.topology.keyspaces;
  }

  /**
   * Whether a member that routes by another epoch may mean another keyspace by this number: one
   * that has since been dropped or replaced, or one that this node does not know yet.
   */
  isOtherKeyspace(number: KeyspaceNumber, epoch: number): boolean {
    const { topology } = this;
    if (epoch < topology.epoch)
      return epoch < (findRecord(topology.definitions, number)?.since ?? 0);
    return epoch > topology.epoch && !topology.served.some((each) => each.number === number);
  }

  keyspace(number: KeyspaceNumber, slot?: Slot): Keyspace {
    return this.topology.keyspace(number, slot);
  }

  primaries(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.topology.primaries(keyspace, slot);
  }

  refuseOverruled(number: KeyspaceNumber): void {
    if (!this.isOverruled(number)) return;
    const { name } = this.keyspace(number);
    const others = this.fingerprints.linearizableOn(number).map(this.nameOf, this).join(', ');
    const self = this.nameOf(this.self);
    const where = `on ${others}, but not on ${self}, which therefore rejects requests for it`;
    const why = `keyspace ${number} ("${name}") is linearizable ${where}`;
    const fix = 'Run kvorum keyspace alter on a node with the right definition.';
    throw new KvorumError('NOT_ENOUGH_REPLICAS', why, fix);
  }

  isOverruled(number: KeyspaceNumber): boolean {
    const { overruled } = this.fingerprints;
    return overruled.size > 0 && overruled.has(number);
  }

  fallbacks(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.topology.fallbacks(keyspace, slot);
  }

  replicas(keyspace: Keyspace, slot: Slot): readonly MemberIndex[] {
    return this.topology.replicas(keyspace, slot);
  }

  twinOf(number: KeyspaceNumber): KeyspaceNumber {
    return this.topology.twinOf(number);
  }

  heldBy(keyspace: Keyspace, member: MemberIndex): SlotSet {
    return this.topology.heldBy(keyspace, member);
  }

  slotsWhere(predicate: (slot: Slot) => boolean): SlotSet {
    return this.topology.slotsWhere(predicate);
  }

  otherSide(keyspace: Keyspace, slot: Slot): OtherSide | undefined {
    return this.topology.otherSide(keyspace, slot);
  }

  isFilling(keyspace: Keyspace, slot: Slot): boolean {
    return this.topology.isFilling(keyspace, slot);
  }

  isGatheringForClients(number: KeyspaceNumber): boolean {
    return isGatheredForClients(findChoice(this.topology, number)) && !this.movesAsOne(number);
  }

  movesAsOne(number: KeyspaceNumber): boolean {
    return this.topology.movesAsOne(number);
  }

  ledSince(keyspace: Keyspace, slot: Slot): number {
    return this.topology.ledSince(keyspace, slot);
  }

  /** Returns the present members among the processes of a member's machine, including itself. */
  processesOf(member: MemberIndex): MemberIndex[] {
    const own = this.members[member] as ClusterMember;
    return this.present.filter((each) => isSameMachine(this.members[each] as ClusterMember, own));
  }

  isPresent(member: MemberIndex): boolean {
    return !this.#absent.has(member);
  }

  isUnreachable(member: MemberIndex): boolean {
    return this.topology.isUnreachable(member);
  }

  isHeldUp(keyspace: Keyspace, slot: Slot): boolean {
    return this.topology.isHeldUp(keyspace, slot);
  }

  /**
   * Whether a message with this epoch predates the time at which the member was marked as
   * unreachable.
   */
  isOutdated(member: MemberIndex, epoch: number): boolean {
    return epoch < (this.members[member]?.awayIn ?? 0);
  }

  /** Whether requests may go to the member: it is running, and its link is not stalled. */
  isAlive(member: MemberIndex): boolean {
    return this.isRunning(member) && !this.gossip.detector.isStalled(member);
  }

  listAlive(): MemberIndex[] {
    return this.present.filter((member) => this.isAlive(member));
  }

  listDown(): MemberIndex[] {
    return this.present.filter((member) => !this.isAlive(member));
  }

  /** Returns the load in the member's latest heartbeat. */
  loadOf(member: MemberIndex): Load {
    return this.gossip.heartbeat(member).load;
  }

  areAllAlive(): boolean {
    return this.present.every((member) => this.isAlive(member));
  }

  countAlive(): number {
    return this.listAlive().length;
  }

  /** Whether gossip shows that the member is running. Its heartbeat is then current. */
  isRunning(member: MemberIndex): boolean {
    return member === this.self || (this.gossip.detector.isAlive(member) && !this.isLost(member));
  }

  /** Whether the member is running, but its link with this node loses large frames. */
  isStalled(member: MemberIndex): boolean {
    return this.gossip.detector.isStalled(member) && this.isRunning(member);
  }

  isUnknown(member: MemberIndex): boolean {
    const { detector } = this.gossip;
    return !this.isAlive(member) && detector.isUnknown(member, this.clock.monotonicMs());
  }

  /** Whether an operator has declared the member dead, in which case its messages are ignored. */
  isLost(member: MemberIndex): boolean {
    return this.#absent.has(member) && this.members[member]?.membership === 'lost';
  }

  /** Records that a lost member is still running. Its messages are still ignored. */
  recordLostMemberContact(member: MemberIndex): void {
    this.lostContactMs.set(member, this.clock.monotonicMs());
  }

  /** Records why this node cannot talk to the node at `peer`, if that is a member's address. */
  recordLinkFault(peer: Address, fault: LinkFault): void {
    const member = this.memberAt(peer);
    if (member !== undefined)
      this.linkFaults.set(member, { fault, atMs: this.clock.monotonicMs() });
  }

  hasClients(): boolean {
    return this.listAlive().some((member) => this.loadOf(member).requestsPerSecond > 0);
  }

  isSilent(member: MemberIndex): boolean {
    return this.gossip.detector.isSilent(member);
  }

  isSlow(member: MemberIndex): boolean {
    return this.gossip.detector.isSlow(member);
  }

  delayMsOf(member: MemberIndex): number {
    const { lateMs, roundTripMs } = this.gossip.heartbeat(member).load;
    return Math.max(lateMs, roundTripMs);
  }

  generationOf(member: MemberIndex): number {
    return this.gossip.heartbeat(member).generation;
  }

  rejectsWrites(member: MemberIndex): boolean {
    return this.gossip.heartbeat(member).load.rejectsWrites;
  }

  isRebuilding(member: MemberIndex): boolean {
    return this.gossip.heartbeat(member).load.isRebuilding;
  }

  nodeId(member: MemberIndex): NodeId {
    return (this.members[member] as ClusterMember).id;
  }

  dataCenterOf(member: MemberIndex): string {
    return (this.members[member] as ClusterMember).dataCenter;
  }

  /** Whether the member is in another data center than this node. */
  isFar(member: MemberIndex): boolean {
    return this.dataCenterOf(member) !== this.dataCenterOf(this.self);
  }

  /** Returns the present members of a data center. */
  listMembersIn(dataCenter: string): MemberIndex[] {
    return this.present.filter((member) => this.dataCenterOf(member) === dataCenter);
  }

  nodeNumber(member: MemberIndex): number {
    return this.#numbers[member] as number;
  }

  memberAt(peer: Address): MemberIndex | undefined {
    return this.#byAddress.get(peer);
  }

  memberNumbered(number: number): MemberIndex | undefined {
    return this.#byNumber.get(number);
  }

  /** Returns the first live primary, or undefined if all primaries are down. */
  firstLivePrimary(keyspace: Keyspace, slot: Slot): MemberIndex | undefined {
    return this.primaries(keyspace, slot).find((member) => this.isAlive(member));
  }

  nameOf(member: MemberIndex): string {
    return (this.members[member] as ClusterMember).name;
  }
}

interface AddressChange {
  /**
   * The member's peer address in the topology when the change was recorded. If the topology has a
   * different address later, that address is more recent.
   */
  readonly from: Address;
  readonly to: Partial<Addresses>;
}

export function notAMember(self: NodeId): KvorumError {
  const why = `this node (${self}) is not in the list of members`;
  return new KvorumError('BAD_OPTION', why, 'Add it to --cluster on every node.');
}
