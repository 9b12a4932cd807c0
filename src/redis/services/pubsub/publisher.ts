// Sends the messages and keyspace events of this node's clients to the inbox of each node that may
// have a subscriber for them, including its own (inbox.ts).
//
// The ranks of a transaction go with its first message to each node. If further messages follow,
// the ranks are sent again at the end, so that the next transaction on its keys follows them all.

import { type Clock, type Host, sleep } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { TickEndQueue } from '../../../base/tick-end-queue.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import type { Store } from '../../../cluster/node/store.ts';
import type { KeyRank } from '../../commands/key-rank.ts';
import { isListening, type Listener } from '../../sessions/listener.ts';
import type { Session } from '../../sessions/session.ts';
import type { Channels } from './channels.ts';
import { CONFIRM, type Confirmation } from './delivery-calls.ts';
import { Detours } from './detours.ts';
import { Inbox } from './inbox.ts';
import { COMMAND_WAIT_MS, OpenCommands } from './open-commands.ts';
import { type CountListener, OutgoingStream, type StreamDependencies } from './outgoing-stream.ts';
import { type ExpiryReport, type Message, NO_RANKS, type Publication } from './publication.ts';
import type { RemoteSubscribers } from './remote-subscribers.ts';
import { toDestination } from './subscription-summary.ts';
import type { Topics } from './topics.ts';

/** How long a node that stops waits for its last batches to be accepted. */
const FAREWELL_MS = 1_000;
const FAREWELL_POLL_MS = 1;

interface PublisherDependencies {
  readonly channels: Channels;
  readonly remoteSubscribers: RemoteSubscribers;
  findSession(id: number): Session | undefined;
  /** Ends the connection of a subscriber that may have missed a message. */
  disconnectSubscriber(listener: Listener): void;
}

interface OpenTransaction {
  readonly ranks: readonly KeyRank[];
  /** The number of messages that each node has got, by its stream or by the local inbox. */
  readonly counts: Map<OutgoingStream | Inbox, number>;
}

export class Publisher {
  readonly inbox: Inbox;
  readonly openCommands: OpenCommands;
  readonly #dependencies: PublisherDependencies;
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  readonly #streamDependencies: StreamDependencies;
  readonly #streams = new Map<number, OutgoingStream>();
  /** The transactions that are publishing, by their connection. */
  readonly #transactions = new Map<number, OpenTransaction>();
  #isStopping = false;

  constructor(
    dependencies: PublisherDependencies,
    store: Pick<Store, 'get' | 'servers'>,
    { clock, log }: Pick<Host, 'clock' | 'log'>,
  ) {
    const { servers } = store;
    const detours = new Detours(servers, clock);
    const tickEnd = new TickEndQueue<OutgoingStream>(clock, (stream) => stream.flush());
    const { channels, remoteSubscribers } = dependencies;
    const openCommands = new OpenCommands(store, clock, {
      mayHaveSubscriber: (topics) => remoteSubscribers.mayReceiveAny(topics),
      announce: () => {
        for (const node of servers.others) this.#streamTo(node).requireBatch();
      },
    });
    remoteSubscribers.onRevocation = (node) => this.#announceTopics(this.#streamTo(node));
    const disconnect = (listener: Listener) => dependencies.disconnectSubscriber(listener);
    channels.evict = (listener) => {
      const why = 'it has the most subscriptions, and another client needs room';
      log.warn('subscribers disconnected', { count: 1, why });
      disconnect(listener);
    };
    this.inbox = new Inbox({ channels, clock, detours, disconnect, log, openCommands, servers });
    this.openCommands = openCommands;
    this.#dependencies = dependencies;
    this.#servers = servers;
    this.#clock = clock;
    this.#streamDependencies = {
      clock,
      detours,
      run: remoteSubscribers.run,
      getSender: () => servers.number,
      getActiveTopics: () => openCommands.activeTopics,
      isStopping: () => this.#isStopping,
      flushLater: (stream) => tickEnd.add(stream),
      dropIfGone: (node) => !servers.others.includes(node) && this.#streams.delete(node),
    };
    servers.handle(CONFIRM, ({ requester, slotIds }) => this.#confirm(requester, slotIds));
  }

  /** Publishes a message whose receivers nobody counts. */
  send(connection: number, message: Message, ranks = NO_RANKS, expiry?: ExpiryReport): void {
    const nodes = this.#route(message);
    const publication = { connection, ranks, message, isCounted: false, expiry };
    for (const node of nodes) this.#addRemote(node, publication);
    this.#addLocal(publication);
  }

  /** Publishes a message, and returns the number of its receivers on the nodes that respond. */
  sendAndCount(connection: number, message: Message): MaybePromise<number> {
    const nodes = this.#route(message);
    const publication = { connection, ranks: NO_RANKS, message, isCounted: true };
    let total = this.#addLocal(publication);
    let missingCount = nodes.length;
    if (missingCount === 0) return total;
    return new Promise((resolve) => {
      const onCount = (count: number) => {
        total += count;
        if (--missingCount === 0) resolve(total);
      };
      for (const node of nodes) this.#addRemote(node, publication, onCount);
    });
  }

  /** Orders all that the connection publishes by these ranks, until endTransaction(). */
  beginTransaction(connection: number, ranks: readonly KeyRank[]): void {
    this.#transactions.set(connection, { ranks, counts: new Map() });
  }

  endTransaction(connection: number): void {
    const transaction = this.#transactions.get(connection);
    if (transaction === undefined) return;
    this.#transactions.delete(connection);
    const end = { connection, ranks: transaction.ranks, message: undefined, isCounted: false };
    for (const [receiver, count] of transaction.counts) {
      if (count === 1) continue;
      if (receiver instanceof Inbox) receiver.addLocal(end);
      else receiver.add(end);
    }
  }

  /** Disconnects the subscribers of these topics, because a write has no known outcome. */
  reportLoss(topics: Topics): void {
    if (topics.length === 0) return;
    for (const node of this.#servers.others) this.#streamTo(node).reportLoss(topics);
    this.inbox.onLoss(topics, 'the outcome of a write is unknown');
  }

  /** Sends the last batches, which tell the other nodes that this node stops without a loss. */
  async close(): Promise<void> {
    // The commands of clients that have disconnected may still be committed.
    await this.#waitUntil(() => !this.openCommands.mayPublish, COMMAND_WAIT_MS);
    this.#isStopping = true;
    // Each node with subscribers has a stream, because it asks for confirmations.
    for (const stream of this.#streams.values()) stream.requireBatch();
    this.openCommands.stop();
    this.inbox.close();
    const isSent = () => !this.#streams.values().some((stream) => stream.isSending);
    await this.#waitUntil(isSent, FAREWELL_MS);
    for (const stream of this.#streams.values()) stream.close();
  }

  async #waitUntil(isDone: () => boolean, limitMs: number): Promise<void> {
    const endMs = this.#clock.monotonicMs() + limitMs;
    while (!isDone() && this.#clock.monotonicMs() < endMs)
      await sleep(this.#clock, FAREWELL_POLL_MS);
  }

  #route({ channel, scope }: Message): number[] {
    return this.#dependencies.remoteSubscribers.route(toDestination(scope, channel));
  }

  #addRemote(node: number, publication: Publication, onCount?: CountListener): void {
    const stream = this.#streamTo(node);
    stream.add(this.#rankFor(stream, publication), onCount);
  }

  #addLocal(publication: Publication): number {
    const { channels } = this.#dependencies;
    const { channel, scope } = publication.message as Message;
    if (channels.isEmpty) return 0;
    // A publication with ranks would begin a round even if it has no receiver.
    const hasRanks = publication.ranks.length > 0 || this.#transactions.has(publication.connection);
    if (hasRanks && channels.reach(scope, channel) === 0) return 0;
    const count = this.inbox.addLocal(this.#rankFor(this.inbox, publication));
    if (!this.inbox.isEmpty) this.#holdReplies(publication.connection);
    return count;
  }

  /** Delays the later replies to a subscribed client until it has received its own message. */
  #holdReplies(connection: number): void {
    const session = this.#dependencies.findSession(connection);
    const onDelivered = session && isListening(session) ? session.expectMessage?.() : undefined;
    if (onDelivered !== undefined) this.inbox.afterDelivery(onDelivered);
  }

  /** Adds the ranks of its transaction to the first publication for a receiver. */
  #rankFor(receiver: OutgoingStream | Inbox, publication: Publication): Publication {
    const transaction = this.#transactions.get(publication.connection);
    if (transaction === undefined || publication.ranks.length > 0) return publication;
    const count = transaction.counts.get(receiver) ?? 0;
    transaction.counts.set(receiver, count + 1);
    if (count === 0) return { ...publication, ranks: transaction.ranks };
    return { ...publication, isContinuation: true };
  }

  /** Repeats the active topics for a node that is new, or may have new subscribers. */
  #announceTopics(stream: OutgoingStream): void {
    if (this.openCommands.activeTopics.length > 0) stream.requireBatch();
  }

  #streamTo(node: number): OutgoingStream {
    let stream = this.#streams.get(node);
    if (stream === undefined) {
      stream = new OutgoingStream(node, this.#streamDependencies);
      this.#streams.set(node, stream);
      this.#announceTopics(stream);
    }
    return stream;
  }

  async #confirm(requester: number, slotIds: readonly number[]): Promise<Confirmation> {
    const isComplete = await this.openCommands.whenPublished(slotIds);
    const stream = this.#streamTo(requester);
    if (slotIds.length === 0) this.#announceTopics(stream);
    stream.flush();
    return { run: this.#streamDependencies.run, number: stream.unacceptedNumber, isComplete };
  }
}
