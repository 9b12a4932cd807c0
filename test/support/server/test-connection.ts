// A connection without a socket for unit tests of commands. It accepts lines such as `SET k "a b"`
// and returns reply values. Like the real connection, it finds the command, checks the number of
// arguments and runs it.

import { nodeClock } from '../../../src/base/host/node-clock.ts';
import { nodeRandom } from '../../../src/base/host/node-random.ts';
import { splitInlineWords } from '../../../src/base/inline-words.ts';
import { SharedBudget } from '../../../src/base/shared-budget.ts';
import { ServerLink } from '../../../src/cluster/node/server-link.ts';
import type { Store } from '../../../src/cluster/node/store.ts';
import { UserShares } from '../../../src/parts/access/user-shares.ts';
import { LastDocument } from '../../../src/redis/commands/json/last-document.ts';
import { PermissionCodec } from '../../../src/redis/commands/permissions.ts';
import { replyOfThrown } from '../../../src/redis/commands/replies/error-replies.ts';
import type { Reply } from '../../../src/redis/commands/replies/reply.ts';
import { ReplySize } from '../../../src/redis/commands/replies/reply-size.ts';
import { Scripts } from '../../../src/redis/commands/scripts/scripts.ts';
import { SharedWork } from '../../../src/redis/commands/shared-work.ts';
import { freshCounters } from '../../../src/redis/diagnostics/counters.ts';
import { Diagnostics } from '../../../src/redis/diagnostics/diagnostics.ts';
import { runnerOf } from '../../../src/redis/routing/script-server-commands.ts';
import { AdmissionQueue } from '../../../src/redis/server-state/admission-queue.ts';
import { DatabaseGate } from '../../../src/redis/server-state/database-gate.ts';
import { OpenCursors } from '../../../src/redis/server-state/open-cursors.ts';
import { RecentRefusal } from '../../../src/redis/server-state/recent-refusal.ts';
import { ResultMemory } from '../../../src/redis/server-state/result-memory.ts';
import type { RespServerInfo } from '../../../src/redis/server-state/server-state.ts';
import { Machine } from '../../../src/redis/services/machine/machine.ts';
import { OversizedMessages } from '../../../src/redis/services/oversized-messages.ts';
import { Channels } from '../../../src/redis/services/pubsub/channels.ts';
import { KeyspaceEvents } from '../../../src/redis/services/pubsub/keyspace-events.ts';
import { Publisher } from '../../../src/redis/services/pubsub/publisher.ts';
import { RemoteSubscribers } from '../../../src/redis/services/pubsub/remote-subscribers.ts';
import { SubscriptionLeases } from '../../../src/redis/services/pubsub/subscription-leases.ts';
import { Sentinel } from '../../../src/redis/services/sentinel/sentinel.ts';
import { SharedSettings } from '../../../src/redis/services/settings/shared-settings.ts';
import { Tracking } from '../../../src/redis/services/tracking/tracking.ts';
import { BlockedClients } from '../../../src/redis/sessions/blocked-clients.ts';
import { OwnSlots } from '../../../src/redis/sessions/cluster-client-detection.ts';
import { DEFAULT_RESP_LIMITS } from '../../../src/redis/sessions/limits.ts';
import type { Listener } from '../../../src/redis/sessions/listener.ts';
import { recordRejection } from '../../../src/redis/sessions/open-transaction.ts';
import { newSession, type Session } from '../../../src/redis/sessions/session.ts';
import { CATALOG, COMMAND_INDEX, findCommand } from '../../../src/server/resp/command-table.ts';
import { findRejection } from '../../../src/server/resp/connection/refusal.ts';
import { runCommand } from '../../../src/server/resp/connection/run-command.ts';
import { watchLog } from '../internal-errors/internal-errors.ts';
import { testAccess } from './test-access.ts';
import { NodeStore } from './test-node-store.ts';
import { TestStore } from './test-store.ts';

type Writable<T> = { -readonly [Name in keyof T]: T[Name] };

export function testServer(
  sessions: readonly Session[],
  access = testAccess({ clock: nodeClock() }),
): Writable<RespServerInfo> {
  const channels = new Channels();
  const store = new TestStore();
  const host = { clock: nodeClock(), random: nodeRandom() };
  const remoteSubscribers = new RemoteSubscribers(store.servers, host);
  const disconnectSubscriber = (listener: Listener) => channels.leaveAll(listener);
  const findSession = (id: number) => sessions.find((session) => session.id === id);
  const subscribers = { channels, disconnectSubscriber, findSession, remoteSubscribers };
  const publisher = new Publisher(subscribers, store, { ...host, log: watchLog('n1') });
  const parts = {
    publisher,
    remoteSubscribers,
    holdsLease: false,
    subscriptionLeases: new SubscriptionLeases(channels, store.servers, host),
    events: new KeyspaceEvents(publisher, store),
    tracking: new Tracking(store, host),
    admissionQueue: new AdmissionQueue(store, host.clock),
    blockedClients: new BlockedClients(store.servers, host.clock),
    diagnostics: new Diagnostics(host.clock),
    scripts: new Scripts(nodeClock(), watchLog('n1')),
  };
  const replyMemory = new SharedBudget(DEFAULT_RESP_LIMITS.repliesBytesMax);
  const resultMemory = new ResultMemory(replyMemory, host.clock);
  const server: Omit<Writable<RespServerInfo>, 'machine'> = {
    ...parts,
    drops: { slowReaders: 0 },
    settings: new SharedSettings(parts, store, host.clock),
    access,
    clock: nodeClock(),
    random: nodeRandom(),
    startedAtMs: nodeClock().monotonicMs(),
    port: 7001,
    redirect: 'auto',
    redisMode: 'cluster',
    limits: DEFAULT_RESP_LIMITS,
    connectionsMax: DEFAULT_RESP_LIMITS.connectionsMax,
    channels,
    counters: { ...freshCounters(), connectionsAccepted: 1 },
    databases: new DatabaseGate(store, { ...parts, ...host }),
    commands: COMMAND_INDEX,
    node: store,
    timeLeadMs: 0,
    get isSingleSlot() {
      return this.redirect === 'moved';
    },
    work: new SharedWork(),
    lastDocument: new LastDocument(host.clock),
    permissions: new PermissionCodec(CATALOG),
    oversizedMessages: new OversizedMessages(store.servers),
    transactionMemory: new SharedBudget(Number.POSITIVE_INFINITY),
    transactionShares: new UserShares(),
    commandMemory: new SharedBudget(Number.POSITIVE_INFINITY),
    resultMemory,
    indexLag: new RecentRefusal(host.clock),
    cursors: new OpenCursors({ ...host, resultMemory }),
    ownSlots: new OwnSlots(store),
    sentinel: new Sentinel({ store, clock: host.clock, channels, isReady: () => true }),
    isReady: () => true,
    sessions: () => sessions,
    findSession: (id) => sessions.find((session) => session.id === id),
    connectionCount: () => sessions.length,
    admitLogin: () => true,
    disconnect: () => undefined,
    sendPush: () => undefined,
  };
  return Object.assign(server, { machine: new Machine(server, { store, servers: store.servers }) });
}

export class TestConnection {
  readonly store: Store;
  readonly access = testAccess({ clock: nodeClock() });
  readonly session = newSession({
    account: this.access.initialAccount,
    id: 1,
    remoteAddress: '127.0.0.1:50001',
    localAddress: '127.0.0.1:7001',
    connectedAtMs: nodeClock().monotonicMs(),
  });
  readonly server = testServer([this.session], this.access);

  constructor(store: Store) {
    this.store = store;
    this.server.clock = { ...nodeClock(), wallMs: () => store.wallMs() };
    this.server.ownSlots = new OwnSlots(store);
    this.server.node = store;
    // Connections may share a store, but each has its own server, and a link serves only one.
    this.server.machine = new Machine(this.server, { store, servers: new ServerLink() });
    this.server.databases = new DatabaseGate(store, this.server);
    this.server.databases.add(this.session, { isBusy: () => false, list: () => [] });
    store.transactions.setRunner(runnerOf(this.server, store));
  }

  /** Runs one line with the quoting rules of inline commands. */
  run(line: string): Promise<Reply> {
    return this.runWords(splitInlineWords(Buffer.from(line, 'latin1')) ?? []);
  }

  async runWords(args: readonly Buffer[]): Promise<Reply> {
    if (this.store instanceof NodeStore) await this.store.open();
    const found = findCommand(args);
    const refused = findRejection(found, args, true);
    const { session, store, server } = this;
    if (refused !== undefined || found.kind !== 'command') {
      recordRejection(session, refused);
      return refused ?? null;
    }
    try {
      return await new ReplySize().collect(
        runCommand({ command: found.command, args, session, store, server }),
      );
    } catch (thrown) {
      const reply = replyOfThrown(thrown);
      if (reply === undefined) throw thrown;
      return reply;
    }
  }
}

/** Converts a reply to the notation of redis-cli. */
export function shown(reply: Reply): unknown {
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (Array.isArray(reply)) return reply.map(shown);
  if (reply === null || typeof reply !== 'object') return reply;
  if ('kind' in reply && reply.kind === 'simple') return `+${reply.text}`;
  if ('kind' in reply && reply.kind === 'error') return `-${reply.text}`;
  return reply;
}
