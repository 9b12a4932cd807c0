// The production implementation of a node's background jobs. Jobs run on one worker thread, which
// starts with the first job at the latest. Only one job of each name runs at a time; jobs with
// different names interleave whenever they wait for the disk. A second thread would cost 20 MB of
// memory and CPU time that requests need. If the thread dies, only its jobs fail, and the next job
// starts a new thread. The composition root specifies the modules that the thread loads.

import type { Worker } from 'node:worker_threads';
import { type ErrorCode, KvorumError, messageOf } from '../errors.ts';
import { collectGarbage } from './heap-governor.ts';
import type { Job, Jobs } from './host.ts';
import { startWorkerThread } from './worker-thread.ts';

/**
 * Maximum size of the young generation of the worker's heap, which holds a job's short-lived
 * entries. Without this limit, V8 lets the young generation grow to 48 MiB before it collects
 * garbage.
 */
const YOUNG_MB_MAX = 6;

/** The measured memory of the thread while it flushes and compacts: its heap and its buffers. */
export const JOB_THREAD_BYTES = 28 * 1024 * 1024;

/** Releases of shared memory within this time share one collection on each thread. */
const RELEASE_DELAY_MS = 1_000;

export interface NodeJobsOptions {
  /** The data directory of the node; undefined for jobs without a disk. */
  readonly directory: string | undefined;
  /** Maps a job name to the URL of a module that exports `runJob`. */
  readonly modules: Readonly<Record<string, string>>;
  /**
   * Maximum size of the worker's heap in MB; a worker that needs more dies. Defaults to the Node.js
   * limit.
   */
  readonly heapMb?: number;
  /** Whether the jobs import user modules: see module-syntax.ts. */
  readonly loadsUserModules?: boolean;
}

export type ThreadData = NodeJobsOptions & { readonly loadsAllModules: boolean };

/** A message for the running job `name`, or the request to collect garbage. */
export type ThreadMessage =
  ({ readonly name: string } & ThreadRequest) | { readonly kind: 'collect' };

type ThreadRequest =
  | { readonly kind: 'run'; readonly order: unknown }
  | { readonly kind: 'pace'; readonly bytesPerSecond: number }
  | { readonly kind: 'cancel' };

/** The outcome of the running job `name`. */
export type ThreadResponse = { readonly name: string } & ThreadOutcome;

export type ThreadOutcome =
  | { readonly kind: 'done'; readonly answer: unknown }
  | {
      readonly kind: 'failed';
      readonly code: ErrorCode;
      readonly message: string;
      readonly fix: string;
    }
  | { readonly kind: 'broke'; readonly stack: string };

export interface ThreadJobs extends Jobs {
  /**
   * Starts the thread and loads the modules of all jobs, which would otherwise take CPU time from
   * requests when the first job runs. If that fails, the first job tries again.
   */
  startThread(): void;
}

export function nodeJobs(options: NodeJobsOptions): ThreadJobs {
  return new NodeJobs(options);
}

class NodeJobs implements ThreadJobs {
  readonly #options: NodeJobsOptions;
  #waiting: NodeJob[] = [];
  /** Running jobs by name. */
  readonly #running = new Map<string, NodeJob>();
  #thread: Worker | undefined;
  #releaseTimer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: NodeJobsOptions) {
    this.#options = options;
  }

  start(name: string, order: unknown): Job {
    const job = new NodeJob(name, structuredClone(order), (each) => this.#abort(each));
    if (this.#isClosed) job.fail(closedError());
    else this.#waiting.push(job);
    this.#startWaitingJobs();
    return job;
  }

  startThread(): void {
    if (this.#isClosed || this.#thread !== undefined) return;
    this.#thread = this.#newThread({ loadsAllModules: true });
    this.#thread.unref();
  }

  releaseSharedMemory(): void {
    this.#releaseTimer ??= setTimeout(() => {
      this.#releaseTimer = undefined;
      collectGarbage();
      this.#thread?.postMessage({ kind: 'collect' } satisfies ThreadMessage);
    }, RELEASE_DELAY_MS).unref();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const thread = this.#thread;
    this.#thread = undefined;
    for (const job of [...this.#running.values(), ...this.#waiting]) job.fail(closedError());
    this.#running.clear();
    this.#waiting = [];
    await thread?.terminate();
  }

  #startWaitingJobs(): void {
    const before = this.#waiting;
    this.#waiting = [];
    for (const job of before) {
      if (this.#running.has(job.name)) this.#waiting.push(job);
      else this.#begin(job);
    }
    if (this.#running.size === 0) this.#thread?.unref();
  }

  #begin(job: NodeJob): void {
    try {
      this.#thread ??= this.#newThread({ loadsAllModules: false });
      this.#thread.ref();
      this.#running.set(job.name, job);
      job.begin(this.#thread);
    } catch (error) {
      this.#running.delete(job.name);
      job.fail(jobFailedError(job, messageOf(error)));
    }
  }

  #newThread(start: Pick<ThreadData, 'loadsAllModules'>): Worker {
    const url = new URL('./node-job-thread.ts', import.meta.url);
    const { heapMb, loadsUserModules } = this.#options;
    const oldGeneration = heapMb === undefined ? {} : { maxOldGenerationSizeMb: heapMb };
    const resourceLimits = { maxYoungGenerationSizeMb: YOUNG_MB_MAX, ...oldGeneration };
    const thread = startWorkerThread(url, {
      name: 'kvorum jobs',
      data: { ...this.#options, ...start } satisfies ThreadData,
      resourceLimits,
      loadsUserModules,
      onReply: (answer: ThreadResponse) => {
        // Ignore messages from a replaced thread: after an abort, a job of the same name may be
        // running on the new thread.
        if (this.#thread === thread) this.#handleResponse(answer);
      },
    });
    let why: unknown;
    thread.on('error', (error) => {
      why = error;
    });
    thread.on('exit', (code) => {
      if (this.#thread !== thread) return;
      this.#thread = undefined;
      this.#failRunning(why === undefined ? `exit code ${code}` : messageOf(why));
    });
    return thread;
  }

  #abort(job: NodeJob): void {
    if (this.#running.get(job.name) === job) {
      const thread = this.#thread;
      this.#thread = undefined;
      void thread?.terminate();
      this.#failRunning('it was aborted');
      return;
    }
    this.#waiting = this.#waiting.filter((each) => each !== job);
    job.fail(jobFailedError(job, 'the job was aborted before it started'));
  }

  /** Fails all running jobs, because their thread has ended. */
  #failRunning(why: string): void {
    for (const job of this.#running.values()) job.fail(jobFailedError(job, why));
    this.#running.clear();
    this.#startWaitingJobs();
  }

  #handleResponse(answer: ThreadResponse): void {
    this.#running.get(answer.name)?.end(answer);
    this.#running.delete(answer.name);
    this.#startWaitingJobs();
  }
}

class NodeJob implements Job {
  readonly name: string;
  readonly done: Promise<unknown>;
  readonly #request: unknown;
  readonly #onAbort: (job: NodeJob) => void;
  readonly #settle = Promise.withResolvers<unknown>();
  #thread: Worker | undefined;
  /** Messages buffered until the job starts. */
  readonly #bufferedRequests: ThreadRequest[] = [];
  #isFinished = false;

  constructor(name: string, order: unknown, onAbort: (job: NodeJob) => void) {
    this.name = name;
    this.#request = order;
    this.#onAbort = onAbort;
    this.done = this.#settle.promise;
  }

  setPace(bytesPerSecond: number): void {
    this.#send({ kind: 'pace', bytesPerSecond });
  }

  cancel(): void {
    this.#send({ kind: 'cancel' });
  }

  abort(): void {
    if (!this.#isFinished) this.#onAbort(this);
  }

  begin(thread: Worker): void {
    this.#thread = thread;
    this.#send({ kind: 'run', order: this.#request });
    for (const request of this.#bufferedRequests) this.#send(request);
  }

  end(outcome: ThreadOutcome): void {
    this.#isFinished = true;
    if (outcome.kind === 'done') this.#settle.resolve(outcome.answer);
    else if (outcome.kind === 'broke') this.#settle.reject(new Error(outcome.stack));
    else this.#settle.reject(new KvorumError(outcome.code, outcome.message, outcome.fix));
  }

  fail(error: KvorumError): void {
    this.#isFinished = true;
    this.#settle.reject(error);
  }

  #send(request: ThreadRequest): void {
    if (this.#isFinished) return;
    if (this.#thread === undefined) this.#bufferedRequests.push(request);
    else this.#thread.postMessage({ name: this.name, ...request } satisfies ThreadMessage);
  }
}

function jobFailedError(job: NodeJob, why: string): KvorumError {
  const message = `the thread of the background job "${job.name}" died: ${why}`;
  const fix = 'The node retries automatically. If the error repeats, give the process more memory.';
  return new KvorumError('JOB_FAILED', message, fix);
}

function closedError(): KvorumError {
  const fix = 'No action is needed: the work resumes when the node restarts.';
  return new KvorumError('CLOSED', 'the background jobs of this node have been shut down', fix);
}
