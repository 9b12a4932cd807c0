// Tests the nodes in the role of Redis Sentinels. test/clients/sentinel.long.test.ts runs real
// clients.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LEARNED_NAMES_MAX } from '../../../../../src/redis/services/sentinel/sentinel.ts';
import { COMMANDS } from '../../../../../src/server/resp/command-table.ts';
import {
  type Fields,
  SentinelScenario,
  takeMessages,
} from '../../../../scenarios/test-sentinel-scenario.ts';

for (const nodes of [1, 3, 6]) {
  test(`on ${nodes} nodes, each address has the role under which it is listed`, async () => {
    const s = await SentinelScenario.start({ nodes });
    const readRoles = async (address: string) => {
      const info = await s.read(address, 'INFO');
      const { mode, role = mode } = (await s.run(address, 'HELLO 3')) as Fields;
      const inInfo = /^role:(\w+)/m.exec(info) ?? /^redis_mode:(\w+)/m.exec(info);
      return [inInfo?.[1], role, await s.read(address, 'ROLE')];
    };
    const replicas = nodes === 1 ? ['n1'] : s.cluster.names.slice(1);
    for (const name of s.cluster.names) {
      const others = s.cluster.names.filter((other) => other !== name);
      for (const sentinel of [`${name} 10000`, `${name} 7000`]) {
        deepEqual(await s.list(sentinel, 'MASTERS'), ['n1 7000 master']);
        deepEqual(
          await s.list(sentinel, 'REPLICAS jobs'),
          replicas.map((each) => `${each} 11000 slave`),
        );
        deepEqual(
          await s.list(sentinel, 'SENTINELS jobs'),
          others.map((each) => `${each} 10000 sentinel`),
        );
      }
      deepEqual(await readRoles(`${name} 10000`), ['sentinel', 'sentinel', 'sentinel jobs']);
      deepEqual(await readRoles(`${name} 11000`), [
        'slave',
        'replica',
        'slave n1 7000 connected 0',
      ]);
    }
    const listed = replicas.map((name) => `${name} 11000 0`).join(' ');
    deepEqual(await readRoles('n1 7000'), ['master', 'master', `master 0 ${listed}`]);
  });
}

test('a failure of the master is announced, and the node returns as a replica', async () => {
  const s = await SentinelScenario.start();
  const listener = await s.open('n3 10000', 'PSUBSCRIBE *');
  const onRedisPort = await s.open('n2 7000', 'SUBSCRIBE +switch-master');
  const application = await s.open('n3 7000', 'PSUBSCRIBE *');
  await s.world.runFor(1_000);
  s.cluster.crash('n1');
  await s.world.runFor(10_000);
  deepEqual(takeMessages(listener), [
    '+sdown master jobs n1 7000',
    '+switch-master jobs n1 7000 n2 7000',
    '+slave slave n1:11000 n1 11000 @ jobs n2 7000',
    '+sdown slave n1:11000 n1 11000 @ jobs n2 7000',
    '+sdown sentinel ID n1 10000 @ jobs n2 7000',
  ]);
  deepEqual(await s.list('n2 7000', 'REPLICAS jobs'), [
    'n1 11000 s_down,slave,disconnected',
    'n3 11000 slave',
  ]);
  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(10_000);
  deepEqual(takeMessages(listener), [
    '-sdown slave n1:11000 n1 11000 @ jobs n2 7000',
    '-sdown sentinel ID n1 10000 @ jobs n2 7000',
  ]);
  for (const name of s.cluster.names) equal(await s.findMaster(`${name} 10000`), 'n2 7000');
  deepEqual(takeMessages(onRedisPort), ['+switch-master jobs n1 7000 n2 7000']);
  deepEqual(takeMessages(application), []);
});

for (const nodes of [3, 6]) {
  test(`on ${nodes} nodes, no sentinel names a frozen master again when it resumes`, async () => {
    const s = await SentinelScenario.start({ nodes });
    equal(await s.findMaster('n3 10000'), 'n1 7000');
    await s.world.runFor(5_000);
    for (const [frozen, successor] of [
      ['n1', 'n2 7000'],
      ['n2', 'n1 7000'],
    ] as const) {
      s.world.node(frozen).pause();
      await s.world.runFor(8_000);
      s.world.node(frozen).resume();
      for (let round = 0; round < 30; round++) {
        for (const name of s.cluster.names) equal(await s.findMaster(`${name} 10000`), successor);
        equal(await s.run(successor, 'SET key value'), 'OK');
        await s.world.runFor(100);
      }
    }
  });
}

test('a sentinel that learns of a failover early lists no frozen master as a replica', async () => {
  const s = await SentinelScenario.start();
  const listener = await s.open('n3 10000', 'SENTINEL MASTERS', 'SUBSCRIBE +switch-master');
  await s.world.runFor(1_000);
  s.world.node('n1').pause();
  // The broken connection makes n2 notice the failure long before n3.
  s.world.network.reset('n1', 'n2');
  await s.world.runUntil(() => listener.pushes.length > 0);
  const replicas = await s.list('n3 10000', 'REPLICAS jobs');
  ok(s.cluster.wouldSendTo('n3', 'n1'));
  deepEqual(replicas, ['n1 11000 s_down,slave,disconnected', 'n3 11000 slave']);
});

test('two nodes that cannot reach each other do not take turns as the master', async () => {
  const s = await SentinelScenario.start();
  const listener = await s.open('n3 10000', 'SENTINEL MASTERS', 'SUBSCRIBE +switch-master');
  s.world.network.partition(['n1'], ['n2']);
  await s.world.runFor(30_000);
  s.world.network.healAll();
  await s.world.runFor(10_000);
  deepEqual(takeMessages(listener), ['+switch-master jobs n1 7000 n2 7000']);
  equal(await s.findMaster('n1 10000'), 'n2 7000');
});

test('a node without a quorum sends its clients to the next sentinel', async () => {
  const s = await SentinelScenario.start();
  const inside = await s.open('n1 10000', 'HELLO 3', 'SENTINEL MASTERS', 'SUBSCRIBE +sdown');
  await s.world.runFor(1_000);
  s.world.network.isolate('n1');
  await s.world.runFor(10_000);
  for (const subcommand of ['get-master-addr-by-name', 'master', 'slaves']) {
    match(await s.read(inside, `SENTINEL ${subcommand} jobs`), /^IDONTKNOW /);
  }
  match(await s.read('n1 7000', 'SENTINEL master jobs'), /^IDONTKNOW /);
  match(await s.read('n1 7000', 'SENTINEL slaves jobs'), /^LOST /);
  match(await s.findMaster('n1 7000'), /^LOST /);
  match(await s.findMaster('n1 10000'), /^LOST /);
  deepEqual(await s.list('n1 7000', 'MASTERS'), ['n1 7000 s_down,o_down,master']);
  equal((await s.list('n1 7000', 'SENTINELS jobs')).length, 2);
  equal(takeMessages(inside).at(-1), '+sdown master jobs n1 7000');
  s.world.network.rejoin('n1');
  await s.world.runFor(10_000);
  equal(await s.findMaster('n1 10000'), 'n2 7000');
});

test('every sentinel announces each name that any sentinel has resolved', async () => {
  const s = await SentinelScenario.start();
  const listener = await s.open('n3 10000', 'SUBSCRIBE +switch-master');
  match(await s.findMaster('n1 10000', 'x'.repeat(257)), /^ERR No such master/);
  const names = Array.from({ length: LEARNED_NAMES_MAX }, (_, index) => `name-${index}`);
  for (const name of names) equal(await s.findMaster('n1 10000', name), 'n1 7000');
  match(await s.findMaster('n1 10000', 'surplus'), /^ERR No such master.*--sentinel-names/);
  equal(await s.findMaster('n1 10000'), 'n1 7000');
  await s.world.runFor(1_000);
  s.cluster.crash('n1');
  await s.world.runFor(5_000);
  const expected = ['jobs', ...names].map((name) => `+switch-master ${name} n1 7000 n2 7000`);
  deepEqual(takeMessages(listener), expected);
});

test('without sentinel-no-auth, every port requires a login', async () => {
  const s = await SentinelScenario.start();
  await s.open('n1 7000', 'ACL SETUSER default resetpass');
  for (const address of ['n1 7000', 'n1 10000', 'n1 11000']) {
    for (const command of ['SENTINEL MASTERS', 'HELLO 3', 'INFO', 'SUBSCRIBE +sdown']) {
      match(await s.read(address, command), /^NOAUTH/);
    }
  }
});

test('sentinel-no-auth opens the discovery on the Sentinel port, and nothing else', async () => {
  const s = await SentinelScenario.start({ isLoginOptional: true, limits: { loginMs: 1_000 } });
  const operator = await s.open('n2 7000', 'SET key secret', 'ACL SETUSER default resetpass');
  for (const address of ['n2 7000', 'n2 11000']) match(await s.findMaster(address), /^NOAUTH/);
  const guest = await s.open('n2 10000', 'HELLO 3', 'SENTINEL MASTERS');
  for (const command of ['GET key', 'SET key other', 'CLIENT LIST', 'CLIENT TRACKING ON']) {
    match(await s.read(guest, command), /^ERR unknown (sub)?command/);
  }
  doesNotMatch(await s.read(guest, 'INFO all'), /db0|memory|cmdstat/);
  const served: string[] = [];
  for (const { name } of COMMANDS) {
    if (!(await s.read('n2 10000', name)).startsWith('ERR unknown command')) served.push(name);
  }
  equal(
    served.sort().join(' '),
    'auth client hello info ping psubscribe punsubscribe quit role sentinel subscribe unsubscribe',
  );
  // The subscription outlasts both a change of the users and the time limit for logins.
  await s.run(guest, 'SUBSCRIBE +switch-master');
  equal(await s.run(operator, 'ACL SETUSER other on'), 'OK');
  await s.world.runFor(5_000);
  s.cluster.crash('n1');
  await s.world.runFor(5_000);
  deepEqual(takeMessages(guest), ['+switch-master jobs n1 7000 n2 7000']);
});

test('the Sentinel port leaves half of the connections to applications', async () => {
  const s = await SentinelScenario.start({ nodes: 1, limits: { connectionsMax: 2 } });
  const first = await s.open('n1 10000', 'PING');
  match(await s.read('n1 10000', 'PING'), /max number of clients/);
  await s.open('n1 7000', 'PING');
  first.close();
  await s.world.runFor(2_000);
  ok(!(await s.open('n1 10000', 'PING')).isClosed);
});
