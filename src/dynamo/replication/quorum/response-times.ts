// Measures how long other members take to respond to reads. The measurements determine when a
// response is late, and which members are so slow that reads avoid them.
//
// - `hedgeAfterMs` is the 95th percentile of a member's response times. The response to a hedged
//   read counts as slightly above this percentile instead of with its full time. Otherwise one bad
//   replica would delay the hedges that compensate for it (scylladb#7342).
// - Reads avoid a member if its smoothed response time exceeds LATE_MS plus LATE_FACTOR times that
//   of the fastest member in its data center, which takes three late responses in a row, or if it
//   has not responded for SILENT_MS. Probes continue, and about five timely responses restore the
//   member.

import { LatencyQuantile } from '../../admission/latency-quantile.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';

const HEDGE_QUANTILE = 0.95;
/** Hedge delay used until a percentile is known. */
const FIRST_HEDGE_MS = 10;
/** Minimum hedge delay, which is the timer resolution. */
const HEDGE_MS_MIN = 1;
/**
 * The response to a hedged read is recorded as at most this multiple of the percentile, which is
 * one histogram bucket higher.
 */
const HEDGED_RESPONSE_FACTOR = 1.25;

/** Weight of a new sample in the smoothed response time. */
const SAMPLE_WEIGHT = 1 / 4;
/** The longest stall of a healthy node, for example a garbage collection or a large frame. */
const LATE_MS = 20;
const LATE_FACTOR = 4;
const SILENT_MS = 50;
/** Minimum time between two probes of a member that reads avoid. */
const PROBE_INTERVAL_MS = 100;

interface MemberTimes {
  readonly dataCenter: string;
  readonly p95: LatencyQuantile;
  /** Smoothed response time; undefined before the first response. */
  smoothedMs: number | undefined;
  isLate: boolean;
  /** Time of the earliest request since the last response. Infinity if no request is pending. */
  silentSinceMs: number;
  probedMs: number;
}

export class ResponseTimes {
  readonly #times: MemberTimes[] = [];

  /** Adds a member in this data center at the end of the list. */
  add(dataCenter: string): void {
    this.#times.push({
      dataCenter,
      p95: new LatencyQuantile(HEDGE_QUANTILE),
      smoothedMs: undefined,
      isLate: false,
      silentSinceMs: Number.POSITIVE_INFINITY,
      probedMs: Number.NEGATIVE_INFINITY,
    });
  }

  recordRequest(member: MemberIndex, nowMs: number): void {
    const times = this.#timesOf(member);
    if (times.silentSinceMs > nowMs) times.silentSinceMs = nowMs;
  }

  /**
   * Records a response. `tookMs` counts from the request to this member. `wasHedged` is
   * true if the read was also sent to an additional member.
   */
  recordResponse(member: MemberIndex, tookMs: number, wasHedged: boolean): void {
    const times = this.#timesOf(member);
    times.silentSinceMs = Number.POSITIVE_INFINITY;
    times.p95.add(
      wasHedged ? Math.min(tookMs, HEDGED_RESPONSE_FACTOR * this.hedgeAfterMs(member)) : tookMs,
    );
    this.#measure(times, tookMs);
  }

  /** Records that the member will not respond to its pending request. */
  recordLoss(member: MemberIndex): void {
    this.#timesOf(member).silentSinceMs = Number.POSITIVE_INFINITY;
  }

  /** Returns the time in milliseconds after which a response from the member is late. */
  hedgeAfterMs(member: MemberIndex): number {
    const { ms } = this.#timesOf(member).p95;
    return ms === undefined ? FIRST_HEDGE_MS : Math.max(HEDGE_MS_MIN, ms);
  }

  isLate(member: MemberIndex, nowMs: number): boolean {
    const { isLate, silentSinceMs, smoothedMs } = this.#timesOf(member);
    return isLate || nowMs - silentSinceMs > SILENT_MS + 2 * (smoothedMs ?? 0);
  }

  /**
   * Whether a member that reads avoid should be probed now; true at most once in PROBE_INTERVAL_MS.
   */
  maybeProbe(member: MemberIndex, nowMs: number): boolean {
    const times = this.#timesOf(member);
    if (nowMs - times.probedMs < PROBE_INTERVAL_MS) return false;
    times.probedMs = nowMs;
    return true;
  }

  #timesOf(member: MemberIndex): MemberTimes {
    return this.#times[member] as MemberTimes;
  }

  #measure(times: MemberTimes, tookMs: number): void {
    const { smoothedMs = 0, isLate } = times;
    // Fast path for a timely response from a member that is not late, which is the common case.
    if (tookMs <= LATE_MS && !isLate) {
      times.smoothedMs = smoothedMs + (tookMs - smoothedMs) * SAMPLE_WEIGHT;
      return;
    }
    const lateMs = LATE_MS + LATE_FACTOR * this.#quickestMs(times.dataCenter);
    const boundedMs = Math.min(tookMs, 2 * lateMs);
    times.smoothedMs = smoothedMs + (boundedMs - smoothedMs) * SAMPLE_WEIGHT;
    times.isLate = times.smoothedMs > (isLate ? lateMs / 2 : lateMs);
  }

  /** Returns the lowest smoothed response time of any member in the data center. */
  #quickestMs(targetDataCenter: string): number {
    let quickestMs = Number.POSITIVE_INFINITY;
    for (const { dataCenter, smoothedMs } of this.#times) {
      if (dataCenter === targetDataCenter && smoothedMs !== undefined && smoothedMs < quickestMs)
        quickestMs = smoothedMs;
    }
    return quickestMs === Number.POSITIVE_INFINITY ? 0 : quickestMs;
  }
}
