// The real clock: performance.now, Date.now, setTimeout and setImmediate. Timers do not keep the
// process alive; only open servers do.
//
// setTimeout uses a time that is truncated to whole milliseconds, so it may fire almost 1 ms early,
// and it accepts at most 2^31 - 1 ms. `after` promises "at least", so a timer that wakes up too
// early sleeps again.
//
// `about` rounds to a time at which other such work is due too, and all of it shares one timer.
// These are round times of the wall clock, at which idle nodes also gossip.

import { openSync, readSync } from 'node:fs';
// The global of this name is a getter, which would run for each reading of the clock.
import { performance } from 'node:perf_hooks';
import { WorkList } from '../tick-end-queue.ts';
import { withDistinctTimes } from './distinct-times.ts';
import type { Clock, Timer } from './host.ts';

const SLEEP_MS_MAX = 2 ** 31 - 1;

/** A timer of at least this length sleeps 1 ms longer, so that it need not wake up twice. */
const LONG_TIMER_MS = 20;

/** `about` rounds to a multiple of this, and longer times to a multiple of 2, 4, 8 … times this. */
const ROUNDING_STEP_MS = 250;

export function nodeClock(): Clock {
  const timers = new Map<number, Set<() => void>>();
  return {
    monotonicMs: () => performance.now(),
    wallMs: () => Date.now(),
    wallUs: withDistinctTimes(microsecondWallClock()),
    busyMs: () => performance.eventLoopUtilization().active,
    cpuMs() {
      const { user, system } = process.threadCpuUsage();
      return (user + system) / 1_000;
    },
    runnableMs: readRunnableMs,
    after: (ms, run) => new NodeTimer(ms, run),
    about: (ms, run) =>
      ms < ROUNDING_STEP_MS ? new NodeTimer(ms, run) : joinTimer(timers, ms, run),
    atTickEnd,
    afterPoll,
    afterNextPoll(run) {
      scheduleTickEnd();
      nextPollCallbacks.add(run);
    },
    // Node.js runs all promise jobs before a callback that one of them has passed to nextTick().
    afterPromiseJobs: (run) => queueMicrotask(() => process.nextTick(run)),
  };
}

/**
 * Linux tells the nanoseconds that a thread has run, and that it has waited to run. The wait covers
 * the quotas of all cgroups above the thread, of either version and even outside its container, and
 * the processes with which it competes.
 */
const SCHEDULER_STATISTICS = '/proc/thread-self/schedstat';
const statisticsBuffer = Buffer.alloc(64);
/** Descriptor of SCHEDULER_STATISTICS, kept open; null if the file cannot be read. */
let statisticsFile: number | null | undefined;

function readRunnableMs(): number {
  if (statisticsFile === null) return 0;
  try {
    statisticsFile ??= openSync(SCHEDULER_STATISTICS, 'r');
    const length = readSync(statisticsFile, statisticsBuffer, { position: 0 });
    const [runNs, waitNs] = statisticsBuffer.toString('latin1', 0, length).split(' ');
    return (Number(runNs) + Number(waitNs)) / 1e6 || 0;
  } catch {
    statisticsFile = null;
    return 0;
  }
}

/**
 * Node.js has microseconds only in its monotonic clock. The offset from that clock to the wall
 * clock is corrected whenever the sum lies outside the millisecond of Date.now(), as after a clock
 * step. The monotonic clock is read before and after, so that a pause of the thread is not taken
 * for a step.
 */
function microsecondWallClock(): () => number {
  const monotonicUs = () => Math.floor(performance.now() * 1_000);
  let offsetUs = Math.round(performance.timeOrigin * 1_000);
  return () => {
    const beforeUs = monotonicUs();
    const wallUs = Date.now() * 1_000;
    const afterUs = monotonicUs();
    offsetUs = Math.min(Math.max(offsetUs, wallUs - afterUs), wallUs + 999 - beforeUs);
    return Math.min(offsetUs + afterUs, wallUs + 999);
  };
}

/** The callbacks for the next end of a tick. */
const tickEndCallbacks = new WorkList<() => void>();
/** The callbacks that the running tick-end callbacks have scheduled. */
const nestedCallbacks = new WorkList<() => void>();
/** The callbacks that precede those of the next end of a tick, and of the end after that. */
const pollCallbacks = new WorkList<() => void>();
const nextPollCallbacks = new WorkList<() => void>();
let isTickEndScheduled = false;
let isEndingTick = false;

function scheduleTickEnd(): void {
  // setImmediate runs right after the sockets have been read, so it adds no delay.
  if (!isTickEndScheduled) setImmediate(endTick);
  isTickEndScheduled = true;
}

function atTickEnd(run: () => void): void {
  if (!isEndingTick) scheduleTickEnd();
  (isEndingTick ? nestedCallbacks : tickEndCallbacks).add(run);
}

function afterPoll(run: () => void): void {
  scheduleTickEnd();
  pollCallbacks.add(run);
}

/** The tick-end callbacks that these callbacks schedule still belong to this tick. */
function endPoll(): void {
  try {
    if (!pollCallbacks.isEmpty) pollCallbacks.drain(call);
  } finally {
    isTickEndScheduled = false;
  }
  if (!nextPollCallbacks.isEmpty) nextPollCallbacks.drain(afterPoll);
  if (!pollCallbacks.isEmpty) scheduleTickEnd();
}

/**
 * Runs all tick-end callbacks, and two levels of the callbacks that they schedule. So a command is
 * routed, run and sent to the replicas in one tick, without a socket poll in between. Callbacks
 * nested any deeper wait for the next tick, so that sockets are still read.
 *
 * No promise job runs in between. A callback that continues in a promise job therefore follows all
 * others, which is how the frames and the sync of a tick come to include all of its work.
 */
function endTick(): void {
  endPoll();
  isEndingTick = true;
  try {
    tickEndCallbacks.drain(call);
    nestedCallbacks.drain(call);
  } finally {
    isEndingTick = false;
  }
  nestedCallbacks.drain(call);
}

function call(run: () => void): void {
  run();
}

/**
 * Schedules `run` on a shared timer. `timers` maps each due time to the functions that wait for it.
 */
function joinTimer(timers: Map<number, Set<() => void>>, ms: number, run: () => void): Timer {
  const nowMs = performance.timeOrigin + performance.now();
  const stepMs = ROUNDING_STEP_MS * 2 ** Math.floor(Math.log2(ms / ROUNDING_STEP_MS));
  const dueMs = Math.round((nowMs + ms) / stepMs) * stepMs;
  const waiting = timers.get(dueMs) ?? new Set();
  if (!timers.has(dueMs)) {
    timers.set(dueMs, waiting);
    new NodeTimer(dueMs - nowMs, () => {
      timers.delete(dueMs);
      for (const each of waiting) each();
    });
  }
  // Wrap `run` in a new function, because another timer may be waiting with the same function.
  const callback = () => run();
  waiting.add(callback);
  return { cancel: () => void waiting.delete(callback) };
}

class NodeTimer implements Timer {
  readonly #dueMs: number;
  readonly #run: () => void;
  #sleep: NodeJS.Timeout;

  constructor(ms: number, run: () => void) {
    this.#dueMs = performance.now() + ms;
    this.#run = run;
    this.#sleep = this.#sleepFor(ms);
  }

  cancel(): void {
    clearTimeout(this.#sleep);
  }

  #sleepFor(ms: number): NodeJS.Timeout {
    const wholeMs = Math.max(0, Math.ceil(ms)) + (ms < LONG_TIMER_MS ? 0 : 1);
    return setTimeout(this.#wake, Math.min(wholeMs, SLEEP_MS_MAX)).unref();
  }

  readonly #wake = (): void => {
    const leftMs = this.#dueMs - performance.now();
    if (leftMs <= 0) this.#run();
    else this.#sleep = this.#sleepFor(leftMs);
  };
}
