// Objects with tables on their way through the replicas: listings, the log's large entries, paged
// strings, the closing of contexts, and purges.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasEarlierIncarnations } from '../../../../src/dynamo/causality/pruning.ts';
import type { StoredObject } from '../../../../src/dynamo/causality/stored-object.ts';
import { ActiveActiveScenario } from '../../../scenarios/test-active-active-scenario.ts';

async function start() {
  const scenario = await ActiveActiveScenario.create({ east: 2, west: 1 });
  const [east] = scenario.in('east') as [string];
  const [west] = scenario.in('west') as [string];
  return { scenario, east, west };
}

async function heal({ world }: ActiveActiveScenario): Promise<void> {
  world.network.healAll();
  await world.runFor(15_000);
}

/** Stops the cluster, and returns each node's copy of a key. */
async function copiesOf({ cluster, world }: ActiveActiveScenario, key: string) {
  await world.settle(cluster.closeAll());
  const copies: (StoredObject | undefined)[] = [];
  for (const name of cluster.names) {
    copies.push((await world.settle(cluster.contents(name))).objects.get(`0/${key}`));
  }
  return copies;
}

test('a large transaction gives its entries final positions, so that they merge', async () => {
  const { scenario, east, west } = await start();
  await scenario.send(east, 'HSET', 'cart', 'old', '1');
  await scenario.world.runFor(1_000);
  await scenario.cut();
  const script = `
    redis.call('HINCRBY', 'cart', 'count', 5)
    for i = 1, 600 do redis.call('SET', 'filler' .. i, string.rep('x', 20000)) end
    redis.call('HSET', 'cart', 'logged', 1, 'removed', 1)`;
  equal(await scenario.send(east, 'EVAL', script, 0), null);
  await scenario.send(east, 'EVAL', "redis.call('HINCRBY', 'cart', 'count', 1)", 0);
  await scenario.send(west, 'HINCRBY', 'cart', 'count', 10);
  await heal(scenario);
  await scenario.send(west, 'HDEL', 'cart', 'removed');
  await scenario.send(east, 'EVAL', "redis.call('HSET', 'cart', 'last', 1)", 0);
  await scenario.world.runFor(1_000);
  for (const name of [east, west]) {
    const values = await scenario.send(name, 'HMGET', 'cart', 'old', 'count', 'logged', 'removed', 'last');
    equal(String(values), '1,16,1,,1');
  }
});

test('a paged string and a list keep their contents when they get tables', async () => {
  const { scenario, east, west } = await start();
  const text = 'x'.repeat(300_000);
  const items = Array.from({ length: 2_000 }, (_, at) => `item-${at}`);
  await scenario.pipeline(east, [['SET', 'text', text], ['SET', 'list', 'a']]);
  await scenario.world.runFor(1_000);
  await scenario.cut();
  await scenario.pipeline(east, [
    ['APPEND', 'text', 'y'],
    ['EXPIRE', 'text', 1_000],
    ['DEL', 'list'],
    ['RPUSH', 'list', ...items],
    ['EXPIRE', 'list', 1_000],
  ]);
  await scenario.pipeline(west, [['DEL', 'text'], ['DEL', 'list'], ['SADD', 'list', 'a']]);
  await heal(scenario);
  for (const name of [east, west]) {
    ok(String(await scenario.send(name, 'GET', 'text')) === `${text}y`);
    equal(String(await scenario.send(name, 'GETRANGE', 'text', -2, -1)), 'xy');
    equal(String(await scenario.send(name, 'LRANGE', 'list', 0, -1)), String(items));
    for (const key of ['text', 'list']) ok(Number(await scenario.send(name, 'TTL', key)) > 900);
  }
});

test('the context of a hash stays short across crashes, and its fields stay', async () => {
  const { scenario, east } = await start();
  const [primary] = scenario.primariesIn('east', 'cart') as [string];
  for (const field of ['a', 'b', 'c']) {
    scenario.cluster.crash(primary);
    await scenario.bringBack([primary], 'crash');
    await scenario.world.runFor(3_000);
    await scenario.pipeline(primary, [['HSET', 'cart', field, '1'], ['HINCRBY', 'cart', 'n', 1]]);
    await scenario.world.runFor(1_000);
  }
  equal(String(await scenario.send(east, 'HMGET', 'cart', 'a', 'b', 'c', 'n')), '1,1,1,3');
  for (const copy of await copiesOf(scenario, 'cart')) ok(!hasEarlierIncarnations(copy!.context));
});

test('a key that concurrent removals have emptied is purged', async () => {
  const { scenario, east, west } = await start();
  await scenario.send(east, 'SADD', 'tags', 'a', 'b');
  await scenario.world.runFor(1_000);
  await scenario.cut();
  await scenario.send(east, 'SREM', 'tags', 'a');
  await scenario.send(west, 'SREM', 'tags', 'b');
  await heal(scenario);
  await scenario.world.runFor(60_000);
  for (const name of [east, west]) equal(Number(await scenario.send(name, 'DBSIZE')), 0);
  deepEqual(await copiesOf(scenario, 'tags'), [undefined, undefined, undefined]);
});
