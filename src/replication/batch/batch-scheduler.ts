// Decides when batches are sent: at the end of the event-loop tick, unless earlier batches of the
// same replica set are still in flight. Then a batch waits and grows.

import type { Clock, Timer } from '../../host/host.ts';
import type { GetBatch } from './get-batch.ts';
import type { KeepBatch } from './keep-batch.ts';
import type { PutBatch, PutListener } from './put-batch.ts';

/** The filling batches of one replica set. */
export interface BatchQueue {
  gets: GetBatch | undefined;
  /** Of a linearizable keyspace all are of the second kind, of others none. */
  puts: PutBatch | KeepBatch | undefined;
  /** Number of requests in batches that were sent and are not over. */
  getsInFlight: number;
  putsInFlight: number;
  /** Whether the log of this node is writing the last batch of puts that was sent. */
  isLogging: boolean;
  /** Sends a batch that was held back for too long. */
  timer: Timer | undefined;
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
  readonly #onTickEnd: () => void;
  /** Sets with batches to be sent at the end of this turn. */
  #filling: BatchQueue[] = [];
  /** Batches that take no more requests, in the order in which they are sent. */
  #full: (GetBatch | PutBatch | KeepBatch)[] = [];
  #isTickEndAwaited = false;

  /** `onTickEnd` runs before the batches of a tick are sent. */
  constructor(clock: Clock, onTickEnd: () => void) {
    this.#clock = clock;
    this.#onTickEnd = onTickEnd;
  }

  /** Records that a batch of `count` reads is over, which makes room for the next batch. */
  endGets(set: BatchQueue, count: number): void {
    set.getsInFlight -= count;
    if (set.gets !== undefined) this.sendLater(set);
  }

  /** Sends the next puts of the set when those of a batch with `count` requests make room. */
  listenerOf(set: BatchQueue, count: () => number): PutListener {
    const sendNext = () => {
      if (set.puts !== undefined) this.sendLater(set);
    };
    return {
      onLogged() {
        set.isLogging = false;
        sendNext();
      },
      onOver() {
        set.putsInFlight -= count();
        sendNext();
      },
    };
  }

  /** Sends the batches of the set at the end of the tick. */
  sendLater(set: BatchQueue): void {
    this.awaitTickEnd();
    if (!this.#filling.includes(set)) this.#filling.push(set);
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
    set.getsInFlight += gets.count;
    gets.leavesAtOnce = true;
    gets.send();
    return true;
  }

  /** Has the batches of the set sent at the end of the tick, however many are in flight. */
  close(set: BatchQueue): void {
    const { gets, puts } = set;
    if (puts !== undefined) this.#full.push(puts);
    if (gets !== undefined) this.#full.push(gets);
    set.putsInFlight += puts?.count ?? 0;
    set.getsInFlight += gets?.count ?? 0;
    set.gets = undefined;
    set.puts = undefined;
    this.awaitTickEnd();
  }

  awaitTickEnd(): void {
    if (this.#isTickEndAwaited) return;
    this.#isTickEndAwaited = true;
    this.#clock.atTurnEnd(this.endTick);
  }

  readonly endTick = (): void => {
    const filling = this.#filling;
    const full = this.#full;
    this.#filling = [];
    this.#full = [];
    this.#isTickEndAwaited = false;
    this.tick += 1;
    this.#onTickEnd();
    for (const batch of full) sendUnlessEmpty(batch);
    for (const set of filling) this.send(set, false);
  };

  /**
   * Puts go first, and a get that has seen a put which is held back takes it along: a replica that
   * has the puts has the versions that the gets ask for.
   */
  send(set: BatchQueue, isForced: boolean): void {
    const { gets, puts } = set;
    const maySendGets = isForced || set.getsInFlight < IN_FLIGHT_MAX;
    const isSeen = maySendGets && gets !== undefined && puts !== undefined;
    const isTaken = isSeen && gets.lastSequence >= puts.firstSequence;
    const maySendPuts = isForced || isTaken || (!set.isLogging && set.putsInFlight < IN_FLIGHT_MAX);
    if (puts !== undefined && maySendPuts) {
      set.puts = undefined;
      set.putsInFlight += puts.count;
      set.isLogging = puts.count > 0;
      sendUnlessEmpty(puts);
    }
    if (gets !== undefined && maySendGets) {
      set.gets = undefined;
      set.getsInFlight += gets.count;
      gets.send();
    }
    const isHeld = set.gets !== undefined || set.puts !== undefined;
    if (isHeld) {
      set.timer ??= this.#clock.after(HELD_MS_MAX, () => {
        set.timer = undefined;
        this.send(set, true);
      });
    } else if (set.timer !== undefined) {
      set.timer.cancel();
      set.timer = undefined;
    }
  }
}

/** A batch is begun for the first put of a tick, which may turn out to be none for a batch. */
function sendUnlessEmpty(batch: GetBatch | PutBatch | KeepBatch): void {
  if (batch.count > 0) batch.send();
  else batch.items.release();
}
