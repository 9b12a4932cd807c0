// Tests the features of a node on the keys of an active-active keyspace, which both sides of a cut
// have written. The slower tests are in active-active.release.test.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE_RELEASE } from '../../../../src/base/release.ts';
import { decodeParts } from '../../../../src/cluster/keyspace/slot-reads/slot-part.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { readinessOf } from '../../../../src/server/reports/readiness.ts';
import { findReleaseOfPart } from '../../../../src/tools/admin/backup/needed-release.ts';
import { requestKindsOf } from '../../../cluster/data-centers.ts';
import { createFields, encodeBatch, sortBySlot } from '../../../cluster/load-batches.ts';
import type { Value } from '../../../cluster/redis-client.ts';
import { readSnapshot, restoreIntoNewCluster } from '../../../cluster/take-backup.ts';
import {
  EAST,
  expectReplies,
  MERGED,
  MergeScenario,
  WEST,
} from '../../../scenarios/test-merge-scenario.ts';
import { keysOf, queryOf } from '../../../scenarios/test-search-scenario.ts';
import { FeedConsumer } from '../../../workloads/feed-consumer.ts';

const KEYSPACE = DEFAULT_KEYSPACE.number;

test('the status, the feed, an index, counts and a backup follow a cut and a merge', async (t) => {
  const sim = await MergeScenario.begin();
  const { world } = sim;
  const node = sim.node(EAST);
  await sim.run(EAST, 'FT.CREATE carts PREFIX 1 cart SCHEMA tea NUMERIC jam NUMERIC');
  const consumer = new FeedConsumer(sim.cluster);
  await world.settle(consumer.catchUp(EAST));
  const takeBackup = async () => {
    const taken = await world.settle(node.snapshots.take());
    return await world.settle(readSnapshot(taken, (request) => request(node)));
  };
  await sim.writeOnBothSides();

  await t.test('each side says what it serves', () => {
    const all = { reads: 'all', writes: 'all' };
    const ready = readinessOf({ stage: () => 'serving', running: () => sim.node(WEST) });
    deepEqual([ready.isReady, ready.mergeable], [true, all]);
    deepEqual(ready.majority, { reads: 'none', writes: 'none' });
    equal(node.dataCenters()[0]?.serves, 'mergeable commands');
    match(node.conditions()[0]?.problem ?? '', /need a majority \(conditions, pops, lists, /);
  });

  await t.test('each side counts, lists and backs up its own state', async () => {
    const keys = ['cart', 'emptied', 'scores', 'tags', 'visits'];
    await sim.expect(WEST, { DBSIZE: 5, 'KEYS *': keys });
    const restored = await restoreIntoNewCluster(await takeBackup());
    const client = restored.connect('n1');
    await expectReplies((...words) => restored.world.settle(client.send(...words)), {
      'SMEMBERS emptied': ['b'],
      'GET visits': '1',
    });
  });

  await sim.heal();
  await t.test('all nodes have the merged keys', async () => {
    const keys = { 'KEYS *': ['cart', 'scores', 'tags', 'visits'] };
    for (const name of sim.cluster.names) await sim.expect(name, { ...MERGED, ...keys });
  });

  await t.test('an explanation begins with the concurrent entries', async () => {
    const text = String(await sim.run(WEST, 'KV.EXPLAIN cart'));
    match(text, /type hash, length 3/);
    const entries = Array.from(text.matchAll(/^ {2}hash element (.*) \((n\d)/gm), (found) => {
      return `${found[1]} on ${sim.siteOf(found[2] as string)}`;
    });
    deepEqual(entries.slice(0, 2).sort(), [
      '"tea": increment by 1 is added on east',
      '"tea": increment by 2 is added on west',
    ]);
    deepEqual(entries.slice(2), ['"bread": write counts on east', '"jam": write counts on west']);
  });

  await t.test('the feed and an index have the merged keys', async () => {
    await world.settle(consumer.catchUp(EAST));
    deepEqual(Object.fromEntries(consumer.copy), {
      cart: ['bread,x', 'jam,1', 'tea,3'],
      scores: ['ada,12'],
      tags: ['east', 'west'],
      visits: ['3'],
    });
    deepEqual(keysOf(await sim.send(WEST, ...queryOf('@tea:[3 3] @jam:[1 1]', 'carts'))), ['cart']);
  });

  await t.test('a restore reverts later writes, and later increments add to it', async () => {
    const [saved = []] = (await takeBackup()).values();
    const releases = saved.flatMap(decodeParts).map((part) => findReleaseOfPart(part));
    equal(Math.min(...releases), ACTIVE_ACTIVE_RELEASE);
    await sim.run(WEST, 'HINCRBY cart tea 9', 'HSET cart new 1', 'INCR visits');
    await sim.run(EAST, 'DEL tags', 'ZREM scores ada', 'SADD {cart}created a');
    await world.runFor(100);
    const { time } = await world.settle(node.backup.survey(KEYSPACE));
    for (const parts of saved) {
      await world.settle(node.backup.restore({ keyspace: KEYSPACE, extent: 'all', time, parts }));
    }
    await world.runFor(100);
    for (const name of [EAST, WEST]) await sim.expect(name, MERGED);
    await sim.cut();
    for (const name of [EAST, WEST]) await sim.run(name, 'HINCRBY cart tea 1', 'INCR visits');
    await sim.heal();
    await sim.expect(EAST, { 'HGET cart tea': '5', 'GET visits': '5' });
  });

  await t.test('nothing returns after FLUSHDB', async () => {
    await sim.run(WEST, 'FLUSHDB', 'HINCRBY cart tea 1', 'INCR visits');
    await sim.converge();
    await sim.expect(EAST, { 'HGETALL cart': ['1', 'tea'], 'GET visits': '1', DBSIZE: 2 });
  });
});

test('a caching client learns of an earlier write that is merged into its value', async () => {
  const sim = await MergeScenario.begin();
  const { world } = sim;
  const client = sim.cluster.connect(EAST);
  const read = async () =>
    ((await world.settle(client.send('SMEMBERS', 'tags'))) as Value[]).sort();
  let losesCopies = true;
  world.network.onFrame = (from, to, frame) => {
    if (sim.siteOf(from) === sim.siteOf(to)) return;
    const isLost = losesCopies && requestKindsOf(frame).some((kind) => kind !== 'ask-server');
    world.network.setLink(from, to, { lossChance: isLost ? 1 : 0 });
  };
  await sim.run(WEST, 'SADD tags west');
  await sim.run(EAST, 'SADD tags east');
  await world.runFor(50);
  // Only the merges are left to report, and they keep the dot of the later write.
  await world.settle(client.send('HELLO', 3));
  await world.settle(client.send('CLIENT', 'TRACKING', 'ON'));
  deepEqual(await read(), ['east']);
  losesCopies = false;
  await sim.converge();
  deepEqual(client.pushes, [['invalidate', ['tags']]]);
  deepEqual(await read(), ['east', 'west']);
});

test('loaded collections merge, and one that cannot is left out whole', async () => {
  const sim = await MergeScenario.begin();
  const { loads } = sim.node(EAST);
  const begun = await sim.world.settle(loads.begin(KEYSPACE));
  ok(!('refusal' in begun));
  const keys = sortBySlot([
    { key: 'paged', fields: createFields(300) },
    { key: 'huge', fields: createFields(700) },
    { key: 'expiring', fields: [['f', 'v', 4e12]] },
    { key: 'list', elements: createFields(700).map(([, value]) => value) },
    { key: 'count', strings: ['10'] },
  ]);
  const batch = { keyspace: KEYSPACE, time: begun.time, batch: encodeBatch(keys) };
  const { exceptions } = await sim.world.settle(loads.load(batch));
  deepEqual(Object.fromEntries(exceptions.map(([at, why]) => [keys[at]?.key, why])), {
    huge: 'unmergeable',
    expiring: 'unmergeable',
  });
  await sim.world.settle(loads.end(KEYSPACE, begun.time));
  await sim.expect(WEST, { 'LLEN list': 700, 'EXISTS huge expiring': 0 });
  await sim.cut();
  await sim.run(EAST, 'HDEL paged f0 f1', 'INCR count');
  await sim.run(WEST, 'HSET paged f1 west new 1', 'INCR count');
  await sim.heal();
  await sim.expect(EAST, { 'HLEN paged': 300, 'HGET paged f1': 'west', 'GET count': '12' });
});
