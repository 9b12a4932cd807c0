// Tests MULTI, EXEC and WATCH with popular clients.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient, createCluster } from 'redis';
import type { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';

const COUNTERS = 50;
const ROUNDS = 4;
const clients: (Redis | Cluster)[] = [];

test('transactions of popular clients', async (t) => {
  const cluster = await useSharedCluster(t);
  t.after(() => {
    for (const client of clients) client.disconnect();
  });
  await t.test('ioredis', () => testIoredis(connect(cluster.endpoint(0).url), 'io'));
  await t.test('ioredis Cluster', () => {
    const roots = cluster.endpoints.map(({ port }) => ({ host: '127.0.0.1', port }));
    const client = new Cluster(roots);
    clients.push(client);
    return testIoredis(client, 'ioc');
  });
  await t.test('node-redis', async () => {
    const client = createClient({ url: cluster.endpoint(1).url });
    await client.connect();
    const replies = await client.multi().set('{nr}a', '5').incrBy('{nr}a', 2).get('{nr}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test('node-redis cluster', async () => {
    const client = createCluster({ rootNodes: cluster.endpoints.map(({ url }) => ({ url })) });
    await client.connect();
    const replies = await client.multi().set('{nc}a', '5').incrBy('{nc}a', 2).get('{nc}a').exec();
    deepEqual(replies, ['OK', 7, '7']);
    client.destroy();
  });
  await t.test(`${COUNTERS} clients increment the same keys without starvation`, () => {
    return testContention(cluster);
  });
  await t.test('WATCH', () => testWatch(cluster));
  await t.test('HTTP, with keys of all replica groups', () => testHttp(cluster));
});

async function testHttp(cluster: ShapedCluster): Promise<void> {
  const keys = Array.from({ length: 20 }, (_, index) => `http:${index}`);
  async function post<Body>(node: number, path: string, body: unknown): Promise<Body> {
    const response = await fetch(`${cluster.endpoint(node).httpUrl}${path}`, {
      method: 'POST',
      headers: { authorization: 'Bearer any', 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    equal(response.status, 200);
    return (await response.json()) as Body;
  }
  const increments = keys.map((key) => ['INCR', key]);
  const transactions = [0, 1, 2, 0, 1, 2].map(async (node) => {
    const replies = await post<{ result: number }[]>(node, '/redis/multi-exec', increments);
    return [...new Set(replies.map(({ result }) => result))];
  });
  // Each transaction has found the same value in all keys.
  deepEqual((await Promise.all(transactions)).sort(), [[1], [2], [3], [4], [5], [6]]);
  const sum =
    "local n = 0 for _, key in ipairs(KEYS) do n = n + redis.call('GETDEL', key) end return n";
  deepEqual(await post(1, '/redis', ['EVAL', sum, keys.length, ...keys]), { result: 120 });
  deepEqual(await post(2, '/redis', ['MSETNX', ...keys.flatMap((key) => [key, 0])]), { result: 1 });
}

function connect(url: string): Redis {
  const client = new Redis(url).on('error', () => undefined);
  clients.push(client);
  return client;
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
    await client.multi().set('a', '1').set('b', '2').exec();
    deepEqual(await client.mget('a', 'b'), ['1', '2']);
  }
}

async function testContention(cluster: ShapedCluster): Promise<void> {
  const counting = Array.from({ length: COUNTERS }, (_, n) => connect(cluster.endpoint(n).url));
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
async function testWatch(cluster: ShapedCluster): Promise<void> {
  const watching = [0, 1, 2].map((node) => connect(cluster.endpoint(node).url));
  let lost = 0;
  await Promise.all(
    watching.map(async (client) => {
      for (let left = ROUNDS; left > 0;) {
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
