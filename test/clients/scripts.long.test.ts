// Tests scripts as popular clients send them: by SHA-1 first, and through any node.

import { deepEqual, equal, rejects } from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { createClient, defineScript } from 'redis';
import { LINEARIZABLE_DATABASE, useSharedCluster } from '../support/shapes/shared-cluster.ts';

/** A rate limiter script that returns the number of calls remaining in the current window. */
const LIMITER = `
  local used = redis.call('INCR', KEYS[1])
  if used == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
  return math.max(0, ARGV[2] - used)`;

it('a script sent by ioredis or node-redis runs on any node', async (t) => {
  const cluster = await useSharedCluster(t);
  const first = new Redis(cluster.endpoint(0).url, {
    scripts: { take: { lua: LIMITER, numberOfKeys: 1 } },
  });
  const take = defineScript({
    SCRIPT: LIMITER,
    NUMBER_OF_KEYS: 1,
    parseCommand(parser, key: string) {
      parser.pushKey(key);
      parser.push('60000', '3');
    },
    transformReply: (left: number) => left,
  });
  const second = await createClient({ url: cluster.endpoint(1).url, scripts: { take } }).connect();
  t.after(() => Promise.all([first.quit(), second.close()]));
  const call = first as unknown as { take(...words: unknown[]): Promise<number> };
  equal(await call.take('calls', 60_000, 3), 2);
  equal(await second.take('calls'), 1);
  equal(await call.take('calls', 60_000, 3), 0);
});

it('a script loaded on one node is found on all nodes until SCRIPT FLUSH', async (t) => {
  const cluster = await useSharedCluster(t);
  const clients = [0, 1, 2].map((node) => new Redis(cluster.endpoint(node).url));
  t.after(() => Promise.all(clients.map((client) => client.quit())));
  const [a, b, c] = clients as [Redis, Redis, Redis];
  const sha = (await a.script('LOAD', 'return ARGV[1]')) as string;
  equal(await b.evalsha(sha, 0, 'hello'), 'hello');
  deepEqual(await c.script('EXISTS', sha, 'f'.repeat(40)), [1, 0]);
  equal(await c.script('FLUSH'), 'OK');
  await rejects(a.evalsha(sha, 0, 'hello'), /^ReplyError: NOSCRIPT/);
});

const TRANSFER = `
  local from, to = tonumber(redis.call('GET', KEYS[1])), tonumber(redis.call('GET', KEYS[2]))
  local amount = math.min(from, tonumber(ARGV[1]))
  redis.call('SET', KEYS[1], from - amount)
  redis.call('SET', KEYS[2], to + amount)
  return from + to`;

it('concurrent transfers by twenty clients preserve the total balance', async (t) => {
  const cluster = await useSharedCluster(t);
  const clients = Array.from({ length: 20 }, (_, n) => new Redis(cluster.endpoint(n).url));
  t.after(() => Promise.all(clients.map((client) => client.quit())));
  const accounts = ['{bank}a', '{bank}b'];
  await clients[0]?.mset('{bank}a', 1_000, '{bank}b', 0);
  const sums = await Promise.all(
    clients.map(async (client, n) => {
      const [from, to] = n % 2 === 0 ? accounts : accounts.toReversed();
      const seen: unknown[] = [];
      for (let move = 0; move < 5; move++) {
        seen.push(await client.eval(TRANSFER, 2, from as string, to as string, 7 * n + move));
      }
      return seen;
    }),
  );
  deepEqual(new Set(sums.flat()), new Set([1_000]));
  const left = (await clients[0]?.mget(accounts)) as string[];
  equal(Number(left[0]) + Number(left[1]), 1_000);
});

it('scripts and transactions also work in a linearizable keyspace', async (t) => {
  const cluster = await useSharedCluster(t);
  const client = new Redis(cluster.endpoint(1).url, { db: LINEARIZABLE_DATABASE });
  t.after(() => client.quit());
  const set = await client.multi().set('{bank}a', 1_000).set('{bank}b', 0).exec();
  deepEqual(set, [
    [null, 'OK'],
    [null, 'OK'],
  ]);
  equal(await client.eval(TRANSFER, 2, '{bank}a', '{bank}b', 300), 1_000);
  deepEqual(await client.mget('{bank}a', '{bank}b'), ['700', '300']);
  const other = new Redis(cluster.endpoint(2).url, { db: LINEARIZABLE_DATABASE });
  t.after(() => other.quit());
  equal(await client.watch('{bank}a'), 'OK');
  equal(await other.decrby('{bank}a', 100), 600);
  equal(await client.multi().incr('{bank}b').exec(), null);
  equal(await client.watch('{bank}a'), 'OK');
  deepEqual(await client.multi().incr('{bank}b').exec(), [[null, 301]]);
});
