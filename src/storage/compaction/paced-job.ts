// Runs a background job (a flush, a compaction, or the verification of a file) at a pace that
// depends on the latency of requests. Latency is estimated by how late timers fire on the main
// thread: a request would have waited as long. Where processors are plenty, a job soon runs at full
// speed. Where they are scarce it takes a tenth of one, or what it needs to keep up with writes.

import type { Clock, Jobs, Timer } from '../../host/host.ts';

export interface PacedJob {
  /** Resolves with the result of the job; rejects as Job.done does. */
  readonly done: Promise<unknown>;
  cancel(): void;
}

export interface PacedOrder {
  /** Name of the job. */
  readonly name: string;
  readonly order: unknown;
  /** Called regularly: the bytes a second that the job may not fall below. */
  readonly leastPace?: () => number;
}

const PROBE_MS = 10;

export function startPacedJob(
  { jobs, clock }: { readonly jobs: Jobs; readonly clock: Clock },
  { name, order, leastPace = () => 0 }: PacedOrder,
): PacedJob {
  const job = jobs.start(name, order);
  let pace = PACE_START;
  job.setPace(Math.max(pace, leastPace()));
  const stop = watchLateness(clock, (latenessMs) => {
    pace = nextPace(pace, latenessMs);
    job.setPace(Math.max(pace, leastPace()));
  });
  return { done: job.done.finally(stop), cancel: () => job.cancel() };
}

/** Calls `tell` with the greatest lateness of each window. Returns a function that stops it. */
function watchLateness(clock: Clock, tell: (latenessMs: number) => void): () => void {
  let latestMs = 0;
  let windowFromMs = clock.monotonicMs();
  let timer: Timer;
  const probe = () => {
    const askedMs = clock.monotonicMs();
    timer = clock.after(PROBE_MS, () => {
      const nowMs = clock.monotonicMs();
      latestMs = Math.max(latestMs, nowMs - askedMs - PROBE_MS);
      if (nowMs - windowFromMs >= PACE_WINDOW_MS) {
        tell(latestMs);
        latestMs = 0;
        windowFromMs = nowMs;
      }
      probe();
    });
  };
  probe();
  return () => timer.cancel();
}

/**
 * Length of a window: enough for about ten probes, and short enough to react quickly to a stall.
 */
export const PACE_WINDOW_MS = 100;

/** Timers count whole milliseconds, so that one is late by up to 1 ms without any cause. */
const LATENESS_MS_TARGET = 2;

const MIB = 1024 * 1024;
/** A tenth of what a thread can merge (40 to 100 MiB a second). */
const PACE_MIN = 4 * MIB;
/** More than a thread can merge, so effectively no limit. */
const PACE_MAX = 256 * MIB;
/** From PACE_MIN to PACE_MAX in four and a half seconds without late timers. */
const PACE_GROWTH = 1.1;

/** Initial pace in bytes per second. */
export const PACE_START = 8 * MIB;

/**
 * Bytes between two calls of JobPace.spend(). They take about a millisecond: a request that finds
 * no free processor waits no longer for the job.
 */
export const PACE_BYTES = 64 * 1024;

/**
 * The next pace in bytes per second: halved when timers were late, otherwise raised by a tenth. It
 * is called once per window, so that the effect of one change is seen before the next.
 */
export function nextPace(pace: number, latenessMs: number): number {
  if (latenessMs > LATENESS_MS_TARGET) return Math.max(PACE_MIN, pace / 2);
  return Math.min(PACE_MAX, pace * PACE_GROWTH);
}

/**
 * A flush is over when the next memtable is a quarter full, and compactions write each byte about
 * four times.
 */
const PACE_PER_WRITTEN_BYTE = 4;

/**
 * Returns a function that tells the pace at which jobs keep up with the writes since it was last
 * asked. `bytesWritten` tells all that the log has written.
 */
export function paceOfWrites(clock: Clock, bytesWritten: () => number): () => number {
  let seen = { atMs: clock.monotonicMs(), bytes: bytesWritten(), pace: 0 };
  return () => {
    const atMs = clock.monotonicMs();
    if (atMs - seen.atMs < PACE_WINDOW_MS) return seen.pace;
    const bytes = bytesWritten();
    const perSecond = (1_000 * (bytes - seen.bytes)) / (atMs - seen.atMs);
    seen = { atMs, bytes, pace: PACE_PER_WRITTEN_BYTE * perSecond };
    return seen.pace;
  };
}
