// Which node holds a lease, which reads it answers alone, and what that costs in frames.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { LeaseCounters } from '../../../../../src/dynamo/protocol/fast-path-counters.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { type Cost, CostScenario } from '../../../../scenarios/test-cost-scenario.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

test('1,000 GETs in a second take at most 100 frames, and an idle cluster sends none', async () => {
  const s = await CostScenario.start(3);
  const client = s.cluster.connect('n2');
  const countFrames = async (work: () => Promise<unknown>) => {
    return [...(await s.costsOf(work)).values()].reduce((sum, { frames }) => sum + frames, 0);
  };
  const frames = await countFrames(async () => {
    for (let count = 0; count < 1_000; count++) {
      client.request(['GET', `k${count}`], (reply) => equal(reply, null));
      await s.world.runFor(1);
    }
  });
  ok(frames <= 100, `${frames} frames`);
  await s.world.runFor(500);
  equal(await countFrames(() => s.world.runFor(3_000)), 0);
});

test('under an everyday mix through one node, only writes and renewals cost frames', async () => {
  const s = await CostScenario.start(3, { balancesLeaders: true });
  const { random } = s.world;
  const mix = [...Array<string>(8).fill('GET s#'), 'SET s# v', 'INCR n#', 'HSET h# f v'];
  const clients = Array.from({ length: mix.length }, () => s.cluster.connect('n2'));
  const sendMix = async ({ rounds, gapMs }: { rounds: number; gapMs: number }) => {
    for (let round = 0; round < rounds; round++) {
      for (const [index, command] of random.shuffle(mix).entries()) {
        const words = command.replace('#', `${random.u32() % 10_000}`).split(' ');
        clients[index]?.request(words, (reply) => ok(!(reply instanceof ReplyError)));
        await s.world.runFor(gapMs);
      }
    }
  };
  // The leadership must follow the clients, or else they pay for forwarding their commands.
  equal(await s.send('n1', 'INCR', 'n'), 1);
  await sendMix({ rounds: 120, gapMs: 10 });

  const rounds = 100;
  const leases = () => s.cluster.node('n2')?.metrics().fastPath.leases as LeaseCounters;
  const localBefore = leases().localReads;
  const costs = [...(await s.costsOf(() => sendMix({ rounds, gapMs: 2 }))).values()];
  const localReads = leases().localReads - localBefore;
  ok(localReads >= 0.99 * 8 * rounds, `${localReads} local reads`);
  equal(leases().events.acquired, 1);
  // A write needs a request and a reply for each peer, and a sync on each node.
  const perWrite = (kind: keyof Cost) => {
    return costs.reduce((sum, cost) => sum + cost[kind], 0) / (3 * rounds);
  };
  ok(perWrite('frames') <= 4.5, `${perWrite('frames')} frames`);
  ok(perWrite('syncs') <= 3.1, `${perWrite('syncs')} syncs`);
});

test('the holder answers reads of strings and collections alone', async () => {
  const s = await LeaseScenario.held('n2');
  const large = 'x'.repeat(200_000);
  const fields = Array.from({ length: 300 }, (_, at) => `f${at} ${'v'.repeat(100)}`).join(' ');
  const writes = ['SET a 1', 'SET b 2 EX 1000', `SET large ${large}`, 'SET gone 1', 'DEL gone'];
  writes.push('HSET small f v', `HSET paged ${fields}`, 'ZADD z 1 m', 'SADD s m', 'RPUSH l e');
  for (const write of writes) await s.run('n3', write);
  await s.world.runFor(1_500);
  const reads: Record<string, Value> = {
    'GET a': '1',
    'GET k': '1',
    'GET gone': null,
    'GET absent': null,
    'STRLEN large': large.length,
    'MGET a absent b': ['1', null, '2'],
    'EXISTS a small absent': 2,
    'TTL a': -1,
    'TTL small': -1,
    'TYPE z': 'zset',
    'HGETALL small': ['f', 'v'],
    'HGET paged f200': 'v'.repeat(100),
    'ZRANGE z 0 -1': ['m'],
    'SISMEMBER s m': 1,
    'LRANGE l 0 -1': ['e'],
  };
  for (const [command, reply] of Object.entries(reads)) {
    deepEqual([command, await s.read('n1', command)], [command, { reply, isLocal: true }]);
  }
  equal(s.countersOf('n1').acquired, 1);
});

test('a majority confirms keys that have expired or expire soon', async () => {
  const s = await LeaseScenario.held();
  for (const write of ['SET a 1 EX 5', 'HSET h f v', 'EXPIRE h 5']) await s.run('n1', write);
  await s.world.runFor(200);
  deepEqual(await s.read('n1', 'GET a'), { reply: '1', isLocal: false });
  deepEqual(await s.read('n1', 'HGET h f'), { reply: 'v', isLocal: false });
  await s.world.runFor(5_000);
  deepEqual(await s.read('n1', 'GET a'), { reply: null, isLocal: false });
});

test('the lease follows the clients, and spread clients get none', async () => {
  const s = await LeaseScenario.start();
  const stops = s.cluster.names.map((name) => s.keepReading(name));
  await s.world.runFor(1_000);
  const sent = await s.record(() => s.world.runFor(3_000));
  const requestCount = sent.filter(({ kind }) => kind === 'request-lease').length;
  ok(requestCount > 0 && requestCount <= 20, `${requestCount} requests`);
  deepEqual(
    s.cluster.names.map((name) => s.countersOf(name).acquired),
    [0, 0, 0],
  );
  stops[0]?.();
  stops[1]?.();
  await s.untilHeld('n3');
  stops[2]?.();
  s.keepReading('n1');
  await s.untilHeld('n1');
  equal((await s.read('n3', 'GET k')).isLocal, false);
});

test('on six nodes, a node holds the leases of all its groups', async () => {
  const s = await LeaseScenario.start({}, 6);
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  const own = keys.filter((key) => s.cluster.holders(`0/${key}`).includes('n1'));
  const groups = new Map(own.map((key) => [s.cluster.holders(`0/${key}`).toSorted().join(), key]));
  for (const key of groups.values()) s.keepReading('n1', [key]);
  await s.world.runFor(1_000);
  equal(s.countersOf('n1').acquired, groups.size);
  for (const key of groups.values()) {
    const outsider = s.cluster.names.find((name) => !s.cluster.holders(`0/${key}`).includes(name));
    for (const name of s.cluster.holders(`0/${key}`)) s.delay(name, 'n1', 10);
    await s.run(outsider as string, `SET ${key} new`);
    equal(await s.run('n1', `GET ${key}`), 'new');
    await s.world.runFor(50);
    deepEqual(await s.read('n1', `GET ${key}`), { reply: 'new', isLocal: true });
  }
});

const WITHOUT_LEASES = {
  'a strict keyspace': { keyspaces: [{ ...DEFAULT_KEYSPACE, isSloppy: false }] },
  'a linearizable keyspace': { keyspaces: [{ ...DEFAULT_KEYSPACE, isLinearizable: true }] },
  'a cluster in two data centers': { dataCenters: ['east', 'east', 'west'] },
};

for (const [name, options] of Object.entries(WITHOUT_LEASES)) {
  test(`${name} has no leases`, async () => {
    const s = await LeaseScenario.start(options);
    s.keepReading('n1');
    const sent = await s.record(() => s.world.runFor(500));
    ok(sent.length > 50);
    ok(sent.every(({ kind }) => kind !== 'request-lease'));
  });
}
