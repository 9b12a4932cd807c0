// A node in the role of a Redis Sentinel. Clients check that each address has the role under which
// they found it, so a machine has a port for each role:
//
//   Redis port      ROLE says master     all commands, including SENTINEL
//   replica port    ROLE says slave      all commands
//   Sentinel port   ROLE says sentinel   the commands of a sentinel, and its own channels
//
// The sentinels exchange reports, from which each of them derives its view (sentinel-view.ts) and
// the messages for its subscribers (sentinel-events.ts). A sentinel sends nothing until a client or
// another sentinel has used it.

import type { Clock } from '../../../base/host/host.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { machineOf } from '../../../base/process-names.ts';
import type { ClusterStatus } from '../../../cluster/node/status.ts';
import type { Store } from '../../../cluster/node/store.ts';
import type { PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { PortRole } from '../../sessions/session.ts';
import { Channels, type SubscriptionLimits } from '../pubsub/channels.ts';
import {
  describeMasterEvent,
  listChanges,
  type SentinelEvent,
  SWITCH_MASTER,
} from './sentinel-events.ts';
import { EXCHANGE_REPORTS, type MachinePorts, type SentinelReport } from './sentinel-report.ts';
import { buildView, hasOnlyRedisPort, type Instance, type SentinelView } from './sentinel-view.ts';

/** The name in the sample configuration of Redis Sentinel, which most installations keep. */
const DEFAULT_NAMES = ['mymaster'];
/** Each event is published once for each name, and each report carries all learned names. */
export const LEARNED_NAMES_MAX = 100;
/** A name has no spaces, because they separate the fields of a message. */
const MASTER_NAME = /^[!-~\x80-\xff]{1,256}$/;
/** An exchange is repeated after this time, because a node may have restarted unnoticed. */
const REPORT_AGE_MS_MAX = 5_000;
/** The status walks the whole ring, so it is reused for this long unless a member has changed. */
const STATUS_AGE_MS_MAX = 1_000;
/** A client needs a dozen subscriptions at most, and may not have logged in. */
const SUBSCRIPTION_LIMITS: SubscriptionLimits = {
  connection: { count: 64, bytes: 4_096 },
  node: { count: 100_000, bytes: 2 * 1024 * 1024 },
  patterns: { count: 256, bytes: 16_384 },
  stepsPerByteMax: 256,
};

export interface SentinelOptions {
  /** The master names that SENTINEL MASTERS lists. */
  readonly names?: readonly string[] | undefined;
  /** Whether the Sentinel port serves clients that have not logged in. */
  readonly isLoginOptional?: boolean;
  /** Returns the open ports. Their owner passes their connections to RespServer.accept(). */
  listPorts?(): MachinePorts;
}

interface SentinelDependencies {
  readonly store: Pick<Store, 'cluster' | 'servers'>;
  readonly clock: Clock;
  /** The subscriptions on the Redis port. */
  readonly channels: Channels;
  isReady(): boolean;
}

/** The latest exchange with a member since it came up. */
interface Exchange {
  /** The report that the member has received; undefined if it has not responded. */
  readonly delivered: Buffer | undefined;
  readonly atMs: number;
}

export class Sentinel {
  readonly names: readonly string[];
  readonly isLoginOptional: boolean;
  /** The subscriptions on the Sentinel port, which no message of an application reaches. */
  readonly channels = new Channels(SUBSCRIPTION_LIMITS);
  readonly listPorts: () => MachinePorts;
  readonly #dependencies: SentinelDependencies;
  readonly #learnedNames = new Set<string>();
  readonly #reports = new Map<NodeId, SentinelReport>();
  readonly #exchanges = new Map<NodeId, Exchange>();
  readonly #inFlight = new Map<NodeId, Promise<void>>();
  #isActive = false;
  /** An application that subscribes to `*` gets no events unless its port is used as a sentinel. */
  #announcesOnRedisPort = false;
  #failoverEpoch = 0;
  #view: SentinelView | undefined;
  /** The view that the subscribers know. It is kept while this node has no view. */
  #announced: SentinelView | undefined;
  #cached: { status: ClusterStatus; tag: string; atMs: number } | undefined;

  constructor(dependencies: SentinelDependencies, options: SentinelOptions = {}) {
    this.#dependencies = dependencies;
    this.names = options.names ?? DEFAULT_NAMES;
    this.isLoginOptional = options.isLoginOptional ?? false;
    this.listPorts = options.listPorts ?? (() => ({}));
    dependencies.store.servers.handle(EXCHANGE_REPORTS, (report) => this.#respond(report));
  }

  /** The latest view; undefined while Sentinel is unused, or this node cannot name a master. */
  get view(): SentinelView | undefined {
    return this.#view;
  }

  /** Whether this node has started, and reaches enough other nodes to name a master. */
  get hasQuorum(): boolean {
    return this.#dependencies.isReady() && this.#readStatus().isServing;
  }

  /**
   * Whether any sentinel may list the Redis port of this machine as a replica. That includes the
   * master, because the sentinels of other data centers choose their own.
   */
  get mayRedisPortBeReplica(): boolean {
    const reported = Array.from(this.#reports.values(), ({ ports }) => ports);
    if (![this.listPorts(), ...reported].some(hasOnlyRedisPort)) return false;
    return this.#readStatus().members.length > 1;
  }

  findRole(port: number | undefined): PortRole {
    const { replica, sentinel } = this.listPorts();
    if (port === undefined) return 'master';
    if (port === sentinel) return 'sentinel';
    return port === replica ? 'slave' : 'master';
  }

  /** Returns the sentinels of the other machines, also while this node has no quorum. */
  listOtherSentinels(): readonly Instance[] {
    return (this.#view ?? buildView(this.#readStatus(), this.#reports))?.sentinels ?? [];
  }

  announceOnRedisPort(): void {
    this.#announcesOnRedisPort = true;
  }

  /** Adds a name to the announcements of all sentinels. Returns false if that is not possible. */
  learnName(name: string): boolean {
    if (this.names.includes(name) || this.#learnedNames.has(name)) return true;
    if (this.#learnedNames.size >= LEARNED_NAMES_MAX || !MASTER_NAME.test(name)) return false;
    this.#learnedNames.add(name);
    return true;
  }

  /** Returns the current view for a client. The first call waits for the other nodes' reports. */
  fetchView(): MaybePromise<SentinelView | undefined> {
    this.#isActive = true;
    this.poll();
    if (this.#view !== undefined || !this.hasQuorum) return this.#view;
    return Promise.all(this.#inFlight.values()).then(() => this.#view);
  }

  /** Announces changes, and starts the exchanges that are due. Call it several times a second. */
  poll(): void {
    const { channels, clock } = this.#dependencies;
    this.#announcesOnRedisPort ||= channels.count('channels', Buffer.from(SWITCH_MASTER)) > 0;
    const subscriptions = this.channels.size('channels') + this.channels.size('patterns');
    this.#isActive ||= this.#announcesOnRedisPort || subscriptions > 0;
    if (!this.#isActive) return;
    this.#updateView();
    const report = EXCHANGE_REPORTS.encode(this.#buildReport());
    const oldestMs = clock.monotonicMs() - REPORT_AGE_MS_MAX;
    for (const id of this.#listLivePeers()) {
      const latest = this.#exchanges.get(id);
      const isCurrent = latest?.delivered?.equals(report.bytes) && latest.atMs > oldestMs;
      if (!isCurrent && !this.#inFlight.has(id)) this.#inFlight.set(id, this.#exchange(id, report));
    }
  }

  async #exchange(id: NodeId, report: PeerRequest<SentinelReport>): Promise<void> {
    const { clock, store } = this.#dependencies;
    const response = await store.servers.requestById(id, report);
    this.#inFlight.delete(id);
    const delivered = response === undefined ? undefined : report.bytes;
    this.#exchanges.set(id, { delivered, atMs: clock.monotonicMs() });
    if (response !== undefined) this.#record(response);
    this.#updateView();
  }

  #respond(report: SentinelReport): SentinelReport {
    this.#record(report);
    this.#isActive = true;
    this.poll();
    return this.#buildReport();
  }

  #record(report: SentinelReport): void {
    this.#reports.set(report.sender, report);
    for (const name of report.names) this.learnName(name);
  }

  #buildReport(): SentinelReport {
    const { self, yieldsClients } = this.#readStatus();
    return {
      sender: self,
      isReady: this.hasQuorum && !yieldsClients,
      failoverEpoch: this.#failoverEpoch,
      ports: this.listPorts(),
      names: [...this.#learnedNames],
    };
  }

  #updateView(): void {
    const status = this.#readStatus();
    this.#expireReports(status);
    this.#reports.set(status.self, this.#buildReport());
    const before = this.#view;
    const isInformed =
      before !== undefined || this.#listLivePeers().every((id) => this.#exchanges.has(id));
    const view = this.hasQuorum && isInformed ? this.#buildNextView(status) : undefined;
    this.#view = view;
    if (view === undefined) {
      if (before !== undefined) this.#publish(describeMasterEvent('+sdown', before));
      return;
    }
    if (view.master === view.own) this.#keepMasterRole(before, view);
    else if (view.master.failoverEpoch > this.#failoverEpoch) this.#failoverEpoch = 0;
    const announced = this.#announced;
    this.#announced = view;
    if (announced === undefined) return;
    if (before === undefined) this.#publish(describeMasterEvent('-sdown', announced));
    for (const event of listChanges(announced, view)) this.#publish(event);
  }

  /**
   * The successor may notice a failure before this node does. So a master that was replaced must
   * report again before it is listed as a replica, or clients would connect to a frozen machine.
   */
  #buildNextView(status: ClusterStatus): SentinelView | undefined {
    const former = this.#view?.master.name;
    const view = buildView(status, this.#reports);
    if (former === undefined || view?.master.name === former) return view;
    for (const { id, name } of status.members) {
      if (machineOf(name) === former && id !== status.self) this.#requireNewReport(id);
    }
    return buildView(status, this.#reports);
  }

  /** Raises the failover epoch if this machine has just replaced a master that is down. */
  #keepMasterRole(before: SentinelView | undefined, view: SentinelView): void {
    const hasTakenOver = view.sentinels.some(({ id, isUp }) => id === before?.master.id && !isUp);
    // Otherwise the process adopts the epoch of its machine, which so survives the other processes.
    this.#failoverEpoch = hasTakenOver ? view.highestEpoch + 1 : view.own.failoverEpoch;
  }

  #expireReports({ members }: ClusterStatus): void {
    const liveness = new Map(members.map(({ id, isAlive }) => [id, isAlive]));
    for (const id of [...this.#exchanges.keys(), ...this.#reports.keys()]) {
      if (!liveness.has(id)) this.#reports.delete(id);
      if (!liveness.get(id)) this.#requireNewReport(id);
    }
  }

  /** Treats the member as not ready until a new report says that it is. */
  #requireNewReport(id: NodeId): void {
    const report = this.#reports.get(id);
    if (report?.isReady) this.#reports.set(id, { ...report, isReady: false });
    this.#exchanges.delete(id);
  }

  #listLivePeers(): NodeId[] {
    const { members, self } = this.#readStatus();
    return members.flatMap(({ id, isAlive }) => (isAlive && id !== self ? id : []));
  }

  #readStatus(): ClusterStatus {
    const { clock, store } = this.#dependencies;
    const tag = store.cluster.ownersTag();
    const nowMs = clock.monotonicMs();
    if (this.#cached?.tag !== tag || nowMs - this.#cached.atMs > STATUS_AGE_MS_MAX) {
      this.#cached = { status: store.cluster.status(), tag, atMs: nowMs };
    }
    return this.#cached.status;
  }

  #publish(event: SentinelEvent): void {
    const channel = Buffer.from(event.channel);
    for (const name of [...this.names, ...this.#learnedNames]) {
      const message = Buffer.from(event.format(name), 'latin1');
      this.channels.publish('channels', channel, message);
      if (this.#announcesOnRedisPort) {
        this.#dependencies.channels.publish('channels', channel, message);
      }
    }
  }
}
