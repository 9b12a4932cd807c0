// Workers that wait in BRPOP, as Sidekiq and Celery do. Every job must reach exactly one worker.

import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../src/base/errors.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { addressOf } from '../../test/support/cluster-fixture.ts';
import type { Endpoint } from '../load/load-connection.ts';
import { LoadFigures } from '../load/load-figures.ts';

/** More simultaneous attempts would overflow the server's backlog of connections. */
const CONNECTS_AT_ONCE = 200;
/** A job that no worker has received after this time counts as unanswered. */
const DELIVERY_MS_MAX = 10_000;
const RETRY_MS = 100;

let queueCount = 0;

/** Returns unused names, so that a closed worker of an earlier round cannot take a job. */
export function nameQueues(count: number): string[] {
  return Array.from({ length: count }, () => `queue:${queueCount++}`);
}

export class BlockedWorkers implements AsyncDisposable {
  /** Counts the jobs with the time from their push to their arrival, and all failed commands. */
  readonly figures = new LoadFigures();
  readonly #ports: readonly number[];
  readonly #connections: RespConnection[] = [];
  /** Maps each job that is on its way to the function that reports its arrival. */
  readonly #pending = new Map<string, () => void>();
  #isClosed = false;

  constructor({ ports }: Endpoint) {
    this.#ports = ports;
  }

  /** Opens connections for workers or producers, evenly spread over the ports. */
  async connect(count: number): Promise<RespConnection[]> {
    const open = async (index: number) => {
      const address = addressOf(this.#ports[index % this.#ports.length] as number);
      const connection = await RespConnection.open(address, { timeoutMs: 120_000 });
      this.#connections.push(connection);
      await connection.send('PING');
    };
    for (let first = 0; first < count; first += CONNECTS_AT_ONCE) {
      const length = Math.min(CONNECTS_AT_ONCE, count - first);
      await Promise.all(Array.from({ length }, (_, index) => open(first + index)));
    }
    return this.#connections.slice(-count);
  }

  /** Takes jobs until the workers are closed. Like Celery, it asks again after a second. */
  async work(worker: RespConnection, queues: readonly string[]): Promise<void> {
    while (worker.isOpen && !this.#isClosed) await this.takeJob(worker, queues, 1);
  }

  /** Waits for one job, or until the timeout. An error is counted, and the command is repeated. */
  async takeJob(worker: RespConnection, queues: readonly string[], timeoutSeconds = 0) {
    while (worker.isOpen && !this.#isClosed) {
      const reply = await this.#send(worker, ['BRPOP', ...queues, timeoutSeconds]);
      if (Array.isArray(reply)) this.#receive(String(reply[1]));
      if (reply !== undefined) return;
    }
  }

  /** Pushes a job, and resolves when a worker has received it or it has failed. */
  async passJob(producer: RespConnection, queue: string): Promise<void> {
    const job = String(this.figures.due++);
    const startMs = performance.now();
    const { promise: hasArrived, resolve } = Promise.withResolvers<boolean>();
    this.#pending.set(job, () => resolve(true));
    if ((await this.#send(producer, ['LPUSH', queue, job])) === undefined) return;
    const timer = setTimeout(() => resolve(false), DELIVERY_MS_MAX);
    if (await hasArrived) this.figures.addDone(performance.now() - startMs);
    else {
      this.figures.unanswered += 1;
      this.figures.lastError ||= 'no worker has received the job';
    }
    clearTimeout(timer);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#connections.map((connection) => connection.close()));
  }

  #receive(job: string): void {
    this.#pending.get(job)?.();
    if (this.#pending.delete(job)) return;
    this.figures.wrong += 1;
    this.figures.lastWrongReply = `BRPOP returned job ${job}, which is not in a queue`;
  }

  /** After a failure, resolves with undefined when the next attempt is due. */
  async #send(connection: RespConnection, words: readonly (string | number)[]) {
    let failure: string;
    try {
      const reply = await connection.sendWords(words);
      if (!(reply instanceof ReplyError)) return reply;
      failure = reply.text;
    } catch (error) {
      failure = messageOf(error);
    }
    if (!this.#isClosed) this.figures.addError(failure);
    return await sleep(RETRY_MS, undefined);
  }
}
