// Uses three real nodes as a cache. The memory limit holds while a client writes at full speed, and
// the hit rate is close to that of redis-server.

import { equal, match, ok, rejects } from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { Redis } from 'ioredis';
import { TestRedisServer } from '../differential/test-redis-server.ts';
import { type RunningCluster, startCluster } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const MIB = 1024 * 1024;

let cluster: RunningCluster;
let clients: [Redis, ...Redis[]];

before(async () => {
  const flags = ['--maxmemory', '4mb'];
  cluster = await startCluster({
    nodes: 3,
    flags,
    env: { KVORUM_MAXMEMORY_POLICY: 'allkeys-lru' },
  });
  clients = cluster.nodes.map(({ port }) => new Redis(port, '127.0.0.1')) as typeof clients;
});

after(async () => {
  for (const client of clients) client.disconnect();
  await cluster.stop();
});

async function infoField(client: Redis, field: string): Promise<number> {
  return Number(new RegExp(`^${field}:(\\d+)`, 'm').exec(await client.info())?.[1]);
}

test('a flood of writes stays near the limit, and each evicted key is counted once', async () => {
  const [client] = clients;
  const value = 'v'.repeat(4_000);
  const [rounds, perRound] = [15, 200];
  for (let round = 0; round < rounds; round++) {
    const keys = Array.from({ length: perRound }, (_, n) => `flood:${round}:${n}`);
    await Promise.all(keys.map((key) => client.set(key, value)));
    // Allows 1 MiB of overshoot, plus the writes that were in flight when the limit was reached.
    const usedBytes = await infoField(client, 'used_memory');
    ok(usedBytes <= 5 * MIB + 2 * perRound * value.length, `${usedBytes} bytes`);
  }
  await until('all evictions are counted', async () => {
    const evicted = await Promise.all(clients.map((each) => infoField(each, 'evicted_keys')));
    const isCounted =
      evicted.reduce((a, b) => a + b) + (await client.dbsize()) === rounds * perRound;
    return isCounted && (await infoField(client, 'used_memory')) <= 4 * MIB;
  });
  ok((await client.dbsize()) * value.length > 0.9 * 4 * MIB);
  const http = `http://127.0.0.1:${cluster.nodes[1]?.httpPort}`;
  const metrics = await (await fetch(`${http}/metrics`)).text();
  match(metrics, /^kvorum_evicted_keys_total\{limit="databases"\} [1-9]/m);

  equal(await client.config('SET', 'maxmemory', '1m', 'maxmemory-policy', 'noeviction'), 'OK');
  await rejects(client.set('k', 'v'), /OOM command not allowed when used memory > 'maxmemory'/);
  equal(
    (await fetch(`${http}/v1/keyspaces/default/keys/k`, { method: 'PUT', body: 'v' })).status,
    507,
  );
});

/**
 * Reads Zipfian keys through the clients round-robin, writes the missing keys, and returns the hit
 * rate.
 */
async function hitRate(through: readonly Redis[], value: string): Promise<number> {
  const [keyCount, rounds, perRound] = [20_000, 300, 100];
  let [state, hits] = [1, 0];
  for (let round = 0; round < rounds; round++) {
    const client = through[round % through.length] as Redis;
    const keys = Array.from({ length: perRound }, () => {
      state = (state * 48_271) % (2 ** 31 - 1);
      return `z${String(Math.floor(keyCount ** (state / 2 ** 31))).padStart(5, '0')}`;
    });
    const values = await Promise.all(keys.map((key) => client.get(key)));
    const missing = keys.filter((_, at) => values[at] === null);
    await Promise.all(missing.map((key) => client.set(key, value)));
    if (round >= rounds / 3) hits += perRound - missing.length;
  }
  return hits / ((2 / 3) * rounds * perRound);
}

if (isThorough) {
  test('with Zipfian reads the hit rate is near that of Redis', requires('redis7'), async (t) => {
    const server = await TestRedisServer.start();
    const redis = new Redis(server.port, '127.0.0.1');
    t.after(async () => {
      redis.disconnect();
      await server.stop();
    });
    const value = 'v'.repeat(1_000);
    const settings = ['maxmemory-policy', 'allkeys-lfu', 'maxmemory'] as const;
    await redis.config('SET', ...settings, (await infoField(redis, 'used_memory')) + 1.5 * MIB);
    const expected = await hitRate([redis], value);
    const keys = await redis.dbsize();
    await clients[0].flushall();
    await clients[0].config('SET', ...settings, keys * (6 + value.length + 32));
    const rate = await hitRate(clients, value);
    t.diagnostic(`${keys} keys: hit rate ${rate.toFixed(3)}, Redis ${expected.toFixed(3)}`);
    ok(rate > expected - 0.03);
    await until('no more keys than Redis has', async () => (await clients[0].dbsize()) <= keys);
  });
}
