// What a cursor of the change feed survives, how long it does, and a run under random faults.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { START_GRACE_MS } from '../../../../../src/cluster/node/feed/consumers.ts';
import { KeyEvents } from '../../../../../src/cluster/node/feed/key-events.ts';
import { RELEASE_DELAY_MS } from '../../../../../src/cluster/node/feed/retention.ts';
import { withChangedMember, withNextEpoch } from '../../../../../src/cluster/topology/steps.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { COMPACTING_STORAGE, runFeed } from '../../../../runs/feed-run.ts';
import { beginFeed } from '../../../../scenarios/test-feed-scenario.ts';
import { membersFrom } from '../../../../scenarios/test-page-scenario.ts';

const ONE_REPLICA = { keyspaces: [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }] };

// A flush would hide a missing delete, and the workload of seed 5 flushes no database.
for (const seed of new Set([...seedsFrom(1, 1), 5])) {
  test(`a copy from the feed equals its keyspace after faults, seed ${seed}`, async () => {
    const { findings, reads, readsFailed } = await runFeed(seed, { nodes: 3 });
    deepEqual(findings, [], `replay: npm run sim -- --feed --nodes 3 --seed ${seed}`);
    ok(reads > readsFailed, 'no page has succeeded during the faults');
  });
}

test('canary: a consumer that has caught up without an acknowledged key is caught', async (t) => {
  const { of } = KeyEvents.prototype;
  t.mock.method(
    KeyEvents.prototype,
    'of',
    async function* (this: KeyEvents, ...args: Parameters<typeof of>) {
      for await (const event of of.apply(this, args)) {
        if (event.kind !== 'key' || !event.key.includes('permanent')) yield event;
      }
    },
  );
  // With this seed, the workload flushes no database.
  const { findings } = await runFeed(5, { nodes: 3 });
  match(findings.join('\n'), /feed is behind: .* without permanent/);
});

test('a delete outlasts its purge, compactions and a restart', async () => {
  const { scenario, world, consumer, read, deleteAndPurge } = await beginFeed(1, {
    storage: COMPACTING_STORAGE,
  });
  await deleteAndPurge();
  for (const key of membersFrom(0, 30, 8)) await scenario.send('n1', 'SET', key, 'v'.repeat(4_000));
  await world.runFor(1_000);
  await scenario.crash('n1');
  await scenario.start('n1');
  equal((await read('n1')).length, 31);
  ok(!consumer.copy.has('gone'));
});

test('a purged delete moves with its slot, and the move deletes nothing', async () => {
  const { consumer, expectCopy, deleteAndPurge, replace } = await beginFeed(1, ONE_REPLICA);
  await deleteAndPurge();
  await replace('n1', 'n2');
  await expectCopy('n2', { kept: 'old' });
  deepEqual(consumer.resets, ['start']);
});

test('a cursor continues after a lost disk', async () => {
  const { scenario, cluster, world, consumer, expectCopy, deleteAndPurge } = await beginFeed();
  await deleteAndPurge();
  await scenario.crash('n1');
  world.node('n1').wipeDisk();
  await scenario.start('n1');
  while (!cluster.isRebuilt()) await world.runFor(200);
  await scenario.crash('n2');
  await expectCopy('n1', { kept: 'old' });
  deepEqual(consumer.resets, ['start']);
});

test('the copy begins again if the only replica returns to an earlier disk', async () => {
  const { scenario, world, consumer, expectCopy } = await beginFeed(1);
  const { directory } = world.node('n1');
  const earlier = directory.backup();
  await scenario.send('n1', 'SET', 'lost', 1);
  await expectCopy('n1', { kept: 'old', gone: 'old', lost: '1' });
  await scenario.crash('n1');
  directory.restore(earlier);
  await scenario.start('n1');
  await expectCopy('n1', { kept: 'old', gone: 'old' });
  deepEqual(consumer.resets, ['start', 'data-loss']);
});

test('the copy begins again if a damaged table had the only record of a delete', async () => {
  const { scenario, world, consumer, nodeOf, expectCopy, deleteAndPurge } = await beginFeed(1, {
    storage: { ...COMPACTING_STORAGE, scrubPeriodMs: 2_000 },
  });
  await scenario.send('n1', 'DEL', 'kept');
  await deleteAndPurge();
  // A snapshot moves the memtable into a table.
  const { snapshots } = nodeOf('n1');
  const { id } = await world.settle(snapshots.take('default'));
  await world.settle(snapshots.release(id));
  await world.runFor(1_000);
  const { directory } = world.node('n1');
  const tables = directory.names().filter((name) => name.endsWith('.kvtable'));
  for (const name of tables) directory.flipBit(name, 30);
  await world.runUntil(() => !directory.names().some((name) => tables.includes(name)), 60_000);
  await scenario.crash('n1');
  await scenario.start('n1');
  await expectCopy('n1', {});
  deepEqual(consumer.resets, ['start', 'data-loss']);
});

test('the copy begins again if an only replica joins and is lost while nobody reads', async () => {
  const { scenario, cluster, world, consumer, read, replace } = await beginFeed(3, ONE_REPLICA);
  await scenario.sendAll(
    'n1',
    membersFrom(0, 20, 8).map((key) => ['SET', key, 1]),
  );
  await read('n1');
  await replace('n3', 'n4');
  await scenario.crash('n4');
  const { id } = cluster.topology.members.at(-1)!;
  const outcome = await world.settle(
    cluster.change((known) => withChangedMember(known, id, { membership: 'lost' })),
  );
  equal(outcome?.kind, 'decided');
  await world.runFor(10_000);
  await read('n1');
  equal(consumer.copy.size, await scenario.send('n1', 'DBSIZE'));
  deepEqual(consumer.resets, ['start', 'data-loss']);
});

for (const events of [
  ['joins', 'is wiped'],
  ['is wiped', 'leaves'],
  ['joins', 'is wiped', 'leaves'],
]) {
  test(`the copy begins again if an only replica ${events.join(' and ')}`, async () => {
    const { scenario, world, consumer, read, replace } = await beginFeed(3, ONE_REPLICA);
    await scenario.sendAll(
      'n1',
      membersFrom(0, 20, 8).map((key) => ['SET', key, 1]),
    );
    await read('n1');
    const name = events.includes('joins') ? 'n4' : 'n3';
    if (events.includes('joins')) await replace('n3', name);
    await scenario.crash(name);
    world.node(name).wipeDisk();
    await scenario.start(name);
    await world.runFor(3_000);
    if (events.includes('leaves')) await replace(name, 'n5');
    await read('n1');
    equal(consumer.copy.size, await scenario.send('n1', 'DBSIZE'));
    deepEqual(await read('n1'), []);
    deepEqual(consumer.resets, ['start', 'data-loss']);
  });
}

test('backup locations displace the location that lags most, and no other consumer', async () => {
  const { world, nodeOf } = await beginFeed(1);
  const { consumers } = nodeOf('n1').feed;
  const register = (name: string, database?: number) =>
    world.settle(consumers.register({ name, user: 'default', database }));
  const active = await register('active');
  const abandoned = Array.from({ length: 255 }, (_, index) => {
    return {
      ...active,
      id: 1_000 + index,
      name: `abandoned-${index}`,
      registeredMs: active.registeredMs - index,
    };
  });
  await world.settle(
    nodeOf('n1').changeTopology((known) => ({
      ...withNextEpoch(known),
      consumers: [...known.consumers!, ...abandoned],
    })),
  );
  const before = consumers.list().map(({ name }) => name);
  await register('new location');
  await register('new reader', 0);
  deepEqual(
    before.filter((name) => consumers.find(name) === undefined),
    ['abandoned-254'],
  );
});

test('a large slot is sent in pages, each key once, and then only its changes', async () => {
  const { scenario, world, consumer, read } = await beginFeed(1);
  const keys = membersFrom(0, 2_500, 8).map((key) => `{tag}${key}`);
  await scenario.sendAll(
    'n1',
    keys.map((key) => ['SET', key, 'old']),
  );
  equal(await world.settle(consumer.readPage('n1')), false);
  equal(consumer.copy.size, 1_002);
  // The pass is beyond this key. The restart also moves the listing from the tail to a scan.
  await scenario.send('n1', 'SET', keys[0] as string, 'new');
  await scenario.crash('n1');
  await scenario.start('n1');
  equal((await read('n1')).length, 1_501);
  deepEqual(consumer.copy.get(keys[0] as string), ['new']);
});

test('an earlier cursor expires at the release, and the last at the retention', async () => {
  const retentionMs = RELEASE_DELAY_MS + 60_000;
  const options = { purgePauseMs: 60_000, antiEntropyMs: 60_000 };
  const { scenario, world, consumer, nodeOf, read } = await beginFeed(1, options, { retentionMs });
  const earlier = consumer.cursor;
  await read('n1');
  const latest = consumer.cursor;
  await world.runFor(RELEASE_DELAY_MS + 30_000);
  await scenario.crash('n1');
  await scenario.start('n1');
  ok((nodeOf('n1').metrics().consumers[0]?.lagSeconds ?? 0) > RELEASE_DELAY_MS / 1000);
  consumer.cursor = earlier;
  await rejects(read('n1'), { code: 'CURSOR_EXPIRED' });
  consumer.cursor = latest;
  await world.settle(consumer.readPage('n1'));
  await world.runFor(START_GRACE_MS + 30_000);
  await rejects(read('n1'), { code: 'CURSOR_EXPIRED' });
  deepEqual(nodeOf('n1').metrics().consumers, []);
  equal(nodeOf('n1').feed.retention.retainedSince(DEFAULT_KEYSPACE.number), undefined);
});
