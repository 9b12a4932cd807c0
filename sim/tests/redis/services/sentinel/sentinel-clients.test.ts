// Sends the commands of the Sentinel clients for .NET and Java, and checks the parts of the replies
// and messages on which they depend. Each client has a master name that no node is configured for.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient } from '../../../../cluster/redis-client.ts';
import {
  type Fields,
  SentinelScenario,
  takeMessages,
} from '../../../../scenarios/test-sentinel-scenario.ts';

const SENTINELS = ['n1 10000', 'n2 10000', 'n3 10000'];
const SWITCH = '+switch-master shop n1 7000 n2 7000';

async function openAll(s: SentinelScenario, ...commands: readonly string[]) {
  const clients: RedisClient[] = [];
  for (const address of SENTINELS) clients.push(await s.open(address, ...commands));
  return clients;
}

/** Kills a node, and returns the messages about `shop` that each surviving connection gets. */
async function kill(s: SentinelScenario, name: string, listeners: readonly RedisClient[]) {
  await s.world.runFor(1_000);
  s.cluster.crash(name);
  await s.world.runFor(5_000);
  const survivors = listeners.filter(({ isClosed }) => !isClosed);
  return survivors.map((each) => takeMessages(each).filter((text) => text.includes(' shop ')));
}

test('StackExchange.Redis recognizes the sentinels, the master and the replicas', async () => {
  const s = await SentinelScenario.start();
  for (const sentinel of await openAll(s, 'SENTINEL MASTERS', 'INFO replication', 'PING')) {
    match(await s.read(sentinel, 'INFO server'), /^redis_mode:sentinel\r$/m);
    equal(((await s.run(sentinel, 'HELLO 3 SETNAME web')) as Fields).mode, 'sentinel');
  }
  const listeners = await openAll(s, 'SUBSCRIBE +switch-master', 'SUBSCRIBE +sentinel', 'PING');
  // The first reply suffices, so the other sentinels may never be asked for this name.
  const master = await s.findMaster('n1 10000', 'shop');
  const handshake = ['CLIENT SETNAME web', 'CONFIG GET timeout', 'CLUSTER NODES', 'ECHO tracer'];
  const writer = await s.open(master, ...handshake, 'SET key value');
  match(await s.read(writer, 'INFO replication'), /^role:master\r$/m);
  deepEqual(await s.run(writer, 'ROLE'), [
    'master',
    0,
    [
      ['n2', '11000', '0'],
      ['n3', '11000', '0'],
    ],
  ]);
  const [replica = ''] = await s.list('n1 10000', 'REPLICAS shop');
  const reader = await s.open(replica, ...handshake, 'READONLY');
  match(await s.read(reader, 'INFO replication'), /role:slave\s+master_host:n1\s+master_port:7000/);
  equal(await s.run(reader, 'GET key'), 'value');
  deepEqual(await kill(s, 'n1', listeners), [[SWITCH], [SWITCH]]);
  equal(await s.run(await s.findMaster('n3 10000', 'shop'), 'GET key'), 'value');
});

test('Jedis takes the new master from +switch-master under its own name', async () => {
  const s = await SentinelScenario.start();
  const handshake = ['CLIENT SETNAME web', 'CLIENT SETINFO LIB-NAME jedis'];
  await s.open(await s.findMaster('n1 10000', 'shop'), ...handshake, 'SET key value');
  const refresh = 'SENTINEL get-master-addr-by-name shop';
  const listeners = await openAll(s, ...handshake, refresh, 'SUBSCRIBE +switch-master');
  deepEqual(await kill(s, 'n1', listeners), [[SWITCH], [SWITCH]]);
  equal(await s.run('n2 7000', 'GET key'), 'value');
});

test('Lettuce gets the events of the nodes, and no message of an application', async () => {
  const s = await SentinelScenario.start();
  const listeners = await openAll(s, 'HELLO 3', 'CLIENT SETINFO lib-name Lettuce', 'PSUBSCRIBE *');
  deepEqual(await s.list('n1 10000', 'MASTER shop'), ['n1 7000 master']);
  deepEqual(await s.list('n1 10000', 'SLAVES shop'), ['n2 11000 slave', 'n3 11000 slave']);
  const master = await s.open('n1 7000', 'CONFIG SET notify-keyspace-events KEA', 'SET key value');
  for (const channel of ['orders', '+switch-master']) {
    equal(await s.run(master, `PUBLISH ${channel} text`), 0);
  }
  await s.world.runFor(1_000);
  deepEqual(listeners.flatMap(takeMessages), []);

  // Lettuce reads the topology again after a message with `@ shop `, and reconnects to its
  // sentinels after `-sdown sentinel`.
  const [, lost] = await kill(s, 'n3', listeners);
  ok(lost?.includes('+sdown slave n3:11000 n3 11000 @ shop n1 7000'), `${lost}`);
  await s.world.settle(s.cluster.start('n3'));
  const [later] = await kill(s, 'n1', listeners);
  ok(later?.includes('-sdown sentinel ID n3 10000 @ shop n1 7000'), `${later}`);
  ok(later?.includes(SWITCH), `${later}`);
});

test('the sentinels name another master while the disk of the master is unusable', async () => {
  const s = await SentinelScenario.start();
  equal(await s.findMaster('n3 10000'), 'n1 7000');
  s.world.node('n1').directory.setFault('read-only');
  await s.world.runFor(20_000);
  for (const sentinel of SENTINELS) equal(await s.findMaster(sentinel), 'n2 7000');
});
