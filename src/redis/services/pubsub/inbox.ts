// Delivers the publications of all nodes to the subscribers of this node, in the order of their
// commits (commit-order.ts).
//
// The node of a client publishes when it learns of the commit, so a publication can overtake its
// predecessor. But the command of a predecessor has begun before the publication arrives. So this
// node asks all nodes to confirm that the commands which are open in the same slots have published.
// One such _round_ serves all publications that have arrived before it.
//
// A round ends without the nodes that do not respond. If a predecessor arrives from them later, the
// subscribers of its channel may have seen a gap, and are disconnected. A round for active-active
// keyspaces asks only this data center, and the events of the others are delivered as they arrive.
//
// A publication from another data center arrives here only after its writes (held-publications.ts).

import { assert } from '../../../base/assert.ts';
import { type Clock, type Log, sleep } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import type { KeyRank } from '../../commands/key-rank.ts';
import type { Listener } from '../../sessions/listener.ts';
import type { Channels } from './channels.ts';
import { CommitOrder } from './commit-order.ts';
import { DeliveredRanks } from './delivered-ranks.ts';
import type { Detours } from './detours.ts';
import { HeldPublications, type Origin } from './held-publications.ts';
import type { OpenCommands } from './open-commands.ts';
import { NO_CONNECTION, NO_RANKS, type Publication, sizeOfPublication } from './publication.ts';
import { ReportedExpiries } from './reported-expiries.ts';
import { type SourceListener, Sources } from './sources.ts';
import { EXPIRY_TOPICS, type Topics, topicOfMessage } from './topics.ts';

/** The minimum interval between the starts of two rounds, per other node in the cluster. */
const ROUND_MS_PER_NODE = 2;
/** Step and limit of the time added between rounds under a steady load, to reduce their cost. */
const EXTRA_MS = { step: 0.5, max: 12 };
/** If the waiting publications exceed this size, the round ends without further confirmations. */
const WAITING_BYTES_MAX = 32 * 1024 * 1024;
/** Connections are remembered as late until they publish again, which they may never do. */
const LATE_CONNECTIONS_MAX = 10_000;
const LATE = 'a message has arrived after a later message of its key';

export interface InboxDependencies {
  readonly channels: Channels;
  readonly clock: Clock;
  readonly detours: Detours;
  readonly log: Log;
  readonly openCommands: OpenCommands;
  readonly servers: ServerLink;
  disconnect(listener: Listener): void;
}

interface Waiting extends Publication {
  readonly onDelivered?: () => void;
}

export class Inbox implements SourceListener {
  readonly #dependencies: InboxDependencies;
  readonly #sources: Sources;
  readonly #order = new CommitOrder<Waiting>();
  readonly #delivered = new DeliveredRanks();
  readonly #expiries: ReportedExpiries;
  readonly #held: HeldPublications;
  /** The connections whose last publication with ranks has been overtaken, oldest first. */
  readonly #lateConnections = new Set<number>();
  /** The ranks of the publications for which no round has begun. */
  #unconfirmedRanks: KeyRank[] = [];
  #waitingBytes = 0;
  #isInRound = false;
  /** Resolves with whether all nodes have confirmed the current round. */
  #round: PromiseWithResolvers<boolean> | undefined;
  /** Whether a waiting publication may belong to a round that some node has not confirmed. */
  #isUncertain = false;
  #nextRoundMs = 0;
  #extraMs = 0;

  constructor(dependencies: InboxDependencies) {
    this.#dependencies = dependencies;
    this.#expiries = new ReportedExpiries(dependencies, () => {
      this.onLoss(EXPIRY_TOPICS, 'the replicas are too far apart in reporting expiries');
    });
    this.#held = new HeldPublications(dependencies, {
      onReleased: (publication) => this.#accept(publication),
      onLoss: (topics, why) => this.onLoss(topics, why),
    });
    this.#sources = new Sources(dependencies, this);
    dependencies.channels.onListeningChange = (isListening) => {
      this.#sources.isListening = isListening;
      if (!isListening) this.#held.clear();
    };
  }

  /** Takes a publication whose buffers are reused. Returns the number of its receivers. */
  addLocal(publication: Publication): number {
    const { message } = publication;
    if (message === undefined || this.#isDue(publication)) return this.#accept(publication);
    const { channel, scope, text } = message;
    const copy = { scope, channel: Buffer.from(channel), text: Buffer.from(text) };
    return this.#accept({ ...publication, message: copy });
  }

  onPublication(publication: Publication, origin: Origin): number {
    const isHeld = this.#held.tryHold(publication, origin);
    return isHeld ? this.countReceivers(publication) : this.#accept(publication);
  }

  #accept(arrived: Publication): number {
    if (arrived.isContinuation && this.#lateConnections.has(arrived.connection)) {
      this.#reportLate(arrived);
      return 0;
    }
    if (this.#isDue(arrived)) return this.#publish(arrived);
    const publication = this.#expiries.add(arrived);
    if (publication === undefined) return 0;
    if (this.#isOvertaken(publication)) return 0;
    const count = this.countReceivers(publication);
    this.#add(publication);
    return count;
  }

  countReceivers({ isCounted, message }: Publication): number {
    if (!isCounted || message === undefined) return 0;
    return this.#dependencies.channels.reach(message.scope, message.channel);
  }

  onLoss(topics: Topics, why: string): void {
    const { channels, disconnect, log } = this.#dependencies;
    const affected = channels.findListeners(topics);
    if (affected.size === 0) return;
    log.warn('subscribers disconnected', { count: affected.size, why });
    for (const listener of affected) disconnect(listener);
  }

  get expiryTopics(): Topics {
    return this.#dependencies.openCommands.expiryTopics;
  }

  /** Whether all that has arrived is delivered. */
  get isEmpty(): boolean {
    return this.#order.isEmpty;
  }

  /** Calls `onDelivered` after the publications that now wait. The inbox must not be empty. */
  afterDelivery(onDelivered: () => void): void {
    assert(!this.isEmpty, 'a round is about to deliver publications');
    const empty = { ranks: NO_RANKS, message: undefined, isCounted: false };
    this.#add({ ...empty, connection: NO_CONNECTION, onDelivered });
  }

  close(): void {
    this.#sources.isListening = false;
    this.#held.clear();
  }

  #isDue({ ranks }: Publication): boolean {
    return ranks.length === 0 && this.#order.isEmpty;
  }

  /** Returns whether the publication must be dropped, because a successor has been delivered. */
  #isOvertaken(publication: Publication): boolean {
    const { connection, ranks } = publication;
    if (ranks.length === 0) return false;
    const nowMs = this.#dependencies.clock.monotonicMs();
    this.#lateConnections.delete(connection);
    for (const keyRank of ranks) {
      const successor = this.#delivered.findSuccessor(keyRank, nowMs);
      if (successor === undefined) continue;
      if (publication.expiry !== undefined) {
        // After a confirmation, the reporter has merely missed the write that came in time.
        if (successor === 'uncertain') this.#reportLate(publication);
        return true;
      }
      if (successor === 'confirmed') continue;
      this.#delivered.noteLateArrival(keyRank, nowMs);
      this.#reportLate(publication);
      this.#dropContinuations(connection);
      return true;
    }
    return false;
  }

  /** Treats the further messages of the connection's transaction as overtaken too. */
  #dropContinuations(connection: number): void {
    const late = this.#lateConnections.add(connection);
    if (late.size > LATE_CONNECTIONS_MAX) late.delete(late.values().next().value as number);
  }

  #reportLate({ message }: Publication): void {
    if (message !== undefined) this.onLoss([topicOfMessage(message)], LATE);
  }

  #add(waiting: Waiting): void {
    this.#order.add(waiting);
    for (const keyRank of waiting.ranks) this.#unconfirmedRanks.push(keyRank);
    this.#waitingBytes += sizeOfPublication(waiting);
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.#round?.resolve(false);
    if (!this.#isInRound) void this.#runRounds();
  }

  async #runRounds(): Promise<void> {
    const { openCommands } = this.#dependencies;
    this.#isInRound = true;
    while (this.#order.hasUnconfirmed) {
      await this.#awaitTurn();
      const { number, slotIds } = this.#order.takeUnconfirmed();
      const round = Promise.withResolvers<boolean>();
      const confirmations = [openCommands.whenPublished(slotIds), this.#confirmOthers(slotIds)];
      void Promise.all(confirmations).then((all) => round.resolve(!all.includes(false)));
      this.#round = round;
      if (!(await round.promise)) this.#isUncertain = true;
      this.#release(number);
    }
    this.#isInRound = false;
  }

  /** Resolves with whether all predecessors from other nodes have arrived, and none is held. */
  async #confirmOthers(slotIds: readonly number[]): Promise<boolean> {
    const ranks = this.#unconfirmedRanks;
    this.#unconfirmedRanks = [];
    const haveArrived = await this.#sources.confirm(slotIds);
    return (this.#held.isEmpty || (await this.#held.whenNonePrecedes(ranks))) && haveArrived;
  }

  /** Waits until the next round is due. The interval grows if publications arrive meanwhile. */
  async #awaitTurn(): Promise<void> {
    const { clock, servers } = this.#dependencies;
    await new Promise<void>((resolve) => clock.atTickEnd(resolve));
    const bytesBefore = this.#waitingBytes;
    const pauseMs = this.#nextRoundMs - clock.monotonicMs();
    if (pauseMs > 0) await sleep(clock, pauseMs);
    const hasGained = this.#waitingBytes > bytesBefore;
    this.#extraMs = hasGained ? Math.min(this.#extraMs + EXTRA_MS.step, EXTRA_MS.max) : 0;
    const intervalMs = ROUND_MS_PER_NODE * servers.others.length + this.#extraMs;
    this.#nextRoundMs = clock.monotonicMs() + intervalMs;
  }

  #release(number: number): void {
    this.#order.release(number, (waiting) => {
      this.#waitingBytes -= sizeOfPublication(waiting);
      for (const keyRank of waiting.ranks) this.#delivered.record(keyRank, this.#isUncertain);
      this.#publish(waiting);
      waiting.onDelivered?.();
    });
    if (this.#order.isEmpty) this.#isUncertain = false;
  }

  #publish({ message }: Publication): number {
    if (message === undefined) return 0;
    this.#sources.checkMembership();
    return this.#dependencies.channels.publish(message.scope, message.channel, message.text);
  }
}
