// Hedged reads: if a replica is late with its answer, the read is sent to one more. The reads that
// wait for the same member form a queue. Its usual answer time hardly changes from one read to the
// next, so the first read of a queue is the first to be due, and one timer serves all queues.
//
// Two mechanisms keep a slow, stopped or distant replica from delaying reads. A hedge helps the
// reads that already wait for it, within a budget. Later reads avoid the replica, except for an
// occasional probe whose answer no read waits for. answer-times.ts decides when a replica is late.

import type { Clock, Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { AnswerTimes } from './answer-times.ts';

/** A read that waits for the answer of a member. */
export interface PendingRead {
  /** Monotonic time from which on the answer is late. */
  readonly lateAtMs: number;
  /** Whether the read has ended, so that it needs no more answers. */
  readonly isOver: boolean;
  /** Asks one more member. Returns false if there is none. */
  hedge(): boolean;
}

export interface HedgeCounters {
  /** Reads that were sent to one more replica because an answer was late. */
  hedges: number;
  /** Hedged reads that were decided by the answer of the additional replica. */
  hedgeWins: number;
  /** Late answers without a hedge, because the budget was spent. */
  hedgesDenied: number;
  /** Reads that were also sent to a member that reads avoid. */
  probes: number;
}

export function noHedges(): HedgeCounters {
  return { hedges: 0, hedgeWins: 0, hedgesDenied: 0, probes: 0 };
}

/** A healthy disk of this node answers and syncs within this time, in milliseconds. */
export const DISK_SLOW_MS = 30;
/** A healthy answer takes a few milliseconds at most. */
const SLOW_MS = 30;
/** Multiple of the usual answer time: under load all are slow, and more questions do not help. */
const SLOW_FACTOR = 4;

export class Hedger {
  readonly counters: HedgeCounters;
  readonly times: AnswerTimes;
  readonly #view: ClusterView;
  readonly #clock: Clock;
  readonly #budget = new HedgeBudget();
  readonly #queues: ReadQueue[] = [];
  #timer: Timer | undefined;
  #wakesAtMs = Number.POSITIVE_INFINITY;

  constructor({ view, clock }: ReplicationContext, counters: HedgeCounters) {
    this.counters = counters;
    this.#view = view;
    this.#clock = clock;
    this.times = new AnswerTimes([]);
    this.extend();
  }

  /** Call this when members have been added. */
  extend(): void {
    while (this.#queues.length < this.#view.memberCount) {
      this.times.add(this.#view.dataCenterOf(this.#queues.length));
      this.#queues.push(new ReadQueue());
    }
  }

  /** Whether reads should avoid the member. */
  isLate(member: MemberIndex, nowMs: number): boolean {
    return this.times.isLate(member, nowMs) || this.#view.isSlow(member);
  }

  /** Whether a read should also ask this late member, to notice when it has recovered. */
  maybeProbe(member: MemberIndex, nowMs: number): boolean {
    if (!this.isLate(member, nowMs) || !this.#view.isAlive(member)) return false;
    if (!this.times.maybeProbe(member, nowMs)) return false;
    this.counters.probes += 1;
    return true;
  }

  /** Milliseconds without an answer after which one more member is asked, whatever the budget. */
  slowAfterMs(member: MemberIndex): number {
    return Math.max(SLOW_MS, SLOW_FACTOR * this.times.hedgeAfterMs(member));
  }

  /** Hedges `waiting` when the answer of `member` is late. */
  watch(member: MemberIndex, waiting: PendingRead): void {
    this.#budget.earn();
    this.#queueOf(member).add(waiting);
    if (waiting.lateAtMs < this.#wakesAtMs) this.#wakeAt(waiting.lateAtMs);
  }

  #queueOf(member: MemberIndex): ReadQueue {
    return this.#queues[member] as ReadQueue;
  }

  #wakeAt(atMs: number): void {
    this.#timer?.cancel();
    this.#wakesAtMs = atMs;
    this.#timer = this.#clock.after(atMs - this.#clock.monotonicMs(), () => this.#hedgeLate());
  }

  #hedgeLate(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#wakesAtMs = Number.POSITIVE_INFINITY;
    let nextMs = Number.POSITIVE_INFINITY;
    for (const queue of this.#queues) {
      for (let waiting = queue.takeLate(nowMs); waiting; waiting = queue.takeLate(nowMs)) {
        this.#hedge(waiting);
      }
      nextMs = Math.min(nextMs, queue.firstLateAtMs);
    }
    if (nextMs < Number.POSITIVE_INFINITY) this.#wakeAt(nextMs);
  }

  #hedge(waiting: PendingRead): void {
    if (this.#budget.isSpent) {
      this.counters.hedgesDenied += 1;
    } else if (waiting.hedge()) {
      this.counters.hedges += 1;
      this.#budget.spend();
    }
  }
}

/** The reads that wait for one member, in the order in which they asked. Most end in time. */
class ReadQueue {
  #waiting: PendingRead[] = [];
  #first = 0;

  /** When the first read is due; Infinity if none waits. */
  get firstLateAtMs(): number {
    return this.#waiting[this.#first]?.lateAtMs ?? Number.POSITIVE_INFINITY;
  }

  add(waiting: PendingRead): void {
    this.#waiting.push(waiting);
  }

  /** Removes and returns the next read that is due and has not ended. */
  takeLate(nowMs: number): PendingRead | undefined {
    for (; this.#first < this.#waiting.length; this.#first++) {
      const waiting = this.#waiting[this.#first] as PendingRead;
      if (waiting.isOver) continue;
      if (waiting.lateAtMs > nowMs) break;
      this.#first += 1;
      return waiting;
    }
    this.#forgetTaken();
    return undefined;
  }

  #forgetTaken(): void {
    if (this.#first < this.#waiting.length / 2) return;
    this.#waiting.splice(0, this.#first);
    this.#first = 0;
  }
}

/** Fraction of all reads that may be hedged. */
const HEDGE_SHARE = 0.05;
/** Maximum number of saved hedges. */
const SAVED_MAX = 20;

/**
 * Limits hedges to a fraction of all reads, so that they never become the load that they should
 * help against. Unused hedges are saved up to a maximum, so that a node with few reads can hedge
 * any of them (Dean and Barroso: "The Tail at Scale", CACM 2013).
 */
export class HedgeBudget {
  #saved = SAVED_MAX;

  /** Called for each read that asks other members. */
  earn(): void {
    this.#saved = Math.min(SAVED_MAX, this.#saved + HEDGE_SHARE);
  }

  get isSpent(): boolean {
    return this.#saved < 1;
  }

  spend(): void {
    this.#saved -= 1;
  }
}
