// Slots move as tables between simulated nodes (replication/transfer/).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { checkPages } from '../../../../oracles/page-oracle.ts';
import {
  CacheScenario,
  KEY_BYTES,
  keysNamed,
  VALUE,
} from '../../../../scenarios/test-cache-scenario.ts';

const KEYS = keysNamed('k', 3_000);
const SMALL_TABLES = { storage: { tableBytesTarget: 16 * 1024 } };

async function beginWithKeys(options: RedisClusterOptions, nodes = 3): Promise<CacheScenario> {
  const scenario = await CacheScenario.begin(options, nodes);
  await scenario.write('n1', KEYS);
  return scenario;
}

async function untilAtRest({ cluster, world }: CacheScenario): Promise<void> {
  const isAtRest = () => cluster.topology.placement.moving === undefined;
  await world.runFor(2_000);
  await world.pollUntil(() => isAtRest() && cluster.isRebuilt(), 120_000);
}

/** Afterwards, every copy has arrived in a table. */
async function replaceAllNodes(scenario: CacheScenario): Promise<void> {
  const { cluster, world } = scenario;
  for (const number of [1, 2, 3]) {
    ok(await world.settle(cluster.join(`n${number + 3}`, { replaces: `n${number}` })));
    await untilAtRest(scenario);
    equal(countSingleKeys(scenario, `n${number + 3}`), 0);
  }
  await world.runFor(3_000);
  for (const name of ['n1', 'n2', 'n3']) {
    cluster.crash(name);
    cluster.dismiss(name);
  }
}

function countSingleKeys({ cluster }: CacheScenario, name: string): number {
  return (cluster.node(name) as Node).repairScheduler.comparison.counters.keysFetched;
}

function listSenders({ world }: CacheScenario, name: string): unknown[] {
  const lines = world.logLines().filter(({ event }) => event === 'table received');
  return lines.filter(({ node }) => node === name).map(({ fields }) => fields.member);
}

test('keys and fields expire, and pages are freed, on nodes that got them in tables', async () => {
  const scenario = await CacheScenario.begin({ purgePauseMs: 500 });
  const { cluster, world } = scenario;
  await scenario.configure('n1', 'notify-keyspace-events', 'Exh');
  const expiring = keysNamed('e', 20);
  await scenario.write('n1', expiring, 'EX', '60');
  await scenario.write('n1', ['stays']);
  await scenario.send('n1', 'HSET', 'hash', 'goes', '1', 'stays', '2');
  await scenario.send('n1', 'HEXPIRE', 'hash', '60', 'FIELDS', '1', 'goes');
  await scenario.send('n1', 'RPUSH', 'list', ...KEYS);
  await scenario.send('n1', 'EXPIRE', 'list', '60');
  await replaceAllNodes(scenario);
  const subscriber = await scenario.connect('n4', 'PSUBSCRIBE __keyevent@0__:*expired');
  equal(await scenario.send('n5', 'LINDEX', 'list', '2999'), KEYS[2_999]);
  equal(await scenario.send('n5', 'DBSIZE'), 23);
  await world.runFor(130_000);
  const events = subscriber.pushes.filter(([kind]) => kind === 'pmessage');
  deepEqual(events.map((event) => event[3]).sort(), [...expiring, 'hash', 'list']);
  equal(await scenario.send('n5', 'DBSIZE'), 2);
  for (const name of cluster.names) {
    const image = await world.settle(cluster.durableContents(name));
    deepEqual([...image.objects.keys()].sort(), ['0/hash', '0/stays']);
    deepEqual(checkPages(name, image, world.nowMs), []);
  }
});

test('a size limit counts and evicts the keys that have arrived in tables', async () => {
  const scenario = await beginWithKeys({});
  await scenario.configure('n1', 'maxmemory', '100mb', 'maxmemory-policy', 'allkeys-lru');
  await replaceAllNodes(scenario);
  await scenario.world.runFor(5_000);
  equal(await scenario.info('n4', 'used_memory'), KEYS.length * KEY_BYTES);
  await scenario.configure('n4', 'maxmemory', String(1_000 * KEY_BYTES));
  await scenario.world.runFor(10_000);
  const count = Number(await scenario.send('n5', 'DBSIZE'));
  ok(count > 800 && count <= 1_000, `${count} keys`);
});

test('another primary sends the tables of a sender that has died', async () => {
  const scenario = await beginWithKeys(SMALL_TABLES);
  const { cluster, world } = scenario;
  await world.settle(cluster.join('n4', { replaces: 'n3' }));
  await world.runUntil(() => listSenders(scenario, 'n4').includes('n2'));
  cluster.crash('n2');
  await world.runFor(20_000);
  equal((await world.settle(cluster.durableContents('n4'))).objects.size, KEYS.length);
  await world.settle(cluster.start('n2'));
  await untilAtRest(scenario);
  equal(countSingleKeys(scenario, 'n4'), 0);
  const tables = world
    .node('n2')
    .directory.names()
    .filter((name) => name.startsWith('table'));
  const { tablesPerLevel } = (cluster.node('n2') as Node).metrics().engine;
  equal(
    tables.length,
    tablesPerLevel.reduce((sum, count) => sum + count, 0),
  );
});

test('a lost disk is rebuilt from its own data center, although messages are lost', async () => {
  const dataCenters = ['east', 'east', 'west'];
  const scenario = await beginWithKeys({ ...SMALL_TABLES, dataCenters });
  const { cluster, world } = scenario;
  cluster.crash('n2');
  world.node('n2').directory.wipe();
  let count = 0;
  loseRequests(world, ({ kind }) => kind.startsWith('transfer-') && ++count % 7 === 0);
  await world.settle(cluster.start('n2'));
  await untilAtRest(scenario);
  deepEqual(new Set(listSenders(scenario, 'n2')), new Set(['n1']));
  equal(countSingleKeys(scenario, 'n2'), 0);
  deepEqual(await scenario.read('n2', KEYS.slice(0, 2)), [VALUE, VALUE]);
});

test('slots return in tables to nodes that have just given them up', async () => {
  const scenario = await beginWithKeys({});
  const { cluster, world } = scenario;
  const stayers = [...cluster.names];
  ok(await world.settle(cluster.join('n4')));
  await untilAtRest(scenario);
  await world.runFor(5_000);
  const before = stayers.map((name) => countSingleKeys(scenario, name));
  await world.settle((cluster.node('n1') as Node).members.leave('n4', { isLost: false }));
  await untilAtRest(scenario);
  for (const name of stayers) ok(listSenders(scenario, name).length > 0, name);
  deepEqual(
    stayers.map((name) => countSingleKeys(scenario, name)),
    before,
  );
});
