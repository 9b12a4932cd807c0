// Tests that caching clients receive invalidations, regardless of the node through which a key was
// written or read.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { PlacedTopology } from '../../../../../src/cluster/topology/placed-topology.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { CachingClient } from '../../../../workloads/caching-client.ts';

function isStable({ placement, slotCounts }: PlacedTopology): boolean {
  return placement.moving === undefined && slotCounts.every((count) => count > 0);
}

const BROADCAST = ['HELLO 3', 'CLIENT TRACKING ON BCAST PREFIX a:'];

test('BCAST reports each expiry once, even for keys that the connection never read', async () => {
  // Purging an expired key invalidates it again, which is allowed, so delay purging.
  const scenario = await RedisScenario.begin({ purgePauseMs: 60_000 });
  const { cluster, world } = scenario;
  // The fourth node has no copy of some keys.
  ok(await world.settle(cluster.join('n4')));
  await world.runUntil(() => isStable(cluster.topology));
  const keys = Array.from({ length: 20 }, (_, n) => `a:${n}`);
  for (const key of [...keys, 'b:1']) await scenario.send('n2', 'SET', key, 'x', 'PX', 1_000);
  await world.runFor(100);
  // With this connection, the node already watches the other nodes for writes, but not for
  // expiries.
  await scenario.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON');
  const listener = await scenario.connect('n1', ...BROADCAST);
  await world.runFor(1_500);
  deepEqual(listener.pushes.flatMap(([, names]) => names).sort(), keys.sort());
});

test('BCAST reports an expiry although the leader of the slot has just died', async () => {
  const scenario = await RedisScenario.begin();
  const keys = Array.from({ length: 20 }, (_, n) => `a:${n}`);
  for (const key of keys) await scenario.send('n1', 'SET', key, 'x', 'PX', 500);
  await scenario.world.runFor(100);
  const listener = await scenario.connect('n1', ...BROADCAST);
  scenario.world.node('n2').pause();
  await scenario.world.runFor(900);
  deepEqual(listener.pushes.flatMap(([, names]) => names).sort(), keys.sort());
});

test('a BCAST cache that reads through another node does not keep a replaced value', async () => {
  const scenario = await RedisScenario.begin();
  const { cluster, world } = scenario;
  const broadcast = { prefix: 'a:', readNode: 'n2' };
  const client = new CachingClient(cluster, { node: 'n1', broadcast });
  await scenario.send('n1', 'SET', 'a:1', 'old');
  await world.runFor(100);
  await world.settle(client.fill(['a:1']));
  // The write reaches the copy on n1 long before the two copies that answer the reads.
  for (const to of ['n2', 'n3']) world.network.setLink('n1', to, { delayMsMin: 200 });
  const written = cluster.connect('n1').send('SET', 'a:1', 'new');
  await world.runUntil(() => client.cache.size === 0);
  await world.settle(client.fill(['a:1']));
  equal(client.cache.get('a:1'), 'old');
  equal(await world.settle(written), 'OK');
  await world.runFor(100);
  await world.settle(client.fill(['a:1']));
  equal(client.cache.get('a:1'), 'new');
});

test('a client that has read a collection hears of its change, and not of its pages', async () => {
  const scenario = await RedisScenario.begin();
  const fields = Array.from({ length: 100 }, (_, n) => [`field ${n}`, 'x'.repeat(50)]).flat();
  await scenario.send('n2', 'HSET', 'a:1', ...fields);
  await scenario.world.runFor(100);
  const reader = await scenario.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON', 'HLEN a:1');
  const listener = await scenario.connect('n3', 'HELLO 3', 'CLIENT TRACKING ON BCAST');
  await scenario.world.runFor(100);
  deepEqual(reader.pushes, []);
  await scenario.send('n2', 'HSET', 'a:1', 'field 7', 'new');
  await scenario.world.runFor(100);
  for (const { pushes } of [reader, listener]) {
    deepEqual(new Set(pushes.map(([, names]) => String(names))), new Set(['a:1']));
  }
});

test('a cache is reset when a node fails, and works again while that node is down', async () => {
  const scenario = await RedisScenario.begin();
  const { cluster, world } = scenario;
  const client = new CachingClient(cluster, { node: 'n1' });
  await scenario.send('n2', 'SET', 'k', 'old');
  await world.runFor(100);
  await world.settle(client.fill(['k']));
  world.network.isolate('n3');
  await world.runUntil(() => client.cache.size === 0, 2_000);
  await world.runFor(3_000);
  await world.settle(client.fill(['k']));
  await world.runFor(3_000);
  equal(client.cache.get('k'), 'old');
  await scenario.send('n2', 'SET', 'k', 'new');
  await world.runUntil(() => client.cache.size === 0, 10);
});

test('a cache is kept while a node is stopped, and reset when it returns', async () => {
  const scenario = await RedisScenario.begin();
  const { cluster, world } = scenario;
  const client = new CachingClient(cluster, { node: 'n1' });
  await scenario.send('n2', 'SET', 'k', 'old');
  await world.runFor(100);
  await world.settle(client.fill(['k']));
  await world.settle(cluster.stop('n3'));
  await world.runFor(12_000);
  equal(client.cache.get('k'), 'old');
  await world.settle(cluster.start('n3'));
  await world.runUntil(() => client.cache.size === 0, 2_000);
});

test('BCAST reports the keys of a transaction in one message for each prefix', async () => {
  const scenario = await RedisScenario.begin();
  const listener = await scenario.connect('n1', 'HELLO 3', `${BROADCAST[1]} PREFIX b:`);
  const writes = ['a:1', 'b:1', 'c:1', 'a:2', 'a:1'].map((key) => `INCR ${key}`);
  await scenario.connect('n2', 'MULTI', ...writes, 'EXEC');
  await scenario.world.runFor(100);
  deepEqual(listener.pushes.map(([, names]) => String(names)).sort(), ['a:1,a:2', 'b:1']);
});

test('only a write that the client has not read causes an invalidation', async () => {
  const scenario = await RedisScenario.begin();
  const client = await scenario.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON');
  const keys = Array.from({ length: 30 }, (_, n) => `k${n}`);
  for (const key of keys) {
    await scenario.send(client, 'HSET', key, 'f', 1);
    await scenario.send(client, 'HGET', key, 'f');
  }
  await scenario.world.runFor(500);
  equal(client.pushes.length, 0);
  for (const key of [...keys, ...keys]) await scenario.send('n2', 'HINCRBY', key, 'f', 1);
  await scenario.world.runFor(500);
  deepEqual(client.pushes.flatMap(([, names]) => names).sort(), keys.sort());
});

test('reading the new version of one field does not keep another field cached', async () => {
  const scenario = await RedisScenario.begin();
  const client = await scenario.connect('n1', 'HELLO 3', 'CLIENT TRACKING ON');
  const lines = ['MULTI', 'HGET k f', 'HSET k f 2', 'HGET k g', 'EXEC'];
  for (const line of lines) await scenario.send(client, ...line.split(' '));
  await scenario.world.runFor(500);
  deepEqual(client.pushes, [['invalidate', ['k']]]);
});

/** Returns a client of n1 that has read `k`, and its redirect target on n2. */
async function beginRedirect(...listenerCommands: readonly string[]) {
  const scenario = await RedisScenario.begin();
  const listener = await scenario.connect('n2');
  const id = await scenario.send(listener, 'CLIENT', 'ID');
  for (const line of listenerCommands) await scenario.send(listener, ...line.split(' '));
  const reader = await scenario.connect(
    'n1',
    'HELLO 3',
    `CLIENT TRACKING ON REDIRECT ${id}`,
    'GET k',
  );
  listener.pushes.length = 0;
  return { scenario, world: scenario.world, listener, reader, id };
}

test('REDIRECT reaches a connection of another node, until that connection closes', async () => {
  const { scenario, world, listener, reader, id } = await beginRedirect(
    'SUBSCRIBE __redis__:invalidate',
  );
  await scenario.send('n3', 'SET', 'k', 1);
  await world.runFor(15_000);
  deepEqual(listener.pushes, [['message', '__redis__:invalidate', ['k']]]);
  await scenario.send(reader, 'GET', 'k');
  listener.close();
  await scenario.send('n3', 'SET', 'k', 2);
  await world.runFor(100);
  deepEqual(reader.pushes, [['tracking-redir-broken', id]]);
});

test('a redirect target drops its cache during a partition, and again after it', async () => {
  const { scenario, world, listener, reader } = await beginRedirect('HELLO 3');
  world.network.isolate('n2');
  await scenario.send('n3', 'SET', 'k', 1);
  await world.runFor(3_000);
  deepEqual(listener.pushes.splice(0), [['invalidate', null]]);
  world.network.healAll();
  await world.runFor(5_000);
  deepEqual(listener.pushes.splice(0).at(-1), ['invalidate', null]);

  reader.close();
  await world.runFor(2_000);
  scenario.cluster.crash('n1');
  await world.runFor(3_000);
  deepEqual(listener.pushes, [], 'a node without redirects does not concern the target');
});
