// A job is one command on its way to the leader and back. A lane holds the jobs of one client
// connection, and keeps them in order across retries:
//
// - The jobs that are waiting leave together. Later jobs wait until all of them have finished,
//   unless they can join them in the queue of the same local executor.
// - In a sequential lane, a job also waits for the earlier jobs of other replica groups, because no
//   leader orders two groups. That wait does not count against its deadline.
// - Once a job is refused, so are the jobs behind it. They all leave again, in their order.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Link } from '../../base/linked-list.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Command, Result, Wait } from '../../protocol/log-commands.ts';
import type { Group } from './group.ts';
import type { Attempt } from './remembered-replies.ts';

/** `direct`: the log is not available, and the caller has run the command without it. */
export type JobResult = Result | { readonly kind: 'direct' };

export interface JobOptions {
  readonly command: Command;
  readonly keyspace: KeyspaceNumber;
  /** The data center of the node that the client is connected to. */
  readonly home: string;
  /** The monotonic time after which the command must not be logged; see Lane.resume(). */
  deadlineMs: number;
  /** The group of a barrier. Other commands go to the current group of their slot. */
  readonly group?: Group | undefined;
  /** For a job from another node: how many nodes it has passed. */
  readonly hops?: number | undefined;
  /** For a job from another node: that node, and the attempt that it has passed on. */
  readonly from?: MemberIndex | undefined;
  readonly attempt?: Attempt | undefined;
  /** The highest term in which the job may be executed. */
  readonly termMax?: number | undefined;
  /** Runs the command without the log. Never rejects. */
  readonly runDirectly?: (() => Promise<unknown>) | undefined;
  /** Whether the command must run without the log, though in the order of its lane. */
  readonly isDirect?: boolean | undefined;
  /** Whether the command is one read, which need not wait for the reads of other groups. */
  readonly isSingleRead?: boolean | undefined;
  readonly onResult: (result: JobResult) => void;
}

/**
 * `pending`: the job has certainly had no effect yet. `sent`: another node or the caller runs it,
 * and reports in time. `logged`: it is part of a finished turn of the local executor.
 */
type JobState = 'pending' | 'sent' | 'logged' | 'done';

export class Job {
  readonly options: JobOptions;
  readonly command: Command;
  readonly lane: Lane;
  /** The job's place in its lane. */
  readonly number: number;
  state: JobState = 'pending';
  /** Whether the job has left its lane, and has neither finished nor been refused. */
  isOpen = false;
  /** Whether the logged job has written anything. */
  hasWritten = false;
  onDone: ((job: Job) => void) | undefined;
  /** The job's link in the router's list of unfinished jobs. */
  link: Link<Job> | undefined;

  constructor(options: JobOptions, lane: Lane) {
    this.options = options;
    this.command = options.command;
    this.lane = lane;
    this.number = lane.add(this);
  }

  get isDone(): boolean {
    return this.state === 'done';
  }

  /** Whether repeating the job could repeat a write. */
  get mayHaveWritten(): boolean {
    if (this.state === 'logged') return this.hasWritten;
    return this.command.kind === 'write' || this.command.kind === 'program';
  }

  finish(result: JobResult): void {
    if (this.isDone) return;
    this.state = 'done';
    if (result.kind === 'executed' && result.isDeclined) this.lane.decline(this);
    if (result.kind === 'late' || result.kind === 'unknown') this.lane.heldSinceMs = undefined;
    this.onDone?.(this);
    this.options.onResult(result);
    this.lane.close(this);
  }

  /** Returns a job that was not executed to its lane. */
  refuse(): void {
    if (!this.isDone) this.lane.refuse(this);
  }

  /** Ends a job that may have been executed, but whose result is lost. */
  abandon(): void {
    if (this.isDone) return;
    if (this.mayHaveWritten) this.finish({ kind: 'unknown' });
    // A repeated read must not see a later write of its own lane.
    else if (this.lane.isLastOpen(this)) this.refuse();
    else this.finish({ kind: 'late' });
  }
}

export function waitOf({ command }: Job): Wait | undefined {
  return command.kind === 'program' ? command.wait : undefined;
}

export class Lane {
  /** The jobs that have not left, in order. */
  waiting: Job[] = [];
  /** The local executor that has all open jobs in its queue or behind it, if there is one. */
  executor: object | undefined;
  /** See CommandStream.isSequential. */
  isSequential = false;
  /**
   * The monotonic time since which the waiting jobs wait for another group. A timeout clears it, so
   * that the jobs of a pipeline do not time out one after the other.
   */
  heldSinceMs: number | undefined;
  /** Called when the waiting jobs may leave. Undefined for jobs that another node retries. */
  readonly #onReady: ((lane: Lane, isRetry: boolean) => void) | undefined;
  #refused: Job[] = [];
  #count = 0;
  #open = 0;
  #lastOpened = 0;
  #refusedFrom = Number.POSITIVE_INFINITY;
  #declinedFrom = Number.POSITIVE_INFINITY;

  constructor(onReady?: (lane: Lane, isRetry: boolean) => void) {
    this.#onReady = onReady;
  }

  get isIdle(): boolean {
    return this.#open === 0;
  }

  get hasRefusal(): boolean {
    return this.#refusedFrom !== Number.POSITIVE_INFINITY;
  }

  /** Adds a new job, and returns its number. */
  add(job: Job): number {
    this.waiting.push(job);
    this.#count += 1;
    return this.#count;
  }

  /** Extends the deadlines of the waiting jobs by the time that another group has taken. */
  resume(nowMs: number): void {
    const heldMs = nowMs - (this.heldSinceMs ?? nowMs);
    this.heldSinceMs = undefined;
    for (const { options } of this.waiting) options.deadlineMs += heldMs;
  }

  open(job: Job): void {
    job.isOpen = true;
    this.#open += 1;
    this.#lastOpened = job.number;
  }

  isLastOpen({ number }: Job): boolean {
    return number === this.#lastOpened;
  }

  countOpenAfter({ number }: Job): number {
    return Math.max(0, this.#lastOpened - number);
  }

  isBehindRefusal({ number }: Job): boolean {
    return number > this.#refusedFrom;
  }

  isBehindDecline({ number }: Job): boolean {
    return number > this.#declinedFrom;
  }

  decline({ number }: Job): void {
    this.#declinedFrom = Math.min(this.#declinedFrom, number);
  }

  refuse(job: Job): void {
    this.#refusedFrom = Math.min(this.#refusedFrom, job.number);
    if (this.#onReady === undefined) {
      job.finish({ kind: 'refused' });
      return;
    }
    job.state = 'pending';
    job.hasWritten = false;
    this.#refused.push(job);
    this.close(job);
  }

  close(job: Job): void {
    if (!job.isOpen) return;
    job.isOpen = false;
    this.#open -= 1;
    if (this.#open > 0 || this.#onReady === undefined) return;
    const isRetry = this.#refused.length > 0;
    if (isRetry) {
      this.heldSinceMs = undefined;
      this.waiting = this.#refused.sort((a, b) => a.number - b.number).concat(this.waiting);
      this.#refused = [];
    }
    this.#refusedFrom = Number.POSITIVE_INFINITY;
    this.executor = undefined;
    if (this.waiting.length > 0) this.#onReady(this, isRetry);
  }
}
