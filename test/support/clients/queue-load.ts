// Producers and consumers of several queues, on all nodes of a cluster. A client whose node is gone
// connects to the next node. The load checks that every acknowledged job is taken exactly once.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '../../../src/base/errors.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { RunningCluster } from '../cluster-fixture.ts';
import { call, type Word } from '../sample-collections.ts';
import { until } from '../until.ts';
import { Pace } from './pace.ts';

export interface QueueName {
  readonly database: number;
  /** The beginning of the names of the queue's keys, with or without a hash tag. */
  readonly prefix: string;
}

/** Leaves most of the processor time to the nodes. */
const PAUSE_MS = 100;
const PUSH = `redis.call('RPUSH', KEYS[1], ARGV[1])
return redis.call('XADD', KEYS[2], '*', 'job', ARGV[1])`;

export class QueueLoad {
  /** The error replies of the nodes. Broken connections are not listed. */
  readonly errors: string[] = [];
  slowestPushMs = 0;
  readonly #cluster: RunningCluster;
  readonly #queues: Queue[];
  readonly #clients: Promise<void>[] = [];
  readonly #pace = new Pace();
  #isProducing = true;
  #isConsuming = true;

  constructor(cluster: RunningCluster, names: readonly QueueName[]) {
    this.#cluster = cluster;
    this.#queues = names.map((name) => ({ ...name, sent: 0, acknowledged: [], taken: [] }));
    for (const queue of this.#queues) {
      this.#startClient(queue, () => this.#isProducing, this.#produce);
      this.#startClient(queue, () => this.#isConsuming, this.#move);
      this.#startClient(queue, () => this.#isConsuming, this.#follow);
    }
  }

  /** Resolves when each queue has had `count` further jobs acknowledged. */
  async untilProgress(count = 10): Promise<void> {
    const goals = this.#queues.map(({ acknowledged }) => acknowledged.length + count);
    const progress = until('all queues have taken more jobs', () => {
      return this.#queues.every(({ acknowledged }, i) => acknowledged.length >= (goals[i] ?? 0));
    });
    await this.#pace.hurryUntil(progress);
  }

  /** Ends the load, checks all queues through this node, and returns the number of jobs. */
  async finish(nodeIndex: number): Promise<number> {
    this.#isProducing = false;
    const connection = await this.#cluster.connect(nodeIndex);
    try {
      await Promise.all(this.#clients.filter((_, index) => index % 3 === 0));
      for (const queue of this.#queues) await checkQueue(connection, queue);
    } finally {
      await Promise.all([connection.close(), this.stop()]);
    }
    return this.#queues.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
  }

  async stop(): Promise<void> {
    this.#isProducing = false;
    this.#isConsuming = false;
    await Promise.all(this.#clients);
  }

  #startClient(queue: Queue, isRunning: () => boolean, step: Step): void {
    const run = async (nodeIndex: number) => {
      while (isRunning()) {
        const connection = await this.#connect(nodeIndex++, queue.database);
        while (isRunning() && connection?.isOpen) {
          await step(connection, queue).catch(async (error) => {
            if (connection.isOpen) this.errors.push(`${queue.prefix}: ${messageOf(error)}`);
            await sleep(PAUSE_MS);
          });
        }
        await connection?.close();
      }
    };
    // Over the queues, each role gets to every node.
    this.#clients.push(run(this.#clients.length + Math.floor(this.#clients.length / 3)));
  }

  async #connect(nodeIndex: number, database: number): Promise<RespConnection | undefined> {
    const connection = await this.#cluster
      .connect(nodeIndex % this.#cluster.nodes.length)
      .catch(() => undefined);
    await connection?.send('SELECT', database).catch(() => connection.close());
    return connection;
  }

  /** Adds a job to the list and to the stream, in a script or in a transaction. */
  readonly #produce: Step = async (connection, queue) => {
    const job = String(queue.sent++);
    const [list, stream] = [`${queue.prefix}:wait`, `${queue.prefix}:log`];
    const commands: Word[][] =
      queue.sent % 2 === 0
        ? [['EVAL', PUSH, 2, list, stream, job]]
        : [['MULTI'], ['RPUSH', list, job], ['XADD', stream, '*', 'job', job], ['EXEC']];
    const startMs = performance.now();
    await Promise.all(commands.map((words) => call(connection, ...words)));
    this.slowestPushMs = Math.max(this.slowestPushMs, performance.now() - startMs);
    queue.acknowledged.push(job);
    await Promise.all([sleep(PAUSE_MS), this.#pace.pause()]);
  };

  readonly #move: Step = async (connection, { prefix }) => {
    await call(connection, 'BLMOVE', `${prefix}:wait`, `${prefix}:done`, 'LEFT', 'RIGHT', 2);
  };

  readonly #follow: Step = async (connection, queue) => {
    const keys = [`${queue.prefix}:idle`, `${queue.prefix}:log`];
    const words = ['XREAD', 'BLOCK', 2_000, 'STREAMS', ...keys, '$', queue.lastId ?? 0];
    const reply = (await call(connection, ...words)) as [string, StreamEntry[]][] | null;
    for (const [id, [, job]] of reply?.[0]?.[1] ?? []) {
      queue.lastId = id;
      queue.taken.push(job);
    }
  };
}

type StreamEntry = [id: string, fields: [name: string, job: string]];
type Step = (connection: RespConnection, queue: Queue) => Promise<void>;

interface Queue extends QueueName {
  sent: number;
  readonly acknowledged: string[];
  /** The jobs that the reader of the stream has received, and the id of the last job. */
  readonly taken: string[];
  lastId?: string;
}

async function checkQueue(connection: RespConnection, queue: Queue): Promise<void> {
  const { database, prefix, acknowledged, taken } = queue;
  await call(connection, 'SELECT', database);
  await until(`${prefix} is drained`, async () => {
    const waiting = await call(connection, 'LLEN', `${prefix}:wait`);
    return waiting === 0 && taken.length >= Number(await call(connection, 'XLEN', `${prefix}:log`));
  });
  const done = (await call(connection, 'LRANGE', `${prefix}:done`, 0, -1)) as string[];
  const doneOnce = new Set(done);
  equal(doneOnce.size, done.length, `${prefix} has a job twice`);
  deepEqual(taken, done, `the list and the stream of ${prefix} differ`);
  for (const job of acknowledged) ok(doneOnce.has(job), `${prefix} has lost job ${job}`);
}
