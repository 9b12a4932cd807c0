// Tests MULTI and EXEC with popular clients on three real nodes, while the nodes are killed. Money
// is transferred between accounts in one slot, and the total must never change.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { after, test } from 'node:test';
import { Cluster, Redis, type RedisOptions } from 'ioredis';
import { createClient, createCluster } from 'redis';
import { type RunningCluster, startCluster } from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const ACCOUNTS = Array.from({ length: 5 }, (_, n) => `{bank}${n}`);
const OPENING_BALANCE = 1_000;
const SUM = OPENING_BALANCE * ACCOUNTS.length;
const TRANSFER_CLIENTS = 12;
const COUNTERS = 50;
const ROUNDS = 4;
/** Number of transfers between two faults. */
const TRANSFERS = 25;
const clients: (Redis | Cluster)[] = [];
after(() => {
  for (const client of clients) client.disconnect();
});

test('transactions on three real nodes', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  await t.test('ioredis', () => testIoredis(connect(urlOf(cluster, 0)), 'io'));
  await t.test('ioredis Cluster', () => {
    const roots = cluster.nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
    const client = new Cluster(roots);
    clients.push(client);
    return testIoredis(client, 'ioc');
  });
  await t.test('node-redis', async () => {
    const client = createClient({ url: urlOf(cluster, 1) });
    await client.connect();
    const replies = await client.multi().set('{nr}a', '5').incrBy('{nr}a', 2).get('{nr}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test('node-redis cluster', async () => {
    const client = createCluster({ rootNodes: cluster.nodes.map(({ url }) => ({ url })) });
    await client.connect();
    const replies = await client.multi().set('{nc}a', '5').incrBy('{nc}a', 2).get('{nc}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test(`${COUNTERS} clients increment the same keys without starvation`, () => {
    return testContention(cluster);
  });
  await t.test('WATCH', () => testWatch(cluster));
  await t.test('the total is preserved while nodes are killed', (t) =>
    testTransfers(cluster, t.diagnostic.bind(t)),
  );
});

function connect(url: string, options: RedisOptions = {}): Redis {
  const client = new Redis(url, options).on('error', () => undefined);
  clients.push(client);
  return client;
}

function urlOf({ nodes }: RunningCluster, index: number): string {
  return nodes[index]?.url ?? '';
}

async function testIoredis(client: Redis | Cluster, tag: string): Promise<void> {
  const key = (name: string) => `{${tag}}${name}`;
  const replies = await client.multi().set(key('a'), '1').incr(key('a')).get(key('a')).exec();
  deepEqual(replies, [
    [null, 'OK'],
    [null, 2],
    [null, '2'],
  ]);
  if (client instanceof Redis) {
    const apart = client.multi().set('a', '1').set('b', '1').exec();
    await rejects(apart, /CROSSSLOT/);
    equal(await client.get('b'), null);
  }
}

async function testContention(cluster: RunningCluster): Promise<void> {
  const counting = Array.from({ length: COUNTERS }, (_, n) => connect(urlOf(cluster, n % 3)));
  await Promise.all(
    counting.map(async (client) => {
      for (let round = 0; round < ROUNDS; round++) {
        const replies = await client.multi().incr('{hot}a').incr('{hot}b').exec();
        equal(replies?.[0]?.[1], replies?.[1]?.[1]);
      }
    }),
  );
  const [client] = counting as [Redis];
  const all = String(COUNTERS * ROUNDS);
  deepEqual(await client.mget('{hot}a', '{hot}b'), [all, all]);
}

/** Increments a key with WATCH and MULTI, as clients do that compute the new value themselves. */
async function testWatch(cluster: RunningCluster): Promise<void> {
  const watching = [0, 1, 2].map((node) => connect(urlOf(cluster, node)));
  let lost = 0;
  await Promise.all(
    watching.map(async (client) => {
      for (let left = ROUNDS; left > 0; ) {
        await client.watch('{seen}sum');
        const before = Number(await client.get('{seen}sum'));
        const done = await client
          .multi()
          .set('{seen}sum', before + 1)
          .incr('{seen}count')
          .exec();
        if (done === null) lost += 1;
        else left -= 1;
      }
    }),
  );
  const [client] = watching as [Redis];
  const all = String(watching.length * ROUNDS);
  deepEqual(await client.mget('{seen}sum', '{seen}count'), [all, all]);
  ok(lost > 0, 'some transactions had to be retried');
}

async function testTransfers(
  cluster: RunningCluster,
  report: (text: string) => void,
): Promise<void> {
  const first = connect(urlOf(cluster, 0));
  await first
    .multi()
    .mset(ACCOUNTS.flatMap((account) => [account, OPENING_BALANCE]))
    .exec();
  let isRunning = true;
  let done = 0;
  const errors: string[] = [];
  const movers = Array.from({ length: TRANSFER_CLIENTS }, async (_, n) => {
    const options = { maxRetriesPerRequest: 0, retryStrategy: () => 100, commandTimeout: 5_000 };
    const client = connect(urlOf(cluster, n % 3), options);
    for (let step = n; isRunning; step++) {
      const from = ACCOUNTS[step % ACCOUNTS.length] as string;
      const to = ACCOUNTS[(step * 3 + 1) % ACCOUNTS.length] as string;
      if (from === to) continue;
      try {
        const replies = await client.multi().decrby(from, 7).incrby(to, 7).mget(ACCOUNTS).exec();
        const seen = replies?.[2]?.[1] as string[];
        equal(sumOf(seen), SUM, `a transaction saw ${seen}`);
        done += 1;
      } catch (error) {
        const text = String(error);
        if (text.includes('saw')) throw error;
        errors.push(text.slice(0, 60));
        await new Promise((resolve) => setTimeout(resolve, 100));
      }
    }
  });
  const moving = Promise.all(movers);
  const moreTransfers = () => {
    const wanted = done + TRANSFERS;
    return Promise.race([moving, until(`${TRANSFERS} more transfers`, () => done >= wanted)]);
  };
  for (const victim of [0, 1, 2]) {
    await moreTransfers();
    await cluster.kill(victim);
    await moreTransfers();
    await cluster.restart(victim);
  }
  await Promise.all([0, 1, 2].map((node) => cluster.kill(node)));
  await Promise.all([0, 1, 2].map((node) => cluster.restart(node)));
  await moreTransfers();
  isRunning = false;
  await moving;
  report(`${done} transfers, ${errors.length} rejected or with unknown outcome`);
  // The next transaction completes the transactions that the killed leaders started. After that,
  // all nodes return the result.
  const last = await connect(urlOf(cluster, 0)).multi().mget(ACCOUNTS).exec();
  equal(sumOf(last?.[0]?.[1] as string[]), SUM);
  for (const { url } of cluster.nodes) {
    equal(sumOf(await connect(url).mget(ACCOUNTS)), SUM);
  }
  ok(done >= 7 * TRANSFERS);
  for (const text of errors) match(text, /^\w*Error: /);
}

function sumOf(values: readonly (string | null)[]): number {
  return values.reduce((sum, value) => sum + Number(value), 0);
}
