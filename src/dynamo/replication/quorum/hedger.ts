// Hedged reads: if a replica's response is late, the read is sent to an additional replica. The
// reads that wait for the same member form a queue. A member's typical response time barely changes
// between reads, so the first read in a queue is the first to be due, and one timer serves all
// queues.
//
// Two mechanisms keep a slow, stopped or distant replica from delaying reads. Hedging, within a
// budget, helps the reads that already wait for the replica. Later reads avoid the replica, except
// for an occasional probe whose response no read waits for. response-times.ts decides when a
// replica is late.

import type { Clock, Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { ResponseTimes } from './response-times.ts';

/** A read that is waiting for a member's response. */
export interface PendingRead {
  /** Monotonic time after which the response is late. */
  readonly lateAtMs: number;
  /** Whether the read has finished and needs no more responses. */
  readonly isFinished: boolean;
  /** Sends the read to an additional member. Returns false if no member is available. */
  hedge(): boolean;
}

export interface HedgeCounters {
  /** Number of reads sent to an additional replica because a response was late. */
  hedges: number;
  /** Number of hedged reads that were decided by the additional replica's response. */
  hedgeWins: number;
  /** Number of late responses that were not hedged because the budget was exhausted. */
  hedgesDenied: number;
  /** Number of reads that were also sent to an avoided member as a probe. */
  probes: number;
}

export function noHedges(): HedgeCounters {
  return { hedges: 0, hedgeWins: 0, hedgesDenied: 0, probes: 0 };
}
/**
 * Minimum wait before a member counts as slow. A healthy member responds within a few milliseconds.
 */
const SLOW_MS = 30;
/**
 * A member counts as slow only after this multiple of its typical response time, because under load
 * all members are slow and extra requests do not help.
 */
const SLOW_FACTOR = 4;

export class Hedger {
  readonly counters: HedgeCounters;
  readonly times = new ResponseTimes();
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
    this.extend();
  }

  /** Extends the per-member state. Call this when members have been added. */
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

  /** Whether a read should also be sent to this late member, to detect its recovery. */
  maybeProbe(member: MemberIndex, nowMs: number): boolean {
    if (!this.isLate(member, nowMs) || !this.#view.isAlive(member)) return false;
    if (!this.times.maybeProbe(member, nowMs)) return false;
    this.counters.probes += 1;
    return true;
  }

  /**
   * Returns the milliseconds without a response after which an additional member is contacted,
   * regardless of the hedge budget.
   */
  slowAfterMs(member: MemberIndex): number {
    return Math.max(SLOW_MS, SLOW_FACTOR * this.times.hedgeAfterMs(member));
  }

  /** Hedges the read `waiting` if the response of `member` is late. */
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

/** The reads that are waiting for one member, in request order. Most finish before they are due. */
class ReadQueue {
  #waiting: PendingRead[] = [];
  #first = 0;

  /** The time at which the first read is due, or Infinity if the queue is empty. */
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
      if (waiting.isFinished) continue;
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
/** Maximum number of unused hedges that the hedge budget accumulates. */
const SAVED_HEDGES_MAX = 20;

/**
 * Limits hedges to a fraction of all reads, so that hedging cannot cause the overload that it is
 * meant to mitigate. Unused hedges accumulate up to a maximum, so that a node with few reads can
 * hedge any of them (Dean and Barroso: "The Tail at Scale", CACM 2013).
 */
export class HedgeBudget {
  #saved = SAVED_HEDGES_MAX;

  /** Adds to the budget. Called for each read that contacts other members. */
  earn(): void {
    this.#saved = Math.min(SAVED_HEDGES_MAX, this.#saved + HEDGE_SHARE);
  }

  get isSpent(): boolean {
    return this.#saved < 1;
  }

  spend(): void {
    this.#saved -= 1;
  }
}
