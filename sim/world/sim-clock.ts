// The clocks of a simulated machine. The hardware clock may run fast or slow (drift), and the wall
// time may be off (skew) or jump; tests can change these at run time. Monotonic time has the same
// drift, never jumps, and continues across crashes. As on Linux, a slew by NTP changes the speed of
// both clocks, and only the wall time counts the time for which the machine was suspended.

import { withDistinctTimes } from '../../src/base/host/distinct-times.ts';
import type { Clock, Timer } from '../../src/base/host/host.ts';
import type { SimEvents } from './sim-events.ts';
import type { SimProcess } from './sim-process.ts';
import type { SimProcessor } from './sim-processor.ts';

/** The wall time at which every world begins: 2026-01-01. */
export const WALL_MS_AT_START = 1_767_225_600_000;

/** Monotonic clocks start at a value that is neither round nor 0. */
const MONOTONIC_MS_AT_START = 12_345.678;

/** The greatest rate at which chrony slews a clock by default. */
const NTP_SLEW_RATE = 1 / 12;

/** The hardware clock and CPU utilization of a machine. This state survives crashes. */
export class SimQuartz {
  readonly #events: SimEvents;
  #rate = 1;
  #slewRate = 0;
  #slewEnd: Timer | undefined;
  #isSuspended = false;
  #skewMs = 0;
  /**
   * Local time was `#anchorLocalMs` at world time `#anchorMs`, and has advanced at `#rate` plus
   * `#slewRate` since then, unless the machine is suspended.
   */
  #anchorLocalMs = 0;
  #anchorMs = 0;
  #busyShare = 0;
  /** Accumulated busy time of the CPU as of local time `#busySinceMs`. */
  #busyBeforeMs = 0;
  #busySinceMs = 0;

  constructor(events: SimEvents) {
    this.#events = events;
  }

  /** Milliseconds since the world began, as this clock counts them. */
  localMs(): number {
    if (this.#isSuspended) return this.#anchorLocalMs;
    const rate = this.#rate + this.#slewRate;
    return this.#anchorLocalMs + (this.#events.nowMs - this.#anchorMs) * rate;
  }

  monotonicMs(): number {
    return MONOTONIC_MS_AT_START + this.localMs();
  }

  wallMs(): number {
    return Math.floor(WALL_MS_AT_START + this.localMs() + this.#skewMs);
  }

  wallUs(): number {
    return Math.floor((WALL_MS_AT_START + this.localMs() + this.#skewMs) * 1_000);
  }

  /** Converts a duration on this clock to a duration in world time. */
  worldMs(localMs: number): number {
    return localMs / (this.#rate + this.#slewRate);
  }

  /**
   * Sets the drift in parts per million; negative values make the clock slow. Real clocks drift by
   * at most 200 ppm.
   */
  setDrift(ppm: number): void {
    this.#anchor();
    this.#rate = 1 + ppm / 1e6;
  }

  /**
   * Lets both clocks gain `ms`, or lose it if it is negative, by changing their speed by `rate`.
   * It replaces an unfinished slew, and returns its duration in world time.
   */
  slew(ms: number, rate = NTP_SLEW_RATE): number {
    const durationMs = Math.abs(ms) / rate;
    this.#anchor();
    this.#slewRate = Math.sign(ms) * rate;
    this.#slewEnd?.cancel();
    this.#slewEnd = this.#events.after(durationMs, 'slew ends', () => {
      this.#anchor();
      this.#slewRate = 0;
    });
    return durationMs;
  }

  /** Stops both clocks. See SimMachine.suspend(). */
  suspend(): void {
    this.#anchor();
    this.#isSuspended = true;
  }

  /** Starts both clocks again where they have stopped. */
  resume(): void {
    this.#anchor();
    this.#isSuspended = false;
  }

  /** Starts both clocks again, and moves the wall time forwards by the time of the suspension. */
  wake(): void {
    if (this.#isSuspended) this.jump(this.#events.nowMs - this.#anchorMs);
    this.resume();
  }

  /** How far the wall time is ahead of the true time. */
  get errorMs(): number {
    return this.localMs() + this.#skewMs - this.#events.nowMs;
  }

  /** Sets the wall time to the local time plus `ms`. */
  setSkew(ms: number): void {
    this.#skewMs = ms;
  }

  /** Moves the wall time forwards or backwards by `ms`. */
  jump(ms: number): void {
    this.#skewMs += ms;
  }

  busyMs(): number {
    return this.#busyBeforeMs + (this.localMs() - this.#busySinceMs) * this.#busyShare;
  }

  /**
   * Sets the reported event-loop utilization, from 0 to 1. It must be set explicitly because
   * simulated code takes no time, unless its processor is slow.
   */
  setBusy(share: number): void {
    this.#busyBeforeMs = this.busyMs();
    this.#busySinceMs = this.localMs();
    this.#busyShare = share;
  }

  #anchor(): void {
    this.#anchorLocalMs = this.localMs();
    this.#anchorMs = this.#events.nowMs;
  }
}

export class SimClock implements Clock {
  readonly wallUs = withDistinctTimes(() => this.#quartz.wallUs());
  readonly #quartz: SimQuartz;
  readonly #process: SimProcess;
  readonly #processor: SimProcessor;

  constructor(quartz: SimQuartz, life: SimProcess, processor: SimProcessor) {
    this.#processor = processor;
    this.#quartz = quartz;
    this.#process = life;
  }

  monotonicMs(): number {
    this.#processor.takeStep();
    return this.#quartz.monotonicMs();
  }

  wallMs(): number {
    return this.#quartz.wallMs();
  }

  busyMs(): number {
    return this.cpuMs() + this.#processor.stalledMs;
  }

  cpuMs(): number {
    return this.#quartz.busyMs() + this.#processor.usedMs;
  }

  after(ms: number, run: () => void): Timer {
    return new SimTimer(ms, run, this.#quartz, this.#process);
  }

  about(ms: number, run: () => void): Timer {
    return this.after(ms, run);
  }

  atTickEnd(run: () => void): void {
    this.#process.atTickEnd(run);
  }

  afterPoll(run: () => void): void {
    this.#process.atTickEnd(run);
  }

  afterNextPoll(run: () => void): void {
    this.#process.atNextTickEnd(run);
  }

  afterPromiseJobs(run: () => void): void {
    this.#process.next('promise jobs end', run);
  }
}

class SimTimer implements Timer {
  readonly #quartz: SimQuartz;
  readonly #process: SimProcess;
  readonly #dueMs: number;
  #run: (() => void) | undefined;
  #sleep: Timer;

  constructor(ms: number, run: () => void, quartz: SimQuartz, life: SimProcess) {
    this.#quartz = quartz;
    this.#process = life;
    this.#dueMs = quartz.monotonicMs() + ms;
    this.#run = run;
    this.#sleep = this.#sleepFor(ms);
  }

  cancel(): void {
    this.#run = undefined;
    this.#sleep.cancel();
  }

  #sleepFor(ms: number): Timer {
    const worldMs = this.#quartz.worldMs(Math.max(0, ms));
    return this.#process.after(worldMs, 'timer', () => this.#wake());
  }

  /**
   * Runs the callback if the timer is due. Sleeps again if the clock has been slowed down since the
   * timer was set.
   */
  #wake(): void {
    const leftMs = this.#dueMs - this.#quartz.monotonicMs();
    if (leftMs > 0) this.#sleep = this.#sleepFor(leftMs);
    else this.#run?.();
  }
}
