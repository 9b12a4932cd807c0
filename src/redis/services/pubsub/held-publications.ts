// Holds back the publications from another data center, until the writes that were acknowledged
// there before them can be read here (readable-writes.ts). A message is small and urgent, so it
// would otherwise overtake the write that it announces, which waits in a queue or as a hint.
//
// Nothing is held if the quorums of all keyspaces intersect. Each other data center has its own
// queue, so the messages of third data centers do not wait for it while it is away.

import { type Clock, sleep, type Timer } from '../../../base/host/host.ts';
import { READ_LAG_RELEASE } from '../../../cluster/node/data-centers/read-lag-call.ts';
import { compareRanks, type Rank } from '../../../dynamo/causality/rank.ts';
import { databaseOf, type Keyspace, keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import { findLocalRead } from '../../../dynamo/protocol/quorum-requirement.ts';
import { type KeyRank, keyspaceOfSlotId, slotIdOf } from '../../commands/key-rank.ts';
import { keyspaceOfEventChannel } from '../../commands/keyspace-events.ts';
import { NO_CONNECTION, type Publication, sizeOfPublication } from './publication.ts';
import { ReadableWrites, type ReadableWritesDependencies } from './readable-writes.ts';
import { addTopic, NO_TOPICS, type Topics, topicOfMessage } from './topics.ts';

/** Beyond this size, the older half of the largest queue is dropped. */
export const HELD_BYTES_MAX = 32 * 1024 * 1024;
/**
 * The pause between two inquiries is this share of the time that the oldest message has waited. Its
 * minimum grows with the cluster, so that a node answers no more inquiries in a larger cluster.
 */
const INQUIRY = { share: 1 / 8, msMinPerNode: 4, msMax: 500 };
/** How long a held publication delays the later publications of its keys. */
const PREDECESSOR_WAIT_MS = 5_000;
const PREDECESSOR_POLL_MS = 5;

interface HoldListener {
  onReleased(publication: Publication): void;
  onLoss(topics: Topics, why: string): void;
}

/** The sender of a publication, and how long the publication has waited there. */
export interface Origin {
  readonly sender: number;
  readonly ageMs: number;
}

interface Held {
  readonly publication: Publication;
  readonly arrivedMs: number;
  /** The publication was made at this monotonic time, or earlier. */
  readonly publishedMs: number;
}

interface Queue {
  readonly held: Held[];
  readonly writes: ReadableWrites;
  bytes: number;
  /** The timer of the next inquiry. It runs while the queue is not empty. */
  timer: Timer | undefined;
}

export class HeldPublications {
  readonly #dependencies: ReadableWritesDependencies;
  readonly #clock: Clock;
  readonly #listener: HoldListener;
  /** The queues by the names of their data centers. */
  readonly #queues = new Map<string, Queue>();
  readonly #countsByConnection = new Map<number, number>();
  readonly #ranksByKey = new Map<number, Map<Held, Rank>>();
  #bytes = 0;
  /** The databases whose reads may miss the writes of other data centers, for these keyspaces. */
  #lagging: { readonly keyspaces: object; readonly databases: ReadonlySet<number> } | undefined;

  constructor(dependencies: ReadableWritesDependencies, listener: HoldListener) {
    this.#dependencies = dependencies;
    this.#clock = dependencies.clock;
    this.#listener = listener;
  }

  get isEmpty(): boolean {
    return this.#bytes === 0;
  }

  /** Takes a publication, unless it may be delivered at once. Returns whether it has taken it. */
  tryHold(publication: Publication, { ageMs, sender }: Origin): boolean {
    const dataCenter = this.#dependencies.servers.findFarDataCenter(sender);
    const { connection, ranks } = publication;
    if (dataCenter === undefined) return false;
    if (!this.#countsByConnection.has(connection) && !this.#mayOvertake(publication)) return false;
    const arrivedMs = this.#clock.monotonicMs();
    const held = { publication, arrivedMs, publishedMs: arrivedMs - ageMs };
    const queue = this.#queueOf(dataCenter);
    queue.held.push(held);
    this.#account(queue, held, 1);
    for (const { keyId, rank } of ranks) {
      this.#ranksByKey.getOrInsertComputed(keyId, () => new Map()).set(held, rank);
    }
    queue.timer ??= this.#clock.after(0, () => this.#inquire(queue));
    if (this.#bytes > HELD_BYTES_MAX) this.#makeRoom();
    return true;
  }

  /**
   * Resolves when no publication with a lower rank on one of these keys is held. Resolves with
   * false if that takes too long. An active-active keyspace has no order between data centers.
   */
  async whenNonePrecedes(ranks: readonly KeyRank[]): Promise<boolean> {
    const { keyspaces } = this.#dependencies.servers;
    const highest = new Map<number, Rank>();
    for (const { keyId, rank } of ranks) {
      if (!this.#ranksByKey.has(keyId)) continue;
      if (keyspaceAt(keyspaces, keyspaceOfSlotId(slotIdOf(keyId)))?.isActiveActive) continue;
      if (compareRanks(highest.get(keyId) ?? rank, rank) <= 0) highest.set(keyId, rank);
    }
    let isComplete = true;
    for (const [keyId, rank] of highest) {
      if (!(await this.#awaitPredecessors({ keyId, rank }))) isComplete = false;
    }
    return isComplete;
  }

  /** Drops all publications, because this node has no subscribers. */
  clear(): void {
    for (const queue of this.#queues.values()) this.#take(queue, queue.held.length);
  }

  async #awaitPredecessors({ keyId, rank }: KeyRank): Promise<boolean> {
    const precedes = ([, heldRank]: [Held, Rank]) => compareRanks(heldRank, rank) < 0;
    for (;;) {
      const [oldest] = this.#ranksByKey.get(keyId)?.entries().find(precedes) ?? [];
      if (oldest === undefined) return true;
      if (this.#clock.monotonicMs() - oldest.arrivedMs >= PREDECESSOR_WAIT_MS) return false;
      await sleep(this.#clock, PREDECESSOR_POLL_MS);
    }
  }

  /** An event announces a write in its own database, and any other message may announce any. */
  #mayOvertake({ message }: Publication): boolean {
    const { servers } = this.#dependencies;
    if (message === undefined || !servers.hasRelease(READ_LAG_RELEASE)) return false;
    const databases = this.#listLaggingDatabases(servers.keyspaces);
    if (databases.size === 0) return false;
    const database = keyspaceOfEventChannel(message.channel.toString('latin1'));
    return database === undefined || databases.has(database);
  }

  #listLaggingDatabases(keyspaces: readonly Keyspace[]): ReadonlySet<number> {
    if (this.#lagging?.keyspaces !== keyspaces) {
      const { dataCenter } = this.#dependencies.servers;
      const lagging = keyspaces.filter((each) => findLocalRead(each, dataCenter) !== undefined);
      this.#lagging = { keyspaces, databases: new Set(lagging.map(databaseOf)) };
    }
    return this.#lagging.databases;
  }

  #queueOf(dataCenter: string): Queue {
    return this.#queues.getOrInsertComputed(dataCenter, () => {
      const writes = new ReadableWrites(this.#dependencies, dataCenter, () => this.#release(queue));
      const queue: Queue = { held: [], writes, bytes: 0, timer: undefined };
      return queue;
    });
  }

  #inquire(queue: Queue): void {
    queue.timer = undefined;
    if (queue.writes.isGone) {
      this.#drop(queue, queue.held.length, 'a data center is gone with the writes of its messages');
    }
    const [oldest] = queue.held;
    if (oldest === undefined) return;
    queue.writes.refresh();
    const pauseMs = INQUIRY.share * (this.#clock.monotonicMs() - oldest.arrivedMs);
    const msMin = INQUIRY.msMinPerNode * this.#dependencies.servers.others.length;
    const boundedMs = Math.max(Math.min(pauseMs, INQUIRY.msMax), msMin);
    queue.timer = this.#clock.after(boundedMs, () => this.#inquire(queue));
  }

  #release(queue: Queue): void {
    const { held, writes } = queue;
    const firstKept = held.findIndex(({ publishedMs }) => publishedMs > writes.untilMs);
    const released = this.#take(queue, firstKept === -1 ? held.length : firstKept);
    for (const publication of released) this.#listener.onReleased(publication);
  }

  #makeRoom(): void {
    const largest = this.#queues
      .values()
      .reduce((one, other) => (other.bytes > one.bytes ? other : one));
    const count = Math.ceil(largest.held.length / 2);
    this.#drop(largest, count, 'too many messages wait for the writes of another data center');
  }

  #drop(queue: Queue, count: number, why: string): void {
    let topics = NO_TOPICS;
    for (const { message } of this.#take(queue, count)) {
      if (message !== undefined) topics = addTopic(topics, topicOfMessage(message));
    }
    this.#listener.onLoss(topics, why);
  }

  /** Removes the oldest publications of a queue. */
  #take(queue: Queue, count: number): Publication[] {
    if (count === queue.held.length) {
      queue.timer?.cancel();
      queue.timer = undefined;
    }
    return queue.held.splice(0, count).map((held) => {
      this.#account(queue, held, -1);
      for (const { keyId } of held.publication.ranks) {
        const ranks = this.#ranksByKey.get(keyId);
        if (ranks?.delete(held) && ranks.size === 0) this.#ranksByKey.delete(keyId);
      }
      return held.publication;
    });
  }

  #account(queue: Queue, { publication }: Held, sign: 1 | -1): void {
    const { connection } = publication;
    const bytes = sign * sizeOfPublication(publication);
    queue.bytes += bytes;
    this.#bytes += bytes;
    if (connection === NO_CONNECTION) return;
    const count = (this.#countsByConnection.get(connection) ?? 0) + sign;
    if (count === 0) this.#countsByConnection.delete(connection);
    else this.#countsByConnection.set(connection, count);
  }
}
