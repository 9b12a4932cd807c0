// The waiters that have the same need of the same key, in the order of their tickets. If the key
// has nothing for the first waiter of a queue, it has nothing for the others either.
//
//   key ──► a queue for each need ──► waiters      A waiter is in one queue of each of its keys.

import { assert } from '../../../base/assert.ts';
import type { Timer } from '../../../base/host/host.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { LockHolder } from '../../commit/lock-table.ts';
import { ClientQueue } from '../proposals/client-queue.ts';
import { Proposal, type Submitter } from '../proposals/proposal.ts';

export interface Waiter {
  readonly name: string;
  readonly ticket: number;
  /** Orders the waiters of different nodes that have the same ticket. */
  readonly arrival: number;
  readonly queues: WaitQueue[];
  /** The proposal that waits or, while the waiter is away, that has waited last. */
  proposal: Proposal;
  isHeld: boolean;
  /** Whether this is a watcher whose proposal has been served or refused. */
  hasReported: boolean;
  timer: Timer | undefined;
  /** The last transaction whose lock has stopped this waiter. */
  obstacle: LockHolder | undefined;
}

/** A key that has waiters. */
export interface BlockingKey {
  readonly name: string;
  readonly at: KeyAt;
  readonly stopListening: () => void;
  /** The queues by their needs. No queue is empty. */
  readonly queues: Map<string, WaitQueue>;
  /** The `arrival` of the last waiter that has joined any of the queues. */
  lastArrival: number;
  /** The earliest cluster time at which the key has been seen to expire. */
  expiresAt: number;
  /** Set from a write of the key until its waiters have run, if that takes longer than a batch. */
  unserved: UnservedWrite | undefined;
  /** The last transaction that has stopped a waiter, by a lock on any key of that waiter. */
  obstacle: LockHolder | undefined;
}

interface UnservedWrite {
  /** The queues that have yet to see the write. */
  readonly queues: Set<WaitQueue>;
  /** Until this monotonic time, the key is reserved for its waiters. */
  reservedUntilMs: number;
  /** Set while commands wait until the waiters have run. */
  awaited: { readonly sinceMs: number; readonly ended: Promise<void>; end(): void } | undefined;
}

export class WaitQueue {
  readonly key: BlockingKey;
  readonly need: string;
  /** Whether the executor has a wake-up for this queue that no batch has begun. */
  hasWakeup = false;
  readonly #waiters: Waiter[] = [];

  constructor(key: BlockingKey, need: string) {
    this.key = key;
    this.need = need;
  }

  get first(): Waiter | undefined {
    return this.#waiters[0];
  }

  /** Returns the waiter that follows a waiter, which may have left. */
  findAfter(waiter: Waiter): Waiter | undefined {
    return this.#waiters[this.#indexAfter(waiter)];
  }

  add(waiter: Waiter): void {
    const last = this.#waiters.at(-1);
    if (last === undefined || compare(last, waiter) < 0) this.#waiters.push(waiter);
    else this.#waiters.splice(this.#indexAfter(waiter), 0, waiter);
  }

  remove(waiter: Waiter): void {
    const removed =
      waiter === this.first
        ? this.#waiters.shift()
        : this.#waiters.splice(this.#indexAfter(waiter) - 1, 1)[0];
    assert(removed === waiter, 'a waiter is in each of its queues');
  }

  #indexAfter(waiter: Waiter): number {
    return bisect(this.#waiters.length, (at) => compare(this.#waiters[at] as Waiter, waiter) <= 0);
  }
}

/**
 * Asks a batch to serve a queue. It has the command of the queue's first waiter, so that the batch
 * is checked as that command requires. It gets a result only if the key cannot be checked.
 */
export class Wakeup extends Proposal {
  readonly waitQueue: WaitQueue;
  /** The proposal of that waiter. */
  readonly first: Proposal;

  constructor(waitQueue: WaitQueue, submitter: Submitter) {
    super();
    this.first = (waitQueue.first as Waiter).proposal;
    const { command, home, request } = this.first;
    this.waitQueue = waitQueue;
    this.home = home;
    new ClientQueue('forwarded').add(this);
    this.submit(command, request, submitter);
    this.markQueued();
  }
}

/** Returns the queues of a key. The queue with the oldest waiter comes first. */
export function listQueues({ queues }: BlockingKey): WaitQueue[] {
  return [...queues.values()].sort((a, b) => compare(a.first as Waiter, b.first as Waiter));
}

function compare(a: Waiter, b: Waiter): number {
  return a.ticket - b.ticket || a.arrival - b.arrival;
}
