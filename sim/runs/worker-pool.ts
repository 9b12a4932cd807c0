// A pool of processes that run seeds, one process per core. Each process gets the next seed when it
// finishes its current seed.

import { fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../scripts/simulation-flags.js';
import type { Report } from './scenario.ts';
import type { WorkerRequest } from './worker.ts';

const WORKER = fileURLToPath(new URL('./worker.ts', import.meta.url));
/** The compile cache of the test runner. Without it, a process spends a second on loading. */
export const CHILD_ENV = {
  ...process.env,
  NODE_COMPILE_CACHE: fileURLToPath(new URL('../../node_modules/.cache/kvorum', import.meta.url)),
};

/**
 * The work for the pool: `take` returns the next seed, or undefined if none is left; `done`
 * receives each report.
 */
export interface Work<Result = Report> {
  readonly order: WorkerRequest;
  readonly take: () => number | undefined;
  readonly done: (report: Result) => void;
}

/** Resolves when all seeds are done; rejects when a process crashes. */
export async function runWorkers<Result = Report>(
  work: Work<Result>,
  processes = availableParallelism(),
): Promise<void> {
  await Promise.all(Array.from({ length: processes }, () => runWorker(work)));
}

function runWorker<Result>({ order, take, done }: Work<Result>): Promise<void> {
  const worker = fork(WORKER, [JSON.stringify(order)], {
    env: CHILD_ENV,
    execArgv: SIMULATION_FLAGS,
  });
  return new Promise((resolve, reject) => {
    const sendNextSeed = () => {
      const seed = take();
      if (seed !== undefined) worker.send(seed);
      else worker.disconnect();
    };
    worker.on('message', (report) => {
      done(report as Result);
      sendNextSeed();
    });
    worker.on('exit', (code, signal) => {
      if (code === 0) resolve();
      else reject(new Error(`a worker ended with ${signal ?? `exit code ${code}`}`));
    });
    sendNextSeed();
  });
}
