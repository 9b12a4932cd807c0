// Turns the counters of this node into the rates and the utilization that its heartbeats carry.

import type { Clock } from '../../base/host/host.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { Load } from '../../dynamo/membership/gossip-message.ts';

/** Time constant for smoothing the utilization: short pauses vanish, sustained load shows. */
const UTILIZATION_SMOOTHING_MS = 5_000;
/** Rejections come in bursts, and stay in the rate this long so that no reader misses them. */
const REJECTION_WINDOW_MS = 5_000;
/** The rate of the first rejections is taken over at least this time. */
const REJECTION_WINDOW_MS_MIN = 1_000;

interface Counts {
  readonly requests: number;
  readonly refused: number;
}

interface Reading extends Counts {
  readonly atMs: number;
  readonly busyMs: number;
  readonly runnableMs: number;
}

type MeasuredLoad = Pick<Load, 'busyPercent' | 'refusedPerSecond' | 'requestsPerSecond'>;

export class LoadMeter {
  readonly #clock: Clock;
  #previous: Reading;
  #busyShare = 0;
  #runnableShare = 0;
  /** The recent periods between two readings in which requests were rejected, oldest first. */
  #rejections: { readonly fromMs: number; readonly toMs: number; readonly count: number }[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#previous = this.#read(clock.monotonicMs(), { requests: 0, refused: 0 });
  }

  /** `counts` are the totals since the start. */
  measure(nowMs: number, counts: Counts): MeasuredLoad {
    const previous = this.#previous;
    const current = this.#read(nowMs, counts);
    this.#previous = current;
    const passedMs = nowMs - previous.atMs;
    const perMs = (name: keyof Reading) => {
      return passedMs > 0 ? Math.max(0, current[name] - previous[name]) / passedMs : 0;
    };
    const weight = 1 - Math.exp(-passedMs / UTILIZATION_SMOOTHING_MS);
    this.#busyShare += (perMs('busyMs') - this.#busyShare) * weight;
    this.#runnableShare += (perMs('runnableMs') - this.#runnableShare) * weight;
    const count = current.refused - previous.refused;
    if (count > 0) this.#rejections.push({ fromMs: previous.atMs, toMs: nowMs, count });
    // Only busy time includes blocking calls, and only runnable time the wait after a wake-up.
    const utilization = Math.min(1, Math.max(this.#busyShare, this.#runnableShare));
    return {
      requestsPerSecond: Math.round(1_000 * perMs('requests')),
      busyPercent: Math.round(100 * utilization),
      refusedPerSecond: this.#measureRejectionRate(nowMs),
    };
  }

  #read(atMs: number, counts: Counts): Reading {
    const clock = this.#clock;
    return { ...counts, atMs, busyMs: clock.busyMs(), runnableMs: clock.runnableMs?.() ?? 0 };
  }

  /** Rounds up, so that a single rejection shows. */
  #measureRejectionRate(nowMs: number): number {
    this.#rejections = this.#rejections.filter(({ toMs }) => nowMs - toMs < REJECTION_WINDOW_MS);
    const count = sumOf(this.#rejections, (each) => each.count);
    const windowMs = nowMs - (this.#rejections[0]?.fromMs ?? nowMs);
    return Math.ceil((1_000 * count) / Math.max(REJECTION_WINDOW_MS_MIN, windowMs));
  }
}
