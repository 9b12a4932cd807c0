// Tests Redis functions on three real nodes: a library loaded on one node runs on all nodes, can be
// called from popular clients, and survives restarts.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { type RunningCluster, startCluster } from '../support/cluster-fixture.ts';

const STOCK = `#!lua name=stock
local function left(key) return tonumber(redis.call('GET', key) or 0) end
redis.register_function('take', function(keys, args)
  if left(keys[1]) < tonumber(args[1]) then return redis.error_reply('SOLD out') end
  return redis.call('DECRBY', keys[1], args[1])
end)
redis.register_function{
  function_name = 'left', callback = function(keys) return left(keys[1]) end,
  flags = {'no-writes'}
}`;

const url = (cluster: RunningCluster, node: number): string => cluster.nodes[node]?.url ?? '';

const epochOf = async (redis: Redis): Promise<number> => {
  return Number(/^cluster_current_epoch:(\d+)/m.exec(String(await redis.cluster('INFO')))?.[1]);
};

test('Redis functions in a cluster', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const first = new Redis(url(cluster, 0));
  t.after(() => first.disconnect());

  await t.test('a library loaded on one node runs on the other nodes immediately', async () => {
    equal(await first.function('LOAD', STOCK), 'stock');
    await first.set('shoes', 5);
    const second = new Redis(url(cluster, 1));
    equal(await second.fcall('take', 1, 'shoes', 2), 3);
    await rejects(second.fcall('take', 1, 'shoes', 4), /SOLD out/);
    second.disconnect();
    const third = await createClient({ url: url(cluster, 2) }).connect();
    equal(await third.fCallRo('left', { keys: ['shoes'] }), 3);
    const [library] = await third.functionListWithCode({ LIBRARYNAME: 'st*' });
    equal(library?.library_code, STOCK);
    deepEqual(library?.functions.map(({ name }) => name).sort(), ['left', 'take']);
    await third.close();
  });

  await t.test('reloading an identical library does not change the epoch', async () => {
    const one = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
    equal(await first.function('LOAD', one), 'one');
    const epoch = await epochOf(first);
    equal(await first.function('LOAD', 'REPLACE', STOCK), 'stock');
    equal(await epochOf(first), epoch);
    equal(await first.function('DELETE', 'one'), 'OK');
    equal(await epochOf(first), epoch + 1);
  });

  await t.test('commands after FUNCTION LOAD in a pipeline find the library', async () => {
    const one = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
    const pipeline = first
      .pipeline()
      .function('LOAD', one)
      .fcall('one', 0)
      .function('DELETE', 'one');
    const replies = await pipeline.fcall('one', 0).exec();
    deepEqual(
      replies?.slice(0, 3).map(([, reply]) => reply),
      ['one', 1, 'OK'],
    );
    match(String(replies?.[3]?.[0]), /Function not found/);
  });

  await t.test('a restarted node and a newly joined node have the library', async () => {
    // Together with the existing library, this library reaches the total size limit.
    const large = `#!lua name=large\n--${'ä'.repeat(130_000)}`;
    const code = `${large}\nredis.register_function('large', function() return 1 end)`;
    equal(await first.function('LOAD', code), 'large');
    await cluster.kill(2, 'SIGKILL');
    await cluster.restart(2);
    await cluster.join();
    for (const node of [2, 3]) {
      const client = new Redis(url(cluster, node));
      equal(await client.fcall('left', 1, 'shoes'), 3);
      equal(await client.fcall('large', 0), 1);
      client.disconnect();
    }
    equal(await first.function('FLUSH'), 'OK');
    await rejects(first.fcall('left', 1, 'shoes'), /Function not found/);
  });
});
