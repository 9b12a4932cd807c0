// Tests collections where they meet the other mechanisms of a node: full disks, eviction and
// purging.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { membersFrom, PageScenario } from '../../../../scenarios/test-page-scenario.ts';

const MEMBERS = membersFrom(0, 300);

test('on full disks a queue takes no jobs, but can be drained, which frees the space', async () => {
  const storage = { reserve: { kind: 'bytes', bytes: 2_000_000 } } as const;
  const scenario = await PageScenario.begin(3, { storage });
  const { cluster, world } = scenario;
  const jobs = membersFrom(0, 400, 900);
  equal(await scenario.send('n1', 'RPUSH', 'q', ...jobs), jobs.length);
  // Small writes make the log preallocate its next segment, which must precede the shrinking.
  for (let count = 0; count < 20; count++) await scenario.send('n1', 'INCR', 'small');
  await world.runFor(100);
  for (const name of cluster.names) {
    const { directory } = world.node(name);
    directory.setCapacity(directory.usedBytes() + 1_900_000);
  }
  const areAll = (state: string) => {
    return cluster.running().every((node) => node.metrics().engine.state === state);
  };
  await world.runUntil(() => areAll('disk-full'));
  await world.runFor(1_000);
  match(await scenario.errorOf('n2', 'RPUSH', 'q', ...MEMBERS), /DISK_FULL/);
  const move = [['MULTI'], ['LPOP', 'q', 9], ['SADD', 'new', 'member'], ['EXEC']];
  match(JSON.stringify(await scenario.sendAll('n2', move)), /DISK_FULL/);
  for (let from = 0; from < jobs.length; from += 20) {
    deepEqual(await scenario.send('n2', 'LPOP', 'q', 20), jobs.slice(from, from + 20));
  }
  await world.runUntil(() => areAll('open'), 20_000);
  await world.runFor(1_000);
  equal(await scenario.send('n2', 'RPUSH', 'q', 'job'), 1);
  await scenario.expectNoLeftovers(40_000);
});

test('a collection is evicted as a whole, with its pages', async () => {
  const scenario = await PageScenario.begin();
  const limit = ['maxmemory', 330_000, 'maxmemory-policy', 'allkeys-lru'];
  equal(await scenario.send('n1', 'CONFIG', 'SET', ...limit), 'OK');
  for (const key of ['old', 'newer', 'newest']) {
    await scenario.add('n2', key, MEMBERS);
    await scenario.world.runFor(3_000);
  }
  await scenario.expect('n3', 'old', []);
  for (const key of ['newer', 'newest']) await scenario.expect('n3', key, MEMBERS);
  await scenario.expectNoLeftovers(40_000);
});

test('purging does not tear a transaction that is logged but not applied', async () => {
  for (const isCommitted of [false, true]) {
    const scenario = await PageScenario.begin();
    const { cluster, world } = scenario;
    await scenario.add('n1', '{t}z', MEMBERS.slice(0, 50));
    await scenario.sendAll('n1', [
      ['SET', '{t}dead', 'value'],
      ['DEL', '{t}dead'],
    ]);
    // Either no follower gets the entry, or no follower learns that it is committed.
    const heal = loseRequests(world, (request) => {
      return request.kind === 'log-append' && (!isCommitted || request.entries.length === 0);
    });
    const client = cluster.connect('n1');
    const zadd = ['ZADD', '{t}z', ...MEMBERS.slice(50).flatMap((member) => [0, member])];
    for (const words of [['MULTI'], zadd, ['SET', '{t}new', 'value']]) void client.send(...words);
    const executing = client.send('EXEC');
    const isPurged = () => cluster.running().every((node) => node.metrics().purging.erased > 0);
    await world.runUntil(isPurged, 20_000);
    heal();
    await world.settle(executing);
    await world.runFor(3_000);
    await scenario.crash('n1');
    equal(await scenario.send('n2', 'GET', '{t}new'), 'value');
    await scenario.expect('n2', '{t}z', MEMBERS);
  }
});
