// Decides when batches are sent: at the end of the event-loop tick, unless earlier batches of the
// keyspace are still in flight. Then the next batches wait and grow. All batches of a keyspace
// leave together, whatever their replica sets, so that each peer gets one request for all of them.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Clock, Timer } from '../../host/host.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { GetBatch } from './get-batch.ts';
import type { KeepBatch } from './keep-batch.ts';
import { MergedRequests } from './merged-requests.ts';
import type { PutBatch, PutListener } from './put-batch.ts';

/** The filling batches of one replica set. */
export interface BatchQueue {
  gets: GetBatch | undefined;
  /** Of a linearizable keyspace all are of the second kind, of others none. */
  puts: PutBatch | KeepBatch | undefined;
  readonly window: SendWindow;
}

/** A batch for another coordinator. It leaves with the batches of this node, in the same frames. */
export interface ForwardedRequests {
  send(): void;
}

/** The batches of one keyspace that are in flight, and those that wait for them. */
export class SendWindow {
  /** Number of requests in batches that were sent and are not over. */
  getsInFlight = 0;
  putsInFlight = 0;
  /** Number of batches of puts that were sent, and that the log of this node is writing. */
  logging = 0;
  /** Sets that have a filling batch. */
  readonly queues = new Set<BatchQueue>();
  readonly forwardedGets: ForwardedRequests[] = [];
  readonly forwardedPuts: ForwardedRequests[] = [];
  /** Sends the batches if they are held back for too long. */
  timer: Timer | undefined;

  get isEmpty(): boolean {
    return this.queues.size + this.forwardedGets.length + this.forwardedPuts.length === 0;
  }
}

/**
 * If so many requests are in flight, the next batch waits for their end, and grows. This is group
 * commit for messages: each frame and each sync then serves many requests. With few clients, no
 * batch has to wait.
 *
 * Puts also wait while the log of this node writes those before them. They would not be durable
 * here any earlier, and when the log is done, this node answers the others too: then questions and
 * answers leave in the same frames. A frame and what follows from it cost as much as ten puts.
 */
const IN_FLIGHT_MAX = 8;
/**
 * So many reads leave without waiting for the end of the turn. Another node then compares them
 * while this one goes on with the next ones. Puts would gain nothing, and cost more syncs.
 */
const EARLY_GETS = 128;
/** A batch waits no longer than this, in milliseconds: a member may have stopped. */
const HELD_MS_MAX = 5;

export class BatchScheduler {
  /** Number of the current tick. It advances only after a call of awaitTickEnd(). */
  tick = 0;
  readonly #clock: Clock;
  readonly #requests: MergedRequests;
  readonly #onTickEnd: () => void;
  /** By keyspace. */
  readonly #windows = new Map<KeyspaceNumber, SendWindow>();
  /** Windows with batches that may leave at the end of this tick. */
  #due: SendWindow[] = [];
  /** Batches that take no more requests, in the order in which they are sent. */
  #full: (GetBatch | PutBatch | KeepBatch)[] = [];
  #isTickEndAwaited = false;

  /** `onTickEnd` runs before the batches of a tick are sent. */
  constructor({ clock, peers }: ReplicationContext, onTickEnd: () => void) {
    this.#clock = clock;
    this.#requests = new MergedRequests(peers);
    this.#onTickEnd = onTickEnd;
  }

  windowOf(keyspace: KeyspaceNumber): SendWindow {
    const window = this.#windows.get(keyspace) ?? new SendWindow();
    this.#windows.set(keyspace, window);
    return window;
  }

  /** Records that a batch of `count` reads is over, which makes room for the next batches. */
  endGets({ window }: Pick<BatchQueue, 'window'>, count: number): void {
    window.getsInFlight -= count;
    if (!window.isEmpty) this.#markDue(window);
  }

  /** Sends the next puts when those of a batch with `count` requests make room. */
  listenerOf({ window }: BatchQueue, count: () => number): PutListener {
    return {
      onLogged: () => {
        window.logging -= 1;
        if (!window.isEmpty) this.#markDue(window);
      },
      onOver: () => {
        window.putsInFlight -= count();
        if (!window.isEmpty) this.#markDue(window);
      },
    };
  }

  /** Sends the batches of the set at the end of the tick, or when there is room. */
  sendLater(set: BatchQueue): void {
    set.window.queues.add(set);
    this.#markDue(set.window);
  }

  /** The same for a batch that is forwarded. */
  forwardLater(window: SendWindow, batch: ForwardedRequests, isReadOnly: boolean): void {
    (isReadOnly ? window.forwardedGets : window.forwardedPuts).push(batch);
    this.#markDue(window);
  }

  /**
   * Sends the reads of the set if they are many, unless they have seen a put that is not sent.
   * Returns whether it did.
   */
  maybeSendEarly(set: BatchQueue): boolean {
    const { gets, puts } = set;
    if (gets === undefined || gets.count < EARLY_GETS || this.#full.length > 0) return false;
    if (puts !== undefined && gets.lastSequence >= puts.firstSequence) return false;
    set.gets = undefined;
    set.window.getsInFlight += gets.count;
    gets.leavesAtOnce = true;
    gets.send(this.#requests);
    return true;
  }

  /** Has the batches of the set sent at the end of the tick, however many are in flight. */
  close(set: BatchQueue): void {
    const { gets, puts } = set;
    if (puts !== undefined) this.#full.push(puts);
    if (gets !== undefined) this.#full.push(gets);
    if (puts !== undefined) notePutsSent(set.window, puts.count);
    set.window.getsInFlight += gets?.count ?? 0;
    set.gets = undefined;
    set.puts = undefined;
    this.awaitTickEnd();
  }

  awaitTickEnd(): void {
    if (this.#isTickEndAwaited) return;
    this.#isTickEndAwaited = true;
    this.#clock.atTurnEnd(this.#endTick);
  }

  /** Sends all batches now, however many are in flight. */
  sendAll(): void {
    this.#endTick();
    for (const window of this.#windows.values()) this.#send(window, true);
  }

  readonly #endTick = (): void => {
    const due = this.#due;
    const full = this.#full;
    this.#due = [];
    this.#full = [];
    this.#isTickEndAwaited = false;
    this.tick += 1;
    this.#onTickEnd();
    for (const batch of full) sendUnlessEmpty(batch, this.#requests);
    for (const window of due) this.#send(window, false);
  };

  #sendEach(
    queues: readonly BatchQueue[],
    send: (queue: BatchQueue, via: MergedRequests) => void,
  ): void {
    const sendAll = () => {
      for (const queue of queues) send(queue, this.#requests);
    };
    // A single batch is encoded once for all its peers.
    if (queues.length > 1) this.#requests.merge(sendAll);
    else sendAll();
  }

  #markDue(window: SendWindow): void {
    this.awaitTickEnd();
    if (!this.#due.includes(window)) this.#due.push(window);
  }

  /**
   * Puts go first, and a get that has seen a put which is held back takes it along: a replica that
   * has the puts has the versions that the gets ask for.
   */
  #send(window: SendWindow, isForced: boolean): void {
    const queues = [...window.queues];
    const maySendGets = isForced || window.getsInFlight < IN_FLIGHT_MAX;
    const hasRoom = window.logging === 0 && window.putsInFlight < IN_FLIGHT_MAX;
    if (isForced || hasRoom || (maySendGets && queues.some(hasSeenPuts))) {
      this.#sendEach(queues, sendPuts);
      for (const batch of window.forwardedPuts.splice(0)) batch.send();
    }
    if (maySendGets) {
      this.#sendEach(queues, sendGets);
      for (const batch of window.forwardedGets.splice(0)) batch.send();
    }
    for (const queue of queues) {
      if (queue.gets === undefined && queue.puts === undefined) window.queues.delete(queue);
    }
    if (window.isEmpty) {
      window.timer?.cancel();
      window.timer = undefined;
      return;
    }
    window.timer ??= this.#clock.after(HELD_MS_MAX, () => {
      window.timer = undefined;
      this.#send(window, true);
    });
  }
}

function hasSeenPuts({ gets, puts }: BatchQueue): boolean {
  return gets !== undefined && puts !== undefined && gets.lastSequence >= puts.firstSequence;
}

function sendPuts(queue: BatchQueue, via: MergedRequests): void {
  const { puts } = queue;
  if (puts === undefined) return;
  queue.puts = undefined;
  notePutsSent(queue.window, puts.count);
  sendUnlessEmpty(puts, via);
}

function sendGets(queue: BatchQueue, via: MergedRequests): void {
  const { gets } = queue;
  if (gets === undefined) return;
  queue.gets = undefined;
  queue.window.getsInFlight += gets.count;
  gets.send(via);
}

function notePutsSent(window: SendWindow, count: number): void {
  window.putsInFlight += count;
  if (count > 0) window.logging += 1;
}

/** A batch is begun for the first put of a tick, which may turn out to be none for a batch. */
function sendUnlessEmpty(batch: GetBatch | PutBatch | KeepBatch, via: MergedRequests): void {
  if (batch.count > 0) batch.send(via);
  else batch.items.release();
}
