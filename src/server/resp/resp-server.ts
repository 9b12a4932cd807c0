// The Redis protocol server of one node. It accepts connections, keeps the counters for INFO,
// closes connections with stalled commands, and finishes in-flight commands before it stops.
//
// The server listens before the node is ready, because clients wait when they receive LOADING but
// report an error when their connection is refused.

import type { Server, Socket } from 'node:net';
import { getHeapStatistics } from 'node:v8';
import { type Clock, type Log, type Random, sleep, type Timer } from '../../base/host/host.ts';
import { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { SharedBudget } from '../../base/shared-budget.ts';
import { TickEndQueue } from '../../base/tick-end-queue.ts';
import type { Store } from '../../cluster/node/store.ts';
import { namesEventsOf } from '../../parts/access/keyspace-rules.ts';
import { exceedsShare, UserShares } from '../../parts/access/user-shares.ts';
import type { AccessControl, Account } from '../../redis/auth/access-control.ts';
import { LastDocument } from '../../redis/commands/json/last-document.ts';
import { PermissionCodec } from '../../redis/commands/permissions.ts';
import type { Reply } from '../../redis/commands/replies/reply.ts';
import { Scripts } from '../../redis/commands/scripts/scripts.ts';
import { SharedWork } from '../../redis/commands/shared-work.ts';
import { freshCounters, type RespCounters } from '../../redis/diagnostics/counters.ts';
import { Diagnostics } from '../../redis/diagnostics/diagnostics.ts';
import { SAMPLE_MS } from '../../redis/diagnostics/rate-meter.ts';
import { runnerOf } from '../../redis/routing/script-server-commands.ts';
import { AdmissionQueue } from '../../redis/server-state/admission-queue.ts';
import { hasForbiddenSubscription } from '../../redis/server-state/client-rights.ts';
import { DatabaseGate } from '../../redis/server-state/database-gate.ts';
import { OpenCursors } from '../../redis/server-state/open-cursors.ts';
import { RecentRefusal } from '../../redis/server-state/recent-refusal.ts';
import { ResultMemory } from '../../redis/server-state/result-memory.ts';
import {
  findChannels,
  type Redirect,
  type RedisMode,
  type RespServerInfo,
} from '../../redis/server-state/server-state.ts';
import { Machine, type ServerIdentity } from '../../redis/services/machine/machine.ts';
import { OversizedMessages } from '../../redis/services/oversized-messages.ts';
import { Channels } from '../../redis/services/pubsub/channels.ts';
import { KeyspaceEvents } from '../../redis/services/pubsub/keyspace-events.ts';
import { Publisher } from '../../redis/services/pubsub/publisher.ts';
import { RemoteSubscribers } from '../../redis/services/pubsub/remote-subscribers.ts';
import { handleChannelCalls } from '../../redis/services/pubsub/server-requests.ts';
import { SubscriptionLeases } from '../../redis/services/pubsub/subscription-leases.ts';
import { handleScriptCalls, learnScripts } from '../../redis/services/script-requests.ts';
import { Sentinel, type SentinelOptions } from '../../redis/services/sentinel/sentinel.ts';
import { SharedSettings } from '../../redis/services/settings/shared-settings.ts';
import { Tracking } from '../../redis/services/tracking/tracking.ts';
import { BlockedClients } from '../../redis/sessions/blocked-clients.ts';
import { OwnSlots } from '../../redis/sessions/cluster-client-detection.ts';
import { DEFAULT_RESP_LIMITS, fitToHeap, type RespLimits } from '../../redis/sessions/limits.ts';
import type { Listener } from '../../redis/sessions/listener.ts';
import type { Notices, Session } from '../../redis/sessions/session.ts';
import { SpoolSpace } from '../read-ahead/spool-space.ts';
import { CATALOG, COMMAND_INDEX, findCommand } from './command-table.ts';
import { handleClientCalls } from './commands/client-requests.ts';
import { handleCursorCalls } from './commands/search/cursor-requests.ts';
import { indexSentinelCommands } from './commands/sentinel-port.ts';
import { closeGracefully } from './connection/close-gracefully.ts';
import { Connection, type ConnectionDependencies, type Drops } from './connection/connection.ts';
import { HttpSession, type HttpSessionOptions } from './connection/http-session.ts';
import { ReceiptEncoder } from './connection/kv-replies.ts';
import type { CommandSet } from './connection/pipeline.ts';
import { runCommand } from './connection/run-command.ts';
import { SlotNotices } from './connection/slot-notices.ts';
import { type Listen, type Listening, tcpListener } from './connection/tcp-listener.ts';
import { CommandNameCache } from './protocol/resp-parser.ts';

export interface RespServerOptions {
  /** The listening address. Port 0 picks any free port, which RespServer.address reports. */
  readonly address: Address;
  readonly store: Store;
  readonly access: AccessControl;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly limits?: Partial<RespLimits>;
  /** The open files that all listeners of the process share. */
  readonly budget?: ConnectionBudget | undefined;
  readonly redirect?: Redirect;
  readonly redisMode?: RedisMode;
  /** The enabled classes of keyspace events, in normalized form. */
  readonly notifyKeyspaceEvents?: string;
  readonly sentinel?: SentinelOptions;
  /** The shared port and the supervisor, if the machine has several processes. */
  readonly machine?: ServerIdentity | undefined;
  readonly commands?: CommandSet;
  /** Inserts TLS between the server's connections and its connection listener. */
  guard?(server: Server): void;
  /** Replaces TCP as the source of connections; `guard` does not apply then. */
  readonly listen?: Listen;
  /** While this returns false, commands without the flag `loading` get the error LOADING. */
  isReady?(): boolean;
  /** Takes over the connections that send KV.HTTP. */
  readonly acceptHttp?: (socket: Socket) => void;
}

export interface RespServer {
  readonly address: Address;
  readonly info: RespServerInfo;
  readonly drops: Readonly<Drops>;
  /** The space for requests that are read ahead, which HTTP connections use too. */
  readonly spools: SpoolSpace;
  /** Takes over a connection that arrived at another port. */
  accept(socket: Socket): void;
  /** Opens a session for the commands of an HTTP request, which has no Redis connection. */
  openHttpSession(from: HttpSessionOptions): HttpSession;
  /** Stops accepting, finishes in-flight commands and closes, after two seconds at the latest. */
  close(): Promise<void>;
}

const ALL_COMMANDS: CommandSet = { find: findCommand, run: runCommand };
const TOO_MANY_CLIENTS = '-ERR max number of clients reached\r\n';
/**
 * Maximum number of rejected clients that get time to read the error. Others are closed
 * immediately.
 */
const LINGERING_REJECTIONS_MAX = 128;
/** Memory limit for the queued commands and watched keys of all connections. */
const TRANSACTION_BYTES_MAX = 256 * 1024 * 1024;
/**
 * The share of connections that Sentinel clients may take. Their port may need no login, so the
 * limit keeps connections free for applications.
 */
const SENTINEL_CONNECTIONS_SHARE = 0.5;
const DRAIN_MS = 2_000;
/** A client that does not act on a maintenance notice is disconnected after this time. */
const LEAVE_MS_MAX = 1_000;
const LEAVE_POLL_MS = 10;
/**
 * A client that has been silent this long is assumed to have acted on the notice. A client that
 * switches to other nodes leaves on its own, even over a slow link; a client that reconnects must
 * wait for this node to return.
 */
const SILENCE_MS = { 'asks-others': 250, reconnects: 50 } as const;
const SWEEPS_PER_HALF_COMMAND = 4;
/** Interval between checks for dead nodes; doubled while there are no clients. */
const DEAD_NODE_POLL_MS = 250;

/** Starts the server. Rejects with a listenError(). */
export async function startRespServer(options: RespServerOptions): Promise<RespServer> {
  const server = new ListeningServer(options);
  await server.listen(options.address, options.listen ?? tcpListener(options.log, options.guard));
  return server;
}

class ListeningServer implements RespServer, RespServerInfo {
  readonly access: AccessControl;
  readonly clock: Clock;
  readonly random: Random;
  readonly startedAtMs: number;
  readonly redirect: Redirect;
  readonly redisMode: RedisMode;
  readonly limits: RespLimits;
  readonly counters: RespCounters = freshCounters();
  readonly diagnostics: Diagnostics;
  readonly machine: Machine;
  readonly ownSlots: OwnSlots;
  readonly channels = new Channels();
  readonly subscriptionLeases: SubscriptionLeases;
  readonly remoteSubscribers: RemoteSubscribers;
  readonly publisher: Publisher;
  readonly events: KeyspaceEvents;
  readonly tracking: Tracking;
  readonly sentinel: Sentinel;
  readonly settings: SharedSettings;
  readonly admissionQueue: AdmissionQueue;
  readonly blockedClients: BlockedClients;
  readonly databases: DatabaseGate;
  readonly commands = COMMAND_INDEX;
  readonly node: Store;
  readonly isSingleSlot: boolean;
  readonly work = new SharedWork();
  readonly lastDocument: LastDocument;
  readonly permissions = new PermissionCodec(CATALOG);
  readonly transactionMemory = new SharedBudget(fitToHeap(TRANSACTION_BYTES_MAX));
  readonly transactionShares = new UserShares();
  readonly commandMemory: SharedBudget;
  readonly resultMemory: ResultMemory;
  readonly indexLag: RecentRefusal;
  readonly cursors = new OpenCursors(this);
  readonly oversizedMessages: OversizedMessages;
  readonly scripts: Scripts;
  readonly drops: Drops = {
    protocolErrors: 0,
    halfCommands: 0,
    slowReaders: 0,
    longPipelines: 0,
    withoutLogin: 0,
  };
  readonly spools: SpoolSpace;
  readonly #dependencies: ConnectionDependencies;
  readonly #sentinelDependencies: ConnectionDependencies;
  #sentinelConnections = 0;
  readonly #connections = new Map<number, Connection>();
  readonly #httpDisconnects = new WeakMap<Session, () => void>();
  /** Maps connections that may not have sent a command yet to their accept time, oldest first. */
  readonly #unused = new Map<Connection, number>();
  /** For each socket from another port, a promise that resolves when it has closed. */
  readonly #adopted = new Set<Promise<void>>();
  #nextId: number;
  readonly #lingeringRejections = new Set<Socket>();
  readonly #budget: ConnectionBudget;
  #listening: Listening | undefined;
  #sweepTimer: Timer | undefined;
  readonly #notices: SlotNotices;
  #ratesTimer: Timer | undefined;
  #noticesTimer: Timer | undefined;
  #deadNodeTimer: Timer | undefined;
  #isClosing = false;

  constructor(options: RespServerOptions) {
    this.diagnostics = new Diagnostics(options.clock);
    this.access = options.access;
    this.clock = options.clock;
    this.random = options.random;
    this.lastDocument = new LastDocument(options.clock);
    this.#nextId = firstClientId(options.random);
    this.scripts = new Scripts(options.clock, options.log, (sha) =>
      learnScripts(this.scripts, options.store, [sha]),
    );
    this.node = options.store;
    this.startedAtMs = options.clock.monotonicMs();
    this.redisMode = options.redisMode ?? 'cluster';
    this.redirect = this.redisMode === 'standalone' ? 'forward' : (options.redirect ?? 'auto');
    this.isSingleSlot = this.redirect === 'moved';
    this.limits = { ...DEFAULT_RESP_LIMITS, ...options.limits };
    this.commandMemory = new SharedBudget(
      Math.min(this.limits.receivedBytesMax, heapBytesMax() / 2),
    );
    const replyMemory = new SharedBudget(this.limits.repliesBytesMax);
    this.resultMemory = new ResultMemory(replyMemory, options.clock);
    this.indexLag = new RecentRefusal(options.clock);
    this.admissionQueue = new AdmissionQueue(options.store, options.clock);
    this.#budget = options.budget ?? new ConnectionBudget();
    this.spools = new SpoolSpace(this.limits, this.#budget);
    for (const shares of [this.transactionShares, this.scripts.known.shares, this.spools.shares]) {
      shares.hasSeveralUsers = () => this.access.hasSeveralUsers;
    }
    const { servers } = options.store;
    this.subscriptionLeases = new SubscriptionLeases(this.channels, servers, options);
    this.remoteSubscribers = new RemoteSubscribers(servers, options);
    this.publisher = new Publisher(this, options.store, options);
    this.events = new KeyspaceEvents(this.publisher, options.store);
    this.events.classes = options.notifyKeyspaceEvents ?? '';
    servers.onEvicted = (keyspace, key, rank) => {
      this.counters.evictedKeys += 1;
      this.events.publish('evicted', keyspace, key, rank);
    };
    this.tracking = new Tracking(options.store, options, (id) => this.findSession(id));
    this.settings = new SharedSettings(this, options.store, options.clock);
    this.oversizedMessages = new OversizedMessages(servers);
    handleChannelCalls(servers, this.channels);
    handleScriptCalls(servers, this.scripts);
    handleClientCalls(servers, this);
    handleCursorCalls(options.store, this);
    options.store.transactions.setRunner(runnerOf(this, options.store));
    this.#notices = new SlotNotices(options.store);
    this.sentinel = new Sentinel(
      {
        store: options.store,
        clock: options.clock,
        channels: this.channels,
        isReady: () => this.isReady(),
      },
      options.sentinel,
    );
    this.ownSlots = new OwnSlots(options.store);
    this.blockedClients = new BlockedClients(servers, options.clock);
    this.databases = new DatabaseGate(options.store, this);
    this.databases.onDrop = (database) => this.#disconnectEventSubscribers(database);
    this.databases.disconnect = (session) => this.disconnect(session);
    this.machine = new Machine(this, { store: options.store, servers, shared: options.machine });
    this.access.onChange = () => {
      this.blockedClients.cancelDenied();
      this.#disconnectForbiddenSubscribers();
    };
    this.access.awaitEnforcement = () => this.blockedClients.awaitCancellations();
    const tickEnd = new TickEndQueue<Connection>(options.clock, (connection) => connection.flush());
    this.#dependencies = {
      store: options.store,
      server: this,
      commands: options.commands ?? ALL_COMMANDS,
      takesPlain: options.commands === undefined,
      clock: options.clock,
      log: options.log,
      drops: this.drops,
      spools: this.spools,
      admissionQueue: this.admissionQueue,
      commandMemory: this.commandMemory,
      replyMemory,
      pipelineMemory: new SharedBudget(this.limits.pipelinedBytesMax),
      names: new CommandNameCache(),
      receipts: new ReceiptEncoder(options.store),
      foundByName: new WeakMap(),
      hashSeed: options.random.u32(),
      isReady: () => options.isReady?.() ?? true,
      acceptHttp: options.acceptHttp,
      flushLater: (connection) => tickEnd.add(connection),
      onClosed: (connection) => {
        this.#connections.delete(connection.session.id);
        this.#unused.delete(connection);
        this.channels.leaveAll(connection.session);
        this.tracking.stop(connection.session);
      },
    };
    this.#sentinelDependencies = this.#deriveSentinelDependencies();
  }

  get holdsLease(): boolean {
    return this.node.plain.holdsLease === true || this.remoteSubscribers.holdsLease;
  }

  get timeLeadMs(): number {
    return this.node.timeLeadMs ?? 0;
  }

  #deriveSentinelDependencies(): ConnectionDependencies {
    const index = indexSentinelCommands(COMMAND_INDEX.commands, this.sentinel.isLoginOptional);
    return {
      ...this.#dependencies,
      commands: { find: (args) => index.find(args), run: runCommand },
      foundByName: new WeakMap(),
      takesPlain: false,
      onClosed: (connection) => {
        this.#sentinelConnections -= 1;
        this.sentinel.channels.leaveAll(connection.session);
        this.#dependencies.onClosed(connection);
      },
    };
  }

  get address(): Address {
    return this.#listening?.address ?? ('' as Address);
  }

  get port(): number {
    return splitAddress(this.address).port;
  }

  get info(): RespServerInfo {
    return this;
  }

  get connectionsMax(): number {
    return Math.min(this.limits.connectionsMax, this.#budget.redisClientsMax);
  }

  isReady(): boolean {
    return this.#dependencies.isReady();
  }

  openHttpSession(from: HttpSessionOptions): HttpSession {
    const opened = new HttpSession(this.#nextId++, from, this.#dependencies);
    this.#httpDisconnects.set(opened.session, from.onDisconnect ?? (() => opened.end()));
    return opened;
  }

  *sessions(): Iterable<Session> {
    for (const connection of this.#connections.values()) yield connection.session;
  }

  findSession(id: number): Session | undefined {
    return this.#connections.get(id)?.session;
  }

  connectionCount(): number {
    return this.#connections.size;
  }

  admitLogin(account: Account): boolean {
    const { size } = this.#connections;
    const free = this.connectionsMax - size;
    // The connections are counted only near the limit.
    if (!this.access.hasSeveralUsers || !exceedsShare({ held: size, free })) return true;
    const held = [...this.sessions()].filter((session) => session.account === account).length;
    if (!exceedsShare({ held, free })) return true;
    this.counters.connectionsRefused++;
    this.#budget.refusals++;
    return false;
  }

  disconnect(session: Session): void {
    session.isKilled = true;
    this.#connections.get(session.id)?.destroy();
    this.#httpDisconnects.get(session)?.();
  }

  sendPush(session: Session, reply: Reply): void {
    this.#connections.get(session.id)?.sendUnsolicited(reply);
  }

  /**
   * Disconnects subscribers whose user has lost the permission for their subscription, as Redis
   * does.
   */
  #disconnectForbiddenSubscribers(): void {
    const listeners = this.channels.listeners() as ReadonlySet<Session>;
    for (const session of new Set([...listeners, ...this.sessions()])) {
      if (session.isLoginOptional || !hasForbiddenSubscription(session)) continue;
      this.disconnectSubscriber(session);
    }
  }

  /** Disconnects the subscribers that have asked for the events of a database by its number. */
  #disconnectEventSubscribers(database: number): void {
    for (const listener of this.channels.listeners()) {
      const { channels = [], patterns = [] } = listener.listening ?? {};
      const isSubscribed = [...channels, ...patterns].some((name) => {
        return namesEventsOf(name, database);
      });
      if (isSubscribed) this.disconnectSubscriber(listener);
    }
  }

  disconnectSubscriber(listener: Listener): void {
    const session = listener as Session;
    // A connection closes only in a later tick, and must get no message until then.
    findChannels(this, session).leaveAll(session);
    this.tracking.stop(session);
    this.diagnostics.stopWatching(session);
    this.disconnect(session);
  }

  async listen(address: Address, listen: Listen): Promise<void> {
    this.#budget.trackNewcomers(this.#lingeringRejections);
    this.#budget.track({
      count: () => this.#connections.size,
      guaranteed: () => this.connectionsMax,
      close: (count) => this.#closeNewestConnections(count),
    });
    this.#listening = await listen(address, (socket) => this.#admit(socket));
    this.#sweepLater();
    this.#sampleRates();
    this.#noticeLater();
    this.#checkForDeadNodes();
    this.settings.start();
  }

  async close(): Promise<void> {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#sweepTimer?.cancel();
    this.#ratesTimer?.cancel();
    this.#noticesTimer?.cancel();
    this.#deadNodeTimer?.cancel();
    this.lastDocument.close();
    this.settings.close();
    this.remoteSubscribers.close();
    this.databases.release();
    // Other nodes see this node as alive until it has closed everything, so it keeps listening
    // meanwhile.
    if (Iterator.from(this.sessions()).some(({ notices }) => notices?.how === 'asks-others')) {
      await sleep(this.clock, this.#notices.untilLeaveMs());
    }
    if (this.#notices.prepareDepartureNotice()) {
      await this.#drainClients('asks-others', (session) => this.#notices.notifyOfMove(session));
    }
    const closed = this.#listening?.close();
    await this.#drainClients('reconnects', (session) => this.#notices.notifyToReconnect(session));
    for (const connection of this.#connections.values()) connection.end();
    const deadline = this.clock.after(DRAIN_MS, () => {
      for (const connection of this.#connections.values()) connection.destroy();
    });
    await Promise.all([closed, ...this.#adopted]);
    deadline.cancel();
    await this.publisher.close();
    this.scripts.close();
    this.cursors.close();
  }

  /**
   * Sends a notice to the clients that asked for notices, and waits until they have left or gone
   * silent. Commands sent to a closing connection are lost, and not every client retries them.
   */
  async #drainClients(how: Notices['how'], notice: (session: Session) => void): Promise<void> {
    const endMs = this.clock.monotonicMs() + LEAVE_MS_MAX;
    const lastActivity = new Map<Session, { readonly bytesIn: number; readonly atMs: number }>();
    for (;;) {
      const nowMs = this.clock.monotonicMs();
      let isAnyoneBusy = false;
      for (const session of this.sessions()) {
        if (session.notices?.how !== how) continue;
        const last = lastActivity.get(session);
        if (last === undefined) notice(session);
        if (last?.bytesIn !== session.bytesIn) {
          lastActivity.set(session, { bytesIn: session.bytesIn, atMs: nowMs });
        }
        isAnyoneBusy ||= nowMs - (lastActivity.get(session)?.atMs ?? 0) < SILENCE_MS[how];
      }
      if (!isAnyoneBusy || nowMs >= endMs) return;
      await sleep(this.clock, LEAVE_POLL_MS);
    }
  }

  #noticeLater(): void {
    this.#noticesTimer = this.clock.after(this.#notices.untilTurnMs(), () => {
      if (this.#notices.detectMovedSlots()) {
        for (const session of this.sessions()) this.#notices.notifyOrRedirect(session);
      }
      this.#noticeLater();
    });
  }

  #checkForDeadNodes(): void {
    for (const dead of this.#notices.detectDeadNodes()) {
      if (!this.#notices.giveUpSlotsOf(dead)) continue;
      for (const session of this.sessions()) this.#notices.notifyOfMove(session);
    }
    this.sentinel.poll();
    const pauseMs = this.#connections.size > 0 ? DEAD_NODE_POLL_MS : 2 * DEAD_NODE_POLL_MS;
    this.#deadNodeTimer = this.clock.about(pauseMs, () => this.#checkForDeadNodes());
  }

  accept(socket: Socket): void {
    if (this.#isClosing || socket.destroyed) {
      socket.destroy();
      return;
    }
    // The listener does not count this socket, so close() must wait for it separately.
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#adopted.add(promise);
    socket.once('close', () => {
      this.#adopted.delete(promise);
      resolve();
    });
    this.#admit(socket);
  }

  #admit(socket: Socket): void {
    const role = this.sentinel.findRole(socket.localPort);
    const isSentinel = role === 'sentinel';
    if (isSentinel && !this.sentinel.hasQuorum) {
      // Every client asks the next sentinel after a lost connection, but some give up at an error.
      socket.destroy();
      return;
    }
    if (!this.#makeRoom(isSentinel)) {
      this.#refuse(socket);
      return;
    }
    this.counters.connectionsAccepted++;
    const id = this.#nextId++;
    const dependencies = isSentinel ? this.#sentinelDependencies : this.#dependencies;
    const connection = new Connection(id, socket, dependencies);
    connection.session.role = role;
    connection.session.isLoginOptional = isSentinel && this.sentinel.isLoginOptional;
    if (isSentinel) this.#sentinelConnections += 1;
    this.#connections.set(id, connection);
    this.#unused.set(connection, this.clock.monotonicMs());
    this.#budget.makeRoom();
  }

  /** Frees files after the limit has fallen below the number of connections. */
  #closeNewestConnections(count: number): void {
    for (const [id, connection] of [...this.#connections].slice(-count)) {
      this.#connections.delete(id);
      connection.destroy();
    }
  }

  /** Returns whether the limits allow another connection. */
  #makeRoom(isSentinel: boolean): boolean {
    const { connectionsMax } = this;
    const sentinelsMax = connectionsMax * SENTINEL_CONNECTIONS_SHARE;
    if (isSentinel && this.#sentinelConnections >= sentinelsMax) return false;
    return this.#connections.size < connectionsMax || this.#closeSilentConnection();
  }

  /**
   * Makes room by closing the oldest connection that has not completed any command within the login
   * timeout. Below the connection limit such connections stay, because pools open them in advance.
   */
  #closeSilentConnection(): boolean {
    for (const [connection, acceptedMs] of this.#unused) {
      if (this.clock.monotonicMs() - acceptedMs < this.limits.loginMs) return false;
      this.#unused.delete(connection);
      if (connection.session.commandCount > 0) continue;
      this.#connections.delete(connection.session.id);
      connection.destroy();
      return true;
    }
    return false;
  }

  #refuse(socket: Socket): void {
    this.counters.connectionsRefused++;
    this.#budget.refusals++;
    socket.on('error', () => socket.destroy());
    if (this.#isClosing || this.#lingeringRejections.size >= LINGERING_REJECTIONS_MAX) {
      socket.destroy();
      return;
    }
    this.#lingeringRejections.add(socket);
    socket.on('close', () => this.#lingeringRejections.delete(socket));
    closeGracefully(socket, TOO_MANY_CLIENTS, this.clock);
    this.#budget.makeRoom();
  }

  #sampleRates(): void {
    this.diagnostics.rates.sample(this.counters, this.clock.monotonicMs());
    this.#ratesTimer = this.clock.after(SAMPLE_MS, () => this.#sampleRates());
  }

  #sweepLater(): void {
    const everyMs = this.limits.halfCommandMs / SWEEPS_PER_HALF_COMMAND;
    this.#sweepTimer = this.clock.after(everyMs, () => {
      const nowMs = this.clock.monotonicMs();
      for (const connection of this.#connections.values()) connection.sweep(nowMs);
      this.#sweepLater();
    });
  }
}

/**
 * Client ids count up from a random point below 2^52, so they differ between nodes and restarts
 * without coordination, and stay exact in clients that parse them as doubles. Two runs that serve a
 * billion connections each overlap with a probability below one in a million.
 */
function firstClientId(random: Random): number {
  return 1 + (random.u32() >>> 12) * 2 ** 32 + random.u32();
}

/**
 * Returns the size limit of the JavaScript heap, which holds the arguments of commands. A small
 * node has 96 MB.
 */
function heapBytesMax(): number {
  return getHeapStatistics().heap_size_limit;
}
