// What writes cost if the objects that they replace are on disk, and not in the page cache.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { KeyLoads } from '../../../../src/dynamo/local-data/key-loads.ts';
import { ItemReader } from '../../../../src/dynamo/protocol/messages/batch-items.ts';
import { isPage, isPageSpan } from '../../../../src/dynamo/protocol/page-keys.ts';
import { Replica } from '../../../../src/dynamo/replication/replica/replica.ts';
import { Checker } from '../../../../src/log/leader/check/check.ts';
import { WriteSet } from '../../../../src/log/leader/write-set/write-set.ts';
import { SortedSet } from '../../../../src/parts/datatypes/sorted-sets/sorted-sets.ts';
import { BLOCK, TablePieces } from '../../../../src/parts/storage/sstable/table-pieces.ts';
import { PageScenario } from '../../../scenarios/test-page-scenario.ts';

const KIB = 1024;
/** A block holds one such value, so each key needs a read of its own. */
const OLD = '.'.repeat(4 * KIB);
const KEYS = Array.from({ length: 16 }, (_, at) => `key:${at}`);

/** Starts a cluster, and moves what `fill` writes out of the memtables and all caches. */
async function beginCold(fill: (scenario: PageScenario) => Promise<unknown>) {
  const storage = { memtableBytesMax: 32 * KIB, memoryBytes: 1024 * KIB };
  const scenario = await PageScenario.begin(3, { storage });
  const { cluster, world } = scenario;
  await fill(scenario);
  for (let round = 0; round < 7; round++) {
    await world.runFor(50);
    await scenario.send('n1', 'SET', 'filler', '.'.repeat(32 * KIB));
  }
  await world.runFor(200);
  for (const name of cluster.names) world.node(name).directory.setPace({ memoryShare: 0 });
  return scenario;
}

function beginColdKeys(): Promise<PageScenario> {
  return beginCold(async (scenario) => {
    for (const key of KEYS) await scenario.send('n1', 'SET', key, OLD);
  });
}

function mockUnbatched(t: TestContext) {
  const writes = t.mock.method(Replica.prototype, 'write').mock;
  const merges = t.mock.method(Replica.prototype, 'merge').mock;
  return { writes, merges };
}

/** Returns a function that counts the blocks that were read, without filters and indexes. */
function mockCachedBlocks(t: TestContext): () => number {
  const { mock } = t.mock.method(TablePieces.prototype, 'addToCache');
  return () => mock.calls.filter(({ arguments: [kind] }) => kind === BLOCK).length;
}

test('a pipeline of SETs loads its keys together, and stays in order and in batches', async (t) => {
  const { cluster, world } = await beginColdKeys();
  const { merges, writes } = mockUnbatched(t);
  const waits = t.mock.method(KeyLoads.prototype, 'whenLoaded').mock;
  const countBlocks = mockCachedBlocks(t);
  const commands = KEYS.flatMap((key) => [
    ['SET', key, 'first'],
    ['SET', key, key],
    ['GET', key],
  ]);
  const replies = await world.settle(cluster.connect('n1').sendTogether(commands));
  deepEqual(
    replies,
    KEYS.flatMap((key) => ['OK', 'OK', key]),
  );
  await world.runFor(10);
  deepEqual([writes.callCount(), merges.callCount()], [0, 0]);
  equal(cluster.node('n1')?.plain.counters.unbatched.key, 0);
  equal(countBlocks(), 3 * KEYS.length, 'each replica reads one block for each key');
  // The coordinator waits again only for a read that is slower than all earlier reads.
  ok(waits.callCount() >= 3 && waits.callCount() <= KEYS.length, `${waits.callCount()} waits`);
});

test('an MSET stays in batches, and reads one block for each key and replica', async (t) => {
  const scenario = await beginColdKeys();
  const { merges, writes } = mockUnbatched(t);
  const countBlocks = mockCachedBlocks(t);
  equal(await scenario.send('n1', 'MSET', ...KEYS.flatMap((key) => [key, key])), 'OK');
  await scenario.world.runFor(10);
  deepEqual([writes.callCount(), merges.callCount()], [0, 0]);
  equal(scenario.cluster.node('n1')?.plain.counters.unbatched.key, 0);
  equal(countBlocks(), 3 * KEYS.length);
  deepEqual(await scenario.send('n1', 'MGET', ...KEYS), KEYS);
});

test('the objects of an entry that wait for their keys refer to their own bytes', async () => {
  const scenario = await beginColdKeys();
  const { cluster, world } = scenario;
  // A follower that catches up has not loaded the keys for a check.
  await scenario.send('n1', 'INCR', 'elections');
  await scenario.crash('n3');
  const commands = [['MULTI'], ...KEYS.map((key) => ['GETSET', key, key]), ['EXEC']];
  await world.settle(cluster.connect('n1').sendTogether(commands));
  await world.settle(cluster.start('n3'));
  await world.runFor(2_000);
  for (const name of cluster.names) cluster.crash(name);
  for (const name of cluster.names) {
    const { objects } = await world.settle(cluster.durableContents(name));
    deepEqual(
      KEYS.map((key) => String(objects.get(`0/${key}`)?.siblings[0]?.value)),
      KEYS,
    );
  }
});

test('a slow read delays only its own SET, which a replica confirms after storing it', async () => {
  const scenario = await beginColdKeys();
  const { cluster, world } = scenario;
  await scenario.send('n1', 'SET', 'warm', 'old');
  await scenario.crash('n3');
  for (const name of ['n1', 'n2']) world.node(name).directory.setPace({ readMs: 200 });
  const finished: string[] = [];
  const set = async (key: string) => {
    equal(await cluster.connect('n1').send('SET', key, 'new'), 'OK');
    finished.push(key);
  };
  await world.settle(Promise.all([set('key:0'), set('warm')]));
  deepEqual(finished, ['warm', 'key:0']);

  world.node('n1').directory.setPace({ memoryShare: 1 });
  await world.settle(set('key:1'));
  cluster.crash('n2');
  world.node('n2').directory.setPace({ readMs: 0.1 });
  const { objects } = await world.settle(cluster.durableContents('n2'));
  equal(String(objects.get('0/key:1')?.siblings[0]?.value), 'new');
});

test('a new score costs pages and runs in proportion to the depth of the trees', async (t) => {
  // Both trees have two levels of pages.
  const memberOf = (rank: number) => `${1_000 + rank}`.padEnd(200, '.');
  const { cluster, world } = await beginCold(async (scenario) => {
    for (let from = 0; from < 600; from += 50) {
      const ranks = Array.from({ length: 50 }, (_, at) => from + at);
      await scenario.send('n1', 'ZADD', 'z', ...ranks.flatMap((rank) => [rank, memberOf(rank)]));
    }
  });
  const { merges } = mockUnbatched(t);
  const runs = t.mock.method(SortedSet.prototype, 'addAll').mock;
  const checks = t.mock.method(Checker.prototype, 'run').mock;
  const entries = t.mock.method(WriteSet.prototype, 'encode').mock;
  const client = cluster.connect('n1');
  const costOf = async (rank: number, score: number) => {
    for (const calls of [runs, checks, entries]) calls.resetCalls();
    equal(await world.settle(client.send('ZADD', 'z', score, memberOf(rank))), 0);
    await world.runFor(20);
    let pages = 0;
    for (const { result } of entries.calls) {
      for (const items = new ItemReader(0 as KeyspaceNumber, result!.items); items.next();) {
        pages += Number(isPageSpan(items.key));
      }
    }
    return { runs: runs.callCount(), checks: checks.callCount(), pages };
  };
  // The paths to the index leaf and to the old place are read in turn, and the third beside them.
  // The new place is a full leaf, which is split into pages of half the size.
  deepEqual(await costOf(10, 450.5), { runs: 5, checks: 1, pages: 8 });
  // Once the leaf is split, the counts above it stay the same.
  equal((await costOf(301, 301.2)).pages, 4);
  equal((await costOf(301, 301.5)).pages, 2);
  equal(merges.calls.filter(({ arguments: [, at] }) => isPage(at)).length, 0);
});
