// The failure detector. It derives the state of every other member from the heartbeats that this
// node receives and from the outcome of its own requests:
//
//                     phi >= 4        phi >= 8, or the connection broke
//   unheard ───> alive <──> suspect ─────────────────────────────────────> down
//                  ^  a newer heartbeat; after a broken connection an answer │
//                  └─────────────────────────────────────────────────────────┘
//   left: the member announced that it was stopping; it is alive again after a restart
//
// phi is the suspicion level of `ArrivalWindow`, plus one for each round with a failed request
// since the last response. A member is therefore also down if other nodes relay its heartbeats but
// it does not respond to this node. A broken connection counts immediately. Independently of its
// state, a member is `slow` if its response time is high, and `silent` from the time at which a
// request has waited in vain for any response until the next response. It is `stalled` while its
// link loses large frames, which node/transport/link-probes.ts finds out.
//
// The time for which this node's own tick is overdue does not count against the other members,
// because their messages may be waiting unread. Each node decides for itself, and its verdicts are
// never gossiped.

import { type GossipPreset, reachesAll } from './gossip-preset.ts';
import { OwnPauses } from './own-pauses.ts';
import { RecentMaximum } from './recent-maximum.ts';

/**
 * Requests are sent to members that are `alive` or `suspect`. A member is `unheard` until its first
 * message since this node started.
 */
export const MEMBER_STATES = ['unheard', 'alive', 'suspect', 'down', 'left'] as const;

export type MemberState = (typeof MEMBER_STATES)[number];

/** Why a member that was running is not alive. Only a silent member may merely be paused. */
export type Absence = 'stopped' | 'disconnected' | 'silent';

const SUSPECT_PHI = 4;
/**
 * Threshold for `down`: one false alarm in 10^8 heartbeats if the network stays equally regular, or
 * 8 failed rounds.
 */
const DOWN_PHI = 8;

/** The longest interval between two ticks of a node that has peers. */
export const TICK_MS_MAX = 500;

/**
 * A tick that is overdue by this much means that the process was paused, or that its event loop was
 * busy. Shorter delays are within what the presets tolerate.
 */
const OWN_PAUSE_MS = 200;

/** After this many rounds without another failure, earlier failures are forgotten. */
const FORGET_FAILURES_AFTER_ROUNDS = 8;

/** Weight of a new sample in the smoothed response time. */
const RESPONSE_WEIGHT = 1 / 8;

/** Gossip spreads a heartbeat to all members within this time. */
const SPREAD_MS = 4_000;

/** A member that has responded late gets more time for at least this long. */
const DELAYS_KEPT_MS = 30_000;

/** A request that waits for a member. */
export interface Wait {
  readonly sentMs: number;
  /** The pauses of this node that the caller has noticed. */
  readonly stalls: OwnPauses;
  /** Whether the member gets the longest time, however promptly it usually responds. */
  readonly isPatient: boolean;
}

interface MemberRecord {
  state: MemberState;
  /** Whether the member is in this node's data center, while other members are not. */
  isNear: boolean;
  /** Monotonic time at which the member last went down. */
  downSinceMs: number;
  arrivals: ArrivalWindow;
  /** Monotonic time of the last heartbeat; undefined if the next interval must not be measured. */
  arrivedMs: number | undefined;
  /** Monotonic time of the last heartbeat or response; undefined if there was none. */
  receivedMs: number | undefined;
  /** Monotonic time of the last response. */
  respondedMs: number;
  /** Monotonic time since which a request has waited for any response; undefined if none has. */
  awaitedMs: number | undefined;
  /** The recent maximum of the times that this node waited for the member's responses. */
  readonly delays: RecentMaximum;
  isSilent: boolean;
  isStalled: boolean;
  hasLeft: boolean;
  isBroken: boolean;
  /** Number of rounds with a failed request since the last response. */
  failures: number;
  failedMs: number;
  /** Smoothed response time; undefined before the first response. */
  answerMs: number | undefined;
  isSlow: boolean;
}

export class FailureDetector {
  /** Number of times that any member went down. */
  downs = 0;
  #preset: GossipPreset;
  readonly #records: MemberRecord[] = [];
  /** When the next tick is due, postponed by the pauses that were detected since the last tick. */
  #tickDueMs: number;
  readonly #pauses = new OwnPauses();
  /** Whether a pause has been detected since the last tick. Until the next tick, it may go on. */
  #isPaused = false;
  /** When this node started gossiping. */
  #firstTickMs: number | undefined;

  constructor(count: number, preset: GossipPreset, nowMs: number) {
    this.#preset = preset;
    this.#tickDueMs = nowMs + TICK_MS_MAX;
    this.#pauses.add(nowMs);
    this.extend(count);
  }

  setPreset(preset: GossipPreset): void {
    this.#preset = preset;
  }

  setNear(member: number, isNear: boolean): void {
    const record = this.#recordOf(member);
    const preset = this.#presetFor(record);
    record.isNear = isNear;
    if (this.#presetFor(record) === preset) return;
    record.arrivals = new ArrivalWindow(this.#presetFor(record).intervalMs);
  }

  /** Returns the preset by which the member is judged. */
  presetOf(member: number): GossipPreset {
    return this.#presetFor(this.#recordOf(member));
  }

  /** Adds members at the end of the list, until there are `count`. */
  extend(count: number): void {
    while (this.#records.length < count) {
      this.#records.push({
        state: 'unheard',
        isNear: false,
        downSinceMs: 0,
        arrivals: new ArrivalWindow(this.#preset.intervalMs),
        arrivedMs: undefined,
        receivedMs: undefined,
        respondedMs: Number.NEGATIVE_INFINITY,
        awaitedMs: undefined,
        delays: new RecentMaximum(DELAYS_KEPT_MS),
        isSilent: false,
        isStalled: false,
        hasLeft: false,
        isBroken: false,
        failures: 0,
        failedMs: Number.NEGATIVE_INFINITY,
        answerMs: undefined,
        isSlow: false,
      });
    }
  }

  state(member: number): MemberState {
    return this.#recordOf(member).state;
  }

  isAlive(member: number): boolean {
    const { state } = this.#recordOf(member);
    return state === 'alive' || state === 'suspect';
  }

  /**
   * Returns whether this node started so recently that the member's silence means nothing yet,
   * because its first response may be in flight.
   */
  isUnknown(member: number, nowMs: number): boolean {
    const { state, isBroken } = this.#recordOf(member);
    if (state !== 'unheard' || isBroken) return false;
    const { answerMs, pauseMs } = this.presetOf(member);
    return nowMs - (this.#firstTickMs ?? nowMs) < pauseMs + answerMs;
  }

  /** Returns whether new heartbeats of a member keep arriving, although it does not respond. */
  isHeardWhileDown(member: number, nowMs: number): boolean {
    const { state, arrivedMs, downSinceMs } = this.#recordOf(member);
    if (state !== 'down' || arrivedMs === undefined) return false;
    return arrivedMs - downSinceMs > SPREAD_MS && nowMs - arrivedMs < SPREAD_MS;
  }

  findAbsence(member: number): Absence | undefined {
    const { isBroken, state } = this.#recordOf(member);
    if (state === 'left') return 'stopped';
    if (state !== 'down') return undefined;
    return isBroken ? 'disconnected' : 'silent';
  }

  isSilent(member: number): boolean {
    return this.#recordOf(member).isSilent;
  }

  /**
   * Whether the link to the member is marked as stalled. Only setStalled() changes the mark;
   * responses, outages and restarts of the member do not.
   */
  isStalled(member: number): boolean {
    return this.#recordOf(member).isStalled;
  }

  setStalled(member: number, isStalled: boolean): void {
    this.#recordOf(member).isStalled = isStalled;
  }

  /**
   * Records that a request has waited for the member since `sentMs`. Returns for how much of that
   * time the member has responded to nothing.
   */
  recordWait(member: number, { sentMs, stalls, isPatient }: Wait, nowMs: number): number {
    const record = this.#recordOf(member);
    const fromMs = Math.max(sentMs, record.respondedMs);
    const { silenceMs, silenceMsMin } = this.#presetFor(record);
    const usualMs = Math.min(silenceMs, silenceMsMin + record.delays.get(nowMs));
    record.awaitedMs ??= fromMs;
    record.isSilent ||= nowMs - stalls.countedFromMs(fromMs) >= (isPatient ? silenceMs : usualMs);
    return nowMs - fromMs;
  }

  /** Returns whether a live member responds late or misses deadlines. */
  isSlow(member: number): boolean {
    return this.#recordOf(member).isSlow && this.isAlive(member);
  }

  /**
   * Returns the milliseconds since the member's last heartbeat or response; undefined if there was
   * none.
   */
  silentMs(member: number, nowMs: number): number | undefined {
    const { receivedMs } = this.#recordOf(member);
    return receivedMs === undefined ? undefined : Math.max(0, nowMs - receivedMs);
  }

  /**
   * Returns the member's smoothed response time in milliseconds; undefined if it has never
   * responded.
   */
  answerMs(member: number): number | undefined {
    return this.#recordOf(member).answerMs;
  }

  /** Returns the member's suspicion level; 0 if it was never heard from or has left. */
  phi(member: number, nowMs: number): number {
    const record = this.#recordOf(member);
    if (record.receivedMs === undefined || record.hasLeft) return 0;
    const { intervalMs, pauseMs, deviationMsMin } = this.#presetFor(record);
    const silentMs = nowMs - record.receivedMs;
    // If each round reaches every member, longer intervals only mean that an idle cluster gossips
    // less often. That must not delay failure detection.
    const isSmall = reachesAll(this.#preset, this.#records.length);
    const rareMs = isSmall ? Math.max(0, record.arrivals.meanMs - intervalMs) : 0;
    const phi = record.arrivals.phi(silentMs, pauseMs - rareMs, deviationMsMin);
    return phi + this.#failuresOf(record, nowMs);
  }

  /**
   * Records a new heartbeat, received directly or through other members. The very first one does
   * not prove that the member is alive, because it may be old.
   */
  recordHeartbeat(member: number, isFirst: boolean, nowMs: number): void {
    this.#detectOwnPause(nowMs);
    const record = this.#recordOf(member);
    record.hasLeft = false;
    if (isFirst) return;
    const { arrivedMs, state } = record;
    const isRegular = state === 'alive' || state === 'suspect';
    if (isRegular && arrivedMs !== undefined) record.arrivals.add(nowMs - arrivedMs);
    record.arrivedMs = nowMs;
    record.receivedMs = nowMs;
    this.#updateState(member, nowMs);
  }

  /** Records a sign of life from a live member that is neither a heartbeat nor a response. */
  recordActivity(member: number, nowMs: number): void {
    this.#detectOwnPause(nowMs);
    this.#recordOf(member).receivedMs = nowMs;
  }

  /** Records a response, which proves that both directions work. `tookMs` is the response time. */
  recordResponse(member: number, nowMs: number, tookMs?: number): void {
    this.#detectOwnPause(nowMs);
    const record = this.#recordOf(member);
    record.receivedMs = nowMs;
    this.#recordDelay(record, nowMs, tookMs);
    record.respondedMs = nowMs;
    record.isSilent = false;
    record.failures = 0;
    record.isBroken = false;
    if (tookMs !== undefined) this.#measure(record, tookMs);
    if (record.state !== 'alive') this.#updateState(member, nowMs);
  }

  /** Records how long this node waited for a response. Waits during an outage are ignored. */
  #recordDelay(record: MemberRecord, nowMs: number, tookMs = 0): void {
    const waitedMs = Math.max(tookMs, nowMs - (record.awaitedMs ?? nowMs));
    const delayMs = Math.min(waitedMs, nowMs - record.respondedMs);
    record.awaitedMs = undefined;
    if (record.state === 'alive' && delayMs < this.#presetFor(record).silenceMs) {
      record.delays.add(delayMs, nowMs);
    }
  }

  /** Records that a request sent at `sentMs` timed out. */
  recordTimeout(member: number, sentMs: number, nowMs: number): void {
    this.#detectOwnPause(nowMs);
    const record = this.#recordOf(member);
    if (this.#pauses.countedFromMs(sentMs) > sentMs || record.receivedMs === undefined) return;
    // One cause can fail hundreds of requests, so failures count at most once in a round.
    if (nowMs - record.failedMs < this.#presetFor(record).intervalMs / 2) return;
    this.#measure(record, nowMs - sentMs);
    record.failures = this.#failuresOf(record, nowMs) + 1;
    record.failedMs = nowMs;
    this.#updateState(member, nowMs);
  }

  /** Records that the connection broke or could not be opened. */
  recordDisconnect(member: number, nowMs: number): void {
    this.#detectOwnPause(nowMs);
    this.#recordOf(member).isBroken = true;
    this.#updateState(member, nowMs);
  }

  recordLeave(member: number, nowMs: number): void {
    this.#recordOf(member).hasLeft = true;
    this.#updateState(member, nowMs);
  }

  /** Updates the state of all members. Must be called at least every TICK_MS_MAX. */
  tick(nowMs: number): void {
    this.#firstTickMs ??= nowMs;
    this.#detectOwnPause(nowMs);
    this.#isPaused = false;
    this.#tickDueMs = nowMs + TICK_MS_MAX;
    for (let member = 0; member < this.#records.length; member++) this.#updateState(member, nowMs);
  }

  /** Announces when the next tick is due, so that shorter pauses are detected too. */
  expectTick(dueMs: number): void {
    this.#tickDueMs = dueMs;
  }

  /**
   * Detects a pause of this node, and shifts all recorded times by its length. Only a tick shows
   * that the node keeps up: a busy event loop may handle the messages of one member for seconds,
   * while those of another member stay unread.
   */
  #detectOwnPause(nowMs: number): void {
    const pausedMs = nowMs - this.#tickDueMs;
    if (pausedMs < OWN_PAUSE_MS) return;
    this.#tickDueMs = nowMs;
    if (this.#isPaused) this.#pauses.extend(nowMs);
    else this.#pauses.add(nowMs);
    this.#isPaused = true;
    for (const record of this.#records) {
      const { receivedMs, failedMs } = record;
      if (receivedMs !== undefined) record.receivedMs = Math.min(receivedMs + pausedMs, nowMs);
      record.failedMs = Math.min(failedMs + pausedMs, nowMs);
      record.arrivedMs = undefined;
    }
  }

  #recordOf(member: number): MemberRecord {
    return this.#records[member] as MemberRecord;
  }

  #presetFor({ isNear }: MemberRecord): GossipPreset {
    return (isNear && this.#preset.near) || this.#preset;
  }

  #failuresOf(record: MemberRecord, nowMs: number): number {
    const { failures, failedMs } = record;
    const { intervalMs } = this.#presetFor(record);
    const isExpired = nowMs - failedMs > FORGET_FAILURES_AFTER_ROUNDS * intervalMs;
    return isExpired && failures < DOWN_PHI ? 0 : failures;
  }

  #measure(record: MemberRecord, tookMs: number): void {
    // The sample is capped, so that a member becomes slow after about six late responses, not after
    // a single one.
    const { slowMs } = this.#presetFor(record);
    const boundedMs = Math.min(tookMs, 2 * slowMs);
    const smoothedMs = record.answerMs ?? 0;
    record.answerMs = smoothedMs + (boundedMs - smoothedMs) * RESPONSE_WEIGHT;
    const limitMs = record.isSlow ? slowMs / 2 : slowMs;
    record.isSlow = record.answerMs > limitMs;
  }

  #updateState(member: number, nowMs: number): void {
    const record = this.#recordOf(member);
    const state = this.#stateOf(member, nowMs);
    if (state === 'down' && record.state !== 'down') {
      this.downs += 1;
      record.downSinceMs = nowMs;
    }
    record.state = state;
  }

  #stateOf(member: number, nowMs: number): MemberState {
    const { hasLeft, receivedMs, isBroken } = this.#recordOf(member);
    if (hasLeft) return 'left';
    if (receivedMs === undefined) return 'unheard';
    const phi = this.phi(member, nowMs);
    if (isBroken || phi >= DOWN_PHI) return 'down';
    return phi >= SUSPECT_PHI ? 'suspect' : 'alive';
  }
}

/**
 * Minimum weight of a new interval. Only about the last 30 intervals count, because networks
 * change.
 */
const WEIGHT_MIN = 1 / 32;

/**
 * Suspicion level of a silence, given how regular earlier heartbeats were: phi, after Hayashibara,
 * Défago, Yared and Katayama: "The φ Accrual Failure Detector" (SRDS 2004).
 *
 *     phi = -log10 P(the next heartbeat arrives later than now)
 *
 * At phi 1, declaring the member dead is wrong once in ten times; at phi 8, once in 10^8. The
 * intervals between heartbeats are assumed to be normally distributed. Mean and variance are
 * exponentially weighted averages, which take two numbers for each member instead of a list. The
 * tail probability is the logistic approximation of Bowling, Khasawneh, Kaewkuekool and Cho (2009),
 * computed in logarithms so that it does not underflow.
 */
export class ArrivalWindow {
  #meanMs: number;
  #variance: number;
  #weight = 1 / 2;

  /** Starts with an assumed interval of one to three times `intervalMs`. */
  constructor(intervalMs: number) {
    this.#meanMs = 2 * intervalMs;
    this.#variance = intervalMs * intervalMs;
  }

  get meanMs(): number {
    return this.#meanMs;
  }

  get deviationMs(): number {
    return Math.sqrt(this.#variance);
  }

  add(pauseMs: number): void {
    const beyondMs = pauseMs - this.#meanMs;
    // The weights 1/3, 1/4 … give a plain average at first, so the initial guess soon fades.
    this.#weight = Math.max(WEIGHT_MIN, 1 / (1 / this.#weight + 1));
    this.#meanMs += beyondMs * this.#weight;
    this.#variance = (1 - this.#weight) * (this.#variance + this.#weight * beyondMs * beyondMs);
  }

  /**
   * Returns phi for a silence. It is 0 while the silence is shorter than the mean interval plus
   * `toleratedMs`.
   */
  phi(silentMs: number, toleratedMs: number, deviationMsMin: number): number {
    const beyondMs = silentMs - this.#meanMs - toleratedMs;
    if (beyondMs <= 0) return 0;
    const y = beyondMs / Math.max(this.deviationMs, deviationMsMin);
    const exponent = y * (1.5976 + 0.070566 * y * y);
    return exponent * Math.LOG10E + Math.log10(1 + Math.exp(-exponent));
  }
}
