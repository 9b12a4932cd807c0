// Tests that cluster-wide state that a client sets through one node applies on all nodes.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ReplyError } from '../../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';

const SETTINGS = {
  'notify-keyspace-events': 'xE',
  'slowlog-log-slower-than': '-1',
  'slowlog-max-len': '7',
  'tracking-table-max-keys': '500',
};

async function settingOn(scenario: RedisScenario, name: string): Promise<unknown[]> {
  const values = [];
  for (const node of scenario.cluster.names) {
    values.push(((await scenario.send(node, 'CONFIG', 'GET', name)) as string[])[1]);
  }
  return values;
}

test('CONFIG SET survives a rolling restart and reaches a node that joins', async () => {
  const scenario = await RedisScenario.begin();
  equal(await scenario.send('n1', 'CONFIG', 'SET', ...Object.entries(SETTINGS).flat()), 'OK');
  deepEqual(await settingOn(scenario, 'slowlog-max-len'), ['7', '7', '7']);
  for (const name of scenario.cluster.names) await scenario.restart(name);

  const subscriber = await scenario.connect('n1', 'SUBSCRIBE __keyevent@0__:expired');
  const keys = Array.from({ length: 30 }, (_, n) => `key${n}`);
  for (const key of keys) await scenario.send('n1', 'SET', key, 'x', 'PX', 200);
  await scenario.world.runFor(1_000);
  deepEqual(subscriber.pushes.map((push) => push[2]).sort(), keys.sort());

  ok(await scenario.world.settle(scenario.cluster.join('n4')));
  await scenario.world.runFor(1_500);
  for (const [name, value] of Object.entries(SETTINGS)) {
    deepEqual(await settingOn(scenario, name), Array(4).fill(value));
  }
});

test('CONFIG SET works on both sides of a partition, and the later value wins', async () => {
  const scenario = await RedisScenario.begin();
  scenario.world.network.isolate('n3');
  await scenario.world.runFor(5_000);
  await scenario.send('n1', 'CONFIG', 'SET', 'slowlog-max-len', 9, 'notify-keyspace-events', 'KA');
  await scenario.world.runFor(10);
  equal(await scenario.send('n3', 'CONFIG', 'SET', 'slowlog-max-len', 1), 'OK');
  scenario.world.network.rejoin('n3');
  await scenario.world.runFor(15_000);
  deepEqual(await settingOn(scenario, 'slowlog-max-len'), ['1', '1', '1']);
  deepEqual(await settingOn(scenario, 'notify-keyspace-events'), ['AK', 'AK', 'AK']);
});

test('a client id is unique across the cluster', async () => {
  const scenario = await RedisScenario.begin();
  const clients = scenario.cluster.names.map((name) => scenario.cluster.connect(name));
  const ids: number[] = [];
  for (const client of clients) ids.push((await scenario.send(client, 'CLIENT', 'ID')) as number);
  await scenario.restart('n3');
  ids.push((await scenario.send('n3', 'CLIENT', 'ID')) as number);
  equal(new Set(ids).size, 4);
  ok(ids.every(Number.isSafeInteger));

  const [, onSecond = 0, gone = 0] = ids;
  const redirect = (id: number) => scenario.send('n1', 'CLIENT', 'TRACKING', 'ON', 'REDIRECT', id);
  equal(await redirect(onSecond), 'OK');
  const absent = new ReplyError('ERR The client ID you want redirect to does not exist');
  deepEqual(await redirect(gone), absent);

  equal(await scenario.send('n1', 'CLIENT', 'KILL', 'ID', onSecond), 1);
  await scenario.world.runFor(10);
  deepEqual([clients[0]?.isClosed, clients[1]?.isClosed], [false, true]);
});

test('a loaded script outlives the node that received it', async () => {
  const scenario = await RedisScenario.begin();
  const sha = (await scenario.send('n1', 'SCRIPT', 'LOAD', 'return 42')) as string;
  scenario.cluster.crash('n1');
  equal(await scenario.send('n2', 'EVALSHA', sha, 0), 42);
  await scenario.restart('n1');
  equal(await scenario.send('n1', 'EVALSHA', sha, 0), 42);
});
