// Runs scripts that would block other clients on worker threads. A thread can be terminated at any
// point. A terminated script has no effect, because its commands run in the main thread, which
// undoes their writes.

import type { Worker } from 'node:worker_threads';
import type { Clock, Timer } from '../../../base/host/host.ts';
import { readCpuMs, startWorkerThread } from '../../../base/host/worker-thread.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { type CommandLimits, commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { type EncodedReply, error, type Reply } from '../replies/reply.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import type { CheckResult, ScriptInput, ScriptSource } from './script-engine.ts';
import type { LogLevel, ScriptHost } from './script-host.ts';
import { type Protocol, type ScriptValue, toReply } from './script-values.ts';

/** A worker-thread job that checks the source of a script or library. */
export interface CheckJob extends ScriptSource {
  /** The number of lines that the script logged on the main thread, which are not repeated. */
  readonly loggedLineCount: number;
}

/** A script to run, with what it received before it moved to the thread. */
export interface RunJob extends CheckJob, ScriptInput {
  readonly replies: readonly ScriptValue[];
  readonly clockReadings: readonly number[];
  /** Whether the result may be an EncodedReply. */
  readonly mayEncode: boolean;
}

export interface ThreadJob {
  readonly job: CheckJob | RunJob;
  readonly limits: CommandLimits;
  /** The server's clock, which `os.clock` continues. */
  readonly sinceMs: number;
}

export interface RunningJob {
  readonly job: ScriptSource & ScriptInput;
  readonly forMs: number;
}

type Done = { readonly kind: 'done'; readonly value: ScriptValue; readonly work: number };
type Encoded = { readonly kind: 'encoded'; readonly reply: EncodedReply; readonly work: number };
type Checked = { readonly kind: 'checked'; readonly result: CheckResult };

export type ThreadRequest =
  | { readonly kind: 'call'; readonly words: readonly string[]; readonly protocol: Protocol }
  | { readonly kind: 'check'; readonly words: readonly string[] }
  | { readonly kind: 'log'; readonly level: LogLevel; readonly text: string }
  /** The script has exceeded a limit, and its thread must be terminated. */
  | { readonly kind: 'refused'; readonly text: string }
  | Done
  | Encoded
  | Checked;

/** The response to `call`, `check` or `log`. */
export type ThreadResponse = ScriptValue | undefined;

export interface ThreadResult {
  readonly reply: Reply;
  /** The units of work that the script has used. */
  readonly work: number;
}

export interface ThreadData {
  /** Holds 1 while a response is waiting in the message port. */
  readonly signal: Int32Array;
}

/** The part of ScriptHost that runs in the server's thread, where a command may wait. */
export interface ThreadHost extends Pick<ScriptHost, 'isAllowed' | 'log'> {
  call(words: readonly string[], protocol: Protocol): MaybePromise<ScriptValue>;
  /** Throws if the script's transaction has been given up. */
  checkActive?(): void;
}

/**
 * The range of a script's time limit. In Redis `busy-reply-threshold` never ends a script, so a
 * value below its default must not end one here either. A script may lock its keys that long.
 */
export const TIME_LIMIT_MS = { min: 5_000, max: 60_000 };
/**
 * The time limit counts processor time, so that a busy node stops no script that an idle node would
 * finish. A script that mostly waits is stopped when it has exceeded the limit by this much.
 */
const WAITING_MS_MAX = 60_000;
/** The shortest pause between two readings of a thread's processor time. */
const CHECK_MS_MIN = 50;
/** A script whose transaction has been given up keeps its thread for at most this long. */
const ACTIVE_CHECK_MS = 50;
/** Maximum number of script threads. More would take CPU time from other requests. */
const THREADS_MAX = 4;
const IDLE_MS = 10_000;
/**
 * Heap limit of a worker thread. It backs up the Lua engine's own memory accounting, with room for
 * garbage and for the reply.
 */
const HEAP_MB_MAX = 1_024;

const KILLED = error('ERR Script killed by user with SCRIPT KILL... (nothing was done)');
const CRASHED = error('ERR the script ran out of memory or stack space; nothing was done');
const BUSY = error(
  'BUSY too many slow scripts are running on this node. Try again, or stop them with SCRIPT KILL',
);

function tooLong(limitMs: number): Reply {
  return error(
    `ERR the script ran for more than ${limitMs} ms and was terminated; nothing was done`,
  );
}

/** The time that a script has used on the server's thread. */
class RunTime {
  readonly limitMs: number;
  readonly #clock: Clock;
  readonly #sinceMs: number;
  #usedMs = 0;

  constructor(clock: Clock, limitMs: number) {
    this.limitMs = limitMs;
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
  }

  get elapsedMs(): number {
    return this.#clock.monotonicMs() - this.#sinceMs;
  }

  /** Returns the time that is left if the script has also used `threadMs` on a worker thread. */
  leftMs(threadMs = 0): number {
    return this.limitMs - Math.max(this.#usedMs + threadMs, this.elapsedMs - WAITING_MS_MAX);
  }

  /** Calls `work`, and counts the time of its synchronous part. */
  charge<Result>(work: () => Result): Result {
    const sinceMs = this.#clock.cpuMs();
    try {
      return work();
    } finally {
      this.#usedMs += this.#clock.cpuMs() - sinceMs;
    }
  }
}

export class SlowScripts {
  #limitMs = TIME_LIMIT_MS.min;
  readonly #clock: Clock;
  readonly #running = new Set<ScriptThread>();
  #idle: ScriptThread[] = [];
  #waiting: WaitingScript[] = [];
  readonly #sliced = new Set<SlicedScript>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The time limit of the scripts that start from now on. */
  get limitMs(): number {
    return this.#limitMs;
  }

  set limitMs(wantedMs: number) {
    this.#limitMs = Math.min(Math.max(wantedMs, TIME_LIMIT_MS.min), TIME_LIMIT_MS.max);
  }

  /**
   * Runs a script on a worker thread. Rejects with TransactionAborted if the script is stopped, or
   * with an error from `host`.
   */
  async run(job: RunJob, host: ThreadHost): Promise<ThreadResult> {
    const outcome = (await this.#onThread(job, host)) as Done | Encoded;
    const reply = outcome.kind === 'done' ? toReply(outcome.value) : outcome.reply;
    return { reply, work: outcome.work };
  }

  /** Like checkSource(). Rejects with TransactionAborted if the check is stopped. */
  async check(job: CheckJob, host: ThreadHost): Promise<CheckResult> {
    return ((await this.#onThread(job, host)) as Checked).result;
  }

  async #onThread(job: CheckJob | RunJob, host: ThreadHost): Promise<Outcome> {
    if (this.#running.size >= THREADS_MAX) await this.#waitForThread();
    const thread = this.#takeIdleThread() ?? new ScriptThread(this.#clock);
    this.#running.add(thread);
    try {
      host.checkActive?.();
      return await thread.run(job, host, this.#limitMs);
    } finally {
      this.#running.delete(thread);
      if (!thread.isTerminated) {
        this.#idle.push(thread);
        thread.terminateWhenIdle();
      }
      this.#waiting.shift()?.begin();
    }
  }

  /** Registers a script that goes on in time slices on the server's thread, until its end(). */
  addSliced(job: RunningJob['job']): SlicedScript {
    const script = new SlicedScript(this.#clock, job, {
      limitMs: this.#limitMs,
      end: () => this.#sliced.delete(script),
    });
    this.#sliced.add(script);
    return script;
  }

  /** The number of scripts that run in time slices, run on a thread or wait for a thread. */
  get busy(): number {
    return this.#sliced.size + this.#running.size + this.#waiting.length;
  }

  /** The library function that has been running for the longest time. */
  get runningFunction(): RunningJob | undefined {
    const all = [...this.#sliced, ...this.#running].flatMap(({ running }) => running ?? []);
    const functions = all.filter(({ job }) => job.functionName !== undefined);
    return functions.sort((a, b) => b.forMs - a.forMs)[0];
  }

  /** Stops all running and waiting scripts, and returns whether there were any. */
  kill(): boolean {
    const isBusy = this.busy > 0;
    for (const waiting of this.#waiting.splice(0)) waiting.abort(KILLED);
    for (const thread of this.#running) thread.terminate(KILLED);
    for (const script of this.#sliced) script.isKilled = true;
    return isBusy;
  }

  close(): void {
    this.kill();
    for (const thread of this.#idle) thread.terminate(KILLED);
  }

  /** An idle thread may have exited, for example after its idle time. */
  #takeIdleThread(): ScriptThread | undefined {
    this.#idle = this.#idle.filter(({ isTerminated }) => !isTerminated);
    return this.#idle.pop();
  }

  #waitForThread(): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(this.#limitMs, () => {
        this.#waiting = this.#waiting.filter((each) => each !== waiting);
        reject(new TransactionAborted(BUSY));
      });
      const waiting: WaitingScript = {
        begin() {
          timer.cancel();
          resolve();
        },
        abort(reply) {
          timer.cancel();
          reject(new TransactionAborted(reply));
        },
      };
      this.#waiting.push(waiting);
    });
  }
}

/** A long script on the server's thread. It has the same time limit as a script on a worker. */
export class SlicedScript {
  isKilled = false;
  readonly end: () => void;
  readonly time: RunTime;
  readonly #job: RunningJob['job'];

  constructor(clock: Clock, job: RunningJob['job'], options: { limitMs: number; end(): void }) {
    this.end = options.end;
    this.time = new RunTime(clock, options.limitMs);
    this.#job = job;
  }

  get running(): RunningJob {
    return { job: this.#job, forMs: this.time.elapsedMs };
  }

  /** Throws TransactionAborted if the script must not continue. */
  check(): void {
    if (this.isKilled) throw new TransactionAborted(KILLED);
    if (this.time.leftMs() < 0) throw new TransactionAborted(tooLong(this.time.limitMs));
  }
}

/** A script that waits for a thread. */
interface WaitingScript {
  begin(): void;
  abort(reply: Reply): void;
}

type Outcome = Done | Encoded | Checked;

interface Run extends ThreadJob {
  readonly host: ThreadHost;
  readonly time: RunTime;
  /** The processor time that the thread had used before. */
  readonly usedBeforeMs: Promise<number>;
  settle(outcome: Outcome | Error): void;
}

class ScriptThread {
  isTerminated = false;
  readonly #clock: Clock;
  readonly #signal = new Int32Array(new SharedArrayBuffer(4));
  readonly #worker: Worker;
  #run: Run | undefined;
  #timer: Timer | undefined;
  #activeCheck: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    const data: ThreadData = { signal: this.#signal };
    this.#worker = startWorkerThread(new URL('./script-thread.ts', import.meta.url), {
      data,
      name: 'kvorum script',
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
      onReply: (request: ThreadRequest) => void this.#respond(request),
    });
    // A thread that exceeds its heap limit exits with an error.
    this.#worker.on('error', () => this.terminate(CRASHED));
    this.#worker.on('exit', () => this.terminate(CRASHED));
  }

  async run(job: CheckJob | RunJob, host: ThreadHost, limitMs: number): Promise<Outcome> {
    this.#timer?.cancel();
    this.#timer = this.#clock.after(limitMs, () => void this.#checkTime());
    this.#worker.ref();
    const outcome = await new Promise<Outcome | Error>((settle) => {
      const message: ThreadJob = {
        job,
        limits: commandLimits(),
        sinceMs: this.#clock.monotonicMs(),
      };
      const time = new RunTime(this.#clock, limitMs);
      this.#run = { ...message, host, time, usedBeforeMs: readCpuMs(this.#worker), settle };
      this.#worker.postMessage(message);
      this.#checkActiveLater(this.#run);
    });
    this.#run = undefined;
    this.#timer.cancel();
    this.#activeCheck?.cancel();
    if (outcome instanceof Error) throw outcome;
    return outcome;
  }

  #checkActiveLater(run: Run): void {
    this.#activeCheck = this.#clock.after(ACTIVE_CHECK_MS, () => {
      try {
        run.host.checkActive?.();
        this.#checkActiveLater(run);
      } catch (thrown) {
        this.#fail(run, thrown);
      }
    });
  }

  /** Ends the run with an error of its host. */
  #fail(run: Run, thrown: unknown): void {
    run.settle(thrown as Error);
    this.terminate(null);
  }

  async #checkTime(): Promise<void> {
    const run = this.#run;
    if (run === undefined) return;
    const threadMs = (await readCpuMs(this.#worker)) - (await run.usedBeforeMs);
    if (run !== this.#run) return;
    // A reading that includes other threads can exceed the time that has passed.
    const leftMs = run.time.leftMs(Math.min(threadMs, run.time.elapsedMs));
    if (leftMs <= 0) this.terminate(tooLong(run.time.limitMs));
    else
      this.#timer = this.#clock.after(Math.max(leftMs, CHECK_MS_MIN), () => void this.#checkTime());
  }

  get running(): RunningJob | undefined {
    if (this.#run === undefined) return undefined;
    const { job, sinceMs } = this.#run;
    return 'replies' in job ? { job, forMs: this.#clock.monotonicMs() - sinceMs } : undefined;
  }

  /** Terminates the thread. Its script, if any, gets this reply. */
  terminate(reply: Reply): void {
    if (this.isTerminated) return;
    this.isTerminated = true;
    void this.#worker.terminate();
    this.#run?.settle(new TransactionAborted(reply));
  }

  terminateWhenIdle(): void {
    this.#worker.unref();
    this.#timer = this.#clock.after(IDLE_MS, () => this.terminate(null));
  }

  async #respond(request: ThreadRequest): Promise<void> {
    const run = this.#run;
    if (run === undefined || this.isTerminated) return;
    const { host, time } = run;
    try {
      if (request.kind === 'refused') this.terminate(error(request.text));
      else if (request.kind === 'log') {
        host.log(request.level, request.text);
        this.#send(undefined);
      } else if (request.kind === 'check') this.#send(host.isAllowed(request.words));
      else if (request.kind !== 'call') run.settle(request);
      else this.#send(await time.charge(() => host.call(request.words, request.protocol)));
    } catch (thrown) {
      this.#fail(run, thrown);
    }
  }

  #send(response: ThreadResponse): void {
    this.#worker.postMessage(response);
    Atomics.store(this.#signal, 0, 1);
    Atomics.notify(this.#signal, 0);
  }
}
