// Objects with tables on their way through the replicas: listings, the log's large entries, paged
// strings, the closing of contexts, and purges.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { NO_BYTES } from '../../../../src/base/bytes.ts';
import type { Slot } from '../../../../src/base/ids.ts';
import { actorOf } from '../../../../src/dynamo/causality/dot.ts';
import { encodeObject } from '../../../../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../../src/dynamo/causality/stored-object.ts';
import { mergeStored } from '../../../../src/dynamo/crdt/active-merge.ts';
import { writeActive } from '../../../../src/dynamo/crdt/active-write.ts';
import { ACTIVE_ACTIVE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { Replica } from '../../../../src/dynamo/replication/replica/replica.ts';
import { slotOf } from '../../../../src/dynamo/ring/slot.ts';
import { BatchKeys } from '../../../../src/log/leader/write-set/batch-keys.ts';
import { valueOfElements } from '../../../../src/parts/datatypes/elements.ts';
import { NEVER_MS, RedisDataCenters } from '../../../cluster/data-centers.ts';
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

/** Returns the successor of a set in which `node` has added `added` and left only `members`. */
function editSet(known: StoredObject, node: number, members: string[], added = ''): StoredObject {
  const elements = members.map((name) => ({ name: Buffer.from(name), value: NO_BYTES }));
  const isTombstone = members.length === 0;
  const value = isTombstone ? NO_BYTES : valueOfElements('set', elements);
  const written = [...added].map((name) => ({ kind: 'written', name: Buffer.from(name) }) as const);
  const changes = { isCleared: false, elements: written };
  const write = {
    value,
    isTombstone,
    isCollection: !isTombstone || undefined,
    expiresAt: 0,
    changes,
  };
  const dot = { actor: actorOf(100 + node, 1), counter: 1 };
  return writeActive(known, write, { dot, time: node, nowMs: 0 });
}

test('a listing follows the merge of concurrent copies, and not their versions', async (t) => {
  const { mock } = t.mock.method(Replica.prototype, 'createFastPath');
  const scenario = new RedisDataCenters(1, {
    sites: { east: 2 },
    keyspace: ACTIVE_ACTIVE,
    antiEntropyMs: NEVER_MS,
  });
  await scenario.start();
  const replicas = [...new Set(mock.calls.map((call) => call.this as Replica))];
  const both = editSet(EMPTY_OBJECT, 1, ['a', 'b'], 'ab');
  const later = editSet(EMPTY_OBJECT, 2, ['b'], 'b');
  const earlier = editSet(EMPTY_OBJECT, 1, ['a'], 'a');
  const copies = {
    emptied: [editSet(both, 2, ['a']), editSet(both, 3, ['b'])],
    refilled: [mergeStored(earlier, later), editSet(later, 3, [])],
  };
  const keyspace = scenario.cluster.topology.keyspace(0 as never);
  for (const [name, objects] of Object.entries(copies)) {
    const key = Buffer.from(name);
    const at = { keyspace: keyspace.number, slot: slotOf(key), key };
    const merges = replicas.map((replica, index) => {
      return replica.merge(keyspace, at, encodeObject(objects[index]!), { source: 'upkeep' });
    });
    await scenario.world.settle(Promise.all(merges));
  }
  equal(String(await scenario.send(scenario.cluster.names[0]!, 'KEYS', '*')), 'refilled');
});

test('a large transaction gives its entries final positions, so that they merge', async (t) => {
  const { scenario, east, west } = await start();
  await scenario.send(east, 'HSET', 'cart', 'old', '1');
  await scenario.world.runFor(1_000);
  await scenario.cut();
  await scenario.world.runFor(10_000);
  const { objectOf } = BatchKeys.prototype;
  function announceAndRead(this: BatchKeys, slot: Slot, key: Buffer) {
    if (String(key) === 'large') this.writeSet.requireLarge();
    return objectOf.call(this, slot, key);
  }
  t.mock.method(BatchKeys.prototype, 'objectOf', announceAndRead);
  const script = `
    redis.call('GET', 'large')
    redis.call('HINCRBY', 'cart', 'count', 5)
    redis.call('HSET', 'cart', 'logged', 1, 'removed', 1)`;
  equal(await scenario.send(east, 'EVAL', script, 0), null);
  ok(scenario.in('east').some((name) => scenario.node(name).metrics().log.largeTransactions > 0));
  await scenario.send(east, 'EVAL', "redis.call('HINCRBY', 'cart', 'count', 1)", 0);
  await scenario.send(west, 'HINCRBY', 'cart', 'count', 10);
  await heal(scenario);
  await scenario.send(west, 'HDEL', 'cart', 'removed');
  await scenario.send(east, 'EVAL', "redis.call('HSET', 'cart', 'last', 1)", 0);
  await scenario.world.runFor(1_000);
  for (const name of [east, west]) {
    const values = await scenario.send(
      name,
      'HMGET',
      'cart',
      'old',
      'count',
      'logged',
      'removed',
      'last',
    );
    equal(String(values), '1,16,1,,1');
  }
});

test('a paged string and a list keep their contents when they get tables', async () => {
  const { scenario, east, west } = await start();
  const text = 'x'.repeat(300_000);
  const items = Array.from({ length: 2_000 }, (_, at) => `item-${at}`);
  await scenario.pipeline(east, [
    ['SET', 'text', text],
    ['SET', 'list', 'a'],
  ]);
  await scenario.world.runFor(1_000);
  await scenario.cut();
  await scenario.pipeline(east, [
    ['APPEND', 'text', 'y'],
    ['EXPIRE', 'text', 1_000],
    ['DEL', 'list'],
    ['RPUSH', 'list', ...items],
    ['EXPIRE', 'list', 1_000],
  ]);
  await scenario.pipeline(west, [
    ['DEL', 'text'],
    ['DEL', 'list'],
    ['SADD', 'list', 'a'],
  ]);
  await heal(scenario);
  for (const name of [east, west]) {
    ok(String(await scenario.send(name, 'GET', 'text')) === `${text}y`);
    equal(String(await scenario.send(name, 'GETRANGE', 'text', -2, -1)), 'xy');
    equal(String(await scenario.send(name, 'LRANGE', 'list', 0, -1)), String(items));
    for (const key of ['text', 'list']) ok(Number(await scenario.send(name, 'TTL', key)) > 900);
  }
});

test('the context of a hash grows by one entry for each crash, and its fields stay', async () => {
  const { scenario, east } = await start();
  const [primary] = scenario.primariesIn('east') as [string];
  for (const field of ['a', 'b', 'c']) {
    scenario.cluster.crash(primary);
    await scenario.bringBack([primary], 'crash');
    await scenario.world.runFor(3_000);
    await scenario.pipeline(primary, [
      ['HSET', 'cart', field, '1'],
      ['HINCRBY', 'cart', 'n', 1],
    ]);
    await scenario.world.runFor(1_000);
  }
  equal(String(await scenario.send(east, 'HMGET', 'cart', 'a', 'b', 'c', 'n')), '1,1,1,3');
  for (const copy of await copiesOf(scenario, 'cart')) equal(copy!.context.length, 3);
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
