// The blocked commands that one run of a batch serves. The run visits the queues (wait-queue.ts) of
// the keys that it has written, and the queues for which it has a wake-up:
//
//   the first waiter ──► probe the key ──► run the command ──► served: the next waiter
//                            └── nothing there, or an obstacle ──► the next queue
//
// A probe reads one key, so a command on many keys runs only when it has something to take. A run
// that is full leaves the queues that it has not finished, and the next batch begins with them.
// The waiters (waiters.ts) learn of all this only when the run is logged, because it may be
// repeated.

import { KvorumError } from '../../../base/errors.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { decodeValue, isPagedString } from '../../../parts/datatypes/envelope.ts';
import { isSharedNeed, mayMeetNeed } from '../../../parts/datatypes/needs.ts';
import {
  type BlockingKey,
  listQueues,
  type Waiter,
  type WaitQueue,
} from '../blocking/wait-queue.ts';
import { isWatcher, type Waiters } from '../blocking/waiters.ts';
import type { Proposal } from '../proposals/proposal.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';
import type { Obstacle } from '../write-set/write-set.ts';
import { WriteSetPages } from '../write-set/write-set-pages.ts';
import type { RunningBatch } from './transaction-execution.ts';

/** Maximum number of probes in a run, and thereby of the waiters that it serves. */
const PROBES_MAX = 1_024;
/** After this many runs of a batch, a waiter that needs the disk has all its keys loaded. */
const RUNS_BEFORE_PREFETCH = 3;

export class Wakeups {
  /** Whether a command waits until a requested key is served. */
  isAwaited = false;
  probeCount = 0;
  readonly #batch: RunningBatch;
  readonly #keys: BatchKeys;
  readonly #waiters: Waiters;
  /** The written keys whose queues are yet to be visited, in the order of their writes. */
  readonly #signalled = new Set<BlockingKey>();
  readonly #signalledInOrder = this.#signalled.values();
  /** The remaining queues of one key. The last queue is being visited. */
  #queues: WaitQueue[] = [];
  /** The waiter that next() has returned last. */
  #waiter: Waiter | undefined;
  /** The proposals that do not wait any more. */
  readonly #served = new Set<Proposal>();
  /** For each queue, the waiter up to which all waiters are served. */
  readonly #lastServed = new Map<WaitQueue, Waiter>();
  /** The waiters that have run in vain since the last signal, each with its obstacle, if any. */
  readonly #stopped = new Map<Waiter, Obstacle | undefined>();
  /** How the last visit of each queue has ended. `emptied`: the key may have more elements. */
  readonly #visits = new Map<WaitQueue, 'finished' | 'emptied' | 'obstructed'>();
  /** The queues in which a watcher has reported, so that its node is running their commands. */
  readonly #reported = new Set<WaitQueue>();
  /** For the visited keys that have had unserved queues, the queues that are still unserved. */
  readonly #unserved = new Map<BlockingKey, Set<WaitQueue>>();

  constructor(batch: RunningBatch, keys: BatchKeys) {
    this.#batch = batch;
    this.#keys = keys;
    this.#waiters = batch.leader.waiters;
  }

  get isFull(): boolean {
    return this.probeCount >= PROBES_MAX;
  }

  get hasUnservedKeys(): boolean {
    return this.#unserved.size > 0;
  }

  /** Whether a waiter of the key has yet to see a write, at this point of the run. */
  isUnserved(key: BlockingKey): boolean {
    if (this.#signalled.has(key) || key === this.#queues.at(-1)?.key) return true;
    const queues = this.#unserved.get(key) ?? key.unserved?.queues;
    return queues !== undefined && queues.size > 0;
  }

  /** Visits a queue, although the run may not have written its key. */
  request(queue: WaitQueue): void {
    this.#waiters.noteWoken(queue);
    this.#queues.push(queue);
    this.isAwaited ||= queue.key.unserved?.awaited !== undefined;
  }

  /** Records a write. What a waiter takes from a key makes no other waiter of that key ready. */
  signal(key: BlockingKey): void {
    if (key === this.#queues.at(-1)?.key) return;
    this.#signalled.add(key);
    if (this.#stopped.size > 0) this.#stopped.clear();
  }

  /**
   * Returns the next proposal to run, or undefined if all queues are visited or the run is full.
   * The caller reports its outcome with noteServed() or noteStopped().
   */
  next(nowMs: number): Proposal | undefined {
    for (let queue = this.#findQueue(); queue && !this.isFull; queue = this.#findQueue()) {
      const waiter = this.#findWaiter(queue);
      this.#waiter = waiter;
      if (waiter === undefined) this.#endVisit(this.#reported.has(queue) ? 'finished' : 'emptied');
      else if (this.#served.has(waiter.proposal) || !this.#waiters.prepare(waiter)) {
        this.#endVisit('finished');
      } else if (!this.#batch.admission.admitWaiter(waiter.proposal, nowMs)) {
        this.#served.add(waiter.proposal);
        this.#waiters.remove(waiter.proposal);
      } else if (!this.#probe(queue)) this.#stopAt(this.#keys.writeSet.obstacle);
      else if (this.#stopped.has(waiter)) this.#stopAt(this.#stopped.get(waiter));
      else return waiter.proposal;
    }
    return undefined;
  }

  noteServed(proposal: Proposal): void {
    this.#served.add(proposal);
  }

  /** Records that the last proposal goes on waiting. */
  noteStopped(obstacle: Obstacle | undefined): void {
    const waiter = this.#waiter as Waiter;
    this.#stopped.set(waiter, obstacle);
    this.#stopAt(obstacle);
    // A command may end at the first key or page that is on disk, and so take a run for each key.
    if (this.#keys.writeSet.isIncomplete && this.#batch.runs > RUNS_BEFORE_PREFETCH) {
      for (const queue of waiter.queues) this.#examine(queue);
    }
  }

  /** Returns the queues that a full run has left, in their order. */
  listRemaining(): WaitQueue[] {
    return this.#queues.toReversed().concat([...this.#signalled].flatMap(listQueues));
  }

  /** Records which queues the logged batch has served. Remove the served waiters first. */
  noteLogged(records: ReadonlyMap<string, BatchRecord>): void {
    const waiters = this.#waiters;
    const unserved = new Set([...this.listRemaining(), ...this.#reported]);
    for (const [queue, end] of this.#visits) {
      if (end === 'obstructed') {
        if (records.get(queue.key.name)?.written !== undefined) unserved.add(queue);
      } else if (!unserved.has(queue)) waiters.noteServed(queue);
      // A waiter that has arrived since the run has relied on the waiters before it.
      if (end === 'emptied') waiters.wake(queue);
    }
    for (const queue of unserved) waiters.noteUnserved(queue);
  }

  #findQueue(): WaitQueue | undefined {
    while (this.#queues.length === 0 && this.#signalled.size > 0) {
      const key = this.#signalledInOrder.next().value as BlockingKey;
      this.#signalled.delete(key);
      this.#queues = listQueues(key).reverse();
    }
    return this.#queues.at(-1);
  }

  /** Returns the first waiter of the queue that is not served, or that holds up the others. */
  #findWaiter(queue: WaitQueue): Waiter | undefined {
    const lastServed = this.#lastServed.get(queue);
    let waiter = lastServed === undefined ? queue.first : queue.findAfter(lastServed);
    while (waiter && (waiter.hasReported || this.#served.has(waiter.proposal))) {
      if (isWatcher(waiter)) {
        this.#reported.add(queue);
        if (!isSharedNeed(queue.need)) break;
      }
      this.#lastServed.set(queue, waiter);
      waiter = queue.findAfter(waiter);
    }
    return waiter;
  }

  #probe(queue: WaitQueue): boolean {
    this.probeCount += 1;
    this.#batch.leader.counters.probes += 1;
    return this.#examine(queue);
  }

  /**
   * Reads the key, and returns whether the queue's first command must run. It also runs to get the
   * key's error.
   */
  #examine(queue: WaitQueue): boolean {
    const { writeSet } = this.#keys;
    writeSet.beginCommand();
    if (!this.#batch.admission.mayServe(queue.key.at.slot)) return true;
    try {
      return mayMeetNeed(this.#read(queue.key), queue.need, writeSet.nowMs);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return writeSet.obstacle === undefined && !writeSet.isIncomplete;
    } finally {
      writeSet.undoCommand();
    }
  }

  #read(key: BlockingKey): Collection | undefined {
    const { at } = key;
    const { pages, writeSet } = this.#keys;
    const outcome = this.#keys.get(at.slot, at.key);
    if (outcome.kind === 'missing') return undefined;
    for (const { expiresAt } of outcome.values) this.#waiters.noteExpiry(key, expiresAt);
    const newest = outcome.values[0];
    if (!newest?.isCollection || isPagedString(newest)) return undefined;
    const { head, id } = writeSet.reads.heads.get(newest.value) ?? decodeValue(newest.value);
    return new Collection(head, new WriteSetPages(pages, at, id));
  }

  /** Ends the visit at the current waiter. After an obstacle, the key is served again later. */
  #stopAt(obstacle: Obstacle | undefined): void {
    const { large, locks, slowReads } = this.#batch.leader;
    const { writeSet } = this.#keys;
    const { key } = this.#endVisit(obstacle === undefined ? 'finished' : 'obstructed');
    if (obstacle === undefined) return;
    const holder = writeSet.obstacle === 'locked' ? locks.holderOf(writeSet.lockedName) : undefined;
    if (holder !== undefined) this.#waiters.noteObstacle(this.#waiter as Waiter, holder);
    (obstacle === 'slow' ? slowReads : large).serveLater([key.name]);
  }

  #endVisit(end: 'finished' | 'emptied' | 'obstructed'): WaitQueue {
    const queue = this.#queues.pop() as WaitQueue;
    this.#visits.set(queue, end);
    const { key } = queue;
    if (this.#reported.has(queue)) this.#unservedQueuesOf(key).add(queue);
    else if (end === 'obstructed') {
      const isWritten = this.#keys.writeSet.reads.records.get(key.name)?.written !== undefined;
      if (isWritten) this.#unservedQueuesOf(key).add(queue);
    } else if (key.unserved !== undefined || this.#unserved.has(key)) {
      this.#unservedQueuesOf(key).delete(queue);
    }
    return queue;
  }

  #unservedQueuesOf(key: BlockingKey): Set<WaitQueue> {
    return this.#unserved.getOrInsertComputed(key, () => new Set(key.unserved?.queues));
  }
}
