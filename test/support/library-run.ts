// Runs the clients and the workers of a job queue library, as programs of test/libraries/jobs/.
// test/clients/job-queues.release.test.ts describes their roles.

import { ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { CACHE } from '../../scripts/program.js';
import type { Endpoint } from './cluster-fixture.ts';
import type { Tool } from './tools.ts';
import { until } from './until.ts';

export const STALL_MS_MAX = 3 * 60_000;
export const POLL_MS = 250;
/** An error of ioredis is followed by the whole text of its script. */
const OUTPUT_CHARACTERS_KEPT = 100_000;

/** The URL may name a database. */
type Target = Pick<Endpoint, 'url'>;

export interface Library {
  readonly name: string;
  readonly tools: readonly Tool[];
  /** The number of worker processes, for a library whose worker runs one job at a time. */
  readonly workerCount?: number;
  /** Further environment variables of its programs. */
  readonly env?: Readonly<Record<string, string>>;
  client(): readonly string[];
  worker(url: string): readonly string[];
}

export const BULLMQ: Library = {
  name: 'BullMQ',
  tools: [],
  env: { NODE_COMPILE_CACHE: CACHE },
  client: () => [process.execPath, 'bullmq.js'],
  worker: () => [process.execPath, 'bullmq.js', 'work'],
};

export class LibraryRun {
  readonly name: string;
  readonly #doneFile: string;
  readonly #t: TestContext;
  readonly #library: Library;
  readonly #folder: string;
  #failure: Error | undefined;

  constructor(t: TestContext, library: Library, folder: string) {
    this.name = library.name;
    this.#t = t;
    this.#library = library;
    this.#folder = folder;
    this.#doneFile = join(folder, `${library.name}.done`);
    writeFileSync(this.#doneFile, '');
  }

  doneJobs(): number[] {
    return readFileSync(this.#doneFile, 'latin1').split('\n').slice(0, -1).map(Number);
  }

  async runExample(node: Target): Promise<void> {
    const stop = this.startWorkers(node);
    await this.#runClient(node, ['example']);
    await stop();
    writeFileSync(this.#doneFile, '');
  }

  addJobs(node: Target, first: number, end: number): Promise<void> {
    return this.#runClient(node, ['add', `${first}`, `${end}`]);
  }

  /** Adds a range of jobs, and waits until the workers have done them. */
  async runJobs(node: Target, first: number, end: number): Promise<void> {
    await Promise.all([this.addJobs(node, first, end), this.untilDone(end)]);
  }

  /** Runs `count` further jobs. */
  async runBatch(node: Target, count: number): Promise<void> {
    const first = new Set(this.doneJobs()).size;
    await this.runJobs(node, first, first + count);
  }

  /** Adds jobs throughout `action`, and waits until all are done. Only BullMQ has this role. */
  async runJobsDuring(node: Target, action: () => Promise<void>): Promise<void> {
    const first = new Set(this.doneJobs()).size;
    const producer = this.#start(node, [...this.#library.client(), 'keep-adding', `${first}`]);
    await this.untilDone(first + 1);
    await action().finally(() => producer.child.kill('SIGTERM'));
    await producer.closed;
    this.#throwFailure();
    const end = Number(/^end (\d+)$/m.exec(producer.readOutput())?.[1]);
    ok(end > first, producer.readOutput());
    await this.untilDone(end);
  }

  /** Waits until `count` different jobs are done. Rejects if a program fails or the jobs stall. */
  async untilDone(count: number): Promise<void> {
    const countDone = () => {
      this.#throwFailure();
      return new Set(this.doneJobs()).size;
    };
    for (let done = countDone(); done < count; done = countDone()) {
      const what = `${this.name} has done more than ${done} of ${count} jobs`;
      const options = { msMax: STALL_MS_MAX, everyMs: POLL_MS };
      await until(what, () => countDone() > done, options);
    }
  }

  /** Returns the function that stops the workers. */
  startWorkers(node: Target): () => Promise<void> {
    const workers = Array.from({ length: this.#library.workerCount ?? 1 }, () => {
      return this.#start(node, this.#library.worker(node.url));
    });
    return async () => {
      for (const { child } of workers) child.kill('SIGTERM');
      await Promise.all(workers.map(({ closed }) => closed));
      this.#throwFailure();
    };
  }

  async #runClient(node: Target, role: readonly string[]): Promise<void> {
    await this.#start(node, [...this.#library.client(), ...role]).closed;
    this.#throwFailure();
  }

  #throwFailure(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  #start(node: Target, [command = '', ...args]: readonly string[]) {
    const env = { ...this.#library.env, REDIS_URL: node.url, DONE_FILE: this.#doneFile };
    const child = spawn(command, args, {
      cwd: this.#folder,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
      // Workers fork, so a failed test kills the whole process group.
      detached: true,
    });
    let output = '';
    let isRunning = true;
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => {
        output = `${output}${chunk}`.slice(-OUTPUT_CHARACTERS_KEPT);
      });
    }
    this.#t.after(() => isRunning && process.kill(-(child.pid as number), 'SIGKILL'));
    const closed = once(child, 'close').then(([code, signal]) => {
      isRunning = false;
      if (code === 0 || (child.killed && signal === 'SIGTERM')) return;
      this.#failure ??= new Error(`${args.join(' ')} ended with ${code ?? signal}:\n${output}`);
    });
    return { child, closed, readOutput: () => output };
  }
}
