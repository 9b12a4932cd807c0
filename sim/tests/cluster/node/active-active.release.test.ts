// Tests flushes, swaps, moves, the loss of a data center and eviction in an active-active keyspace.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { ACTIVE_ACTIVE, DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { EAST, MERGED, MergeScenario, WEST } from '../../../scenarios/test-merge-scenario.ts';

test('FLUSHDB removes the earlier elements of keys that are being written', async () => {
  const sim = await MergeScenario.begin();
  await sim.run(EAST, 'SADD members old', 'INCRBY count 1000000');
  await sim.world.runFor(100);
  let isFlushed = false;
  const writers = [EAST, WEST].map(async (name) => {
    const client = sim.cluster.connect(name);
    for (let round = 0; !isFlushed; round++) {
      await Promise.all([client.send('SADD', 'members', round), client.send('INCR', 'count')]);
    }
  });
  await sim.run('n2', 'FLUSHDB');
  isFlushed = true;
  await sim.world.settle(Promise.all(writers));
  await sim.converge();
  for (const name of sim.cluster.names) {
    equal(await sim.run(name, 'SISMEMBER members old'), 0);
    ok(Number(await sim.run(name, 'GET count')) < 1_000_000);
  }
});

test('the side that remains keeps the merged keys, and its new members get them', async () => {
  const sim = await MergeScenario.begin({ sites: { east: 3, west: 3 } });
  await sim.writeOnBothSides();
  await sim.heal();
  await sim.lose('west');
  await sim.run(EAST, 'SADD tags later');
  const { keyspaces } = await sim.giveUp(['west']);
  deepEqual([keyspaces[0]?.mayLosePlainWrites, keyspaces[0]?.isActiveActive], [true, true]);
  await sim.finishMigrations();
  ok(await sim.world.settle(sim.cluster.join('n7', { dataCenter: 'east', replaces: 'n2' })));
  await sim.world.runFor(1_000);
  await sim.finishMigrations();
  await sim.run('n7', 'SREM tags later');
  await sim.expect('n7', MERGED);
  equal(await sim.run('n7', 'HINCRBY cart tea 1'), 4);
  equal(await sim.run('n7', 'SPOP tags 0', 'RPUSH list x'), 1);
});

test('both sides of a cut evict, and their keys stay whole', async () => {
  const sizeLimit = { bytes: 40_000, policy: 'allkeys-lru', samples: 5 } as const;
  const sim = await MergeScenario.begin({ keyspace: { sizeLimit } });
  const value = 'x'.repeat(500);
  await sim.cut();
  for (let at = 0; at < 100; at++) {
    await sim.run(EAST, `HSET key${at} a ${value} b ${value}`);
    await sim.run(WEST, `HSET key${at} c ${value} d ${value}`);
  }
  await sim.world.runFor(5_000);
  for (const name of [EAST, WEST]) ok(Number(await sim.run(name, 'DBSIZE')) <= 40, name);
  await sim.heal();
  await sim.world.runFor(5_000);
  await sim.converge();
  const keys = ((await sim.run(EAST, 'KEYS *')) as string[]).sort();
  ok(keys.length >= 10 && keys.length <= 40, String(keys.length));
  await sim.expect(WEST, { 'KEYS *': keys, DBSIZE: keys.length });
  for (const key of keys) ok([2, 4].includes(Number(await sim.run(WEST, `HLEN ${key}`))));
});

test('the keys of swapped databases go on merging', async () => {
  const first = { ...DEFAULT_KEYSPACE, ...ACTIVE_ACTIVE, n: 6, copies: { east: 3, west: 3 } };
  const keyspaces = [first, { ...first, name: 'second', number: 2 as KeyspaceNumber }];
  const sim = await MergeScenario.begin({ cluster: { keyspaces } });
  await sim.writeOnBothSides();
  await sim.heal();
  await sim.run(WEST, 'SWAPDB 0 2');
  await sim.expect(EAST, { DBSIZE: 0 });
  const sendToSwapped = async (name: string, ...words: string[]) => {
    const sending = sim.cluster.connect(name).sendTogether([['SELECT', 2], words]);
    return (await sim.world.settle(sending))[1];
  };
  await sim.cut();
  for (const name of [EAST, WEST]) equal(await sendToSwapped(name, 'INCR', 'visits'), 4);
  await sim.heal();
  equal(await sendToSwapped(EAST, 'GET', 'visits'), '5');
});

test('slots move to a new member while both sides add to their keys', async () => {
  const sim = await MergeScenario.begin();
  const keys = Array.from({ length: 24 }, (_, at) => `count${at}`);
  let isMoving = true;
  const writers = [EAST, WEST].map(async (name) => {
    const client = sim.cluster.connect(name);
    let rounds = 0;
    for (; isMoving; rounds++) {
      const replies = await client.sendTogether(keys.map((key) => ['HINCRBY', key, 'sum', 1]));
      deepEqual(
        replies.filter((reply) => typeof reply !== 'number'),
        [],
      );
      await sim.world.sleep(100);
    }
    return rounds;
  });
  ok(await sim.world.settle(sim.cluster.join('n7', { dataCenter: 'west' })));
  await sim.world.pollUntil(() => sim.node('n7').topology.slotCounts.at(-1)! > 0, 60_000);
  await sim.finishMigrations();
  isMoving = false;
  const [east = 0, west = 0] = await sim.world.settle(Promise.all(writers));
  await sim.converge();
  for (const name of [EAST, 'n7']) {
    for (const key of keys) equal(await sim.run(name, `HGET ${key} sum`), String(east + west));
  }
});
