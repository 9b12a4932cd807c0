// A BullMQ queue with its worker. BullMQ is no dependency of this project, so it comes from the
// libraries that `.ci/install` provides for the tests.

import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../src/base/errors.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { UsageError } from '../usage-error.ts';

const LIBRARIES = new URL('../../.kvorum/tools/libraries/', import.meta.url);
/** A producer tries again after an error, as an application would, but not without end. */
const ATTEMPTS_MAX = 20;
const RETRY_MS = 100;
/** The worker reports no completion for a job if the reply to its last step was an error. */
const STALL_MS_MAX = 5_000;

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

export function loadBullmq(): Bullmq {
  if (!existsSync(new URL('node_modules/bullmq', LIBRARIES))) {
    throw new UsageError('BullMQ was not found. Install it with `bash .ci/install`.');
  }
  return createRequire(LIBRARIES)('bullmq') as Bullmq;
}

export class JobQueue {
  readonly #queue: Queue;
  readonly #worker: Closable;
  readonly #concurrency: number;
  #uncompleted = 0;
  #stallTimer: NodeJS.Timeout | undefined;
  #figures = new LoadFigures();
  #round = Promise.withResolvers<void>();

  constructor(bullmq: Bullmq, { port, concurrency }: { port: number; concurrency: number }) {
    const connection = { host: '127.0.0.1', port };
    this.#concurrency = concurrency;
    const name = `bench-${port}`;
    this.#queue = new bullmq.Queue(name, { connection });
    this.#worker = new bullmq.Worker(name, async () => undefined, { connection, concurrency });
    this.#worker.on('completed', () => {
      this.#stallTimer?.refresh();
      if (--this.#uncompleted === 0) this.#round.resolve();
    });
    for (const each of [this.#queue, this.#worker]) {
      each.on('error', (error) => this.#figures.addError(error.message));
    }
  }

  /** Adds jobs, and resolves when the worker has completed them all or has stalled. */
  async pass(count: number, figures: LoadFigures): Promise<void> {
    this.#round = Promise.withResolvers();
    this.#uncompleted = count;
    this.#figures = figures;
    let added = 0;
    const produce = async () => {
      while (added < count) await this.#add(added++);
    };
    await Promise.all(Array.from({ length: this.#concurrency }, produce));
    this.#stallTimer = setTimeout(this.#round.resolve, STALL_MS_MAX);
    await this.#round.promise;
    clearTimeout(this.#stallTimer);
    this.#stallTimer = undefined;
    const uncompleted = Math.max(0, this.#uncompleted);
    figures.due += count;
    figures.done += count - uncompleted;
    figures.unanswered += uncompleted;
    if (uncompleted > 0) figures.lastError ||= 'a job was not completed';
  }

  async #add(number: number): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#queue.add('job', { number }, { removeOnComplete: true });
        return;
      } catch (error) {
        const message = messageOf(error);
        // The error of ioredis is not passed on, because it contains the whole script.
        if (attempt === ATTEMPTS_MAX) throw new Error(`a job could not be added: ${message}`);
        this.#figures.addError(message);
        await sleep(RETRY_MS);
      }
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.#queue.close(), this.#worker.close()]);
  }
}
