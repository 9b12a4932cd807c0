// Cluster time: the time according to the clocks of the whole cluster, so that one wrong clock does
// not expire keys that are still live.
//
// Every gossip digest contains the wall clock of its sender. The difference between that clock and
// our monotonic clock is best estimated from the digest that arrived fastest. Cluster time is the
// median of all clocks, including our own. With an even number of clocks it is the earlier of the
// two in the middle, because a key that lives too long does less harm than one that expires too
// early. In a cluster of two nodes, the slower clock therefore counts.
//
// As long as our own clock is close to the median, it is used unchanged. Otherwise the median is
// extrapolated with our monotonic clock, which does not jump with our wall clock and keeps running
// while no other node is reachable.
//
// A key must not expire on one node and live on another. So cluster time never goes back behind a
// time that a frame has reported (replication/register/expiry-rules.ts). To spare a slow node these
// jumps, which would shorten each time to live, it also follows the fastest clock that is close to
// the median. A reading is never ahead of its clock, so that changes nothing if the clocks agree.

import type { Clock } from '../host/host.ts';
import { CLOCK_TOLERANCE_MS, followTime } from '../replication/register/expiry-rules.ts';

/** Upper bound for the drift of a clock without NTP. It widens the tolerance for old readings. */
const DRIFT_RATE_MAX = 500e-6;

/** Length of a measurement window. Clocks can be adjusted, so only two windows count. */
const WINDOW_MS = 10_000;

/**
 * A sender's clock counts as set back if, for STEP_PROOF_MS, its digests lag behind the estimate by
 * more than a window and by the same amount (within STEP_SPREAD_MS). Digests that were merely
 * delayed arrive together, and each lags by a different amount.
 */
const STEP_SPREAD_MS = 200;
const STEP_PROOF_MS = 500;

/** The wall clock of a member minus our monotonic clock, in milliseconds. */
interface Reading {
  /**
   * The greatest clock offset, which comes from the fastest digest, in the current and the previous
   * measurement window.
   */
  maxOffset: number;
  previousMaxOffset: number;
  windowStartMs: number;
  receivedMs: number;
  /** The first of the recent digests that all suggest the same backward step. */
  stepBack?: { readonly offset: number; readonly receivedMs: number } | undefined;
}

export class ClusterTime {
  readonly #clock: Clock;
  #memberCount: number;
  readonly #readings = new Map<number, Reading>();
  /** The two readings between which our own clock is the median; undefined if there is no bound. */
  #earliest: Reading | undefined;
  #latest: Reading | undefined;
  /** The fastest clock that is close to the median. */
  #fastest: Reading | undefined;
  /** The latest cluster time that this node has used or heard of. */
  #reachedMs = 0;

  constructor(clock: Clock, memberCount: number) {
    this.#clock = clock;
    this.#memberCount = memberCount;
  }

  /** Sets the number of clocks, of which a majority must be known before anything is erased. */
  setMemberCount(memberCount: number): void {
    this.#memberCount = memberCount;
  }

  /** Records the clock reading `sentMs` of a digest that has just arrived from `member`. */
  recordReading(member: number, sentMs: number): void {
    const receivedMs = this.#clock.monotonicMs();
    const offset = sentMs - receivedMs;
    const known = this.#readings.get(member);
    if (known === undefined) {
      const reading = {
        maxOffset: offset,
        previousMaxOffset: offset,
        windowStartMs: receivedMs,
        receivedMs: receivedMs,
      };
      this.#readings.set(member, reading);
    } else {
      if (receivedMs - known.windowStartMs > WINDOW_MS) {
        known.previousMaxOffset = known.maxOffset;
        known.maxOffset = offset;
        known.windowStartMs = receivedMs;
      }
      known.maxOffset = Math.max(known.maxOffset, offset);
      known.receivedMs = receivedMs;
      detectStepBack(known, offset);
    }
    const sorted = [...this.#readings.values()].sort((a, b) => offsetOf(a) - offsetOf(b));
    const middle = Math.floor(sorted.length / 2);
    this.#earliest = sorted[middle - 1];
    this.#latest = sorted[middle];
    const offsetMax = this.#medianWith(this.#clock.wallMs() - receivedMs) + CLOCK_TOLERANCE_MS;
    this.#fastest = sorted.findLast((each) => {
      return offsetOf(each) <= offsetMax && receivedMs - each.receivedMs <= 2 * WINDOW_MS;
    });
  }

  /** Records the cluster time in a frame, before the messages of that frame are handled. */
  observe(reachedMs: number): void {
    if (reachedMs <= this.#reachedMs) return;
    this.#reachedMs = Math.max(this.#reachedMs, followTime(this.#clockMs(), reachedMs));
  }

  /** Returns the cluster time in Unix milliseconds. */
  wallMs(): number {
    const wallMs = followTime(this.#clockMs(), this.#reachedMs);
    if (this.#knowsMajority) this.#reachedMs = wallMs;
    return wallMs;
  }

  get #knowsMajority(): boolean {
    return 2 * (this.#readings.size + 1) > this.#memberCount;
  }

  /** Returns the time by the clocks alone. */
  #clockMs(): number {
    const wallMs = this.#clock.wallMs();
    if (this.#latest === undefined) return wallMs;
    const nowMs = this.#clock.monotonicMs();
    const own = wallMs - nowMs;
    const median = this.#medianWith(own);
    const bound = own > median ? this.#latest : this.#earliest;
    const isOff = bound !== undefined && Math.abs(own - median) > toleranceOf(bound, nowMs);
    const fastestMs = this.#fastest ? Math.floor(nowMs + offsetOf(this.#fastest)) : 0;
    return followTime(isOff ? Math.floor(nowMs + median) : wallMs, fastestMs);
  }

  /**
   * Returns the time for irreversible decisions: data that had expired by then may be erased. It is
   * 0, so nothing may be erased, until a majority of clocks is known.
   */
  erasableMs(): number {
    return this.#knowsMajority ? this.wallMs() : 0;
  }

  /**
   * Returns the latest time that the clocks of a majority of all members have reached. Unlike the
   * median of the known clocks, it is never ahead because of a minority. It is 0 if too few are
   * known.
   */
  majorityMs(): number {
    const nowMs = this.#clock.monotonicMs();
    const others = [...this.#readings.values()].map((reading) => nowMs + offsetOf(reading));
    const latestFirst = [this.#clock.wallMs(), ...others].sort((a, b) => b - a);
    const members = Math.max(this.#memberCount, latestFirst.length);
    return Math.min(this.wallMs(), Math.floor(latestFirst[Math.floor(members / 2)] ?? 0));
  }

  /**
   * Returns the milliseconds by which the clock of `member` (by default our own) is ahead of
   * cluster time; negative if it is behind. Returns undefined if no digest of the member has
   * arrived.
   */
  aheadMs(member?: number): number | undefined {
    const own = this.#clock.wallMs() - this.#clock.monotonicMs();
    const reading = member === undefined ? undefined : this.#readings.get(member);
    if (member !== undefined && reading === undefined) return undefined;
    const offset = reading === undefined ? own : offsetOf(reading);
    return Math.round(offset - this.#medianWith(own));
  }

  #medianWith(own: number): number {
    if (this.#latest !== undefined && own > offsetOf(this.#latest)) return offsetOf(this.#latest);
    if (this.#earliest === undefined) return own;
    return Math.max(own, offsetOf(this.#earliest));
  }
}

/** Whether a clock deviates from cluster time by enough to warn an operator. */
export function isClockOff(aheadMs: number | undefined): boolean {
  return aheadMs !== undefined && Math.abs(aheadMs) > CLOCK_TOLERANCE_MS;
}

/**
 * Discards the readings from before a backward step. Otherwise a corrected clock would keep its
 * wrong vote for two windows, and form a majority with the next clock that goes wrong.
 */
function detectStepBack(reading: Reading, offset: number): void {
  const { receivedMs, stepBack } = reading;
  if (offset > offsetOf(reading) - WINDOW_MS) reading.stepBack = undefined;
  else if (stepBack === undefined || Math.abs(offset - stepBack.offset) > STEP_SPREAD_MS) {
    reading.stepBack = { offset, receivedMs };
  } else if (receivedMs - stepBack.receivedMs >= STEP_PROOF_MS) {
    reading.maxOffset = offset;
    reading.previousMaxOffset = offset;
    reading.stepBack = undefined;
  }
}

function offsetOf({ maxOffset, previousMaxOffset }: Reading): number {
  return Math.max(maxOffset, previousMaxOffset);
}

function toleranceOf({ receivedMs }: Reading, nowMs: number): number {
  return CLOCK_TOLERANCE_MS + DRIFT_RATE_MAX * (nowMs - receivedMs);
}
