// A rolling restart, a join and a leave are invisible to the clients of the nodes that stay up: a
// rate limiter with keyspace events, a publisher, a subscriber, and BullMQ.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { until } from '../support/until.ts';

const USERS = 20;
const WINDOW_MS = 600;
const PAUSE_MS = 50;
const COUNT_REQUEST = `local count = redis.call('INCR', KEYS[1])
if count == 1 then redis.call('PEXPIRE', KEYS[1], ${WINDOW_MS}) end
return count`;
const EXPIRIES = '__keyevent@0__:expired';
/** The jobs have their own database, because their locks expire too. */
const JOB_DATABASE = 2;

test('routine operation is invisible to clients', async (t) => {
  const bullmq = new LibraryRun(t, BULLMQ, join(installLibraries(t), 'jobs'));
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [first, second, third] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const kvorum = async (...words: string[]) => {
    const { code, stderr } = await runKvorum([...words, '--wait', '--url', first.httpUrl]);
    equal(code, 0, stderr);
  };
  const restart = async (node: RunningNode) => {
    await kvorum('safe-to-stop', node.name);
    await node.kill('SIGTERM');
    await node.start();
  };
  const serveDuring = async (t: TestContext, node: RunningNode, action: () => Promise<void>) => {
    const application = new Application(t, node);
    await application.subscribe();
    const jobs = { url: `${node.url}/${JOB_DATABASE}` };
    const stopWorkers = bullmq.startWorkers(jobs);
    await bullmq.runJobsDuring(jobs, () => application.runDuring(action));
    await stopWorkers();
    const done = bullmq.doneJobs().sort((a, b) => a - b);
    deepEqual(done, [...done.keys()]);
    await application.checkDeliveries();
  };

  await t.test('the other two nodes restart', (t) => {
    return serveDuring(t, first, async () => {
      await restart(second);
      await restart(third);
    });
  });
  await t.test('the first node restarts, a node joins, and another leaves', (t) => {
    return serveDuring(t, second, async () => {
      await restart(first);
      await untilMembersAre(await cluster.join(), ['n1', 'n2', 'n3', 'n4']);
      await kvorum('leave', third.name);
    });
  });
});

/** A rate limiter, a publisher and a subscriber on one node. They never reconnect. */
class Application {
  readonly #client: Redis;
  readonly #subscriber: Redis;
  readonly #keys: readonly string[];
  /** The key of each window that the rate limiter has opened. */
  readonly #windows: string[] = [];
  readonly #expired: string[] = [];
  readonly #published: string[] = [];
  readonly #received: string[] = [];

  constructor(t: TestContext, { name, port }: RunningNode) {
    this.#client = new Redis(port, '127.0.0.1', { retryStrategy: () => null });
    this.#subscriber = this.#client.duplicate();
    this.#keys = Array.from({ length: USERS }, (_, user) => `rate:${name}:${user}`);
    this.#subscriber.on('message', (channel, message) => {
      (channel === EXPIRIES ? this.#expired : this.#received).push(message);
    });
    t.after(() => {
      for (const each of [this.#client, this.#subscriber]) each.disconnect();
    });
  }

  async subscribe(): Promise<void> {
    await this.#client.config('SET', 'notify-keyspace-events', 'Ex');
    await this.#subscriber.subscribe(EXPIRIES, 'news');
  }

  /** Also checks that no client of the node, such as BullMQ, gets an error or is disconnected. */
  async runDuring(action: () => Promise<void>): Promise<void> {
    const connections = await this.#listConnections();
    const errors = await this.#client.info('errorstats');
    let isRunning = true;
    const acting = action().finally(() => (isRunning = false));
    const sending = (async () => {
      while (isRunning) await Promise.all([this.#sendRound(), sleep(PAUSE_MS)]);
    })();
    // The next step must not begin while either still runs.
    await Promise.allSettled([acting, sending]);
    await Promise.all([acting, sending]);
    const closed = connections.difference(await this.#listConnections());
    deepEqual([...closed], [], 'no connection is closed');
    equal(await this.#client.info('errorstats'), errors);
  }

  async checkDeliveries(): Promise<void> {
    ok(this.#windows.length > USERS, 'windows have expired during the step');
    await until('all windows have expired', () => this.#expired.length >= this.#windows.length);
    await this.#publish();
    await until('all messages arrive', () => this.#received.length >= this.#published.length);
    deepEqual(this.#received, this.#published);
    deepEqual(this.#expired.sort(), this.#windows.sort());
  }

  async #sendRound(): Promise<void> {
    const counts = this.#keys.map(async (key) => {
      if ((await this.#client.eval(COUNT_REQUEST, 1, key)) === 1) this.#windows.push(key);
    });
    await Promise.all([...counts, this.#publish()]);
  }

  async #publish(): Promise<void> {
    const message = String(this.#published.length);
    this.#published.push(message);
    await this.#client.publish('news', message);
  }

  async #listConnections(): Promise<Set<string>> {
    // CLIENT LIST covers the whole cluster.
    const ofNode = new RegExp(`^id=\\d+(?= .*laddr=\\S+:${this.#client.options.port} )`, 'gm');
    const ids = new Set(String(await this.#client.client('LIST')).match(ofNode));
    ok(ids.size > 0);
    return ids;
  }
}
