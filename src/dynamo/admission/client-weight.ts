// Decides how far background work gives way to clients (background-budget.ts). The clients' weight
// doubles after each window in which they were delayed, and decays to zero otherwise.
//
// Their delay is estimated from how late a timer fires, because a request would have waited just as
// long. That covers long steps, garbage collections, other threads and processes, and the time in
// which a CPU quota stops the process. The delay counts in proportion to the rate of requests, so a
// health check does not slow a node down. The timer runs only during background work.

import type { Clock } from '../../base/host/host.ts';

/** What the clients of the cluster currently ask for. */
export interface Demand {
  /** The highest rate of any live member, because each of its requests may reach this node. */
  readonly requestsPerSecond: number;
  /** Whether this node has just rejected a request for its load, which a slow disk can cause. */
  readonly isRejecting: boolean;
  /** Whether clients wait for background work, so that pausing it would harm them. */
  readonly needsBackgroundWork: boolean;
}

export const NO_DEMAND: Demand = {
  requestsPerSecond: 0,
  isRejecting: false,
  needsBackgroundWork: false,
};

export const CLIENT_WEIGHT_MAX = 16;
/** The weight after the first delay. */
const WEIGHT_AT_FIRST = 2;
/**
 * The factor by which the weight falls in each window without delays. It takes the weight from its
 * maximum to zero in 1.6 seconds.
 */
const DECAY = 0.8;
const WEIGHT_MIN = 0.5;

/** The length of a measurement window: the period of a CPU quota, and enough for ten probes. */
const WINDOW_MS = 100;
const PROBE_MS = 10;
/** Timers count whole milliseconds, and may wait for a slice of background work. */
const LATE_MS_TOLERATED = 2;
/** Above this utilization, every millisecond of background work is taken from the clients. */
const SATURATED_SHARE = 0.9;
/**
 * The mean number of requests that may be waiting for the event loop, which is their rate times
 * their delay (Little's law). At 100 requests a second, that allows 5 ms.
 */
const WAITING_TOLERATED = 0.5;

interface Window {
  readonly fromMs: number;
  readonly busyMs: number;
  /** The sum of each probe's lateness times the time that the probe covers. */
  lateness: number;
}

export class ClientWeight {
  current = 0;
  demand = () => NO_DEMAND;
  readonly #clock: Clock;
  readonly #onWindowEnd: () => boolean;
  #isWatching = false;
  #isWanted = false;

  /** `onWindowEnd` learns of each new weight, and returns whether it needs another. */
  constructor(clock: Clock, onWindowEnd: () => boolean) {
    this.#clock = clock;
    this.#onWindowEnd = onWindowEnd;
  }

  /** Keeps the weight up to date for at least one more window. */
  watch(): void {
    if (this.#isWatching) this.#isWanted = true;
    else this.#beginWindow();
  }

  #beginWindow(): void {
    this.#isWatching = true;
    this.#isWanted = false;
    const { isRejecting, needsBackgroundWork, requestsPerSecond } = this.demand();
    if (needsBackgroundWork || (requestsPerSecond === 0 && !isRejecting)) {
      this.current = 0;
      this.#clock.after(WINDOW_MS, () => this.#endWindow());
      return;
    }
    const fromMs = this.#clock.monotonicMs();
    this.#probe({ fromMs, busyMs: this.#clock.busyMs(), lateness: 0 }, fromMs);
  }

  #probe(window: Window, setMs: number): void {
    this.#clock.after(PROBE_MS, () => {
      const nowMs = this.#clock.monotonicMs();
      window.lateness += (nowMs - setMs - PROBE_MS) * (nowMs - setMs);
      if (nowMs - window.fromMs < WINDOW_MS) return this.#probe(window, nowMs);
      this.current = nextWeight(this.current, this.#wereDelayed(window, nowMs));
      this.#endWindow();
    });
  }

  #wereDelayed({ busyMs, fromMs, lateness }: Window, nowMs: number): boolean {
    const { isRejecting, requestsPerSecond } = this.demand();
    if (isRejecting) return true;
    const lateMs = lateness / (nowMs - fromMs);
    const isSaturated = this.#clock.busyMs() - busyMs > SATURATED_SHARE * (nowMs - fromMs);
    if (lateMs <= LATE_MS_TOLERATED && !isSaturated) return false;
    const delayMs = Math.max(lateMs, LATE_MS_TOLERATED);
    return (requestsPerSecond * delayMs) / 1_000 > WAITING_TOLERATED;
  }

  #endWindow(): void {
    this.#isWatching = false;
    if (this.#onWindowEnd() || this.#isWanted || this.current > 0) this.#beginWindow();
  }
}

function nextWeight(weight: number, wereDelayed: boolean): number {
  if (wereDelayed) return Math.min(CLIENT_WEIGHT_MAX, Math.max(WEIGHT_AT_FIRST, 2 * weight));
  return DECAY * weight < WEIGHT_MIN ? 0 : DECAY * weight;
}
