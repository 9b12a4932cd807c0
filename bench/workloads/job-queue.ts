// A BullMQ queue with its worker. BullMQ is no dependency of this project, so it is installed on
// demand, in the version that the library tests use.

import { execFile } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const VERSIONS = new URL('../../test/libraries/package.json', import.meta.url);
const FOLDER = fileURLToPath(new URL('../../.kvorum/bullmq/', import.meta.url));
const PACKAGES = ['bullmq', 'ioredis'];

interface Closable {
  on(event: 'completed' | 'error', listener: (error: Error) => void): void;
  close(): Promise<void>;
}

interface Queue extends Closable {
  add(name: string, data: object, options: object): Promise<unknown>;
}

/** The part of the package that the benchmark uses. */
export interface Bullmq {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (name: string, run: () => Promise<void>, options: object) => Closable;
}

export async function loadBullmq(): Promise<Bullmq> {
  if (!existsSync(join(FOLDER, 'node_modules', 'bullmq'))) {
    const { dependencies } = JSON.parse(readFileSync(VERSIONS, 'utf8'));
    const packages = PACKAGES.map((name) => `${name}@${dependencies[name]}`);
    const flags = ['--prefix', FOLDER, '--ignore-scripts', '--no-audit', '--no-fund'];
    await promisify(execFile)('npm', ['install', ...flags, ...packages]);
  }
  return createRequire(FOLDER)('bullmq') as Bullmq;
}

export class JobQueue {
  readonly #queue: Queue;
  readonly #worker: Closable;
  readonly #concurrency: number;
  #uncompleted = 0;
  #round = Promise.withResolvers<void>();

  constructor(bullmq: Bullmq, { port, concurrency }: { port: number; concurrency: number }) {
    const connection = { host: '127.0.0.1', port };
    this.#concurrency = concurrency;
    this.#queue = new bullmq.Queue('bench', { connection });
    this.#worker = new bullmq.Worker('bench', async () => undefined, { connection, concurrency });
    this.#worker.on('completed', () => {
      if (--this.#uncompleted === 0) this.#round.resolve();
    });
    for (const each of [this.#queue, this.#worker]) {
      each.on('error', (error) => this.#round.reject(error));
    }
  }

  /** Adds jobs, and resolves when the worker has completed them all. */
  async pass(count: number): Promise<void> {
    this.#round = Promise.withResolvers();
    this.#uncompleted = count;
    let added = 0;
    const produce = async () => {
      while (added < count) {
        await this.#queue.add('job', { number: added++ }, { removeOnComplete: true });
      }
    };
    await Promise.all([this.#round.promise, ...Array.from({ length: this.#concurrency }, produce)]);
  }

  async close(): Promise<void> {
    await Promise.all([this.#queue.close(), this.#worker.close()]);
  }
}
