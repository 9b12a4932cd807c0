// Runs a background job (a flush, a compaction or a file verification) at a rate that adapts to
// request latency. Latency is estimated from how late timers fire on the main thread, because a
// request would have waited just as long. With spare CPU capacity, a job soon runs at full speed.
// When CPU is scarce, it uses a tenth of a core, or as much as it needs to keep up with writes.

import type { Clock, Jobs, Timer } from '../host/host.ts';

export interface PacedJob {
  /** Resolves with the result of the job; rejects as Job.done does. */
  readonly done: Promise<unknown>;
  cancel(): void;
}

export interface PacedJobRequest {
  /** Name of the job. */
  readonly name: string;
  readonly order: unknown;
  /** Returns the job's minimum rate in bytes per second. Called periodically. */
  readonly leastPace?: () => number;
}

const PROBE_MS = 10;

export function startPacedJob(
  { jobs, clock }: { readonly jobs: Jobs; readonly clock: Clock },
  { name, order, leastPace = () => 0 }: PacedJobRequest,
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

/**
 * Calls `report` with the maximum timer lateness of each window. Returns a function that stops the
 * measurement.
 */
function watchLateness(clock: Clock, report: (latenessMs: number) => void): () => void {
  let latestMs = 0;
  let windowFromMs = clock.monotonicMs();
  let timer: Timer;
  const probe = () => {
    const scheduledAtMs = clock.monotonicMs();
    timer = clock.after(PROBE_MS, () => {
      const nowMs = clock.monotonicMs();
      latestMs = Math.max(latestMs, nowMs - scheduledAtMs - PROBE_MS);
      if (nowMs - windowFromMs >= PACE_WINDOW_MS) {
        report(latestMs);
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

/**
 * Maximum timer lateness that is tolerated. Timers have millisecond resolution, so they can be up
 * to 1 ms late without any load.
 */
const LATENESS_MS_TARGET = 2;

const MIB = 1024 * 1024;
/**
 * Minimum pace in bytes per second: a tenth of what one thread can merge (40 to 100 MiB per
 * second).
 */
const PACE_MIN = 4 * MIB;
/**
 * Maximum pace in bytes per second. It is more than one thread can merge, so it is effectively no
 * limit.
 */
const PACE_MAX = 256 * MIB;
/**
 * Factor by which the pace grows per window. Without late timers, it goes from PACE_MIN to PACE_MAX
 * in 4.5 seconds.
 */
const PACE_GROWTH = 1.1;

/** Initial pace in bytes per second. */
export const PACE_START = 8 * MIB;

/**
 * Number of bytes that a job processes between calls to JobPace.spend(). That takes about a
 * millisecond, which bounds how long a request waits for the job when no core is free.
 */
export const BYTES_PER_PACE_CHECK = 64 * 1024;

/**
 * Returns the next pace in bytes per second: halved if timers were late, otherwise raised by a
 * tenth. Called once per window, so that the effect of one change is observed before the next
 * change.
 */
export function nextPace(pace: number, latenessMs: number): number {
  if (latenessMs > LATENESS_MS_TARGET) return Math.max(PACE_MIN, pace / 2);
  return Math.min(PACE_MAX, pace * PACE_GROWTH);
}

/**
 * Ratio of a job's minimum pace to the write rate. At this ratio a flush finishes when the next
 * memtable is a quarter full, and compactions, which write each byte about four times, keep up.
 */
const PACE_PER_WRITTEN_BYTE = 4;

/**
 * Returns a function that computes the pace at which jobs keep up with the writes since its
 * previous call. `bytesWritten` returns the total number of bytes that the log has written.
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
