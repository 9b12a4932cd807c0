// Decides when batches are sent: at the end of the event-loop tick, unless earlier batches of the
// keyspace are still in flight, in which case the next batches wait and grow. All batches of a
// keyspace are sent together, regardless of their replica sets, so that each peer receives one
// request for all of them.

import type { Clock, Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type BatchCall, MergedRequests } from './merged-requests.ts';
import type { PutBatch, PutListener } from './put-batch.ts';

/** The part of GetBatch that the scheduler uses. */
interface QueuedGets extends BatchCall {
  readonly count: number;
  readonly lastSequence: number;
  leavesAtOnce: boolean;
  send(via: MergedRequests): void;
}

/** The batches that are being filled for one replica set. */
export interface BatchQueue {
  gets: QueuedGets | undefined;
  puts: PutBatch | undefined;
  readonly window: SendWindow;
}

/** A batch for keys without a local replica. It shares the frames of the other batches. */
export interface RemoteBatch {
  send(): void;
}

/** The in-flight batches of one keyspace, and the batches queued behind them. */
export class SendWindow {
  /** Number of read requests in batches that were sent and have not finished. */
  getsInFlight = 0;
  putsInFlight = 0;
  /** Number of sent put batches that the local commit log is still writing. */
  logging = 0;
  /** The queues of the replica sets that have an unsent batch. */
  readonly queues = new Set<BatchQueue>();
  readonly forwardedGets: RemoteBatch[] = [];
  readonly forwardedPuts: RemoteBatch[] = [];
  /** Sends the batches if they are held back for too long. */
  timer: Timer | undefined;

  get isEmpty(): boolean {
    return this.queues.size + this.forwardedGets.length + this.forwardedPuts.length === 0;
  }
}

/**
 * Number of in-flight requests at which the next batch waits for them to finish, and grows
 * meanwhile. This is group commit for messages: each frame and each sync then serves many requests.
 * With few clients, no batch has to wait.
 *
 * Puts also wait while the local commit log writes earlier puts. They would not be durable locally
 * any sooner, and when the log write finishes, this node also responds to its peers, so requests
 * and responses share frames. Sending and processing a frame costs as much as ten puts.
 */
const IN_FLIGHT_MAX = 8;
/**
 * Number of reads at which a batch is sent before the end of the tick, so that a peer compares them
 * while this node processes the next reads. Sending puts early would gain nothing and cost more
 * syncs.
 */
const EARLY_SEND_GET_COUNT = 128;
/**
 * Maximum time that a batch is held back, in milliseconds, in case a member has stopped responding.
 */
const HELD_MS_MAX = 5;

export class BatchScheduler {
  /** Number of the current tick. It advances only after a call of awaitTickEnd(). */
  tick = 0;
  readonly #clock: Clock;
  readonly #requests: MergedRequests;
  readonly #onTickEnd: () => void;
  /** Maps a keyspace to its send window. */
  readonly #windows = new Map<KeyspaceNumber, SendWindow>();
  /** Windows with batches that may be sent at the end of this tick. */
  #due: SendWindow[] = [];
  /** Batches that accept no more requests, in send order. */
  #full: (QueuedGets | PutBatch)[] = [];
  #isTickEndAwaited = false;

  /** `onTickEnd` runs before the batches of a tick are sent. */
  constructor({ clock, peers }: ReplicationContext, onTickEnd: () => void) {
    this.#clock = clock;
    this.#requests = new MergedRequests(peers);
    this.#onTickEnd = onTickEnd;
  }

  windowOf(keyspace: KeyspaceNumber): SendWindow {
    return this.#windows.getOrInsertComputed(keyspace, () => new SendWindow());
  }

  /** Records that a batch of `count` reads has finished, which makes room for the next batches. */
  endGets({ window }: Pick<BatchQueue, 'window'>, count: number): void {
    window.getsInFlight -= count;
    if (!window.isEmpty) this.#markDue(window);
  }

  /**
   * Returns a listener for a put batch of `count` requests. It schedules the next puts when that
   * batch is logged or finished.
   */
  listenerOf({ window }: BatchQueue, count: () => number): PutListener {
    return {
      onLogged: () => {
        window.logging -= 1;
        if (!window.isEmpty) this.#markDue(window);
      },
      onFinished: () => {
        window.putsInFlight -= count();
        if (!window.isEmpty) this.#markDue(window);
      },
    };
  }

  /**
   * Sends the batches of the replica set at the end of the tick, or when the send window has room.
   */
  sendLater(set: BatchQueue): void {
    set.window.queues.add(set);
    this.#markDue(set.window);
  }

  /** Sends a forwarded batch at the end of the tick, or when the send window has room. */
  forwardLater(window: SendWindow, batch: RemoteBatch, isReadOnly: boolean): void {
    (isReadOnly ? window.forwardedGets : window.forwardedPuts).push(batch);
    this.#markDue(window);
  }

  /**
   * Sends the set's reads immediately if there are many, unless they observed a put that has not
   * been sent. Returns whether the reads were sent.
   */
  maybeSendEarly(set: BatchQueue): boolean {
    const { gets, puts } = set;
    if (gets === undefined || gets.count < EARLY_SEND_GET_COUNT || this.#full.length > 0)
      return false;
    if (puts !== undefined && gets.lastSequence >= puts.firstSequence) return false;
    set.gets = undefined;
    set.window.getsInFlight += gets.count;
    gets.leavesAtOnce = true;
    gets.send(this.#requests);
    return true;
  }

  /**
   * Closes the set's batches, so that they are sent at the end of the tick regardless of how many
   * are in flight.
   */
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
    this.#clock.atTickEnd(this.#endTick);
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
   * Sends puts before gets, so that replicas already have the versions that the gets compare. If a
   * get observed a put that is being held back, the put is sent with it.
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

/**
 * A batch can be empty because it is created for the first put of a tick, which may turn out not to
 * be batchable.
 */
function sendUnlessEmpty(batch: QueuedGets | PutBatch, via: MergedRequests): void {
  if (batch.count > 0) batch.send(via);
  else batch.items.release();
}
