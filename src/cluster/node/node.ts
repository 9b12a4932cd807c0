// One running member of the cluster, as the servers, the daemon and the simulator see it. Each
// method passes a request to the component that serves it. assembly/ constructs, starts and stops
// the components.

import type { Host } from '../../base/host/host.ts';
import type { Address, KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import type { Gate } from '../../dynamo/admission/admission.ts';
import { GOSSIP_PRESETS, type GossipPresetName } from '../../dynamo/membership/gossip-preset.ts';
import type { Transactions } from '../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type {
  GetOutcome,
  GetRequest,
  IssuedWrite,
  KeyPage,
  KeyPosition,
  ListRequest,
  WriteOutcome,
  WriteRequest,
} from '../../dynamo/protocol/request.ts';
import { WAITING_CLIENT } from '../../dynamo/protocol/write-guard.ts';
import { getBatched } from '../../dynamo/replication/fast-path/batched-requests.ts';
import type { FastPath } from '../../dynamo/replication/fast-path/fast-path.ts';
import type { RepairScheduler } from '../../dynamo/replication/repair/repair-scheduler.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import type { LogContext } from '../../log/leader/log/log-context.ts';
import type { ReplicaReader } from '../../log/leader/replica-reads/replica-reader.ts';
import type { Proposer } from '../consensus/proposer.ts';
import type { Loads } from '../keyspace/bulk-load/loads.ts';
import type { SizeLimits } from '../keyspace/eviction/size-limits.ts';
import { type KeyStatistics, keyFigures, whenCountable } from '../keyspace/listing/key-counts.ts';
import type { Snapshots } from '../keyspace/snapshot/snapshots.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';
import type { AgreedTopology } from '../topology/topology.ts';
import { collectMetrics } from './assembly/collect-metrics.ts';
import { Components, type LoadedState } from './assembly/components.ts';
import { startComponents, stopComponents } from './assembly/lifecycle.ts';
import type { Backup } from './backup.ts';
import { memberHealth } from './cluster-info.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { HealthCondition } from './conditions/condition.ts';
import { describeRefusals, findRestrictions } from './conditions/keyspace-refusals.ts';
import type { Outcome } from './control/decisions/controller.ts';
import type { FirstDecision } from './control/decisions/first-decision.ts';
import type { KeyspaceChanges } from './control/keyspaces/keyspace-changes.ts';
import type { PartitionPolicy } from './control/keyspaces/partition-policy.ts';
import type { Partitioner } from './control/keyspaces/partitioner.ts';
import type { ChangeOutcome, MemberChanges } from './control/members/member-changes.ts';
import type { NodeRange, ScaleReport } from './control/scaling/scaler.ts';
import { describeDataCenters } from './data-centers/data-center-status.ts';
import { explainKey } from './explain.ts';
import { type Explanation, explanationOf } from './explanation.ts';
import type { ChangeFeed } from './feed/change-feed.ts';
import type { AddressGuard } from './identity/address-guard.ts';
import type { ForeignClusters } from './identity/foreign-clusters.ts';
import type { NodeMetrics } from './metrics.ts';
import type { NodeOptions } from './node-options.ts';
import type { SearchIndexes } from './search/search-indexes.ts';
import {
  type MemberView,
  NOTHING_SERVED,
  type ServedRequests,
  type ServedToClients,
  servedRequests,
} from './served-requests.ts';
import type { ServerLink } from './server-link.ts';
import type { StartProgress } from './start-progress.ts';
import type { ClusterInfo, DataCenterStatus, MemberHealth } from './status.ts';
import type { ChangeLibraries, Store } from './store.ts';

export class Node implements Store {
  readonly addressGuard: AddressGuard;
  readonly foreignClusters: ForeignClusters;
  readonly cluster: ClusterInfo;
  readonly repairScheduler: RepairScheduler;
  readonly members: MemberChanges;
  readonly keyspaceChanges: KeyspaceChanges;
  /** Not started by open(): a node can run without it, at epoch 1. */
  readonly firstDecision: FirstDecision;
  /** Not started by open(); the caller starts it separately. */
  readonly partitionPolicy: PartitionPolicy;
  readonly startProgress: StartProgress;
  readonly partitioning: Partitioner;
  readonly plain: FastPath;
  readonly replicaReads: ReplicaReader;
  readonly transactions: Transactions;
  readonly backup: Backup;
  readonly loads: Loads;
  readonly snapshots: Snapshots;
  readonly feed: ChangeFeed;
  readonly search: SearchIndexes;
  readonly limits: SizeLimits;
  readonly servers: ServerLink;
  /** The proposer through which the cluster decides its next topology. */
  readonly proposer: Proposer;
  readonly #components: Components;
  readonly #map: ClusterMap;
  readonly #context: LogContext;

  /** Nothing runs before open(). */
  constructor(host: Host, options: NodeOptions, state: LoadedState) {
    const components = new Components(host, options, state, this);
    this.#components = components;
    this.#map = components.map;
    this.#context = components.context;
    this.addressGuard = components.addressGuard;
    this.foreignClusters = components.foreignClusters;
    this.cluster = components.cluster;
    this.repairScheduler = components.replication.repairs;
    this.members = components.control.members;
    this.keyspaceChanges = components.keyspaceChanges;
    this.firstDecision = components.firstDecision;
    this.partitionPolicy = components.control.partitionPolicy;
    this.startProgress = components.startProgress;
    this.partitioning = components.partitioning;
    this.plain = components.replication.fastPath;
    this.replicaReads = components.replicaReads;
    this.transactions = components.transactions;
    this.backup = components.backup;
    this.loads = components.loads;
    this.snapshots = components.snapshots;
    this.feed = components.feed;
    this.search = components.search;
    this.limits = components.limits;
    this.servers = components.servers;
    this.proposer = components.control.proposer;
  }

  open(peerBind?: Address): Promise<void> {
    return startComponents(this.#components, peerBind);
  }

  /** Closes the node. All requests of this node's clients must have finished. */
  close(): Promise<void> {
    return stopComponents(this.#components);
  }

  /** Begins to transfer this node's leaderships to a member. The leader policy may undo that. */
  transferLeaderships(successor: NodeId): void {
    const member = this.#map.members.findIndex(({ id }) => id === successor);
    this.#components.log.transferLeaderships(member);
  }

  /** The current and the target number of nodes. */
  get scale(): ScaleReport {
    return this.#components.control.scale;
  }

  setScaleRange(range: NodeRange): void {
    this.#components.control.setScaleRange(range);
  }

  setGossipPreset(name: GossipPresetName): void {
    this.#map.gossip.setPreset(GOSSIP_PRESETS[name]);
  }

  /** See ClusterView.isBehind. */
  get isBehind(): boolean {
    return this.#map.isBehind;
  }

  /** The number of slots whose data this node is still copying from the other replicas. */
  get slotsRebuilding(): number {
    return this.#context.rebuild.slotsWaiting;
  }

  /** The topology by which requests are routed. */
  get topology(): PlacedTopology {
    return this.#map.topology;
  }

  /** Changes the topology through consensus; see the controller's change(). */
  changeTopology(change: (topology: AgreedTopology) => AgreedTopology): Promise<Outcome> {
    return this.#components.changeTopology(change);
  }

  get keyspaces(): readonly Keyspace[] {
    return this.#map.topology.served;
  }

  get libraries(): readonly string[] {
    return this.#map.topology.libraries;
  }

  changeLibraries(change: ChangeLibraries): Promise<ChangeOutcome> {
    return this.members.changeLibraries(change);
  }

  swapDatabases(databases: readonly number[]): Promise<void> {
    return this.#components.swapper.swap(databases);
  }

  get gate(): Gate {
    return this.#context.admission;
  }

  get clockInquiry(): Promise<void> | undefined {
    return this.#components.gossip.clockInquiry.check();
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return this.#components.keyRequests.get(request);
  }

  /** A caller that holds the node itself, as the simulator does, has no connection to close. */
  write(request: WriteRequest | IssuedWrite): MaybePromise<WriteOutcome> {
    const issued = 'issuer' in request ? request : { ...request, issuer: WAITING_CLIENT };
    return this.#components.keyRequests.write(issued);
  }

  listKeys(request: ListRequest): Promise<KeyPage> {
    return this.#components.keyspaceRequests.listKeys(request);
  }

  pickKey(keyspace: KeyspaceNumber, slots: SlotSet): Promise<Buffer | undefined> {
    return this.#components.keyspaceRequests.pickKey(keyspace, slots);
  }

  countKeys(keyspace: KeyspaceNumber): Promise<number> {
    return this.#components.keyspaceRequests.countKeys(keyspace);
  }

  async flush(keyspace: KeyspaceNumber, issuer = WAITING_CLIENT): Promise<boolean> {
    const isFlushed = await this.#components.keyspaceRequests.flush(keyspace, issuer);
    if (isFlushed) return true;
    // The caller deletes the keys one by one, which raises no watermark that would end the records.
    await this.loads.restores.endIfKnown(keyspace);
    await this.loads.imports.endIfKnown(keyspace);
    return false;
  }

  saveCursor(keyspace: KeyspaceNumber, position: KeyPosition, previous: number): number {
    return this.#components.cursors.save(keyspace, position, previous);
  }

  loadCursor(keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition> {
    return this.#components.cursors.load(keyspace, cursor);
  }

  keyFigures(): KeyStatistics {
    return keyFigures(this.#context);
  }

  whenCountable(keyspace: KeyspaceNumber, slots: SlotSet): Promise<void> {
    return whenCountable(this.#context, { keyspace, slots });
  }

  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot): number {
    return this.#context.engine.countOf(keyspace, slot);
  }

  async explain(number: KeyspaceNumber, key: Buffer): Promise<Explanation> {
    const keyspace = this.#map.keyspace(number);
    const slot = slotOf(key);
    const at = { keyspace: number, slot, key };
    const explained = await explainKey(this.#context, keyspace, at, () => getBatched(this, at));
    return explanationOf(this.#map, keyspace, slot, explained);
  }

  wallMs(): number {
    return this.#map.wallMs();
  }

  get timeLeadMs(): number {
    return this.#map.time.leadMs();
  }

  wallUs(): number {
    return this.#map.time.wallUs();
  }

  /** See ClusterTime.isSynchronized. */
  get knowsClusterTime(): boolean {
    return this.#map.time.isSynchronized;
  }

  /** Returns which requests of this data center find their quorums. */
  served(): ServedRequests {
    if (this.foreignClusters.isSuspended) return NOTHING_SERVED;
    return servedRequests(this.#map.topology, this.#viewMembers());
  }

  /** Returns which requests of this node's clients succeed. */
  servedToClients(): ServedToClients {
    if (this.foreignClusters.isSuspended) return NOTHING_SERVED;
    const map = this.#map;
    const restrictions = findRestrictions(map, this.limits);
    const served = servedRequests(map.topology, { ...this.#viewMembers(), restrictions });
    const refusals = describeRefusals(map, restrictions);
    const hasQuorum = served.hasQuorum || this.served().hasQuorum;
    return { ...served, hasQuorum, ...(refusals.length > 0 && { refusals }) };
  }

  /** Describes the data centers, if there are several. */
  dataCenters(): DataCenterStatus[] {
    return describeDataCenters(this.#map, this.#viewMembers());
  }

  #viewMembers(): MemberView {
    const map = this.#map;
    const isDiskUsable = this.#context.engine.condition().state === 'open';
    return {
      home: map.dataCenterOf(map.self),
      dataCenterOf: (member) => map.dataCenterOf(member),
      isAlive: (member) => map.isAlive(member),
      acceptsWrites: (member) => (member === map.self ? isDiskUsable : !map.rejectsWrites(member)),
    };
  }

  metrics(): NodeMetrics {
    return collectMetrics(this.#components);
  }

  /** A part of metrics() that is cheap enough to be polled. */
  get membersAlive(): number {
    return this.#map.countAlive();
  }

  /** Returns one entry of `metrics().health`, or undefined if no present member has the name. */
  healthOf(name: string): MemberHealth | undefined {
    const member = this.#map.present.findLast((each) => this.#map.nameOf(each) === name);
    return member === undefined ? undefined : memberHealth(this.#map, member);
  }

  /** Returns what is wrong with the cluster, the worst first. */
  conditions(): HealthCondition[] {
    return this.#components.conditions.list();
  }

  findReasonToYield(): HealthCondition | undefined {
    return this.#components.conditions.findReasonToYield();
  }

  /** Tells the other members at once that the conditions of the process have changed. */
  announceConditions(): void {
    this.#components.ownConditions.refresh();
    this.#components.gossip.announce();
  }
}
