// Constructs the components of a node, and connects their events. Replication and the replicated
// log assemble their own parts:
//
//   servers → store (node.ts) → coordinator → replica → engine
//                                    └→ remote peers → network → responder there → replica

import type { Host } from '../../../base/host/host.ts';
import { Admission } from '../../../dynamo/admission/admission.ts';
import { createMeters, type Meters } from '../../../dynamo/admission/request-meter.ts';
import { Merger } from '../../../dynamo/merge/merger.ts';
import type { Transactions } from '../../../dynamo/protocol/execution.ts';
import { LeaderClocks } from '../../../dynamo/protocol/leader-clocks.ts';
import type { RunOnPages } from '../../../dynamo/protocol/messages/page-commands.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import type { UpdateDirectly } from '../../../dynamo/replication/coordinator/leader-path.ts';
import { Replica } from '../../../dynamo/replication/replica/replica.ts';
import {
  completeContext,
  Replication,
  type ReplicationDependencies,
} from '../../../dynamo/replication/replication.ts';
import { ClientTransactions } from '../../../log/leader/client-transactions.ts';
import type { LoadedContext, LogContext } from '../../../log/leader/log/log-context.ts';
import { Sweeper } from '../../../log/leader/maintenance/sweeper.ts';
import { ReplicaReader } from '../../../log/leader/replica-reads/replica-reader.ts';
import { ReplicatedLog } from '../../../log/leader/replicated-log.ts';
import type { Engine } from '../../../parts/storage/engine.ts';
import { Acceptor } from '../../consensus/acceptor.ts';
import { Loads } from '../../keyspace/bulk-load/loads.ts';
import { SizeLimits } from '../../keyspace/eviction/size-limits.ts';
import { hasCopies } from '../../keyspace/flush/erase-copies.ts';
import { FlushMember } from '../../keyspace/flush/flush-keyspace.ts';
import { SavedCursors } from '../../keyspace/listing/saved-cursors.ts';
import { SnapshotMember } from '../../keyspace/snapshot/snapshot-member.ts';
import { Snapshots } from '../../keyspace/snapshot/snapshots.ts';
import type { PlacedTopology } from '../../topology/placed-topology.ts';
import type { AgreedTopology } from '../../topology/topology.ts';
import { Backup } from '../backup.ts';
import { LiveClusterInfo } from '../cluster-info.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { ConditionList } from '../conditions/condition-list.ts';
import { OwnConditions } from '../conditions/own-conditions.ts';
import { findRestoreConditions } from '../conditions/restore-conditions.ts';
import { ControlPlane } from '../control/control-plane.ts';
import type { Outcome } from '../control/decisions/controller.ts';
import { FirstDecision } from '../control/decisions/first-decision.ts';
import { isShrinking } from '../control/decisions/space-progress.ts';
import { TopologyLearner } from '../control/decisions/topology-learner.ts';
import { DatabaseSwapper } from '../control/keyspaces/database-swapper.ts';
import { KeyspaceChanges } from '../control/keyspaces/keyspace-changes.ts';
import { KeyspaceEraser } from '../control/keyspaces/keyspace-eraser.ts';
import { KeyspaceSizes } from '../control/keyspaces/keyspace-sizes.ts';
import { GATHER_BYTES_MAX, Partitioner } from '../control/keyspaces/partitioner.ts';
import { StopReservations } from '../control/members/stop-reservations.ts';
import { type DataCenterLink, listDataCenterLinks } from '../data-center-lag.ts';
import { ReadLag } from '../data-centers/read-lag.ts';
import { startExpiryHorizon } from '../expiry/expiry-horizon.ts';
import { ChangeFeed } from '../feed/change-feed.ts';
import { GossipAgent, type LoadFigures } from '../gossip-agent.ts';
import { AddressGuard } from '../identity/address-guard.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import { ForeignClusters } from '../identity/foreign-clusters.ts';
import type { LastAddress } from '../identity/last-address.ts';
import { IntentUpgrade } from '../intent-upgrade.ts';
import { KeyRequests } from '../key-requests.ts';
import { KeyspaceRequests } from '../keyspace-requests.ts';
import { collectLoadFigures, describeDemand } from '../load-figures.ts';
import type { NodeOptions } from '../node-options.ts';
import { SearchIndexes } from '../search/search-indexes.ts';
import type { ServedRequests } from '../served-requests.ts';
import type { ServerLink } from '../server-link.ts';
import { StartProgress } from '../start-progress.ts';
import type { ClusterInfo } from '../status.ts';
import type { Store } from '../store.ts';
import { RemotePeers } from '../transport/remote-peers.ts';
import { Responder } from '../transport/responder.ts';
import { findDefinitionLimits } from './definition-limits.ts';

/**
 * Purges get this multiple of the request timeout, because a slot may hold very many keys.
 */
const PURGE_TIMEOUT_FACTOR = 3;

export interface LoadedState {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly lastAddress: LastAddress;
  readonly loaded: LoadedContext;
  readonly servers: ServerLink;
  /** The engine of `loaded` with all its methods, which only the replica may get. */
  readonly engine: Engine;
}

/** The requests that components make like a client. They make none before they are started. */
interface OwnStore extends Pick<Store, 'write' | 'countKeys'> {
  served(): ServedRequests;
  servedToClients(): ServedRequests;
}

export class Components {
  readonly addressGuard: AddressGuard;
  readonly foreignClusters: ForeignClusters;
  readonly cluster: ClusterInfo;
  readonly keyspaceChanges: KeyspaceChanges;
  readonly firstDecision: FirstDecision;
  readonly startProgress: StartProgress;
  readonly partitioning: Partitioner;
  readonly replicaReads: ReplicaReader;
  readonly transactions: Transactions;
  readonly backup: Backup;
  readonly loads: Loads;
  readonly snapshots: Snapshots;
  readonly feed: ChangeFeed;
  readonly search: SearchIndexes;
  readonly limits: SizeLimits;
  readonly servers: ServerLink;
  readonly host: Host;
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly context: LogContext;
  readonly peers: RemotePeers;
  readonly merger: Merger;
  readonly meters: Meters;
  readonly replication: Replication;
  readonly log: ReplicatedLog;
  readonly readLag: ReadLag;
  readonly cursors: SavedCursors;
  readonly responder: Responder;
  readonly intents: IntentUpgrade;
  readonly sweeper: Sweeper;
  readonly snapshotMember: SnapshotMember;
  readonly keyRequests: KeyRequests;
  readonly keyspaceRequests: KeyspaceRequests;
  readonly gossip: GossipAgent;
  readonly ownConditions: OwnConditions;
  readonly conditions: ConditionList;
  readonly learner: TopologyLearner;
  readonly control: ControlPlane;
  readonly keyspaceEraser: KeyspaceEraser;
  readonly swapper: DatabaseSwapper;
  readonly onUsers: NodeOptions['onUsers'];

  /** Each component receives only fully constructed components. lifecycle.ts starts them. */
  constructor(host: Host, options: NodeOptions, state: LoadedState, store: OwnStore) {
    const { map, identity, loaded, servers } = state;
    const { budget, clock, engine, random, rollback } = loaded;
    this.host = host;
    this.map = map;
    this.identity = identity;
    this.onUsers = options.onUsers;
    const admission = new Admission(clock, engine);
    budget.protect(() => describeDemand(map, { admission, engine }));
    const replica = new Replica(loaded, { engine: state.engine, pauses: admission.pauses });
    const peers = new RemotePeers({ ...loaded, map, identity, replica });
    this.servers = servers;
    const bytesMax = options.gatherBytesMax ?? GATHER_BYTES_MAX;
    const sizes = new KeyspaceSizes({ map, budget, clock, engine, bytesMax });
    const change = this.changeTopology.bind(this);
    this.partitioning = new Partitioner({ ...loaded, map, change });
    const runOnPages: RunOnPages = (keyspace, task) => this.log.runOnPages(keyspace, task);
    const intents = new IntentUpgrade(loaded, this.servers, runOnPages);
    this.intents = intents;
    const services = { replica, peers, intents, admission, partitioning: this.partitioning };
    const context = completeContext(loaded, services, () => isShrinking(map));
    this.context = context;
    this.peers = peers;
    this.addressGuard = this.#createAddressGuard(state, options);
    this.foreignClusters = this.#createForeignClusters(options);
    this.merger = new Merger(host);
    const clocks = new LeaderClocks(context);
    const updateDirectly: UpdateDirectly = (update) => {
      return this.replication.directUpdates.run(update);
    };
    this.log = new ReplicatedLog(context, { clocks, merger: this.merger, updateDirectly }, options);
    const flushes = new FlushMember(context);
    const requestWithin = this.#createRequestSender.bind(this);
    const sendRequest = requestWithin(PURGE_TIMEOUT_FACTOR * loaded.requestMs);
    this.meters = createMeters(context);
    this.replication = this.#createReplication({ clocks, sendRequest }, flushes, options);
    const { coordinator, fastPath, repairs } = this.replication;
    this.keyRequests = new KeyRequests(this.meters, map, coordinator);
    this.transactions = this.#createTransactions();
    this.replicaReads = new ReplicaReader(context, fastPath, this.meters);
    this.learner = this.#createLearner();
    loaded.expiring.ended.start(replica, loaded.rebuild);
    this.servers.open({ map, peers, observers: replica.observers, ended: loaded.expiring.ended });
    this.readLag = new ReadLag({ map, context, peers, node: this });
    this.limits = new SizeLimits(context, {
      coordinator,
      settings: servers.settings,
      configured: options.sizeLimit,
      onEvicted: (keyspace, key, rank) => this.servers.onEvicted?.(keyspace, key, rank),
    });
    const voter = new Acceptor(engine, random, this.learner);
    const ownBacklog = () => this.#loadFigures();
    const reservations = new StopReservations({ map, clock, random, peers, ownBacklog });
    this.feed = new ChangeFeed(context, { map, merger: this.merger, flushes, node: this });
    this.snapshotMember = this.#createSnapshotMember(flushes);
    this.cursors = new SavedCursors(context);
    this.responder = this.#createResponder(voter, reservations, flushes);
    this.control = new ControlPlane(options, {
      context,
      map,
      identity,
      voter,
      sizes,
      reservations,
      requestWithin,
      learner: this.learner,
      servers: this.servers,
      readTransfer: () => repairs.transfer,
    });
    this.search = this.#createSearch(options);
    this.keyspaceChanges = this.#createKeyspaceChanges(store);
    this.firstDecision = new FirstDecision(this.control.context);
    this.keyspaceEraser = this.#createKeyspaceEraser();
    this.swapper = this.#createSwapper();
    const servesReads = () => store.servedToClients().reads !== 'none';
    const yieldsClients = () => this.conditions.findReasonToYield() !== undefined;
    this.cluster = new LiveClusterInfo({ map, identity, servesReads, yieldsClients });
    this.keyspaceRequests = new KeyspaceRequests(context, { map, coordinator, sendRequest });
    this.backup = new Backup(context, sendRequest, { write: store.write.bind(store), runOnPages });
    this.loads = this.#createLoads(runOnPages);
    this.snapshots = this.#createSnapshots(requestWithin);
    this.sweeper = new Sweeper(context, runOnPages);
    startExpiryHorizon(context, map.time, options.expiryGraceMs);
    rollback.onRollback = () => this.#distrustDirectory(voter);
    this.ownConditions = this.#createOwnConditions(options);
    this.conditions = this.#createConditionList(store);
    this.gossip = this.#createGossipAgent();
    this.startProgress = new StartProgress({ map, context, gossip: this.gossip, node: this });
  }

  #createReplication(
    services: Pick<ReplicationDependencies, 'clocks' | 'sendRequest'>,
    flushes: FlushMember,
    options: NodeOptions,
  ): Replication {
    const dependencies: ReplicationDependencies = {
      ...services,
      log: this.log,
      merger: this.merger,
      meters: this.meters,
      listServed: () => this.map.topology.served,
      isFlushing: (keyspace) => flushes.wasActiveSince(keyspace, this.host.clock.monotonicMs()),
      retainsRemovals: ({ number }) => this.feed.retention.retainedSince(number) !== undefined,
      beforeRebuilt: (rebuilt) => this.feed.copyRemovals(rebuilt),
      announce: () => this.gossip.announce(),
    };
    return new Replication(this.context, dependencies, options);
  }

  /** Returns a function that sends a request to any member, including this node. */
  #createRequestSender(budgetMs: number): SendRequest {
    return (member, request) => {
      if (member !== this.map.self) return callPeer(this.peers, member, request, budgetMs);
      return new Promise((resolve) => this.responder.respond(request, resolve));
    };
  }

  #createAddressGuard({ loaded, ...state }: LoadedState, { onRefused }: NodeOptions): AddressGuard {
    const send = this.peers.sendIntroduction.bind(this.peers);
    return new AddressGuard({ ...loaded, ...state, send, onRefused });
  }

  #createForeignClusters({ onRejoin }: NodeOptions): ForeignClusters {
    const { clock, engine, log } = this.context;
    return new ForeignClusters({
      map: this.map,
      identity: this.identity,
      addressGuard: this.addressGuard,
      clock,
      log,
      engine,
      onRejoin,
      requestTopology: (address) => this.peers.requestForeignTopology(address),
    });
  }

  #createLearner(): TopologyLearner {
    const { replication } = this;
    return new TopologyLearner({
      map: this.map,
      host: this.host,
      context: this.context,
      replication,
      onSwap: {
        before: () => replication.closeBatches(),
        after: (old) => this.#followTopology(old),
      },
      announce: () => this.gossip.announce(),
      passBarriers: async () => this.intents.isFinished && this.log.passBarriers(),
      passFormerBarriers: () => this.log.passFormerBarriers(),
    });
  }

  #createResponder(
    voter: Acceptor,
    reservations: StopReservations,
    flushes: FlushMember,
  ): Responder {
    return new Responder(this.context, {
      cursors: this.cursors,
      feed: this.feed.member,
      reservations,
      servers: this.servers,
      limits: this.limits,
      replication: this.replication,
      log: this.log,
      flushes,
      snapshots: this.snapshotMember,
      topologies: this.learner,
      voter,
    });
  }

  #createOwnConditions({ listProcessConditions }: NodeOptions): OwnConditions {
    return new OwnConditions({
      map: this.map,
      engine: this.context.engine,
      search: this.search,
      isMovePaused: () => this.replication.repairs.isPaused,
      listLinks: () => this.listLinks(),
      listOthers: () => [
        ...this.foreignClusters.listConditions(),
        ...(listProcessConditions?.() ?? []),
      ],
    });
  }

  #createConditionList(store: OwnStore): ConditionList {
    return new ConditionList({
      map: this.map,
      log: this.context.log,
      own: this.ownConditions,
      limits: this.limits,
      served: () => store.served(),
      listAdvice: () => [
        ...findRestoreConditions(this.context, this.loads.restores),
        ...findDefinitionLimits(this.map.topology),
        ...this.control.listAdvice(),
      ],
    });
  }

  #createGossipAgent(): GossipAgent {
    return new GossipAgent({
      map: this.map,
      clock: this.context.clock,
      log: this.context.log,
      send: (outgoing) => this.peers.gossip(outgoing),
      loadFigures: () => this.#loadFigures(),
      onTick: (nowMs) => this.#tick(nowMs),
    });
  }

  #tick(nowMs: number): void {
    this.context.admission.pauses.recordTick(nowMs, { hasPeers: this.map.members.length > 1 });
    this.peers.tick(nowMs);
    this.log.followerLags.tick(nowMs);
    this.readLag.tick();
    this.control.tick(nowMs);
    this.identity.tick(nowMs);
    this.replication.tick();
    this.conditions.tick(nowMs);
    this.feed.consumers.tick(nowMs);
    this.search.tick(nowMs);
    this.loads.restores.tick(nowMs);
    this.context.rollback.save();
  }

  /**
   * Treats the data directory like a new one, because it was rolled back: the node gives up its
   * vote on topologies, and counts in no read quorum and no replica group until it has caught up.
   */
  async #distrustDirectory(voter: Acceptor): Promise<void> {
    const { actor, rebuild } = this.context;
    actor.retire();
    const distrustCopies = async () => rebuild.distrust();
    await Promise.all([voter.replaceDiskId(), distrustCopies()]);
    this.control.controller.reclaimVote();
  }

  #createTransactions(): Transactions {
    const log = this.log;
    const transactions = new ClientTransactions(this.context, log, this.meters);
    return {
      setRunner: (runner) => log.setRunner(runner),
      submit: (request) => transactions.submit(request),
      wait: (request) => log.wait(request),
      countCopies: (request) => log.countCopies(request),
    };
  }

  #createSnapshotMember(flushes: FlushMember): SnapshotMember {
    return new SnapshotMember(this.context, {
      replicatedLog: this.log,
      servers: this.servers,
      flushes,
      isOtherKeyspace: (keyspace, epoch) => this.map.isOtherKeyspace(keyspace, epoch),
      retainedSince: (keyspace) => this.feed.retention.retainedSince(keyspace),
      getPlacement: () => this.map.topology,
    });
  }

  #createSnapshots(requestWithin: (budgetMs: number) => SendRequest): Snapshots {
    return new Snapshots({
      context: this.context,
      member: this.snapshotMember,
      merger: this.merger,
      requestWithin,
      settleLog: (group) => this.log.settle(group),
      listKeyspaces: () => this.map.topology.served,
    });
  }

  #createLoads(runOnPages: RunOnPages): Loads {
    return new Loads(this.context, {
      jobs: this.host.jobs,
      calls: this.servers,
      limits: this.limits,
      runOnPages,
      isInPurge: (at) => this.replication.isInPurge(at),
      timeLeadMs: () => this.map.time.leadMs(),
      findShortages: (keyspace, bytes) => this.control.room.findShortagesOfLoad(keyspace, bytes),
    });
  }

  #createKeyspaceChanges(store: OwnStore): KeyspaceChanges {
    return new KeyspaceChanges({
      map: this.map,
      members: this.control.members,
      countKeys: (keyspace) => store.countKeys(keyspace),
      hasCopies: (keyspace) => hasCopies(this.context.engine, keyspace),
    });
  }

  #createSearch({ search }: NodeOptions): SearchIndexes {
    const { control, feed, host, map, servers } = this;
    const dependencies = { controller: control.controller, disk: host.disk, feed, map, servers };
    return new SearchIndexes({ ...this.context, ...dependencies }, search);
  }

  #createSwapper(): DatabaseSwapper {
    const { context, control, learner, servers } = this;
    return new DatabaseSwapper({ ...control.context, learner, servers, random: context.random });
  }

  #createKeyspaceEraser(): KeyspaceEraser {
    return new KeyspaceEraser({
      ...this.control.context,
      context: this.context,
      flush: (keyspace, isWanted) => this.keyspaceRequests.flushDropped(keyspace, isWanted),
    });
  }

  /** Updates the components after routing has switched to a new topology. */
  #followTopology(before: PlacedTopology): void {
    this.replication.followTopology();
    this.feed.retention.follow();
    this.log.followTopology();
    this.context.expiring.followTopology(before);
    this.limits.followTopology();
    this.search.followTopology();
    this.keyspaceEraser.follow();
    this.swapper.follow();
    this.servers.databaseUsers?.follow();
    this.control.followTopology();
    this.onUsers?.(this.map.topology.users);
  }

  #loadFigures(): LoadFigures {
    const { gets, puts } = this.meters;
    const outcomes = [gets.counts, puts.counts];
    const hints = this.replication.deliverableHints;
    const { stalledGroups } = this.log.counters;
    const report = this.ownConditions.report();
    return collectLoadFigures(this.context, outcomes, { hints, report, stalledGroups });
  }

  listLinks(): DataCenterLink[] {
    const { clock, hints } = this.context;
    return listDataCenterLinks({ map: this.map, peers: this.peers, log: this.log, clock, hints });
  }

  changeTopology(change: (topology: AgreedTopology) => AgreedTopology): Promise<Outcome> {
    return this.control.controller.change(change);
  }
}
