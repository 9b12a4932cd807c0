// One running member of the cluster, composed from its components. No other file knows all of them:
//
//   servers → store (this file) → coordinator → replica → engine
//                                      └→ remote peers → network → responder there → replica
//
// Startup opens the engine, then the port for other nodes, then gossip. Closing reverses that
// order.

import { KvorumError } from '../base/errors.ts';
import type { Address, KeyspaceNumber, NodeId, Slot } from '../base/ids.ts';
import type { MaybePromise } from '../base/maybe-promise.ts';
import type { SlotSet } from '../base/slot-set.ts';
import { Acceptor } from '../consensus/acceptor.ts';
import type { Proposer } from '../consensus/proposer.ts';
import { type Host, sleep } from '../host/host.ts';
import type { LimitSettings } from '../keyspace/eviction/limit-settings.ts';
import { SizeLimits } from '../keyspace/eviction/size-limits.ts';
import { hasCopies } from '../keyspace/flush/erase-copies.ts';
import { FlushMember, flushKeyspace } from '../keyspace/flush/flush-round.ts';
import { countKeys, keyFigures } from '../keyspace/listing/key-counts.ts';
import { listKeys } from '../keyspace/listing/key-listing.ts';
import { pickKey } from '../keyspace/listing/random-key.ts';
import { SavedCursors } from '../keyspace/listing/saved-cursors.ts';
import { SnapshotMember } from '../keyspace/snapshot/snapshot-member.ts';
import { Snapshots } from '../keyspace/snapshot/snapshots.ts';
import { ClientTransactions } from '../leader/client-transactions.ts';
import type { LoadedContext, LogContext } from '../leader/log/log-context.ts';
import { Sweeper } from '../leader/maintenance/sweeper.ts';
import { ReplicaReader } from '../leader/replica-reads/replica-reader.ts';
import { ReplicatedLog } from '../leader/replicated-log.ts';
import { GOSSIP_PRESETS, type GossipPresetName } from '../membership/gossip-preset.ts';
import { Merger } from '../merge/merger.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import { callPeer, type Peers } from '../protocol/cluster-view.ts';
import type { Transactions } from '../protocol/execution.ts';
import { type Keyspace, refuseDropped } from '../protocol/keyspace.ts';
import type { RunOnPages } from '../protocol/messages/page-commands.ts';
import { Coordinator } from '../replication/coordinator/coordinator.ts';
import { FastPath } from '../replication/fast-path/fast-path.ts';
import { Admission, carriedBytesOf, valueBytesOf } from '../replication/load/admission.ts';
import { ScanBudget } from '../replication/load/scan-budget.ts';
import { SlotTraffic } from '../replication/load/slot-traffic.ts';
import { WriteStalls } from '../replication/load/write-stalls.ts';
import { GrowingEdits } from '../replication/quorum/growing-edits.ts';
import { LeaderClocks } from '../replication/quorum/leader-clocks.ts';
import { CorruptionRepairer } from '../replication/repair/corruption-repair.ts';
import { HintDelivery } from '../replication/repair/hint-delivery.ts';
import type { PendingHints } from '../replication/replica/hint-store.ts';
import { FirstContacts } from '../replication/replica/recovery/first-contacts.ts';
import { Replica } from '../replication/replica/replica.ts';
import type { SendRequest } from '../replication/tombstone-gc/purge-round.ts';
import { RoundMember } from '../replication/tombstone-gc/round-member.ts';
import { TombstoneCollector } from '../replication/tombstone-gc/tombstone-collector.ts';
import { slotOf } from '../ring/slot.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';
import type { AgreedTopology } from '../topology/topology.ts';
import { Backup } from './backup.ts';
import { LiveClusterInfo, memberHealth } from './cluster-info.ts';
import type { ClusterMap } from './cluster-map.ts';
import { clusterWarnings, copiesMissing } from './cluster-warnings.ts';
import { ControlPlane } from './control/control-plane.ts';
import type { Outcome } from './control/decisions/controller.ts';
import { FirstDecision } from './control/decisions/first-decision.ts';
import { TopologyFollower } from './control/decisions/topology-follower.ts';
import { DatabaseSwapper } from './control/keyspaces/database-swapper.ts';
import { KeyspaceChanges } from './control/keyspaces/keyspace-changes.ts';
import { KeyspaceEraser } from './control/keyspaces/keyspace-eraser.ts';
import { KeyspaceSizes } from './control/keyspaces/keyspace-sizes.ts';
import type { PartitionPolicy } from './control/keyspaces/partition-policy.ts';
import { GATHER_BYTES_MAX, Partitioner } from './control/keyspaces/partitioner.ts';
import type { ChangeOutcome, MemberChanges } from './control/members/member-changes.ts';
import { StopReservations } from './control/members/stop-reservations.ts';
import type { NodeRange, ScaleReport } from './control/scaling/scaler.ts';
import { startExpiryHorizon } from './expiry/expiry-horizon.ts';
import { explainKey } from './explain.ts';
import { type Explanation, explanationOf } from './explanation.ts';
import { ChangeFeed } from './feed/change-feed.ts';
import { GossipAgent, type LoadSnapshot } from './gossip-agent.ts';
import type { ClusterIdentity } from './identity/cluster-identity.ts';
import { ForeignClusters } from './identity/foreign-clusters.ts';
import { IntentMigration } from './intent-migration.ts';
import { takeLoadSnapshot } from './load-snapshot.ts';
import type { NodeMetrics } from './metrics.ts';
import type { NodeOptions } from './node-options.ts';
import { RepairScheduler } from './repair-scheduler.ts';
import { RequestMeter } from './request-meter.ts';
import { type ServedRequests, servedRequests } from './served-requests.ts';
import { ServerLink } from './server-link.ts';
import { StartProgress } from './start-progress.ts';
import type { ClusterInfo } from './status.ts';
import type {
  ChangeLibraries,
  ClusterWarning,
  Gate,
  GetOutcome,
  GetRequest,
  KeyPosition,
  KeyStatistics,
  ListRequest,
  Store,
  WriteOutcome,
  WriteRequest,
} from './store.ts';
import { MESSAGE_BYTES_MAX } from './transport/outbox.ts';
import { RemotePeers } from './transport/remote-peers.ts';
import { Responder } from './transport/responder.ts';

/** Maximum size of a message apart from its value: the key and the causal context. */
const MESSAGE_OVERHEAD_BYTES = 64 * 1024;
const PURGE_PAUSE_MS = 5_000;
/**
 * Purge rounds get this multiple of the request timeout, because a slot may hold very many keys.
 */
const PURGE_TIMEOUT_FACTOR = 3;
const ANTI_ENTROPY_INTERVAL_MS = 10_000;
/**
 * Time for the leave announcement to reach other nodes, and for their earlier requests to arrive.
 */
const LEAVE_GRACE_MS = 100;

const NO_GETS = { found: 0, missing: 0, 'no-answer': 0, error: 0 };
const NO_WRITES = { ok: 0, 'condition-failed': 0, 'not-applied': 0, indeterminate: 0, error: 0 };

interface LoadedState {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly loaded: LoadedContext;
  readonly settings: LimitSettings;
}

export class Node implements Store {
  readonly foreignClusters: ForeignClusters;
  readonly cluster: ClusterInfo;
  readonly repairScheduler: RepairScheduler;
  readonly members: MemberChanges;
  readonly keyspaceChanges: KeyspaceChanges;
  /** Not started by open(): a node can run without it, at epoch 1. */
  readonly firstDecision: FirstDecision;
  /** Not started by open() either. */
  readonly partitionPolicy: PartitionPolicy;
  readonly startProgress: StartProgress;
  readonly partitioning: Partitioner;
  readonly plain: FastPath;
  readonly replicaReads: ReplicaReader;
  readonly transactions: Transactions;
  readonly backup: Backup;
  readonly snapshots: Snapshots;
  readonly feed: ChangeFeed;
  readonly limits: SizeLimits;
  readonly servers: ServerLink;
  /** The proposer through which the cluster decides its next topology. */
  readonly proposer: Proposer;
  readonly #host: Host;
  readonly #map: ClusterMap;
  readonly #identity: ClusterIdentity;
  readonly #context: LogContext;
  readonly #peers: RemotePeers;
  readonly #merger: Merger;
  readonly #coordinator: Coordinator;
  readonly #log: ReplicatedLog;
  readonly #cursors: SavedCursors;
  readonly #responder: Responder;
  readonly #delivery: HintDelivery;
  readonly #rounds: RoundMember;
  readonly #corruptionRepairer: CorruptionRepairer;
  readonly #tombstoneCollector: TombstoneCollector;
  readonly #intents: IntentMigration;
  readonly #sweeper: Sweeper;
  readonly #snapshotMember: SnapshotMember;
  readonly #sendRequest: SendRequest;
  readonly #gets: RequestMeter<GetOutcome['kind']>;
  readonly #writes: RequestMeter<WriteOutcome['kind']>;
  readonly #growingEdits = new GrowingEdits();
  readonly #gossip: GossipAgent;
  readonly #follower: TopologyFollower;
  readonly #control: ControlPlane;
  readonly #keyspaceEraser: KeyspaceEraser;
  readonly #swapper: DatabaseSwapper;
  readonly #onUsers: NodeOptions['onUsers'];

  /** Each component receives only fully constructed components. Nothing runs before open(). */
  constructor(host: Host, options: NodeOptions, { map, identity, loaded, settings }: LoadedState) {
    const { clock, engine, random, rollback } = loaded;
    this.#host = host;
    this.#map = map;
    this.#identity = identity;
    this.#onUsers = options.onUsers;
    const admission = new Admission(clock, engine);
    const stalls = new WriteStalls(loaded);
    const replica = new Replica(loaded);
    const peers = new RemotePeers({ ...loaded, map, identity, replica });
    this.servers = options.servers ?? new ServerLink();
    const bytesMax = options.gatherBytesMax ?? GATHER_BYTES_MAX;
    const sizes = new KeyspaceSizes({ map, clock, engine, bytesMax });
    const change = this.changeTopology.bind(this);
    this.partitioning = new Partitioner({ ...loaded, map, change });
    const traffic = new SlotTraffic();
    const contacts = new FirstContacts(loaded, peers);
    const runOnPages: RunOnPages = (keyspace, task) => this.#log.runOnPages(keyspace, task);
    const intents = new IntentMigration(loaded, this.servers, runOnPages);
    this.#intents = intents;
    const scans = new ScanBudget(loaded);
    const services = { replica, peers, contacts, intents, admission, stalls, scans, traffic };
    const context: LogContext = { ...loaded, ...services, partitioning: this.partitioning };
    this.#context = context;
    this.#peers = peers;
    this.foreignClusters = this.#createForeignClusters(options);
    this.#gets = new RequestMeter(context, 'read', { ...NO_GETS });
    this.#writes = new RequestMeter(context, 'write', { ...NO_WRITES });
    this.#merger = new Merger(host);
    const clocks = new LeaderClocks(context);
    this.#log = new ReplicatedLog(context, { clocks, merger: this.#merger }, options);
    this.#coordinator = new Coordinator(context, { clocks, log: this.#log, merger: this.#merger });
    this.transactions = this.#createTransactions();
    const meters = { gets: this.#gets, puts: this.#writes };
    this.plain = new FastPath(context, this.#coordinator, meters);
    this.replicaReads = new ReplicaReader(context, this.plain, meters);
    this.#delivery = new HintDelivery(context);
    this.repairScheduler = new RepairScheduler(context, map, {
      periodMs: options.antiEntropyMs ?? ANTI_ENTROPY_INTERVAL_MS,
      moveBytesPerSecond: options.moveBytesPerSecond,
    });
    this.#rounds = new RoundMember(context, this.#log);
    this.#corruptionRepairer = new CorruptionRepairer(context, this.#rounds);
    this.#follower = this.#createFollower();
    this.servers.open({ map, peers, observers: replica.observers, ended: loaded.expiring.ended });
    this.limits = new SizeLimits(context, {
      coordinator: this.#coordinator,
      settings,
      onEvicted: (keyspace, key) => this.servers.onEvicted?.(keyspace, key),
    });
    const voter = new Acceptor(engine, random, this.#follower);
    const reservations = new StopReservations({
      map,
      clock,
      random,
      peers,
      ownBacklog: () => this.#loadSnapshot(),
    });
    const flushes = new FlushMember(context);
    this.feed = new ChangeFeed(context, { map, merger: this.#merger, flushes, node: this });
    this.#corruptionRepairer.retainsRemovals = ({ number }) =>
      this.feed.retention.retainedSince(number) !== undefined;
    this.repairScheduler.comparison.beforeRebuilt = (rebuilt) => this.feed.copyRemovals(rebuilt);
    this.#snapshotMember = this.#createSnapshotMember(flushes);
    this.#cursors = new SavedCursors(context);
    this.#responder = this.#createResponder(voter, reservations, flushes);
    const requestWithin = (budgetMs: number) => {
      return requestSender(map.self, this.#responder, peers, budgetMs);
    };
    this.#control = new ControlPlane(options, {
      context,
      map,
      identity,
      voter,
      sizes,
      reservations,
      requestWithin,
      follower: this.#follower,
      servers: this.servers,
    });
    this.proposer = this.#control.proposer;
    this.members = this.#control.members;
    this.partitionPolicy = this.#control.partitionPolicy;
    this.keyspaceChanges = this.#createKeyspaceChanges();
    this.firstDecision = new FirstDecision(context, map, this.#control.controller);
    this.#keyspaceEraser = this.#createKeyspaceEraser();
    this.#swapper = this.#createSwapper();
    const servesReads = () => this.served().reads !== 'none';
    this.cluster = new LiveClusterInfo({ map, identity, servesReads });
    this.#sendRequest = requestWithin(PURGE_TIMEOUT_FACTOR * loaded.requestMs);
    this.backup = new Backup(context, this.#sendRequest, {
      write: (request) => this.write(request),
      runOnPages,
    });
    this.snapshots = this.#createSnapshots(requestWithin);
    this.#tombstoneCollector = new TombstoneCollector(context, {
      sendRequest: this.#sendRequest,
      member: this.#rounds,
      snapshots: this.repairScheduler.comparison.snapshots,
      restMs: options.purgePauseMs ?? PURGE_PAUSE_MS,
    });
    this.#sweeper = new Sweeper(context, runOnPages);
    startExpiryHorizon(context, map.time, options.expiryGraceMs);
    rollback.onRollback = () => this.#distrustDirectory(voter);
    this.#gossip = this.#createGossipAgent();
    this.startProgress = new StartProgress({ map, context, gossip: this.#gossip, node: this });
  }

  #createForeignClusters({ onRejoin }: NodeOptions): ForeignClusters {
    const { clock, engine, log } = this.#context;
    return new ForeignClusters({
      map: this.#map,
      identity: this.#identity,
      clock,
      log,
      engine,
      onRejoin,
      requestTopology: (address) => this.#peers.requestForeignTopology(address),
    });
  }

  #createFollower(): TopologyFollower {
    const { comparison } = this.repairScheduler;
    return new TopologyFollower({
      map: this.#map,
      host: this.#host,
      context: this.#context,
      rounds: this.#rounds,
      onSwap: { before: () => this.plain.renew(), after: () => this.#followTopology() },
      handedOver: () => comparison.handOver.handedOver(),
      onSettled: () => comparison.handOver.settle(),
      passBarriers: async () => this.#intents.isFinished && this.#log.passBarriers(),
    });
  }

  #createResponder(
    voter: Acceptor,
    reservations: StopReservations,
    flushes: FlushMember,
  ): Responder {
    return new Responder(this.#context, {
      cursors: this.#cursors,
      feed: this.feed.member,
      reservations,
      servers: this.servers,
      limits: this.limits,
      coordinator: this.#coordinator,
      log: this.#log,
      forwarded: this.plain.forwarded,
      comparison: this.repairScheduler.comparison,
      rounds: this.#rounds,
      flushes,
      snapshots: this.#snapshotMember,
      topologies: this.#follower,
      voter,
    });
  }

  #createGossipAgent(): GossipAgent {
    return new GossipAgent({
      map: this.#map,
      clock: this.#context.clock,
      log: this.#context.log,
      send: (outgoing) => this.#peers.gossip(outgoing),
      loadSnapshot: () => this.#loadSnapshot(),
      onTick: (nowMs) => this.#tick(nowMs),
    });
  }

  #tick(nowMs: number): void {
    this.#context.admission.recordTick(nowMs);
    this.#control.tick(nowMs);
    this.#identity.tick(nowMs);
    this.feed.consumers.tick(nowMs);
    this.#context.rollback.save();
  }

  /**
   * Treats the data directory like a new one, because it was rolled back: the node gives up its
   * vote on topologies, and counts in no read quorum and no replica group until it has caught up.
   */
  async #distrustDirectory(voter: Acceptor): Promise<void> {
    const { actor, rebuild } = this.#context;
    actor.retire();
    const distrustCopies = async () => rebuild.distrust();
    await Promise.all([voter.replaceDiskId(), distrustCopies()]);
    this.#control.controller.reclaimVote();
  }

  #createTransactions(): Transactions {
    const log = this.#log;
    const meters = { gets: this.#gets, puts: this.#writes };
    const transactions = new ClientTransactions(this.#context, log, meters);
    return {
      setRunner: (runner) => log.setRunner(runner),
      submit: (request) => transactions.submit(request),
      wait: (request) => log.wait(request),
      countCopies: (request) => log.countCopies(request),
    };
  }

  #createSnapshotMember(flushes: FlushMember): SnapshotMember {
    return new SnapshotMember(this.#context, {
      replicatedLog: this.#log,
      servers: this.servers,
      flushes,
      isOtherKeyspace: (keyspace, epoch) => this.#map.isOtherKeyspace(keyspace, epoch),
      retainedSince: (keyspace) => this.feed.retention.retainedSince(keyspace),
      getPlacement: () => this.#map.topology,
    });
  }

  #createSnapshots(requestWithin: (budgetMs: number) => SendRequest): Snapshots {
    return new Snapshots({
      context: this.#context,
      member: this.#snapshotMember,
      merger: this.#merger,
      requestWithin,
      settleLog: (group) => this.#log.settle(group),
      listKeyspaces: () => this.keyspaces,
    });
  }

  #createKeyspaceChanges(): KeyspaceChanges {
    return new KeyspaceChanges({
      map: this.#map,
      members: this.members,
      countKeys: (keyspace) => this.countKeys(keyspace),
      hasCopies: (keyspace) => hasCopies(this.#context.engine, keyspace),
    });
  }

  #createSwapper(): DatabaseSwapper {
    return new DatabaseSwapper({
      host: this.#host,
      map: this.#map,
      controller: this.#control.controller,
      follower: this.#follower,
      servers: this.servers,
    });
  }

  #createKeyspaceEraser(): KeyspaceEraser {
    return new KeyspaceEraser({
      context: this.#context,
      map: this.#map,
      controller: this.#control.controller,
      flush: (keyspace, isWanted) => {
        return this.#flushOnAll(keyspace, async (member, request) => {
          if (isWanted()) return await this.#sendRequest(member, request);
          return { kind: 'lost', wasSent: false };
        });
      },
    });
  }

  /**
   * Starts listening for other nodes (at `peerBind`; see NodeOptions) and starts all background
   * work.
   */
  async open(peerBind?: Address): Promise<void> {
    const { network, log } = this.#host;
    const handlers = {
      responder: this.#responder,
      gossip: this.#gossip,
      topology: this.#follower,
      foreignClusters: this.foreignClusters,
    };
    await this.feed.retention.load();
    await this.#intents.search();
    this.#sweeper.start();
    await this.#peers.open(network, handlers, peerBind);
    this.#onUsers?.(this.topology.users);
    log.info('node started', { incarnation: this.#context.engine.identity.incarnation });
    this.#gossip.start();
    this.limits.start();
    this.#log.start();
    this.#intents.start();
    this.#context.fieldExpirer.start(
      (keyspace, command) => this.#log.runOnPages(keyspace, command),
      (at, expiry) => this.servers.onFieldExpiry?.(at, expiry),
    );
    this.#follower.start();
    this.#control.start();
    this.#keyspaceEraser.follow();
    this.#swapper.follow();
    this.#delivery.start();
    this.repairScheduler.start();
    this.#corruptionRepairer.start();
    this.#tombstoneCollector.start();
  }

  /** Closes the node. All requests of this node's clients must have finished. */
  async close(): Promise<void> {
    this.#intents.close();
    this.#sweeper.close();
    this.plain.hotKeys.close();
    this.#context.fieldExpirer.close();
    await this.#log.stop();
    this.#gossip.leave();
    const limitsClosed = this.limits.close();
    this.#follower.close();
    this.partitioning.close();
    this.firstDecision.close();
    this.#keyspaceEraser.close();
    this.#swapper.close();
    await this.#control.close();
    this.#delivery.close();
    this.repairScheduler.close();
    this.#corruptionRepairer.close();
    this.#tombstoneCollector.close();
    this.#context.expiring.close();
    if (this.#map.members.length > 1) await this.#drainForwarded();
    await this.#peers.close();
    this.#snapshotMember.close();
    this.#context.rollback.savePeers(this.#map.present);
    await Promise.all([this.#identity.close(), limitsClosed]);
    await this.#context.engine.close();
  }

  /** Begins to transfer this node's leaderships to a member. The leader policy may undo that. */
  transferLeaderships(successor: NodeId): void {
    const member = this.#map.members.findIndex(({ id }) => id === successor);
    this.#log.transferLeaderships(member);
  }

  /** Updates the components after routing has switched to a new topology. */
  #followTopology(): void {
    const { expiring, view } = this.#context;
    this.feed.retention.follow();
    this.repairScheduler.comparison.follow();
    this.#coordinator.extend();
    this.#log.followTopology();
    for (const { number } of view.keyspaces) expiring.recount(number);
    this.limits.followTopology();
    this.#keyspaceEraser.follow();
    this.#swapper.follow();
    this.servers.databaseUsers?.follow();
    this.#control.followTopology();
    this.#onUsers?.(this.topology.users);
  }

  /** The current and the target number of nodes. */
  get scale(): ScaleReport {
    return this.#control.scale;
  }

  setScaleRange(range: NodeRange): void {
    this.#control.setScaleRange(range);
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
    return this.#control.controller.change(change);
  }

  /**
   * Finishes the requests that other nodes forwarded before they received the leave announcement.
   * Otherwise the outcome of such a write would be unknown to the clients of nodes that keep
   * running.
   */
  async #drainForwarded(): Promise<void> {
    const { admission, clock, requestMs, view } = this.#context;
    const endMs = clock.monotonicMs() + requestMs;
    // A busy node may need longer than the grace period to process the announcement.
    const others = this.#map.present.filter((each) => each !== view.self && view.isAlive(each));
    const request = { kind: 'read-clock' } as const;
    await Promise.all(others.map((member) => callPeer(this.#peers, member, request, requestMs)));
    const isBusy = () => admission.inFlight > 0 || this.#log.isBusy;
    do await sleep(clock, LEAVE_GRACE_MS);
    while (isBusy() && clock.monotonicMs() < endMs);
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
    return this.#swapper.swap(databases);
  }

  get gate(): Gate {
    return this.#context.admission;
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return this.#gets.measure(0, () => this.#coordinator.get(request));
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    const carried = carriedBytesOf(request);
    const bytes = valueBytesOf(request);
    return this.#writes.measure(carried, () => {
      this.#refuseTooLarge(bytes);
      // A command of a stream must not wait here, because later commands would overtake it.
      if (bytes === carried || request.stream) return this.#coordinator.write(request);
      return this.#growingEdits.run(bytes, () => this.#coordinator.write(request));
    });
  }

  /** Rejects a write before it is applied anywhere if its copies would not fit in a message. */
  #refuseTooLarge(bytes: number): void {
    const bytesMax = MESSAGE_BYTES_MAX - MESSAGE_OVERHEAD_BYTES;
    if (bytes <= bytesMax || this.#map.present.length === 1) return;
    const message = `the write has ${bytes} bytes, but nodes can exchange at most ${bytesMax}`;
    const fix = 'Nothing was written. Write less at a time, or split the value over several keys.';
    throw new KvorumError('VALUE_TOO_LARGE', message, fix);
  }

  async listKeys(request: ListRequest) {
    refuseDropped(this.#map.keyspace(request.keyspace));
    return this.#context.admission.run('scan', 0, () =>
      listKeys(this.#context, request, (each) => this.#keyExists(each)),
    );
  }

  saveCursor(keyspace: KeyspaceNumber, position: KeyPosition, previous: number): number {
    return this.#cursors.save(keyspace, position, previous);
  }

  loadCursor(keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition> {
    return this.#cursors.load(keyspace, cursor);
  }

  async pickKey(keyspace: KeyspaceNumber, slots: SlotSet): Promise<Buffer | undefined> {
    refuseDropped(this.#map.keyspace(keyspace));
    return this.#context.admission.run('scan', 0, () => pickKey(this.#context, keyspace, slots));
  }

  async countKeys(keyspace: KeyspaceNumber): Promise<number> {
    refuseDropped(this.#map.keyspace(keyspace));
    return this.#context.admission.run('scan', 0, () => countKeys(this.#context, keyspace));
  }

  async flush(keyspace: KeyspaceNumber): Promise<boolean> {
    refuseDropped(this.#map.keyspace(keyspace));
    // A linearizable keyspace is deleted key by key, because nodes would not all flush it at the
    // same instant.
    if (this.#map.keyspace(keyspace).isLinearizable) return false;
    return await this.#flushOnAll(keyspace, this.#sendRequest);
  }

  async #flushOnAll(keyspace: KeyspaceNumber, sendRequest: SendRequest): Promise<boolean> {
    const members = this.#map.present;
    if (!members.every((member) => this.#map.isAlive(member))) return false;
    const writers = { former: this.#map.formerWrites() };
    return await flushKeyspace(sendRequest, members, keyspace, writers);
  }

  keyFigures(): KeyStatistics {
    return keyFigures(this.#context);
  }

  whenApplied(keyspace: KeyspaceNumber): Promise<void> | undefined {
    return this.#context.replica.marks.whenAllApplied(keyspace);
  }

  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot): number {
    return this.#context.engine.countOf(keyspace, slot);
  }

  async explain(number: KeyspaceNumber, key: Buffer): Promise<Explanation> {
    const keyspace = this.#map.keyspace(number);
    const slot = slotOf(key);
    const at = { keyspace: number, slot, key };
    const explained = await explainKey(this.#context, keyspace, at);
    return explanationOf(this.#map, keyspace, slot, explained);
  }

  wallMs(): number {
    return this.#map.wallMs();
  }

  /** Returns which client requests currently succeed, on whichever node they arrive. */
  served(): ServedRequests {
    if (this.foreignClusters.isSuspended)
      return { reads: 'none', writes: 'none', hasQuorum: false };
    const map = this.#map;
    const hasSpace = this.#context.engine.condition().state === 'open';
    return servedRequests(map.topology, {
      home: map.dataCenterOf(map.self),
      dataCenterOf: (member) => map.dataCenterOf(member),
      isAlive: (member) => map.isAlive(member),
      acceptsWrites: (member) => (member === map.self ? hasSpace : !map.isDiskFull(member)),
    });
  }

  warnings(): ClusterWarning[] {
    const ofCluster = [...this.foreignClusters.warnings(), ...clusterWarnings(this.#map)];
    return [...ofCluster, ...this.#control.warnings()];
  }

  metrics(): NodeMetrics {
    const { present, self, topology } = this.#map;
    const { admission, dead, engine, hints, rebuild, replica } = this.#context;
    return {
      gets: this.#gets.counts,
      writes: this.#writes.counts,
      getLatency: this.#gets.latency,
      writeLatency: this.#writes.latency,
      reads: this.#coordinator.reader.counters,
      hedges: this.#coordinator.hedges,
      fastPath: this.plain.counters,
      log: this.#log.counters,
      groupsLed: this.#log.groupsLed,
      openTransactions: this.#log.summarizeOpenTransactions(),
      largeTransactions: this.#log.listLargeTransactions(),
      slotsHeld: topology.heldBy(topology.keyspaces[0] as Keyspace, self).size,
      admission,
      objects: replica.observers.counters,
      merges: this.#merger.counters,
      antiEntropy: this.repairScheduler.counters,
      sync: this.repairScheduler.states,
      snapshots: this.#snapshotMember.count,
      slotsRebuilding: rebuild.slotsWaiting,
      damagedSlotsDropped: this.#corruptionRepairer.counters.slotsDropped,
      rollbacks: this.#context.rollback.detected,
      hints: hints.counters,
      hintsPending: this.#hintsPending(),
      purging: { ...this.#rounds.counters, slots: dead.size },
      purgeWaits: this.#purgeWaits(),
      consumers: this.feed.consumers.list(),
      peers: this.#peers.counters,
      engine: engine.stats(),
      members: present.length,
      copiesMissing: copiesMissing(topology),
      memberDowns: this.#map.gossip.detector.downs,
      gossipExchangesLost: this.#map.gossip.exchangesLost,
      health: new Map(
        present.map((member) => [this.#map.nameOf(member), memberHealth(this.#map, member)]),
      ),
      membersAlive: present.filter((member) => this.#map.isAlive(member)).length,
    };
  }

  /** Returns the pending hints by the name of their target node. */
  #hintsPending(): Map<string, PendingHints> {
    const { pending } = this.#context.hints;
    const named = [...pending].map(([target, hints]): [string, PendingHints] => {
      const member = this.#map.memberNumbered(target);
      return [member === undefined ? `#${target}` : this.#map.nameOf(member), hints];
    });
    return new Map(named);
  }

  #loadSnapshot(): LoadSnapshot {
    const outcomes = [this.#gets.counts, this.#writes.counts];
    const hints = this.#delivery.deliverable;
    const { stalledGroups } = this.#log.counters;
    return takeLoadSnapshot(this.#context, outcomes, { hints, stalledGroups });
  }

  /** Whether the key exists. Also true if that cannot be determined. */
  async #keyExists(request: GetRequest) {
    const outcome = await this.#coordinator.get(request);
    return outcome.kind === 'no-answer' ? outcome : outcome.kind === 'found';
  }

  #purgeWaits(): Map<string, number> {
    return new Map(
      [...this.#tombstoneCollector.waiting()].map(([member, slots]) => {
        return [this.#map.nameOf(member), slots];
      }),
    );
  }
}

/** Returns a function that sends a request to any member, including this node. */
function requestSender(
  self: MemberIndex,
  responder: Responder,
  peers: Peers,
  budgetMs: number,
): SendRequest {
  return (member, request) => {
    if (member !== self) return callPeer(peers, member, request, budgetMs);
    return new Promise((resolve) => responder.respond(request, resolve));
  };
}
