// Notices a leader that has work and makes no progress. Its node still answers gossip and Raft
// messages, so no other member would take over. The watchdog need not know the cause: it may be a
// batch that does not end, batches that repeat the same work, or a batch that does not begin.
//
//   work waits ──half of the limit──► reported to operators ──the limit──► the leader steps down
//
// The watchdog samples the running batch, as a profiler does. A command that most samples find at
// work is at fault. It gets an error, because it would stall the next leader too.
//
// Time is counted in samples, so a pause of the whole process is not taken for a stall.

import { KvorumError } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { bytesOf } from '../../raft/log-state.ts';
import type { Waiter } from '../blocking/wait-queue.ts';
import type { Batch } from '../execution/batch.ts';
import type { BatchRun } from '../execution/batch-run.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import { Proposal } from '../proposals/proposal.ts';

/** The number of samples in a request timeout. */
const SAMPLES_PER_TIMEOUT = 12;
/**
 * Number of samples without progress that count as a stall if one command is at fault. It is low
 * enough for the other commands to reach the next leader in time.
 */
const COMMAND_SAMPLES_MAX = 8;
/**
 * Number of samples without progress that count as a stall if no command is at fault. Checks,
 * commits and disk reads time out earlier by themselves.
 */
const SAMPLES_MAX = 16;
/**
 * The limit while a batch waits for the local disk, and no sync ends. The other members may have
 * what the batch has read, and its commands then reach the next leader in time.
 */
const UNSYNCED_SAMPLES_MAX = 4;
/** Loading keys counts as progress for this many runs. Only a blocked command can cause more. */
const LOADING_RUNS_MAX = 64;
/** How long a stall stays reported after the leadership ends, so that gossip can spread it. */
const ELECTION_MS = 1_500;

/** No client retries this error code by itself. */
export const STALLED_LEADER = new KvorumError(
  'JOB_FAILED',
  'the command was stopped, because it held up all other commands of its replica group',
  'Nothing was done. Use fewer keys or elements at a time, and report the command as a bug.',
);

export interface WatchedExecutor {
  readonly leader: LeaderState;
  readonly runningBatch: Batch | undefined;
  /** Whether a batch runs, or anything waits for a batch. */
  readonly hasWork: boolean;
  /** Called at each sample from the limit on. */
  onStall(culprit: Proposal | undefined): void;
  /** Called at each sample from UNSYNCED_SAMPLES_MAX on. */
  onSyncHung(): void;
}

export class Watchdog {
  readonly #executor: WatchedExecutor;
  /** The number of samples since the last progress, and how many have found each command. */
  #sampleCount = 0;
  readonly #suspects = new Map<Proposal | Waiter, number>();
  /** What the previous sample has found. */
  #previous: { batch: Batch; run: BatchRun | undefined; readBytes: number } | undefined;
  /** The engine's durable sequence, and for how many samples a batch has waited for the next. */
  #durableSequence = 0;
  #unsyncedCount = 0;
  #isReported = false;
  #timer: Timer | undefined;

  constructor(executor: WatchedExecutor) {
    this.#executor = executor;
  }

  /** Takes samples for as long as the executor has work. */
  start(): void {
    if (this.#timer === undefined && this.#executor.hasWork) {
      this.#timer = this.#executor.leader.context.clock.after(this.#intervalMs, this.#sample);
    }
  }

  /** Ends with the leadership. */
  stop(): void {
    const { clock } = this.#executor.leader.context;
    this.#timer?.cancel();
    this.#sampleCount = 0;
    if (this.#isReported) clock.after(ELECTION_MS, () => this.#setReported(false));
  }

  noteProgress(): void {
    if (this.#sampleCount === 0) return;
    this.#sampleCount = 0;
    this.#suspects.clear();
    this.#previous = undefined;
    this.#setReported(false);
  }

  get #intervalMs(): number {
    return this.#executor.leader.context.requestMs / SAMPLES_PER_TIMEOUT;
  }

  readonly #sample = (): void => {
    const { hasWork, leader, runningBatch: batch } = this.#executor;
    this.#timer = undefined;
    this.start();
    // The pause for a snapshot has a time limit of its own.
    const isResting = !hasWork || (leader.snapshotPause.isActive && batch === undefined);
    if (isResting || this.#hasLoaded(batch)) this.noteProgress();
    if (isResting) return;
    this.#sampleCount += 1;
    if (batch !== undefined) this.#inspect(batch);
    const culprit = this.#findCulprit();
    const limit = culprit === undefined ? SAMPLES_MAX : COMMAND_SAMPLES_MAX;
    const count = this.#sampleCount - this.#allowanceMs(batch) / this.#intervalMs;
    if (count >= limit / 2) this.#setReported(true);
    if (count >= limit) this.#executor.onStall(culprit);
    else if (this.#isSyncHung(batch)) this.#executor.onSyncHung();
  };

  #isSyncHung(batch: Batch | undefined): boolean {
    const durableSequence = this.#executor.leader.context.engine.durableSequence();
    if (durableSequence !== this.#durableSequence) this.#unsyncedCount = 0;
    this.#durableSequence = durableSequence;
    this.#unsyncedCount = batch?.reads.isAwaitingSync ? this.#unsyncedCount + 1 : 0;
    const allowedCount = Math.floor(this.#allowanceMs(batch) / this.#intervalMs);
    return this.#unsyncedCount >= UNSYNCED_SAMPLES_MAX + allowedCount;
  }

  #hasLoaded(batch: Batch | undefined): boolean {
    if (batch === undefined || batch !== this.#previous?.batch) return false;
    return batch.runs <= LOADING_RUNS_MAX && batch.reads.bytes > this.#previous.readBytes;
  }

  /**
   * Counts a sample against the command that occupies the batch. No command is blamed while a
   * finished run waits for the followers or the disk.
   */
  #inspect(batch: Batch): void {
    const run = batch.latestRun;
    const proposal = run?.running ?? (run === this.#previous?.run ? undefined : run?.fruitless);
    const suspect = proposal && (batch.leader.waiters.findWaiter(proposal) ?? proposal);
    if (suspect !== undefined) this.#suspects.set(suspect, (this.#suspects.get(suspect) ?? 0) + 1);
    this.#previous = { batch, run, readBytes: batch.reads.bytes };
  }

  #findCulprit(): Proposal | undefined {
    for (const [suspect, count] of this.#suspects) {
      if (count <= this.#sampleCount / 2) continue;
      return suspect instanceof Proposal ? suspect : suspect.proposal;
    }
    return undefined;
  }

  /** Large values get the time that they need on the slowest disk or link. */
  #allowanceMs(batch: Batch | undefined): number {
    const { log, settled } = this.#executor.leader.group.raft;
    const logBytes = bytesOf(log.entries.filter(({ position }) => position > settled));
    const batchBytes = (batch?.reads.bytes ?? 0) + (batch?.latestRun?.writeSet.bytes ?? 0);
    return transferMs(logBytes + batchBytes);
  }

  #setReported(isReported: boolean): void {
    this.#executor.leader.counters.stalledGroups += Number(isReported) - Number(this.#isReported);
    this.#isReported = isReported;
  }
}
