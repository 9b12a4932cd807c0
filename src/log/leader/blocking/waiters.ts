// The blocked commands of one leader. A waiter is a proposal that stands in a queue for each of its
// keys (wait-queue.ts). The batch that writes a key also serves its queues (wakeups.ts). For any
// other reason to look at a key, this file gives the executor a wake-up.
//
// Invariant: if a key has something for the first waiter of a queue, then the queue is being served
// or will get a wake-up, or that waiter is away. So a waiter that joins behind it needs no wake-up.
//
// A held waiter has no timer. It stays until it is served or cancelled, or until the lease of its
// node ends (wait-leases.ts). Any other proposal waits until shortly before its deadline. After
// either, a waiter is away until its node sends it again (blocked-commands.ts): it keeps its place,
// and the waiters behind it are not served. A watcher (key-watchers.ts) is also away after it has
// been served, while its node takes the element.
//
// A key is _reserved_ while its waiters have yet to be served after a write, because they need a
// lock or are on another node. Other commands on the key wait meanwhile, for a limited time.
//
// One review a second, for all waiters together, finds what no command of this leader announces:
//
//   a later topology, in which a slot may have moved   all held waiters are sent again
//   a plain write to a key, or its expiry              that key is probed
//   a later leader, or a lost majority                 one key is probed, and the batch is checked
//
// In an active-active keyspace ZADD needs no leader, so a changed sorted set is probed at once.

import { assert } from '../../../base/assert.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { Wait } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import type { LockHolder } from '../../commit/lock-table.ts';
import type { RememberedReplies } from '../log/remembered-replies.ts';
import { type Proposal, type Submitter, waitOf } from '../proposals/proposal.ts';
import { nameOfKey } from '../write-set/batch-record.ts';
import { type BlockingKey, listQueues, type Waiter, WaitQueue, Wakeup } from './wait-queue.ts';

/** How long a waiter keeps its place between two of its proposals. */
const AWAY_MS = 500;
/** A reservation ends if no waiter is served for this long, as when another group is lost. */
const RESERVATION_MS = 1_000;
/** When a command has waited this long for a reserved key, pushes wait behind it. */
const CONGESTED_MS = 100;
/** Fraction of the request timeout for which a new leader expects the waiters of the former. */
const RETURN_SHARE = 1 / 10;
const REVIEW_MS = 1_000;
/** More queues than this are woken in portions, so that other commands run in between. */
const WAKEUPS_AT_ONCE = 128;
/** A long backlog, as after an election, is woken in larger portions: this share of it. */
const BACKLOG_SHARE = 1 / 16;
/** The wake-ups of all waiters that may wait for a batch. Half of them are kept for the backlog. */
const QUEUED_WAKEUPS_MAX = 1_024;

export interface WaitersDependencies {
  readonly context: ReplicationContext;
  readonly replies: RememberedReplies;
  /** Called before each review. It may end the leadership. */
  readonly onReview: () => void;
  /** Queues a wake-up behind the executor's other proposals. */
  readonly enqueue: (wakeup: Wakeup) => void;
}

export class Waiters {
  readonly #dependencies: WaitersDependencies;
  readonly #byName = new Map<string, Waiter>();
  readonly #keys = new Map<string, BlockingKey>();
  /** The keys that the next review probes, because they have changed or could not be checked. */
  readonly #changed = new Set<BlockingKey>();
  /** The changed keys that are probed at once, because a direct write may have added members. */
  readonly #filled = new Set<BlockingKey>();
  /** The queues that are woken in portions. */
  readonly #backlog = new Set<WaitQueue>();
  readonly #wakeupSubmitter: Submitter = {
    onResult: (_, wakeup) => this.#changed.add((wakeup as Wakeup).waitQueue.key),
  };
  #arrivalCount = 0;
  #expectedCount = 0;
  #unservedCount = 0;
  /** The number of queues whose `hasWakeup` is set. */
  #wakeupCount = 0;
  /** No key expires before this cluster time. */
  #expiresAt = Number.POSITIVE_INFINITY;
  #reviewTimer: Timer | undefined;

  constructor(dependencies: WaitersDependencies) {
    this.#dependencies = dependencies;
  }

  get size(): number {
    return this.#byName.size;
  }

  /** Whether waiters of the former leader are under way, so that a command could overtake them. */
  get isIncomplete(): boolean {
    return this.#arrivalCount < this.#expectedCount;
  }

  /** Expects this many waiters, and calls `onTimeout` if they do not all arrive soon. */
  expect(count: number, onTimeout: () => void): void {
    if (count === 0) return;
    const { clock, requestMs } = this.#dependencies.context;
    this.#expectedCount = count;
    clock.after(requestMs * RETURN_SHARE, () => {
      if (!this.isIncomplete) return;
      this.#expectedCount = 0;
      onTimeout();
    });
  }

  /** Returns the number of waiters that are not away. */
  countPresent(): number {
    return this.#byName.values().reduce((sum, { proposal }) => sum + Number(!proposal.isDone), 0);
  }

  get hasUnservedKeys(): boolean {
    return this.#unservedCount > 0;
  }

  /**
   * Makes a proposal wait, in place of an earlier proposal of its waiter. Without keys it cancels
   * that.
   */
  add(proposal: Proposal, wait: Wait): void {
    const { clock, requestMs } = this.#dependencies.context;
    const known = this.#byName.get(nameOf(wait));
    if (wait.keys.length === 0) {
      if (known?.hasReported) this.#extendReservations(known);
      if (known !== undefined) this.#dismiss(known);
      proposal.finish({ kind: 'waited' });
      return;
    }
    const waiter = known ?? this.#enter(proposal, wait);
    const previous = waiter.hasReported ? proposal : waiter.proposal;
    this.#unhold(waiter);
    waiter.proposal = proposal;
    waiter.hasReported = false;
    if (previous !== proposal) previous.finish({ kind: 'waited' });
    waiter.timer?.cancel();
    waiter.timer = undefined;
    if (wait.isHeld) this.#hold(waiter);
    else {
      // The rest of the proposal's time is for the commit.
      const waitMs = Math.max(0, proposal.deadlineMs - requestMs - clock.monotonicMs());
      waiter.timer = clock.after(waitMs, () => {
        if (wait.isLast) this.#dismiss(waiter);
        else this.#release(waiter);
      });
    }
    if (this.#reviewTimer === undefined) this.#reviewLater();
    // A command that the passing of time may serve is never held, and is sent again to be probed.
    const wakesAll = known !== undefined || !wait.isHeld;
    this.wakeAll(waiter.queues.filter(({ first }) => wakesAll || first === waiter));
  }

  /** The command of a watcher has ended, so the next waiter gets its own time. */
  #extendReservations({ queues }: Waiter): void {
    for (const { key } of queues) {
      if (key.unserved === undefined || this.isOverdue(key)) continue;
      key.unserved.reservedUntilMs = this.#nowMs() + RESERVATION_MS;
    }
  }

  /** Forgets a proposal that was served, refused or ended. */
  remove(proposal: Proposal): void {
    const waiter = this.findWaiter(proposal);
    if (waiter?.proposal !== proposal) return;
    if (waiter.isHeld) proposal.resumeDeadline(this.#deadlineOf(proposal));
    if (isWatcher(waiter)) {
      waiter.hasReported = true;
      this.#keepPlace(waiter);
    } else this.#leave(waiter);
  }

  /** Ends all waits, because the leadership has ended. */
  close(): void {
    this.#reviewTimer?.cancel();
    this.#expectedCount = 0;
    for (const waiter of this.#byName.values()) {
      this.#leave(waiter);
      if (!waiter.hasReported) waiter.proposal.finish({ kind: 'waited' });
    }
  }

  /** Returns the waiter of a proposal, which may have a later proposal by now. */
  findWaiter(proposal: Proposal): Waiter | undefined {
    const wait = waitOf(proposal);
    return wait && this.#byName.get(nameOf(wait));
  }

  findKey(name: string): BlockingKey | undefined {
    return this.#keys.get(name);
  }

  /** Records that a write of the key has been logged without running its waiters. */
  noteUnservedKey(name: string): void {
    for (const queue of this.#keys.get(name)?.queues.values() ?? []) this.noteUnserved(queue);
  }

  noteUnserved(queue: WaitQueue): void {
    if (queue.first === undefined) return;
    if (queue.key.unserved === undefined) {
      const reservedUntilMs = this.#nowMs() + RESERVATION_MS;
      queue.key.unserved = { queues: new Set(), reservedUntilMs, awaited: undefined };
      this.#unservedCount += 1;
    }
    queue.key.unserved.queues.add(queue);
  }

  noteServed(queue: WaitQueue): void {
    const { unserved } = queue.key;
    if (!unserved?.queues.delete(queue) || unserved.queues.size > 0) return;
    unserved.awaited?.end();
    this.#unservedCount -= 1;
    queue.key.unserved = undefined;
  }

  /** See WaiterRule.yields. */
  isCongested({ unserved }: BlockingKey): boolean {
    const awaited = unserved?.awaited;
    return awaited !== undefined && this.#nowMs() - awaited.sinceMs >= CONGESTED_MS;
  }

  /** Whether the key's reservation has ended although its waiters are not served. */
  isOverdue({ unserved }: BlockingKey): boolean {
    return unserved !== undefined && unserved.reservedUntilMs <= this.#nowMs();
  }

  /**
   * Returns a promise if the waiters of a key have yet to see its last write. It also resolves at
   * the end of the reservation, after which only the waiters on this leader count.
   */
  whenServed(name: string): Promise<void> | undefined {
    const unserved = this.#keys.get(name)?.unserved;
    if (unserved === undefined) return undefined;
    const leftMs = unserved.reservedUntilMs - this.#nowMs();
    if (leftMs <= 0 && unserved.queues.values().some(({ first }) => first && isWatcher(first))) {
      return undefined;
    }
    if (unserved.awaited === undefined) {
      const { promise: ended, resolve } = Promise.withResolvers<void>();
      const end = () => {
        timer.cancel();
        unserved.awaited = undefined;
        resolve();
      };
      const waitMs = leftMs > 0 ? Math.ceil(leftMs) : RESERVATION_MS;
      const timer = this.#dependencies.context.clock.after(waitMs, end);
      unserved.awaited = { sinceMs: this.#nowMs(), ended, end };
    }
    return unserved.awaited.ended;
  }

  #nowMs(): number {
    return this.#dependencies.context.clock.monotonicMs();
  }

  /** Records the expiry time that a probe has found; 0 stands for none. */
  noteExpiry(key: BlockingKey, expiresAt: number): void {
    if (expiresAt === 0) return;
    key.expiresAt = Math.min(key.expiresAt, expiresAt);
    this.#expiresAt = Math.min(this.#expiresAt, expiresAt);
  }

  /** Records that a waiter has met a lock. */
  noteObstacle(waiter: Waiter, holder: LockHolder): void {
    if (waiter.obstacle === holder) return;
    waiter.obstacle = holder;
    for (const { key } of waiter.queues) key.obstacle = holder;
  }

  /** Returns the transaction for whose locks a waiter of the key is waiting. */
  obstacleOf(name: string): LockHolder | undefined {
    const holder = this.#keys.get(name)?.obstacle;
    return holder?.state === 'released' ? undefined : holder;
  }

  queuesOf(name: string): WaitQueue[] {
    const key = this.#keys.get(name);
    return key === undefined ? [] : listQueues(key);
  }

  /** Returns wake-ups that the caller puts before all other proposals. */
  createWakeups(queues: readonly WaitQueue[]): Wakeup[] {
    const occupied = queues.filter(({ first }) => first !== undefined);
    return occupied.map((queue) => new Wakeup(queue, this.#wakeupSubmitter));
  }

  /** Has a later batch serve the queue. */
  wake(queue: WaitQueue): void {
    if (queue.hasWakeup || queue.first === undefined) return;
    queue.hasWakeup = true;
    this.#wakeupCount += 1;
    this.#dependencies.enqueue(new Wakeup(queue, this.#wakeupSubmitter));
  }

  /** Records that a batch has begun a wake-up of the queue. */
  noteWoken(queue: WaitQueue): void {
    if (queue.hasWakeup) this.#wakeupCount -= 1;
    queue.hasWakeup = false;
  }

  /** Wakes the next portion of the backlog. The executor calls this after each batch. */
  wakeBacklog(): void {
    if (this.#backlog.size === 0) return;
    const portion = Math.max(WAKEUPS_AT_ONCE, Math.floor(this.#backlog.size * BACKLOG_SHARE));
    for (const queue of this.#backlog.values().take(portion)) {
      if (this.#wakeupCount >= QUEUED_WAKEUPS_MAX) return;
      this.#backlog.delete(queue);
      this.wake(queue);
    }
  }

  /** The first queue is always woken at once, which costs no more than any other command. */
  wakeAll(queues: readonly WaitQueue[]): void {
    const room = QUEUED_WAKEUPS_MAX / 2 - this.#wakeupCount;
    const countMax = Math.max(1, Math.min(WAKEUPS_AT_ONCE, room));
    let count = 0;
    for (const queue of queues) {
      if (queue.first === undefined) continue;
      if (++count <= countMax) this.wake(queue);
      else this.#backlog.add(queue);
    }
  }

  /** Returns whether the waiter may run. Otherwise it is away. */
  prepare(waiter: Waiter): boolean {
    if (waiter.hasReported) return false;
    if (waiter.isHeld) this.#prepareHeld(waiter);
    return !waiter.proposal.isDone;
  }

  #hold(waiter: Waiter): void {
    const { attempt, lease } = waiter.proposal;
    assert(!waiter.isHeld && waiter.timer === undefined, 'a waiter has a lease or a timer');
    waiter.isHeld = true;
    waiter.proposal.suspendDeadline();
    if (attempt !== undefined) lease?.add(attempt, () => this.#release(waiter));
  }

  #unhold(waiter: Waiter): void {
    const { attempt, lease } = waiter.proposal;
    if (waiter.isHeld && attempt !== undefined) lease?.remove(attempt);
    waiter.isHeld = false;
  }

  /** Ends the waiter's proposal. The waiter is then away. */
  #release(waiter: Waiter): void {
    this.#keepPlace(waiter);
    waiter.proposal.finish({ kind: 'waited' });
  }

  #keepPlace(waiter: Waiter): void {
    this.#unhold(waiter);
    waiter.timer?.cancel();
    waiter.timer = this.#dependencies.context.clock.after(AWAY_MS, () => this.#dismiss(waiter));
  }

  /** Gives a held waiter a deadline for its run, or releases it if it must not run. */
  #prepareHeld(waiter: Waiter): void {
    const { proposal } = waiter;
    proposal.lease?.releaseIfRestarted();
    // A reply look-up fences all earlier attempts of its node. A refusal would cost the place.
    const isFenced = proposal.attempt && this.#dependencies.replies.isFenced(proposal.attempt);
    if (isFenced || proposal.isDone) this.#release(waiter);
    else proposal.deadlineMs = Math.max(proposal.deadlineMs, this.#deadlineOf(proposal));
  }

  #deadlineOf(proposal: Proposal): number {
    const { clock, requestMs } = this.#dependencies.context;
    return proposal.lease?.endMs ?? clock.monotonicMs() + requestMs;
  }

  #reviewLater(): void {
    const { context, onReview } = this.#dependencies;
    const { epoch } = context.view;
    this.#reviewTimer = context.clock.after(REVIEW_MS, () => {
      onReview();
      this.#reviewTimer = undefined;
      if (this.#byName.size === 0) return;
      this.#reviewLater();
      if (context.view.epoch === epoch) this.#review();
      else for (const waiter of this.#byName.values()) if (waiter.isHeld) this.#release(waiter);
    });
  }

  #review(): void {
    const nowMs = this.#dependencies.context.view.wallMs();
    if (this.#expiresAt <= nowMs) {
      this.#expiresAt = Number.POSITIVE_INFINITY;
      for (const key of this.#keys.values()) {
        if (key.expiresAt <= nowMs) {
          key.expiresAt = Number.POSITIVE_INFINITY;
          this.#changed.add(key);
        } else this.#expiresAt = Math.min(this.#expiresAt, key.expiresAt);
      }
    }
    // The keys take turns, so that a plain write which has not reached this node is found too.
    const next = this.#keys.values().next().value as BlockingKey;
    this.#keys.delete(next.name);
    this.#keys.set(next.name, next);
    this.wakeAll([next, ...this.#changed].flatMap(listQueues));
    this.#changed.clear();
  }

  #openKey(name: string, { keyspace }: Proposal): BlockingKey {
    const bytes = Buffer.from(name, 'latin1');
    const at = { keyspace, slot: slotOf(bytes), key: bytes };
    const { listeners } = this.#dependencies.context.replica.observers;
    const key: BlockingKey = {
      name,
      at,
      queues: new Map(),
      lastArrival: 0,
      expiresAt: Number.POSITIVE_INFINITY,
      unserved: undefined,
      obstacle: undefined,
      stopListening: listeners.add(at, () => this.#noteChange(key)),
    };
    this.#keys.set(name, key);
    return key;
  }

  /** Called in the middle of a write to the local copy, where no batch may begin. */
  #noteChange(key: BlockingKey): void {
    const { clock, view } = this.#dependencies.context;
    const mayBeFilled = key.queues.has('zset') && view.keyspace(key.at.keyspace).isActiveActive;
    if (mayBeFilled && this.#filled.size === 0) clock.after(0, () => this.#wakeFilled());
    (mayBeFilled ? this.#filled : this.#changed).add(key);
  }

  #wakeFilled(): void {
    const queues = [...this.#filled].flatMap(listQueues);
    this.#filled.clear();
    this.wakeAll(queues);
  }

  #enter(proposal: Proposal, wait: Wait): Waiter {
    const waiter: Waiter = {
      name: nameOf(wait),
      ticket: wait.ticket,
      arrival: ++this.#arrivalCount,
      queues: [],
      proposal,
      isHeld: false,
      hasReported: false,
      timer: undefined,
      obstacle: undefined,
    };
    this.#byName.set(waiter.name, waiter);
    // If a command names a key twice, the last need counts.
    for (const { key: bytes, need } of wait.keys.toReversed()) {
      const name = nameOfKey(bytes);
      const key = this.#keys.get(name) ?? this.#openKey(name, proposal);
      if (key.lastArrival === waiter.arrival) continue;
      key.lastArrival = waiter.arrival;
      let queue = key.queues.get(need);
      if (queue === undefined) key.queues.set(need, (queue = new WaitQueue(key, need)));
      queue.add(waiter);
      waiter.queues.push(queue);
    }
    waiter.queues.reverse();
    return waiter;
  }

  #leave(waiter: Waiter): void {
    assert(this.#byName.get(waiter.name) === waiter, 'a waiter leaves once');
    this.#unhold(waiter);
    waiter.timer?.cancel();
    this.#byName.delete(waiter.name);
    for (const queue of waiter.queues) {
      queue.remove(waiter);
      if (queue.first === undefined) this.#closeQueue(queue);
    }
  }

  #closeQueue(queue: WaitQueue): void {
    const { key, need } = queue;
    this.noteServed(queue);
    this.#backlog.delete(queue);
    key.queues.delete(need);
    if (key.queues.size > 0) return;
    assert(key.unserved === undefined, 'nobody awaits the waiters of a key that has none');
    this.#keys.delete(key.name);
    this.#changed.delete(key);
    key.stopListening();
  }

  /** Removes a waiter. If it was away, it may have kept others from being served. */
  #dismiss(waiter: Waiter): void {
    this.#leave(waiter);
    const isAway = waiter.proposal.isDone || waiter.hasReported;
    if (isAway) this.wakeAll(waiter.queues);
    else waiter.proposal.finish({ kind: 'waited' });
  }
}

export function isWatcher({ proposal }: Waiter): boolean {
  return waitOf(proposal)?.keepsPlace === true;
}

function nameOf({ sender, ticket }: Wait): string {
  return `${sender}:${ticket}`;
}
