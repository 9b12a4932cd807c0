// Measures how long the other members take to answer reads. From this follows when an answer is
// late, and which members are so slow that reads avoid them.
//
// - `hedgeAfterMs` is the 95th percentile of the answer times of a member. If the read was hedged,
//   the answer counts as slightly later than this percentile and not with its full time. Otherwise
//   one bad replica would delay the hedges that help against it (scylladb#7342).
// - Reads avoid a member if its smoothed answer time exceeds LATE_MS plus LATE_FACTOR times that of
//   the fastest member in its data center, which takes three late answers in a row, or if it has
//   answered nothing for SILENT_MS. Probes continue, and about five good answers bring the member
//   back.

import type { MemberIndex } from '../../protocol/addressing.ts';
import { LatencyQuantile } from '../load/latency-quantile.ts';

const HEDGE_SHARE_OF_ANSWERS = 0.95;
/** Used before a percentile is known. */
const FIRST_HEDGE_MS = 10;
/** The resolution of timers. */
const HEDGE_MS_MIN = 1;
/**
 * What a hedged answer counts as, in multiples of the percentile that it exceeded: one bucket more.
 */
const HEDGED_ANSWER_FACTOR = 1.25;

/** Weight of a new answer in the smoothed answer time. */
const ANSWER_WEIGHT = 1 / 4;
/** The longest stall of a healthy node, for example a garbage collection or a large frame. */
const LATE_MS = 20;
const LATE_FACTOR = 4;
const SILENT_MS = 50;
/** Minimum time between two probes of a member that reads avoid. */
const PROBE_MS = 100;

interface Times {
  readonly dataCenter: string;
  readonly p95: LatencyQuantile;
  /** Smoothed answer time; undefined before the first answer. */
  usualMs: number | undefined;
  isLate: boolean;
  /** Time of the earliest question since the last answer; Infinity if no question is open. */
  silentSinceMs: number;
  probedMs: number;
}

export class AnswerTimes {
  readonly #times: Times[] = [];

  /** `dataCenters` has the data center of each member. */
  constructor(dataCenters: readonly string[]) {
    for (const dataCenter of dataCenters) this.add(dataCenter);
  }

  /** Adds a member in this data center at the end of the list. */
  add(dataCenter: string): void {
    this.#times.push({
      dataCenter,
      p95: new LatencyQuantile(HEDGE_SHARE_OF_ANSWERS),
      usualMs: undefined,
      isLate: false,
      silentSinceMs: Number.POSITIVE_INFINITY,
      probedMs: Number.NEGATIVE_INFINITY,
    });
  }

  asked(member: MemberIndex, nowMs: number): void {
    const times = this.#of(member);
    if (times.silentSinceMs > nowMs) times.silentSinceMs = nowMs;
  }

  /** Only for the members that a read asked first. `wasHedged`: one more was asked meanwhile. */
  answered(member: MemberIndex, tookMs: number, wasHedged: boolean): void {
    const times = this.#of(member);
    times.silentSinceMs = Number.POSITIVE_INFINITY;
    times.p95.add(
      wasHedged ? Math.min(tookMs, HEDGED_ANSWER_FACTOR * this.hedgeAfterMs(member)) : tookMs,
    );
    this.#measure(times, tookMs);
  }

  /** The member will not answer what it was asked. */
  lost(member: MemberIndex): void {
    this.#of(member).silentSinceMs = Number.POSITIVE_INFINITY;
  }

  /** Time after which an answer of the member is late, in milliseconds. */
  hedgeAfterMs(member: MemberIndex): number {
    const { ms } = this.#of(member).p95;
    return ms === undefined ? FIRST_HEDGE_MS : Math.max(HEDGE_MS_MIN, ms);
  }

  isLate(member: MemberIndex, nowMs: number): boolean {
    const { isLate, silentSinceMs, usualMs } = this.#of(member);
    return isLate || nowMs - silentSinceMs > SILENT_MS + 2 * (usualMs ?? 0);
  }

  /** Whether a member that reads avoid should be probed now; true at most once in PROBE_MS. */
  maybeProbe(member: MemberIndex, nowMs: number): boolean {
    const times = this.#of(member);
    if (nowMs - times.probedMs < PROBE_MS) return false;
    times.probedMs = nowMs;
    return true;
  }

  #of(member: MemberIndex): Times {
    return this.#times[member] as Times;
  }

  #measure(times: Times, tookMs: number): void {
    const { usualMs = 0, isLate } = times;
    // Nearly all answers take this path.
    if (tookMs <= LATE_MS && !isLate) {
      times.usualMs = usualMs + (tookMs - usualMs) * ANSWER_WEIGHT;
      return;
    }
    const lateMs = LATE_MS + LATE_FACTOR * this.#quickestMs(times.dataCenter);
    const boundedMs = Math.min(tookMs, 2 * lateMs);
    times.usualMs = usualMs + (boundedMs - usualMs) * ANSWER_WEIGHT;
    times.isLate = times.usualMs > (isLate ? lateMs / 2 : lateMs);
  }

  /** The least smoothed answer time of all members in that data center. */
  #quickestMs(there: string): number {
    let quickestMs = Number.POSITIVE_INFINITY;
    for (const { dataCenter, usualMs } of this.#times) {
      if (dataCenter === there && usualMs !== undefined && usualMs < quickestMs)
        quickestMs = usualMs;
    }
    return quickestMs === Number.POSITIVE_INFINITY ? 0 : quickestMs;
  }
}
