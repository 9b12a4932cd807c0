// Many clients contend for one lock and increment one counter on three real nodes, while the leader
// is killed, frozen and partitioned. The lock must have one holder at a time, its fencing tokens
// must increase, and each acknowledged increment must count exactly once.

import { deepEqual, ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type KvorumClient } from '../../../src/tools/client/kvorum-client.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { Pace } from '../../support/clients/pace.ts';
import { timesOf } from '../../support/inputs/test-repeats.ts';
import type { TestCluster } from '../../support/test-cluster.ts';
import { until } from '../../support/until.ts';

/** The lock and counter keys share a slot, so a fault of that slot's leader affects both keys. */
const LOCK = '{contended}lock';
const COUNTER = '{contended}count';
/**
 * The progress that the clients must make before each fault, during each fault, and after the last
 * fault.
 */
const PROGRESS = { grants: 4, increments: timesOf(170) };
/** The lock's TTL is much longer than any client holds the lock and than any node outage. */
const TTL_MS = 60_000;
/** The methods that begin and end each fault. */
const FAULTS = [
  ['kill', 'restart'],
  ['isolate', 'heal'],
  ['pause', 'resume'],
] as const;

interface Contention {
  readonly clientCount: number;
  readonly incrementsMin: number;
}

/** The cluster needs the linearizable keyspace `locks`. */
export async function testLeaderFaults(
  t: TestContext,
  cluster: TestCluster,
  { clientCount, incrementsMin }: Contention,
): Promise<void> {
  const nodes = cluster.nodes.map(({ url }) => url);
  const client = await connect({ nodes, keyspace: 'locks' });
  t.after(() => client.close());
  await t.test('every client finds the leader', { timeout: 60_000 }, (t) => findLeader(t, cluster));

  const pace = new Pace();
  const lock = new Lock(client, pace);
  const count = new Counter(cluster, pace);
  const awaitProgress = async () => {
    const grants = lock.granted + PROGRESS.grants;
    const increments = count.done + PROGRESS.increments;
    await pace.hurryUntil(until('the lock is granted again', () => lock.granted >= grants));
    await pace.hurryUntil(until('increments succeed again', () => count.done >= increments));
  };
  let isStopped = false;
  const isCounted = () => t.signal.aborted || (isStopped && count.done >= incrementsMin);
  const clients = Array.from({ length: clientCount }, (_, n) => [
    lock.contend(`worker-${n}`, () => isStopped || t.signal.aborted),
    count.run(n % nodes.length, isCounted),
  ]);
  for (const [inject, repair] of FAULTS) {
    await awaitProgress();
    const [leader = ''] = (await retry(() => client.get(LOCK))).nodes;
    await pace.hurryUntil(cluster[inject](leader));
    await awaitProgress().finally(() => cluster[repair](leader));
  }
  await awaitProgress();
  isStopped = true;
  await Promise.all(clients.flat());
  lock.check(t);
  await count.check(t);
}

async function findLeader(t: TestContext, cluster: TestCluster): Promise<void> {
  const nodes = cluster.nodes.map(({ url }) => url);
  for (let i = 0; i < 6; i++) {
    const client = await connect({ nodes, keyspace: 'locks' });
    t.after(() => client.close());
    await client.put('key', 'value');
    const [leader] = (await client.get('key')).nodes;
    const connection = await cluster.connect(
      cluster.nodes.findIndex(({ name }) => name === leader),
    );
    const countPuts = async () => {
      const stats = String(await connection.send('INFO', 'commandstats'));
      return Number(/cmdstat_kv\.put:calls=(\d+)/.exec(stats)?.[1] ?? 0);
    };
    let before: number;
    do {
      before = await countPuts();
      await client.put('key', 'value');
    } while ((await countPuts()) === before);
    await connection.close();
  }
}

class Lock {
  granted = 0;
  readonly #client: KvorumClient;
  readonly #pace: Pace;
  #holder: string | undefined;
  #token = 0;
  readonly #faults: string[] = [];
  /** Workers with a write of unknown outcome, which may take effect at any later time. */
  readonly #uncertain = new Set<string>();

  constructor(client: KvorumClient, pace: Pace) {
    this.#client = client;
    this.#pace = pace;
  }

  async contend(worker: string, isStopped: () => boolean): Promise<void> {
    while (!isStopped()) {
      const token = await this.#acquire(worker);
      if (token === undefined) await sleep(20);
      else await this.#use(worker, token);
      await this.#pace.pause();
    }
  }

  /**
   * Tries to acquire the lock, and returns the fencing token if it was granted. An unknown outcome
   * is resolved with a read.
   */
  async #acquire(worker: string): Promise<number | undefined> {
    try {
      const options = { condition: 'absent', ttlMs: TTL_MS } as const;
      const written = await this.#client.put(LOCK, worker, options);
      if (written.isApplied) return written.token;
    } catch {
      this.#uncertain.add(worker);
    }
    if (!this.#uncertain.has(worker)) return undefined;
    const { token, value } = await retry(() => this.#client.get(LOCK));
    return value?.toString() === worker ? token : undefined;
  }

  async #use(worker: string, token: number): Promise<void> {
    if (this.#holder !== undefined)
      this.#faults.push(`${worker} got the lock while ${this.#holder} held it`);
    if (token <= this.#token) this.#faults.push(`token ${token} after ${this.#token}`);
    this.#holder = worker;
    this.#token = token;
    this.granted += 1;
    await sleep(5);
    this.#holder = undefined;
    await retry(async () => {
      const { context, value } = await this.#client.get(LOCK);
      if (value?.toString() !== worker) return;
      // The delete can fail, because a new leader may have rewritten the value and made this
      // context stale.
      const options = { context, condition: 'unchanged' } as const;
      ok((await this.#client.delete(LOCK, options)).isApplied);
    });
  }

  check(t: TestContext): void {
    t.diagnostic(`the lock was granted ${this.granted} times`);
    deepEqual(this.#faults, []);
    ok(this.granted > 20, `${this.granted}`);
  }
}

class Counter {
  done = 0;
  readonly #cluster: TestCluster;
  readonly #pace: Pace;
  #unknown = 0;

  constructor(cluster: TestCluster, pace: Pace) {
    this.#cluster = cluster;
    this.#pace = pace;
  }

  async run(nodeIndex: number, isStopped: () => boolean): Promise<void> {
    while (!isStopped()) {
      const connection = await this.#connection(nodeIndex);
      if (connection === undefined) await sleep(100);
      else await this.#countOn(connection, isStopped);
    }
  }

  async #connection(nodeIndex: number): Promise<RespConnection | undefined> {
    try {
      const connection = await this.#cluster.connect(nodeIndex);
      await connection.send('SELECT', 'locks');
      return connection;
    } catch {
      return undefined;
    }
  }

  /** Increments the counter until the test ends or the connection breaks. */
  async #countOn(connection: RespConnection, isStopped: () => boolean): Promise<void> {
    while (!isStopped()) {
      try {
        const reply = await connection.send('INCR', COUNTER);
        if (!(reply instanceof ReplyError)) this.done += 1;
        else if (reply.text.startsWith('ERR indeterminate')) this.#unknown += 1;
        else await sleep(20);
      } catch {
        this.#unknown += 1;
        return;
      }
      await this.#pace.pause();
    }
    await connection.close();
  }

  async check(t: TestContext): Promise<void> {
    const connection = await this.#cluster.connect(0);
    await connection.send('SELECT', 'locks');
    const found = await until('the counter is read', async () => {
      const reply = await connection.send('GET', COUNTER);
      return !(reply instanceof ReplyError) && reply;
    });
    await connection.close();
    const count = Number(found);
    t.diagnostic(`counter is ${count} after ${this.done} acknowledged, ${this.#unknown} unknown`);
    ok(this.done <= count && count <= this.done + this.#unknown, String(found));
  }
}

/** Repeats a request until it succeeds. */
async function retry<T>(request: () => Promise<T>): Promise<T> {
  const attempt = () =>
    request().then(
      (result) => ({ result }),
      () => undefined,
    );
  return (await until('a request succeeds', attempt)).result;
}
