// Cluster time decides when keys expire, and clients see it in TIME and in stream ids. It runs on
// the monotonic clock, so a step of a wall clock does not move it. The wall clocks only steer it:
//
// - It approaches the median of the machines' clocks by SLEW_RATE, as NTP slews a clock. An even
//   number of clocks has two medians, and the nearer counts. So one of two clocks moves nothing.
// - It steps only if a majority of all clocks is far from it, as after a common correction.
// - It never stays behind the time in a frame, so that a key which has expired on one node is not
//   live on another (replication/register/expiry-rules.ts). The sender obeys the same rate, so the
//   time of the foremost node never runs faster than that.
// - A starting node adopts the time of the first frame that has one. If no member has a time, the
//   clocks decide, and cluster time has thus run on while the cluster was stopped.
//
// A time to live therefore lasts as long as it says, less SLEW_RATE, and less the lag of the node
// that has set it, which is at most the delay of a message. The clock of a cluster on one machine
// is its own majority. Cluster time follows it at once, except for a small step back.

import type { Clock } from '../../../base/host/host.ts';
import { type HybridTime, MAX_AHEAD_MS, millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import { ClockReadings } from './clock-readings.ts';

/** The most by which cluster time runs faster or slower than the monotonic clock. */
export const SLEW_RATE = 0.001;

/** Tolerated clock deviation. Beyond it, a clock is reported, or cluster time steps forward. */
const CLOCK_TOLERANCE_MS = 3_000;

/** A step back revives expired keys, so it takes a majority that is this far behind. */
const STEP_BACK_MS_MIN = 6_000;

/**
 * How long a majority must demand a step. Meanwhile each clock is read again, so that a clock which
 * has just been corrected forms no majority with the next clock that goes wrong.
 */
const STEP_DELAY_MS = 2_000;

/** The clock of a machine that has been silent for longer has no vote on a step. */
const SILENCE_MS_MAX = 60_000;

/**
 * Assumed maximum delay of a digest. Our own clock is preferred if it is at most this far ahead.
 */
const READING_DELAY_MS_MAX = 100;

/** The wall clock has whole milliseconds. Within this distance, cluster time is that clock. */
const ROUNDING_MS = 2;

/** How long a starting cluster waits for further clocks if the known majority disagrees. */
const AGREEMENT_WAIT_MS = 3_000;

export type TimeSource = Pick<Clock, 'monotonicMs' | 'wallMs' | 'wallUs'>;

export class ClusterTime {
  readonly #clock: TimeSource;
  readonly #readings = new ClockReadings();
  /** Cluster time minus the monotonic clock. It is undefined until the node is synchronized. */
  #offset: number | undefined;
  /** The monotonic time of the last adjustment of the offset. */
  #steeredMs = 0;
  /** The monotonic times at which a step became due, and a majority of clocks became known. */
  #stepDueMs: number | undefined;
  #majorityKnownMs: number | undefined;
  #reachedMs = 0;
  #reachedUs = 0;
  /** Our own clock had passed this time before the node started. */
  #pastMs = 0;

  constructor(clock: TimeSource) {
    this.#clock = clock;
  }

  /** Whether the node knows cluster time. Until then, wallMs() is a guess that may jump. */
  get isSynchronized(): boolean {
    return this.#offset !== undefined || this.#readings.isAlone;
  }

  /** The latest cluster time that this node has used or heard of, or 0 at its start. */
  get reachedMs(): number {
    return this.#reachedMs;
  }

  /** Sets the names of the other machines. The processes of a machine share one clock and vote. */
  setMachines(machines: ReadonlySet<string>): void {
    if (this.#readings.isAlone && this.#reachedMs > 0) this.#begin(this.#offsetOf(this.wallMs()));
    this.#readings.setMachines(machines);
  }

  /** Records the time of the newest stored write, which another clock may have pulled ahead. */
  recordStoredTime(time: HybridTime): void {
    this.#pastMs = millisOf(time) - MAX_AHEAD_MS;
  }

  /** Records the wall clock `sentMs` of a digest that has just arrived from `machine`. */
  recordReading(machine: string, sentMs: number): void {
    const receivedMs = this.#clock.monotonicMs();
    this.#readings.record(machine, { sentMs, receivedMs });
    if (this.#readings.hasMajority) this.#majorityKnownMs ??= receivedMs;
  }

  /** Records the cluster time in a frame, before the messages of that frame are handled. */
  observe(reachedMs: number): void {
    if (reachedMs <= this.#reachedMs) return;
    const offset = this.#offsetOf(reachedMs);
    // After a step back, the frames of the nodes that have not taken it yet must not undo it.
    if (offset > this.#readings.findLatest(this.#ownOffset) + STEP_BACK_MS_MIN) return;
    this.#reachedMs = reachedMs;
    if (this.#offset === undefined) this.#begin(offset);
    else this.#offset = Math.max(this.#offset, offset);
  }

  /**
   * Takes the time from the clocks if the node has none yet. Call it after a response of a member,
   * whose frame would have brought the time of a running cluster.
   */
  synchronizeByClocks(): void {
    if (this.isSynchronized || this.#majorityKnownMs === undefined) return;
    const nowMs = this.#clock.monotonicMs();
    const own = this.#ownOffset;
    const isConfirmed = this.#readings.confirms(own, READING_DELAY_MS_MAX);
    if (!isConfirmed && nowMs - this.#majorityKnownMs < AGREEMENT_WAIT_MS) return;
    const offset = isConfirmed ? own : this.#guessOffset(own);
    // Either the earlier clock was set back, or ours was ahead when we wrote. The node with the
    // earlier clock can tell from its own writes, so it decides, and its frame brings the time.
    if (this.#isPast(offset) && !this.#isPast(own)) return;
    this.#begin(offset);
  }

  /** Returns the cluster time in Unix milliseconds. */
  wallMs(): number {
    const wallMs = this.#clock.wallMs();
    if (this.#readings.isAlone) {
      if (this.#reachedMs - wallMs > STEP_BACK_MS_MIN) this.#forgetReachedTime();
      return this.#reach(wallMs);
    }
    const nowMs = this.#clock.monotonicMs();
    const own = wallMs - nowMs;
    if (this.#offset === undefined) return Math.round(nowMs + this.#guessOffset(own));
    const target = this.#steer(this.#offset, { nowMs, own });
    const isOwnClock = target === own && Math.abs(this.#offset - own) < ROUNDING_MS;
    return this.#reach(isOwnClock ? wallMs : Math.floor(nowMs + this.#offset));
  }

  /** Returns the cluster time in Unix microseconds. Like Clock.wallUs(), it never repeats. */
  wallUs(): number {
    const fromUs = this.wallMs() * 1_000;
    const ownUs = this.#clock.wallUs();
    const offset = Math.abs(ownUs - fromUs) < ROUNDING_MS * 1_000 ? undefined : this.#offset;
    const exactUs = offset === undefined ? ownUs : (this.#clock.monotonicMs() + offset) * 1_000;
    const nowUs = Math.min(Math.max(Math.floor(exactUs), fromUs), fromUs + 999);
    if (!this.isSynchronized) return nowUs;
    this.#reachedUs = Math.max(nowUs, this.#reachedUs + 1);
    return this.#reachedUs;
  }

  /**
   * Returns the time for frames and for irreversible decisions: data that had expired by then may
   * be erased. It is 0, so nothing may be erased, until the node is synchronized.
   */
  erasableMs(): number {
    return this.isSynchronized ? this.wallMs() : 0;
  }

  /**
   * Returns the latest cluster time that the clocks of a majority have reached too, or 0 if too few
   * clocks are known.
   */
  majorityMs(): number {
    const clocksMs = this.#clock.monotonicMs() + this.#readings.findEarliest(this.#ownOffset);
    return Math.max(0, Math.min(this.wallMs(), Math.floor(clocksMs)));
  }

  /**
   * Returns the milliseconds by which the clock of `machine` (by default our own) is ahead of the
   * median; negative if it is behind. Returns undefined if no digest of the machine has arrived.
   */
  aheadMs(machine?: string): number | undefined {
    const own = this.#ownOffset;
    const offset = machine === undefined ? own : this.#readings.offsetOf(machine);
    return offset === undefined ? undefined : Math.round(offset - this.#readings.findMedian(own));
  }

  get #ownOffset(): number {
    return this.#offsetOf(this.#clock.wallMs());
  }

  #offsetOf(timeMs: number): number {
    return timeMs - this.#clock.monotonicMs();
  }

  #isPast(offset: number): boolean {
    return offset < this.#offsetOf(this.#pastMs);
  }

  /**
   * Of two clocks it takes the earlier, because a key that lives too long does less harm. But it
   * ignores our own clock if that was set back.
   */
  #guessOffset(own: number): number {
    if (!this.#readings.hasMajority) return own;
    const vote = this.#isPast(own) ? Number.POSITIVE_INFINITY : own;
    return preferOwn(this.#readings.findEarliest(vote), own);
  }

  #begin(offset: number): void {
    this.#offset = offset;
    this.#steeredMs = this.#clock.monotonicMs();
  }

  /** Moves the offset towards the clocks of the majority, and returns its target. */
  #steer(offset: number, { nowMs, own }: { nowMs: number; own: number }): number {
    if (this.#stepDueMs !== undefined) this.#readings.forgetSilent(nowMs - SILENCE_MS_MAX);
    const earliest = this.#readings.findEarliest(own);
    const latest = this.#readings.findLatest(own);
    const median = offset - earliest < latest - offset ? earliest : latest;
    const target = preferOwn(this.#readings.hasMajority ? median : offset, own);
    const isFar = offset < earliest - CLOCK_TOLERANCE_MS || offset > latest + STEP_BACK_MS_MIN;
    this.#stepDueMs = isFar ? (this.#stepDueMs ?? nowMs) : undefined;
    const slewMs = SLEW_RATE * (nowMs - this.#steeredMs);
    this.#steeredMs = nowMs;
    if (nowMs - (this.#stepDueMs ?? nowMs) < STEP_DELAY_MS) {
      this.#offset = Math.min(Math.max(target, offset - slewMs), offset + slewMs);
    } else {
      if (target < offset) this.#forgetReachedTime();
      this.#offset = target;
    }
    return target;
  }

  #reach(timeMs: number): number {
    if (timeMs > this.#reachedMs) this.#reachedMs = timeMs;
    return this.#reachedMs;
  }

  #forgetReachedTime(): void {
    this.#reachedMs = 0;
    this.#reachedUs = 0;
  }
}

/** Whether a clock deviates from the median by enough to warn an operator. */
export function isClockOff(aheadMs: number | undefined): boolean {
  return aheadMs !== undefined && Math.abs(aheadMs) > CLOCK_TOLERANCE_MS;
}

/** Returns our own offset if only the delay of a digest may separate it from `offset`. */
function preferOwn(offset: number, own: number): number {
  return own > offset - ROUNDING_MS && own <= offset + READING_DELAY_MS_MAX ? own : offset;
}
