// Cluster time decides when keys expire, and clients see it in TIME and in stream ids. It runs on
// the monotonic clock, so a step of a wall clock does not move it. The wall clocks only steer it:
//
// - It approaches the median of the machines' clocks. It gains slowly, because that shortens every
//   time to live, and loses quickly. An even number of clocks has two medians, and the nearer
//   counts. So one of two clocks moves nothing.
// - It steps forward if a majority of all clocks is far ahead, as after a sleep. If that seems so,
//   or when the own clock jumps, an _inquiry_ reads the clocks again (clock-inquiry.ts).
// - It does not follow a step back, which would revive expired keys. Only a node that is far ahead
//   of the clocks and of another member steps back, because the others ignore its time.
// - After a large step back it therefore has a _lead_ for a long time. The clocks of clients are
//   right, so TIME omits the lead, and commands add it to the Unix times that they are given.
// - It never stays behind the time in a frame, so that a key which has expired on one node is not
//   live on another (objects/expiry-rules.ts). All nodes thus follow the foremost,
//   which stops gaining as soon as it is ahead of the median, even if its monotonic clock is fast.
// - A starting node adopts the time of the first frame that has one. If no member has a time, the
//   clocks decide, and cluster time has thus run on while the cluster was stopped.
//
// A time to live therefore lasts as long as it says, less GAIN_RATE, and less the error with which
// the clocks are read. The clock of a cluster on one machine is its own majority, and cluster time
// follows it forward at once.

import type { Clock } from '../../../base/host/host.ts';
import { type HybridTime, MAX_AHEAD_MS, millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import { ClockReadings } from './clock-readings.ts';
import { type ClockVotes, clamp, type Interval } from './clock-votes.ts';

/** The most by which cluster time runs faster than the monotonic clock. */
export const GAIN_RATE = 0.001;

/** The most by which it runs slower. That outweighs a clock which chrony speeds up by a twelfth. */
const LOSS_RATE = 1 / 8;

/** Tolerated clock deviation. Beyond it, a clock is reported, or cluster time steps forward. */
const CLOCK_TOLERANCE_MS = 3_000;

/**
 * Cluster time that is further ahead of the clocks needs most of a minute to return. Clients then
 * see the clocks instead, and the other nodes ignore that time unless they share it.
 */
const LEAD_MS_MAX = 6_000;

/** Such a lead counts only after this time, in which every clock is read again. */
const STEP_BACK_DELAY_MS = 2_000;

/** A distance between cluster time and the clocks is reported if it is this large for this long. */
const DISTANCE_MS_MAX = 500;
const DISTANCE_REPORT_DELAY_MS = 10_000;

/** If the wall clock gains this much on the monotonic clock at once, the machine may have slept. */
const JUMP_MS_MIN = 20;

/** How long commands wait for an inquiry. A frozen member counts as down after about this time. */
const INQUIRY_MS_MAX = 2_000;

/**
 * The earlier of two medians counts unless the later is nearer by this much, which is more than a
 * fast clock gains between two readings.
 */
const EARLIER_MEDIAN_BIAS_MS = 100;

/** A starting node takes its own clock if that is at most this far ahead of a reading. */
const READING_DELAY_MS_MAX = 100;

/** The wall clock has whole milliseconds. Within this distance, cluster time is that clock. */
const ROUNDING_MS = 2;

/** How long a starting cluster waits for further clocks if the known majority disagrees. */
const AGREEMENT_WAIT_MS = 3_000;

const ANY_OFFSET: Interval = { min: Number.NEGATIVE_INFINITY, max: Number.POSITIVE_INFINITY };

export type TimeSource = Pick<Clock, 'monotonicMs' | 'wallMs' | 'wallUs'>;

/** The answer of a member to a gossip exchange. */
export interface TimedAnswer {
  /** The monotonic time at which the exchange began. */
  readonly askedMs: number;
  /** The cluster time in the frame of the answer, or 0 if the member has none. */
  readonly clusterMs: number;
}

export class ClusterTime {
  readonly #clock: TimeSource;
  readonly #readings = new ClockReadings();
  /** Cluster time minus the monotonic clock. It is undefined until the node is synchronized. */
  #offset: number | undefined;
  /** The offsets that agree with the clocks, and the offset of our clock when they were chosen. */
  #target = ANY_OFFSET;
  #reviewedOwn = Number.POSITIVE_INFINITY;
  /** The monotonic time of the last adjustment of the offset. */
  #steeredMs = 0;
  /** The monotonic time at which the open inquiry began. */
  #inquiryMs: number | undefined;
  /** The monotonic time since which the distance from the clocks has exceeded DISTANCE_MS_MAX. */
  #apartSinceMs: number | undefined;
  /** The monotonic time at which a majority of clocks became known. */
  #majorityKnownMs: number | undefined;
  /** Whether the lead has exceeded LEAD_MS_MAX, and has not been used up since. */
  #isLeadHidden = false;
  #reachedMs = 0;
  #shownUs = 0;
  /** Our own clock had passed this time before the node started. */
  #pastMs = 0;

  constructor(clock: TimeSource) {
    this.#clock = clock;
  }

  /** Whether the node knows cluster time. Until then, wallMs() is a guess that may jump. */
  get isSynchronized(): boolean {
    return this.#offset !== undefined || this.#readings.isAlone;
  }

  /** Whether cluster time may be about to step forward, so that commands should wait. */
  get isInDoubt(): boolean {
    if (this.#readings.isAlone) return false;
    this.wallMs();
    return this.#inquiryMs !== undefined && this.#elapsedMs(this.#inquiryMs) < INQUIRY_MS_MAX;
  }

  /** The latest cluster time that this node has used or heard of, or 0 at its start. */
  get reachedMs(): number {
    return this.#reachedMs;
  }

  /** Sets the names of the other machines. The processes of a machine share one clock and vote. */
  setMachines(machines: ReadonlySet<string>): void {
    if (this.#offset !== undefined) this.wallMs();
    this.#readings.setMachines(machines);
    this.#reviewNow();
  }

  /** Sets the machines that are up. Call it at every tick of gossip. */
  setLiveMachines(machines: ReadonlySet<string>): void {
    this.#readings.setLiveMachines(machines);
    this.#reviewNow();
  }

  /** Records the time of the newest stored write, which another clock may have pulled ahead. */
  recordStoredTime(time: HybridTime): void {
    this.#pastMs = millisOf(time) - MAX_AHEAD_MS;
  }

  /** Records an answer that has just arrived from `machine`, before the clock in that answer. */
  recordAnswer(machine: string, { askedMs, clusterMs }: TimedAnswer): void {
    this.#readings.recordAnswer(machine, askedMs);
    if (clusterMs === 0 || this.#offset === undefined) return;
    if (this.#elapsedMs(this.#apartSinceMs) < STEP_BACK_DELAY_MS) return;
    const clocks = this.#readings.live.findLatest(this.#ownOffset).max;
    if (this.#offset <= Math.max(clocks, clusterMs - askedMs) + LEAD_MS_MAX) return;
    this.#offset = Math.max(clocks, this.#offsetOf(clusterMs));
    this.#reachedMs = 0;
  }

  /** Records the wall clock `sentMs` of a message that has just arrived from `machine`. */
  recordReading(machine: string, sentMs: number): void {
    const receivedMs = this.#clock.monotonicMs();
    this.#readings.record(machine, { sentMs, receivedMs });
    if (this.#readings.known.hasMajority) this.#majorityKnownMs ??= receivedMs;
    this.#review(this.#clock.wallMs() - receivedMs, receivedMs);
  }

  /** Records the cluster time in a frame, before the messages of that frame are handled. */
  observe(reachedMs: number): void {
    if (reachedMs <= this.#reachedMs) return;
    const offset = this.#offsetOf(reachedMs);
    if (this.#offset === undefined) this.#begin(offset);
    else if (offset > this.#offset + LEAD_MS_MAX && !this.#isBackedByClocks(offset)) return;
    else this.#offset = Math.max(this.#offset, offset);
    this.#reachedMs = reachedMs;
  }

  /**
   * Takes the time from the clocks if the node has none yet. Call it after a response of a member,
   * whose frame would have brought the time of a running cluster.
   */
  synchronizeByClocks(): void {
    if (this.isSynchronized || this.#majorityKnownMs === undefined) return;
    const own = this.#ownOffset;
    const isConfirmed = this.#readings.known.confirms(own, READING_DELAY_MS_MAX);
    if (!isConfirmed && this.#elapsedMs(this.#majorityKnownMs) < AGREEMENT_WAIT_MS) return;
    const offset = isConfirmed ? own : this.#guessOffset(own);
    // Either the earlier clock was set back, or ours was ahead when we wrote. The node with the
    // earlier clock can tell from its own writes, so it decides, and its frame brings the time.
    if (this.#isPast(offset) && !this.#isPast(own)) return;
    this.#begin(offset);
  }

  /** Returns the cluster time in Unix milliseconds. */
  wallMs(): number {
    const wallMs = this.#clock.wallMs();
    const nowMs = this.#clock.monotonicMs();
    const own = wallMs - nowMs;
    if (!this.isSynchronized) return Math.round(nowMs + this.#guessOffset(own));
    if (this.#offset === undefined) this.#begin(own);
    if (Math.abs(own - this.#reviewedOwn) >= ROUNDING_MS) this.#review(own, nowMs);
    const offset = this.#slew(this.#offset as number, nowMs);
    const timeMs = Math.abs(offset - own) < ROUNDING_MS ? wallMs : Math.floor(nowMs + offset);
    if (timeMs > this.#reachedMs) this.#reachedMs = timeMs;
    return this.#reachedMs;
  }

  /** Returns how far cluster time is ahead of the time that clients see. It is usually 0. */
  leadMs(): number {
    this.wallMs();
    if (!this.#isLeadHidden) return 0;
    return Math.max(
      0,
      Math.round(this.#measureDistance(this.#offset as number, this.#reviewedOwn)),
    );
  }

  /**
   * Returns the time that clients see, in Unix microseconds. Like Clock.wallUs(), it is greater at
   * each call, unless the clocks were set far back.
   */
  wallUs(): number {
    const leadMs = this.leadMs();
    const fromUs = (this.wallMs() - leadMs) * 1_000;
    const ownUs = this.#clock.wallUs();
    const offset = Math.abs(ownUs - fromUs) < ROUNDING_MS * 1_000 ? undefined : this.#offset;
    const exactUs =
      offset === undefined ? ownUs : (this.#clock.monotonicMs() + offset - leadMs) * 1_000;
    const nowUs = Math.min(Math.max(Math.floor(exactUs), fromUs), fromUs + 999);
    if (!this.isSynchronized) return nowUs;
    const isSetBack = this.#shownUs - nowUs > DISTANCE_MS_MAX * 1_000;
    this.#shownUs = isSetBack ? nowUs : Math.max(nowUs, this.#shownUs + 1);
    return this.#shownUs;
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
    const { min } = this.#readings.known.findEarliest(this.#ownOffset);
    return Math.max(0, Math.min(this.wallMs(), Math.floor(this.#clock.monotonicMs() + min)));
  }

  /**
   * Returns the milliseconds by which the clock of `machine` (by default our own) is ahead of the
   * median; negative if it is behind. Returns undefined if the clock has not been read, or is being
   * read again.
   */
  aheadMs(machine?: string): number | undefined {
    const own = this.#ownOffset;
    const clock = machine === undefined ? { min: own, max: own } : this.#readings.offsetOf(machine);
    if (clock === undefined || this.isInDoubt) return undefined;
    const median = clamp(own, this.#readings.live.findMedian(own));
    return Math.round(clamp(median, clock) - median);
  }

  /**
   * Returns the milliseconds by which cluster time is ahead of the clocks of a majority; negative
   * if it is behind. Returns undefined unless the distance is large and has lasted.
   */
  lastingDistanceMs(): number | undefined {
    if (this.#offset === undefined) return undefined;
    if (this.#elapsedMs(this.#apartSinceMs) < DISTANCE_REPORT_DELAY_MS) return undefined;
    return Math.round(this.#measureDistance(this.#offset, this.#ownOffset));
  }

  get #ownOffset(): number {
    return this.#offsetOf(this.#clock.wallMs());
  }

  #offsetOf(timeMs: number): number {
    return timeMs - this.#clock.monotonicMs();
  }

  #elapsedMs(sinceMs: number | undefined): number {
    return sinceMs === undefined ? 0 : this.#clock.monotonicMs() - sinceMs;
  }

  #isPast(offset: number): boolean {
    return offset < this.#offsetOf(this.#pastMs);
  }

  /** After a sleep, our own clock backs the time of the others before their clocks are read. */
  #isBackedByClocks(offset: number): boolean {
    const own = this.#ownOffset;
    const { max } = this.#readings.known.findLatest(own);
    return offset <= max + LEAD_MS_MAX || Math.abs(offset - own) <= LEAD_MS_MAX;
  }

  /**
   * Of two clocks it takes the earlier, because a key that lives too long does less harm. But it
   * ignores our own clock if that was set back.
   */
  #guessOffset(own: number): number {
    const { known } = this.#readings;
    if (!known.hasMajority) return own;
    const { min } = known.findEarliest(this.#isPast(own) ? Number.POSITIVE_INFINITY : own);
    return own > min - ROUNDING_MS && own <= min + READING_DELAY_MS_MAX ? own : min;
  }

  #begin(offset: number): void {
    this.#offset = offset;
    this.#steeredMs = this.#clock.monotonicMs();
    this.#reviewNow();
  }

  /** Moves the offset towards its target, and returns it. */
  #slew(offset: number, nowMs: number): number {
    const elapsedMs = nowMs - this.#steeredMs;
    const target = clamp(offset, this.#target);
    this.#steeredMs = nowMs;
    this.#offset =
      target > offset
        ? Math.min(target, offset + GAIN_RATE * elapsedMs)
        : Math.max(target, offset - LOSS_RATE * elapsedMs);
    return this.#offset;
  }

  #reviewNow(): void {
    const wallMs = this.#clock.wallMs();
    const nowMs = this.#clock.monotonicMs();
    this.#review(wallMs - nowMs, nowMs);
  }

  /** Draws the conclusions from a change of any clock. */
  #review(own: number, nowMs: number): void {
    if (this.#offset === undefined) return;
    const { isAlone, live } = this.#readings;
    const slewed = this.#slew(this.#offset, nowMs);
    if (own > this.#reviewedOwn + JUMP_MS_MIN) this.#inquiryMs = nowMs;
    else if (isFarAhead(live, { offset: slewed, own })) this.#inquiryMs ??= nowMs;
    const offset = this.#concludeInquiry(isAlone ? Math.max(slewed, own) : slewed, own);
    this.#offset = offset;
    this.#reviewedOwn = own;
    this.#target = chooseTarget(live, { offset, own });
    const aheadMs = this.#measureDistance(offset, own);
    const isApart = Math.abs(aheadMs) > DISTANCE_MS_MAX && this.#inquiryMs === undefined;
    this.#apartSinceMs = isApart ? (this.#apartSinceMs ?? nowMs) : undefined;
    const hasLasted = isAlone || this.#elapsedMs(this.#apartSinceMs) >= STEP_BACK_DELAY_MS;
    if (aheadMs > LEAD_MS_MAX && hasLasted) this.#isLeadHidden = true;
    else if (aheadMs < ROUNDING_MS) this.#isLeadHidden = false;
  }

  /**
   * Ends the inquiry if its answers suffice, and returns the offset, which steps if they demand it.
   * Earlier readings do not count, so that a clock which has just been corrected forms no majority
   * with the next clock that goes wrong.
   */
  #concludeInquiry(offset: number, own: number): number {
    const sinceMs = this.#inquiryMs;
    if (sinceMs === undefined) return offset;
    const answers = this.#readings.readSince(sinceMs);
    if (isFarAhead(answers, { offset, own })) {
      this.#inquiryMs = undefined;
      return clamp(own, answers.findEarliest(own));
    }
    const isRefuted = answers.findLatest(own).min <= offset + CLOCK_TOLERANCE_MS;
    const isComplete = answers.hasMajority && this.#readings.hasReadAllSince(sinceMs);
    const isOverdue = this.#elapsedMs(sinceMs) >= INQUIRY_MS_MAX;
    const isPointless = isOverdue && !isFarAhead(this.#readings.live, { offset, own });
    if (isRefuted || isComplete || isPointless) this.#inquiryMs = undefined;
    return offset;
  }

  #measureDistance(offset: number, own: number): number {
    const { live } = this.#readings;
    const medians = { min: live.findEarliest(own).min, max: live.findLatest(own).max };
    return offset - clamp(offset, medians);
  }
}

/** Whether a clock deviates from the median by enough to warn an operator. */
export function isClockOff(aheadMs: number | undefined): boolean {
  return aheadMs !== undefined && Math.abs(aheadMs) > CLOCK_TOLERANCE_MS;
}

/** Returns how long cluster time takes to return to the clocks if it is this far ahead of them. */
export function estimateReturnMs(aheadMs: number): number {
  return aheadMs > 0 ? aheadMs / LOSS_RATE : -aheadMs / GAIN_RATE;
}

/** The offsets of cluster time and of our own clock. */
interface Offsets {
  readonly offset: number;
  readonly own: number;
}

/** Whether a majority of all clocks is far ahead of cluster time. */
function isFarAhead(votes: ClockVotes, { offset, own }: Offsets): boolean {
  return votes.findEarliest(own).min > offset + CLOCK_TOLERANCE_MS;
}

/** Returns the nearer median, or exactly our own clock if that may be this median. */
function chooseTarget(votes: ClockVotes, { offset, own }: Offsets): Interval {
  if (!votes.hasMajority) return ANY_OFFSET;
  const earliest = votes.findEarliest(own);
  const latest = votes.findLatest(own);
  const downMs = offset - clamp(offset, earliest);
  const upMs = clamp(offset, latest) - offset;
  const median = downMs < upMs + EARLIER_MEDIAN_BIAS_MS ? earliest : latest;
  return Math.abs(own - clamp(own, median)) < ROUNDING_MS ? { min: own, max: own } : median;
}
