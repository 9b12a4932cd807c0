// The expiry of hash fields in a cluster: on time for every kind of command, without a read, after
// restarts, and with clocks that disagree. field-expiry.long.test.ts adds random faults.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { visibleSiblings } from '../../../../../src/dynamo/objects/expiring-head.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { decodeValue } from '../../../../../src/parts/datatypes/envelope.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const WITH_EVENTS = { server: { notifyKeyspaceEvents: 'Eghx' } };

/** Returns the HSETEX of `count` fields whose names begin with `prefix`. */
function setFields(key: string, ms: number, prefix: string, count = 1): Word[] {
  const pairs = Array.from({ length: count }, (_, at) => [`${prefix}${at}`, 'value']);
  return ['HSETEX', key, 'PX', ms, 'FIELDS', count, ...pairs.flat()];
}

/** Returns the number of fields that a disk has for each hash, expired or not. */
async function storedFields({ cluster, world }: PageScenario, name: string) {
  const { objects } = await world.settle(cluster.durableContents(name));
  const counts = [...objects].flatMap(
    ([
      key,
      {
        siblings: [newest],
      },
    ]) => {
      if (!newest?.isCollection) return [];
      const [lasting, expiring] = decodeValue(newest.value).head.roots;
      return [[key.slice(2), (lasting?.count ?? 0) + (expiring?.count ?? 0)]];
    },
  );
  return Object.fromEntries(counts);
}

async function listen({ cluster, world }: PageScenario): Promise<() => string[]> {
  const client = cluster.connect('n2');
  await world.settle(client.send('PSUBSCRIBE', '__keyevent@0__:*'));
  return () => client.pushes.splice(0).map(([, , event, key]) => `${`${event}`.slice(15)} ${key}`);
}

test('every command sees a field end on time, before the background work does', async () => {
  const scenario = await PageScenario.begin(3, WITH_EVENTS);
  const { cluster, world } = scenario;
  const takeEvents = await listen(scenario);
  const client = cluster.connect('n3');
  const cases: [Word[], unknown, string[]][] = [
    [['HLEN', 'h'], 0, ['hexpired h', 'del h']],
    [['EXISTS', 'h'], 0, ['hexpired h', 'del h']],
    [['GET', 'h'], null, ['hexpired h', 'del h']],
    [['EVAL', "return redis.call('TYPE', KEYS[1])", 1, 'h'], 'none', ['hexpired h', 'del h']],
    [['HSET', 'h', 'f0', 'new'], 1, ['hexpired h', 'del h', 'hset h']],
    [['INCR', 'h'], 1, ['hexpired h', 'del h']],
    [['DEL', 'h'], 0, ['hexpired h', 'del h']],
    [['EVAL', "return redis.call('DEL', KEYS[1])", 1, 'h'], 0, ['hexpired h', 'del h']],
    [['HGETALL', 'mixed'], ['stays', '1'], ['hexpired mixed']],
    [['HINCRBY', 'mixed', 'f0', 1], 1, ['hexpired mixed', 'hincrby mixed']],
  ];
  for (const [words, reply, events] of cases) {
    await scenario.sendAll('n3', [
      ['DEL', 'h', 'mixed'],
      ['HSET', 'mixed', 'stays', 1],
    ]);
    await world.runFor(300);
    // The first check of the background work is 100 ms after this write.
    await world.settle(client.send(...setFields(words.includes('mixed') ? 'mixed' : 'h', 30, 'f')));
    await world.runFor(35);
    takeEvents();
    deepEqual(await world.settle(client.send(...words)), reply, words.join(' '));
    await world.runFor(300);
    deepEqual(takeEvents(), events, words.join(' '));
  }
});

test('an expiry that a write or WATCH finds has its events before those of the write', async () => {
  const scenario = await PageScenario.begin(3, { server: { notifyKeyspaceEvents: 'Egh$' } });
  const { cluster, world } = scenario;
  const takeEvents = await listen(scenario);
  for (const client of cluster.names.map((name) => cluster.connect(name))) {
    const runAfterExpiry = async (...commands: Word[][]) => {
      await world.runFor(35);
      takeEvents();
      await world.settle(client.sendTogether(commands));
      await world.runFor(300);
      return takeEvents();
    };
    await world.settle(client.sendTogether([setFields('h', 30, 'f'), ['WATCH', 'h']]));
    deepEqual(await runAfterExpiry(['MULTI'], ['GET', 'h'], ['EXEC']), ['hexpired h', 'del h']);
    await world.settle(client.send(...setFields('h', 30, 'f')));
    deepEqual(await runAfterExpiry(['INCR', 'h']), ['hexpired h', 'del h', 'incrby h']);
    await world.settle(client.send('DEL', 'h'));
    await world.runFor(300);
  }
});

test('a node without a replica sees a hash end with its last field', async () => {
  const scenario = await PageScenario.begin(4);
  const { cluster, world } = scenario;
  const clients = cluster.names.map((name) => cluster.connect(name));
  const readAll = () => world.settle(Promise.all(clients.map((each) => each.send('EXISTS', 'h'))));
  // The first requests elect the leader, and are never batched.
  await scenario.send('n1', 'DEL', 'h');
  await readAll();
  await world.runFor(300);
  // The replicas agree by then, and the next check of the background work is 70 ms later.
  await scenario.send('n1', ...setFields('h', 530, 'f'));
  await world.runFor(535);
  deepEqual(await readAll(), [0, 0, 0, 0]);
});

test('without a majority, a write sees a hash end with its last field', async () => {
  const scenario = await PageScenario.begin(5, { keyspaces: [{ ...DEFAULT_KEYSPACE, r: 1 }] });
  const { cluster, world } = scenario;
  const [last, ...others] = cluster.holders('0/{h}') as [string, ...string[]];
  await scenario.sendAll(last, [
    ...['{h}lock', '{h}count', '{h}mixed'].map((key) => setFields(key, 5_000, 'f')),
    ['HSET', '{h}mixed', 'stays', 1],
  ]);
  await world.runFor(300);
  for (const name of others) cluster.crash(name);
  await world.runFor(10_000);
  equal(await scenario.send(last, 'SET', '{h}lock', 'mine', 'NX'), 'OK');
  equal(await scenario.send(last, 'INCR', '{h}count'), 1);
  equal(await scenario.send(last, 'INCR', '{h}count'), 2);
  equal(await scenario.send(last, 'SET', '{h}mixed', 'mine', 'NX'), null);
  for (const name of others) await scenario.start(name);
  await world.runFor(3_000);
  deepEqual(await scenario.send(others[0] as string, 'MGET', '{h}lock', '{h}count'), ['mine', '2']);
});

test('fields are freed in steps and without a read, and each expiry has one event', async () => {
  const scenario = await PageScenario.begin(3, WITH_EVENTS);
  const takeEvents = await listen(scenario);
  await scenario.sendAll('n1', [
    ...[setFields('large', 2_000, 'early', 1_500), setFields('large', 6_000, 'late', 300)],
    ...[['HSET', 'large', 'stays', 1], setFields('small', 2_000, 'f')],
  ]);
  await scenario.world.runFor(1_500);
  takeEvents();
  const { world } = scenario;
  const counts = new Set<number>();
  for (let step = 0; step < 20; step++) {
    await world.runFor(60);
    counts.add((await storedFields(scenario, 'n1')).large);
  }
  deepEqual([...counts], [1_801, 1_289, 777, 301]);
  deepEqual(takeEvents().sort(), ['del small', 'hexpired large', 'hexpired small']);
  await world.runFor(4_000);
  deepEqual(takeEvents(), ['hexpired large']);
  for (const name of scenario.cluster.names)
    deepEqual(await storedFields(scenario, name), { large: 1 });
  await scenario.expectNoLeftovers(60_000);
  equal(await scenario.send('n3', 'DBSIZE'), 1);
});

test('fields are freed after all nodes have restarted, and while a node is down', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  await scenario.sendAll(
    'n1',
    keys.map((key) => setFields(key, 15_000, 'f')),
  );
  await scenario.send('n1', ...setFields('later', 900_000, 'f'));
  await world.runFor(3_000);
  for (const name of cluster.names) cluster.crash(name);
  await world.settle(Promise.all(['n2', 'n3'].map((name) => cluster.start(name))));
  await world.runFor(5_000);
  equal(Object.keys(await storedFields(scenario, 'n2')).length, keys.length + 1);
  equal(await scenario.send('n2', ...setFields('new', 1_000, 'f')), 1);
  await world.runFor(10_000);
  deepEqual(await storedFields(scenario, 'n2'), { later: 1 });
});

test('fields are freed if the index has no room for their keys', async () => {
  const scenario = await PageScenario.begin(1, { storage: { memoryBytes: 16 * 1024 } });
  const keys = Array.from({ length: 120 }, (_, at) => `{${at % 2}}${'k'.repeat(40)}${at}`);
  await scenario.sendAll(
    'n1',
    keys.map((key, at) => setFields(key, 3_000 - 10 * at, 'f')),
  );
  await scenario.world.runFor(1_000);
  equal(Object.keys(await storedFields(scenario, 'n1')).length, keys.length);
  await scenario.world.runFor(5_000);
  deepEqual(await storedFields(scenario, 'n1'), {});
});

test('an expired field stays away when the clocks step back', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  await scenario.send('n1', ...setFields('h', 900_000, 'late'));
  await scenario.send('n1', ...setFields('h', 30, 'early', 2_000));
  await world.runFor(35);
  equal(await scenario.send('n2', 'HLEN', 'h'), 1);
  for (const name of cluster.names) world.node(name).quartz.jump(-2_000);
  equal(await scenario.send('n2', ...setFields('h', 1_000, 'new')), 1);
  deepEqual(await scenario.send('n3', 'HKEYS', 'h'), ['new0', 'late0']);
});

test('DUMP and RESTORE keep expiries', async () => {
  const scenario = await PageScenario.begin();
  await scenario.sendAll('n1', [
    ...[['HSET', 'h', 'stays', 1], setFields('h', 900_000, 'late'), setFields('h', 500, 'early')],
  ]);
  const times = await scenario.send('n1', 'HPEXPIRETIME', 'h', 'FIELDS', 2, 'stays', 'late0');
  const dump = Buffer.from((await scenario.send('n1', 'DUMP', 'h')) as string, 'latin1');
  await scenario.world.runFor(600);
  equal(await scenario.send('n2', 'RESTORE', 'copy', 0, dump), 'OK');
  equal(await scenario.send('n2', 'HLEN', 'copy'), 2);
  deepEqual(
    await scenario.send('n2', 'HPEXPIRETIME', 'copy', 'FIELDS', 2, 'stays', 'late0'),
    times,
  );
  equal(await scenario.send('n2', 'OBJECT', 'ENCODING', 'copy'), 'listpackex');
});

test('a new field survives a step of the clock that cluster time follows', async () => {
  const scenario = await PageScenario.begin(1);
  await scenario.send('n1', ...setFields('h', 900_000, 'late'));
  await scenario.send('n1', ...setFields('h', 30, 'early', 2_000));
  await scenario.world.runFor(35);
  equal(await scenario.send('n1', 'HLEN', 'h'), 1);
  await scenario.world.settle(scenario.cluster.stop('n1'));
  scenario.world.node('n1').quartz.jump(-60_000);
  await scenario.world.settle(scenario.cluster.start('n1'));
  equal(await scenario.send('n1', ...setFields('h', 1_000, 'new')), 1);
  deepEqual(await scenario.send('n1', 'HKEYS', 'h'), ['new0', 'late0']);
});

test('a stored hash is invisible once its last field has expired', async () => {
  const scenario = await PageScenario.begin();
  const { cluster, world } = scenario;
  await scenario.send('n1', ...setFields('h', 10_000, 'f'));
  await world.runFor(300);
  const { objects } = await world.settle(cluster.durableContents('n1'));
  const [, object] = [...objects].find(([key]) => key.slice(2) === 'h')!;
  const nowMs = world.node('n1').quartz.wallMs();
  equal(visibleSiblings(object, nowMs).length, 1);
  deepEqual(visibleSiblings(object, nowMs + 20_000), []);
});
