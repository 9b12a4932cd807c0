// The thread that runs the background jobs of a node; node-jobs.ts starts it. It opens the data
// directory a second time, without taking the lock, which the node holds.

import { flushCompileCache } from 'node:module';
import { getPriority, setPriority } from 'node:os';
import { parentPort, workerData } from 'node:worker_threads';
import { assert } from '../assert.ts';
import { KvorumError } from '../errors.ts';
import { openExistingNodeDisk } from './disk/node-disk.ts';
import { collectGarbage, governJobHeap } from './heap-governor.ts';
import { HeapShrinker } from './heap-shrinker.ts';
import type { Disk, JobBody } from './host.ts';
import { JobPacer } from './job-pacer.ts';
import { detectModuleSyntax } from './module-syntax.ts';
import { nodeClock } from './node-clock.ts';
import type { ThreadData, ThreadMessage, ThreadOutcome, ThreadResponse } from './node-jobs.ts';
import type { WorkerData } from './worker-thread.ts';

/**
 * Period of a timer that keeps the thread alive while a job is throttled. Any long period will do.
 */
const AWAKE_MS = 60_000;

/**
 * How much lower this thread's priority is than the event loop's. When CPUs are scarce, it gets a
 * third of the event loop's time.
 */
const NICENESS = 5;
const NICENESS_MAX = 19;

/** The placeholder disk for jobs without a data directory, which must not use it. */
const NO_DISK = undefined as unknown as Disk;

const { directory, modules, loadsAllModules, loadsUserModules, replyPort } =
  workerData as WorkerData<ThreadData>;
const port = parentPort;
assert(port !== null, 'this module runs on a worker thread');
if (process.platform === 'linux') yieldToRequests();
if (loadsUserModules) {
  detectModuleSyntax();
  HeapShrinker.start();
} else {
  governJobHeap();
}
// A failed import ends the thread, as in outcomeOf().
if (loadsAllModules) for (const url of Object.values(modules)) void loadModule(url);
/** Pacers of the running jobs, by name. */
const pacers = new Map<string, JobPacer>();

port.on('message', (message: ThreadMessage) => {
  if (message.kind === 'collect') collectGarbage();
  else if (message.kind === 'run') void run(message.name, message.order);
  else if (message.kind === 'pace') pacers.get(message.name)?.setPace(message.bytesPerSecond);
  else pacers.get(message.name)?.cancel();
});

/**
 * Lowers this thread's priority. Linux applies it to the calling thread, other systems to the
 * process.
 */
function yieldToRequests(): void {
  try {
    setPriority(Math.min(getPriority() + NICENESS, NICENESS_MAX));
  } catch {
    // A sandbox may forbid changing the priority. Jobs then compete with requests.
  }
}

async function run(name: string, request: unknown): Promise<void> {
  const pacer = new JobPacer(nodeClock());
  pacers.set(name, pacer);
  const awake = setInterval(() => undefined, AWAKE_MS);
  const outcome = await outcomeOf(name, request, pacer);
  clearInterval(awake);
  pacers.delete(name);
  replyPort.postMessage({ name, ...outcome } satisfies ThreadResponse);
}

async function loadModule(url: string): Promise<unknown> {
  const module: unknown = await import(url);
  // The thread is terminated instead of exiting, so it would never save what it has compiled.
  if (!loadsUserModules) flushCompileCache();
  return module;
}

async function outcomeOf(name: string, request: unknown, pacer: JobPacer): Promise<ThreadOutcome> {
  // A thread remembers a failed import, for example for lack of open files. So such a failure ends
  // the thread, and the next job gets a new one.
  const module = await loadModule(modules[name] as string);
  const { runJob } = module as { readonly runJob: JobBody };
  try {
    const disk = directory === undefined ? NO_DISK : await openExistingNodeDisk(directory);
    return { kind: 'done', answer: await runJob(disk, request, pacer) };
  } catch (error) {
    return failure(error);
  }
}

/**
 * Converts an error to plain data, because copying between threads loses the class of a
 * KvorumError.
 */
function failure(error: unknown): ThreadOutcome {
  if (error instanceof KvorumError) {
    const { code, message, fix } = error;
    return { kind: 'failed', code, message, fix };
  }
  const stack = error instanceof Error ? error.stack : String(error);
  return { kind: 'broke', stack: stack ?? String(error) };
}
