// Tests Redis functions: a library loaded on one node runs on all nodes, and popular clients can
// call it.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { STOCK } from './test-stock-library.ts';

const epochOf = async (redis: Redis): Promise<number> => {
  return Number(/^cluster_current_epoch:(\d+)/m.exec(String(await redis.cluster('INFO')))?.[1]);
};

test('Redis functions in a cluster', async (t) => {
  const cluster = await useSharedCluster(t);
  const first = new Redis(cluster.endpoint(0).url);
  t.after(() => first.disconnect());

  await t.test('a library loaded on one node runs on the other nodes immediately', async () => {
    equal(await first.function('LOAD', STOCK), 'stock');
    await first.set('shoes', 5);
    const second = new Redis(cluster.endpoint(1).url);
    equal(await second.fcall('take', 1, 'shoes', 2), 3);
    await rejects(second.fcall('take', 1, 'shoes', 4), /SOLD out/);
    second.disconnect();
    const third = await createClient({ url: cluster.endpoint(2).url }).connect();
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
});
