// Runs a background job of the engine at the rate that the node's budget for background work allows
// (admission/background-budget.ts), but at least as fast as it needs to keep up with writes.

import type { Clock, Job, Jobs } from '../../base/host/host.ts';

export type JobKind = 'flush' | 'compaction' | 'scrub' | 'transfer' | 'backup';

export interface JobHost {
  readonly jobs: Jobs;
  /** An engine that is opened outside a node has no budget, and its jobs run at full speed. */
  readonly budget?: { pace(kind: JobKind, job: Job, leastPace?: () => number): void };
}

export interface PacedJobRequest {
  /** Name of the job. */
  readonly name: string;
  readonly kind: JobKind;
  readonly order: unknown;
  /** Returns the job's minimum rate in bytes per second. Called periodically. */
  readonly leastPace?: () => number;
}

export function startPacedJob(
  { budget, jobs }: JobHost,
  { kind, leastPace, name, order }: PacedJobRequest,
): Job {
  const job = jobs.start(name, order);
  budget?.pace(kind, job, leastPace);
  return job;
}

/**
 * Number of bytes that a job processes between calls to JobPace.spend(). That takes about a
 * millisecond, which bounds how long a request waits for the job when no core is free.
 */
export const BYTES_PER_PACE_CHECK = 64 * 1024;

/**
 * The minimum rate of a flush or a compaction for which a transfer waits, in bytes per second. At
 * their own low rates, these jobs would hold up the migration that relieves an overloaded node.
 */
export const AWAITED_JOB_PACE = 32 * 1024 * 1024;

/**
 * Ratio of a job's minimum pace to the write rate. At this ratio a flush finishes when the next
 * memtable is a quarter full, and compactions, which write each byte about four times, keep up.
 */
const PACE_PER_WRITTEN_BYTE = 4;
/** The write rate is measured over at least this time. */
const WINDOW_MS = 100;

/**
 * Returns a function that computes the pace at which jobs keep up with the writes since its
 * previous call. `bytesWritten` returns the total number of bytes that the log has written.
 */
export function paceOfWrites(clock: Clock, bytesWritten: () => number): () => number {
  let seen = { atMs: clock.monotonicMs(), bytes: bytesWritten(), pace: 0 };
  return () => {
    const atMs = clock.monotonicMs();
    if (atMs - seen.atMs < WINDOW_MS) return seen.pace;
    const bytes = bytesWritten();
    const perSecond = (1_000 * (bytes - seen.bytes)) / (atMs - seen.atMs);
    seen = { atMs, bytes, pace: PACE_PER_WRITTEN_BYTE * perSecond };
    return seen.pace;
  };
}
