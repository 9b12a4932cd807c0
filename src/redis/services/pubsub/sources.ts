// The other nodes as the senders of publications. This file accepts their batches once and in order
// (outgoing-stream.ts), asks them for confirmations, and notices when a message may be lost:
//
// - A sender has given up batches, or does not know whether a command was committed.
// - A sender has restarted or become unreachable while a topic was active there. A sender that is
//   silent, but whose connection is open, may only be paused, and gets time to return.
//   The events of active-active keyspaces are only in doubt until a far sender proves to have
//   ended, because they may follow the later events of this data center.
// - A sender has ended while this node was frozen or cut off, so batches may have waited there.
// - This node has reached fewer than half of the members for a while, and no majority of its own
//   data center, unless the others have all stopped in order (separations.ts).
// - This node has left its cluster, so that no sender has it as a receiver.

import { type Clock, sleep, type Timer } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { databaseOf, keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import { keyspaceOfSlotId } from '../../commands/key-rank.ts';
import { Announcements } from './announcements.ts';
import { type Batch, CONFIRM, type Confirmation, DELIVER } from './delivery-calls.ts';
import { ATTEMPTS_MAX, type Detours } from './detours.ts';
import type { Origin } from './held-publications.ts';
import { decodePublications, type Publication } from './publication.ts';
import { RETURN_MS, Separations } from './separations.ts';
import {
  ALL_TOPICS,
  addTopics,
  coversTopic,
  findDatabase,
  NO_TOPICS,
  splitByDatabase,
  type Topics,
} from './topics.ts';

export interface SourceListener {
  /** The topics on which expired keys are reported. */
  readonly expiryTopics: Topics;
  /** Takes a publication that has arrived. Returns its number of receivers, if it is counted. */
  onPublication(publication: Publication, origin: Origin): number;
  countReceivers(publication: Publication): number;
  onLoss(topics: Topics, why: string): void;
}

interface Source {
  readonly node: number;
  /** Identifies the current run of the sender's process; undefined until a batch has arrived. */
  run: number | undefined;
  acceptedNumber: number;
  activeTopics: Topics;
  heardMs: number;
  /** All batches from before this time have arrived. */
  confirmedMs: number;
  /** Whether the end of the sender's run is already handled: announced, or reported as a loss. */
  hasEnded: boolean;
  /** Whether the other nodes were asked for the sender's topics after it was last heard. */
  hasAskedOthers: boolean;
  /**
   * Set if the last confirmation has not come in time, to how the node was seen then. Nothing waits
   * for such a node, unless it was down and has returned.
   */
  silence: 'alive' | 'down' | undefined;
  openRequestCount: number;
  /** The events that are lost unless the same run of the far sender is heard again. */
  doubt: { readonly topics: Topics; readonly sinceMs: number } | undefined;
}

const WATCH_MS = 500;
/** A longer time between two watches means that this node was frozen. */
const FROZEN_MS = WATCH_MS + 1_000;
/** A node that has sent nothing for this long is asked for a confirmation. */
const QUIET_MS = 1_000;
/** How long a confirmation is awaited from a node without active topics. */
const INACTIVE_WAIT_MS = 1_200;
/** Gossip reports a node as down after about two seconds of silence, but it may only be paused. */
const RESUMPTION_WAIT_MS = 1_500;
const RESUMPTION_POLL_MS = 20;
/** How long the batches are awaited that a confirmation has overtaken. */
const BATCH_WAIT_MS = 1_000;
const BATCH_POLL_MS = 2;
const UNREACHABLE = 'another node has become unreachable while it was publishing';

export class Sources {
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  readonly #detours: Detours;
  readonly #listener: SourceListener;
  readonly #announcements: Announcements;
  readonly #separations: Separations;
  readonly #sources = new Map<number, Source>();
  /** Since when this node has had subscribers without interruption; undefined while it has none. */
  #listeningSinceMs: number | undefined;
  #watchedMs = 0;
  #timer: Timer | undefined;

  constructor(
    { clock, detours, servers }: { clock: Clock; detours: Detours; servers: ServerLink },
    listener: SourceListener,
  ) {
    this.#servers = servers;
    this.#clock = clock;
    this.#detours = detours;
    this.#listener = listener;
    this.#announcements = new Announcements(servers, clock);
    this.#separations = new Separations(servers);
    servers.handle(DELIVER, (batch) => this.#receive(batch));
  }

  set isListening(isListening: boolean) {
    this.#timer?.cancel();
    this.#listeningSinceMs = isListening ? this.#clock.monotonicMs() : undefined;
    this.#separations.forget();
    if (!isListening) return;
    this.#watchLater();
    this.#askQuietNodes();
  }

  /**
   * Resolves when all publications of the commands that are open in these slots on other nodes have
   * arrived. Resolves with false if some node has not confirmed that. An active-active keyspace
   * has no order between data centers, so only the near nodes confirm its slots.
   */
  async confirm(slotIds: readonly number[]): Promise<boolean> {
    const servers = this.#servers;
    const { keyspaces } = servers;
    const farSlotIds = slotIds.filter((slotId) => {
      return !keyspaceAt(keyspaces, keyspaceOfSlotId(slotId))?.isActiveActive;
    });
    const confirmations = this.#listPublishers().map((node) => {
      if (servers.findFarDataCenter(node) === undefined) return this.#confirmWith(node, slotIds);
      return farSlotIds.length === 0 || this.#confirmWith(node, farSlotIds);
    });
    const results = await Promise.all(confirmations);
    // A subscriber must be disconnected before it sees a message after a gap.
    await this.#announcements.whenAnswered();
    return !results.includes(false);
  }

  /** A node that has just left the cluster may still have open commands. */
  #listPublishers(): readonly number[] {
    const { others } = this.#servers;
    let nodes = others;
    for (const { activeTopics, node } of this.#sources.values()) {
      if (activeTopics.length > 0 && !others.includes(node)) nodes = [...nodes, node];
    }
    return nodes;
  }

  /** Reports a loss on all topics if this node has left its cluster. */
  checkMembership(): void {
    if (this.#servers.hasLeft) this.#listener.onLoss(ALL_TOPICS, 'this node has left its cluster');
  }

  #sourceOf(node: number): Source {
    return this.#sources.getOrInsertComputed(node, () => ({
      node,
      run: undefined,
      acceptedNumber: 0,
      activeTopics: NO_TOPICS,
      heardMs: Number.NEGATIVE_INFINITY,
      confirmedMs: Number.NEGATIVE_INFINITY,
      hasEnded: false,
      hasAskedOthers: false,
      silence: undefined,
      openRequestCount: 0,
      doubt: undefined,
    }));
  }

  /** Handles a batch of publications from another node. Throws BAD_BYTES. */
  #receive(batch: Batch) {
    // The publications may have to wait, and the bytes of a request are reused.
    const publications = decodePublications(Buffer.from(batch.publications));
    const source = this.#sourceOf(batch.sender);
    this.#noteRun(source, batch.run);
    this.#announcements.record(batch);
    if (batch.firstKept > source.acceptedNumber + 1) {
      source.acceptedNumber = batch.firstKept - 1;
      if (batch.lostAgeMs !== undefined && this.#wasListening(batch.lostAgeMs)) {
        this.#listener.onLoss(
          batch.droppedTopics,
          'another node has given up messages for this node',
        );
      }
    }
    const isNext = batch.number === source.acceptedNumber + 1;
    if (isNext) {
      source.acceptedNumber = batch.number;
      source.activeTopics = batch.activeTopics;
      source.hasEnded = batch.isLast;
      if (batch.lostTopics.length > 0 && this.#wasListening(batch.ageMs)) {
        this.#listener.onLoss(batch.lostTopics, 'the outcome of a write is unknown');
      }
    }
    const isWanted = isNext && this.#wasListening(batch.ageMs);
    const counts: number[] = [];
    for (const publication of publications) {
      const count = isWanted
        ? this.#listener.onPublication(publication, batch)
        : this.#listener.countReceivers(publication);
      if (publication.isCounted) counts.push(count);
    }
    return { isAccepted: batch.number <= source.acceptedNumber, counts };
  }

  /** Whether this node has had subscribers without interruption for at least `ageMs`. */
  #wasListening(ageMs: number): boolean {
    const sinceMs = this.#listeningSinceMs;
    return sinceMs !== undefined && sinceMs <= this.#clock.monotonicMs() - ageMs;
  }

  #noteRun(source: Source, run: number): void {
    if (source.run !== run) {
      this.#noteFreeze();
      this.#reportBacklog(source);
      this.#reportDoubt(source);
      this.#noteEnd(source, (lost) => {
        this.#listener.onLoss(lost, 'another node has restarted while it was publishing');
      });
      source.run = run;
      source.acceptedNumber = 0;
      source.hasEnded = false;
    } else if (source.silence !== undefined) source.hasEnded = false;
    source.heardMs = this.#clock.monotonicMs();
    source.silence = undefined;
    source.hasAskedOthers = false;
    source.doubt = undefined;
  }

  /** Reports a loss on the topics that were active when the sender's run ended. */
  #noteEnd(source: Source, onLoss: (lost: Topics) => void): void {
    let reported = NO_TOPICS;
    const report = (announced: Topics, ageMs: number) => {
      const lost = announced.filter((topic) => !coversTopic(reported, topic));
      // Each node is asked regularly, so an older state is from before the subscribers.
      if (lost.length === 0 || !this.#wasListening(ageMs - QUIET_MS)) return;
      reported = addTopics(reported, lost);
      onLoss(lost);
    };
    const { hasEnded, hasAskedOthers, node, run } = source;
    const topics = source.activeTopics;
    source.activeTopics = NO_TOPICS;
    source.hasAskedOthers = true;
    report(topics, this.#clock.monotonicMs() - source.heardMs);
    if (run === undefined || hasEnded || hasAskedOthers || !this.#wasListening(0)) return;
    this.#announcements.askOthers({ sender: node, run }, report);
  }

  /** Reports the topics of an unreachable sender as lost, except for those that stay in doubt. */
  #noteUnreachable(source: Source, topics: Topics): void {
    const isNear = this.#servers.findFarDataCenter(source.node) === undefined;
    const { merging, ordered } = this.#classify(topics);
    this.#listener.onLoss(isNear ? topics : ordered, UNREACHABLE);
    if (isNear || merging.length === 0) return;
    const sinceMs = source.doubt?.sinceMs ?? this.#clock.monotonicMs();
    source.doubt = { topics: addTopics(source.doubt?.topics ?? NO_TOPICS, merging), sinceMs };
  }

  /** Separates the events of active-active keyspaces from the other topics. */
  #classify(topics: Topics): { readonly merging: Topics; readonly ordered: Topics } {
    const { keyspaces } = this.#servers;
    const databases = keyspaces.filter((each) => each.isActiveActive).map(databaseOf);
    const parts =
      databases.length > 0 ? splitByDatabase(topics, keyspaces.map(databaseOf)) : topics;
    const { merging = [], ordered = [] } = Object.groupBy(parts, (topic) => {
      return databases.includes(findDatabase(topic) ?? -1) ? 'merging' : 'ordered';
    });
    return { merging, ordered };
  }

  #reportDoubt(source: Source): void {
    const { doubt } = source;
    source.doubt = undefined;
    if (doubt !== undefined && this.#wasListening(this.#clock.monotonicMs() - doubt.sinceMs)) {
      this.#listener.onLoss(doubt.topics, UNREACHABLE);
    }
  }

  /** Reports a loss if the sender's ended run may have had unsent batches for this node. */
  #reportBacklog(source: Source): void {
    if (source.run === undefined || !this.#mayHaveBacklog(source)) return;
    source.hasEnded = true;
    this.#listener.onLoss(ALL_TOPICS, 'another node has ended while this node was unreachable');
  }

  #mayHaveBacklog({ confirmedMs, hasEnded, node }: Source): boolean {
    return !hasEnded && confirmedMs < this.#separations.findLastMs(node);
  }

  /** Records whether this node was frozen. A batch may arrive before the watch timer notices it. */
  #noteFreeze(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#watchedMs > FROZEN_MS) this.#separations.noteFreeze(nowMs);
  }

  /**
   * Asks a node for a confirmation. A node with active topics is awaited until it fails, so that no
   * subscriber sees a message after a gap.
   */
  #confirmWith(node: number, slotIds: readonly number[]): MaybePromise<boolean> {
    const source = this.#sourceOf(node);
    if (source.silence === 'down' && this.#findState(node) === 'alive') source.silence = undefined;
    if (source.activeTopics.length === 0) {
      if (this.#hasStopped(node)) return true;
      if (source.silence !== undefined) return false;
    }
    return new Promise((resolve) => {
      const timer = this.#clock.after(INACTIVE_WAIT_MS, () => {
        if (source.activeTopics.length > 0) return;
        source.silence = this.#findState(node);
        resolve(false);
      });
      void this.#ask(node, source, slotIds).then((isComplete) => {
        timer.cancel();
        resolve(isComplete);
      });
    });
  }

  #findState(node: number): 'alive' | 'down' {
    return this.#servers.reachable.includes(node) ? 'alive' : 'down';
  }

  #hasStopped(node: number): boolean {
    return this.#servers.findAbsence(node) === 'stopped';
  }

  /** Asks a node on each path. Resolves with undefined if it is unreachable. */
  async #request(node: number, slotIds: readonly number[]): Promise<Confirmation | undefined> {
    const request = CONFIRM.encode({ requester: this.#servers.number, slotIds });
    for (let failureCount = 0; failureCount < ATTEMPTS_MAX;) {
      const wasDown = this.#findState(node) === 'down';
      const confirmation = await this.#detours.request(node, request);
      if (confirmation !== undefined) return confirmation;
      // A node may have returned while a relay still counted it as down.
      if (!wasDown || this.#findState(node) === 'down') failureCount += 1;
    }
    return undefined;
  }

  /** Resolves with whether a node that may be paused has resumed in time. */
  async #awaitResumption(node: number): Promise<boolean> {
    const endMs = this.#clock.monotonicMs() + RESUMPTION_WAIT_MS;
    while (this.#servers.findAbsence(node) === 'silent' && this.#clock.monotonicMs() < endMs) {
      await sleep(this.#clock, RESUMPTION_POLL_MS);
      if (this.#findState(node) === 'alive') return true;
    }
    return false;
  }

  async #ask(node: number, source: Source, slotIds: readonly number[]): Promise<boolean> {
    const startMs = this.#clock.monotonicMs();
    const wasResponding = source.silence === undefined;
    source.openRequestCount += 1;
    let confirmation = await this.#request(node, slotIds);
    if (confirmation === undefined && wasResponding && (await this.#awaitResumption(node))) {
      confirmation = await this.#request(node, slotIds);
    }
    source.openRequestCount -= 1;
    if (confirmation === undefined) {
      source.silence = this.#findState(node);
      if (this.#separations.provesEnd(node, startMs)) {
        this.#reportBacklog(source);
        // A request can fail before gossip shows that the whole data center is away.
        if (startMs > (source.doubt?.sinceMs ?? startMs) + RETURN_MS) this.#reportDoubt(source);
      }
      this.#noteEnd(source, (topics) => this.#noteUnreachable(source, topics));
      return this.#hasStopped(node);
    }
    this.#noteRun(source, confirmation.run);
    const endMs = this.#clock.monotonicMs() + BATCH_WAIT_MS;
    while (source.acceptedNumber < confirmation.number) {
      if (this.#clock.monotonicMs() >= endMs) return false;
      await sleep(this.#clock, BATCH_POLL_MS);
    }
    source.confirmedMs = Math.max(source.confirmedMs, startMs);
    return confirmation.isComplete;
  }

  #watchLater(): void {
    this.#watchedMs = this.#clock.monotonicMs();
    this.#timer = this.#clock.after(WATCH_MS, () => {
      this.#noteFreeze();
      this.#watchLater();
      this.checkMembership();
      this.#checkMajority();
      this.#askQuietNodes();
    });
  }

  #askQuietNodes(): void {
    for (const node of this.#servers.others) this.#sourceOf(node);
    const quietSinceMs = this.#clock.monotonicMs() - QUIET_MS;
    for (const [node, source] of this.#sources) {
      const isDue = source.heardMs <= quietSinceMs || this.#mayHaveBacklog(source);
      if (source.activeTopics.length === 0 && !this.#servers.others.includes(node)) {
        this.#sources.delete(node);
      } else if (isDue && source.openRequestCount === 0) {
        void this.#ask(node, source, []);
      }
    }
  }

  /** The clients that connect again get what they have missed later, or are disconnected then. */
  #checkMajority(): void {
    const minority = this.#separations.check(this.#clock.monotonicMs());
    if (minority === undefined) return;
    // Even the expiries of this node's own data center need the reports of half of the replicas,
    // except in active-active keyspaces.
    const expiries = this.#classify(this.#listener.expiryTopics).ordered;
    const topics = minority === 'everywhere' ? ALL_TOPICS : expiries;
    this.#listener.onLoss(topics, 'this node reaches fewer than half of the members');
  }
}
