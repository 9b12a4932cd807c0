// What an index costs a node and its cluster: messages, memory, a file, and retained removals.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TimeSlices } from '../../../../../src/base/host/time-slices.ts';
import { parseIndexFileName } from '../../../../../src/cluster/node/search/index-file.ts';
import { CostScenario } from '../../../../scenarios/test-cost-scenario.ts';
import {
  beginSearch,
  CREATE,
  keysOf,
  queryOf,
  UPKEEP_MS,
} from '../../../../scenarios/test-search-scenario.ts';

test('a cluster without indexes does no work for them', async (t) => {
  const { cluster, world } = await CostScenario.start(3);
  const steps = cluster.running().map(({ feed }) => t.mock.method(feed, 'step'));
  const { epoch } = cluster.running()[0]!.topology;
  const commands = [['HSET', 'doc:1', 'color', 'red'], ['FLUSHALL']];
  deepEqual(await world.settle(cluster.connect('n1').sendTogether(commands)), [1, 'OK']);
  await world.runFor(2 * UPKEEP_MS);
  deepEqual(
    steps.map(({ mock }) => mock.callCount()),
    [0, 0, 0],
  );
  for (const node of cluster.running()) {
    const { background, consumers, engine } = node.metrics();
    deepEqual([consumers, node.topology.epoch], [[], epoch]);
    deepEqual(
      [engine.memoryByPart.search, background.times.get('search')?.spentMs],
      [undefined, 0],
    );
  }
});

test('a write to an indexed key costs the same messages and syncs as any other', async () => {
  const s = await CostScenario.start(3);
  const client = s.cluster.connect('n1');
  equal(await s.world.settle(client.send(...CREATE)), 'OK');
  for (const name of s.cluster.names) {
    keysOf(await s.world.settle(s.cluster.connect(name).send(...queryOf('*'))));
  }
  // The upkeep of an index is no cost of a write, and is the same for any number of writes.
  const measure = async (prefix: string) => {
    const samples: string[] = [];
    for (let at = 0; at < 5; at++) {
      const costs = await s.costsOf(async () => {
        await s.world.settle(client.send('HSET', `${prefix}{a}${at}`, 'color', 'red'));
        await s.world.runFor(100);
      });
      samples.push(
        JSON.stringify([...costs.values()].map(({ messages, syncs }) => [messages, syncs])),
      );
    }
    return samples.sort()[2];
  };
  await measure('warm-up:');
  equal(await measure('doc:'), await measure('other:'));
  equal(keysOf(await s.world.settle(client.send(...queryOf('*')))).length, 5);
});

test('a query on a current index costs the same messages for any number of documents', async () => {
  const { cluster, world, fill, find } = await beginSearch();
  const countReadKeys = async () => {
    await find('n2');
    const { member } = cluster.node('n3')!.feed;
    const respond = member.respond.bind(member);
    const kinds: string[] = [];
    member.respond = (request, sender) => {
      if (request.kind !== 'feed-share') kinds.push(request.kind);
      return respond(request, sender);
    };
    await world.settle(cluster.connect('n2').send('FT.SEARCH', 'docs', '@color:{red}'));
    member.respond = respond;
    return kinds;
  };
  deepEqual(await countReadKeys(), ['feed-list-logs', 'feed-read-at-cut']);
  await fill(1_500);
  deepEqual(await countReadKeys(), ['feed-list-logs', 'feed-read-at-cut']);
});

test('a restarted node loads its index, and reads only the later changes', async () => {
  const { scenario, cluster, world, figuresOf, fill, find } = await beginSearch();
  await fill(40, 3_000);
  await scenario.send('n1', 'HPEXPIRE', 'doc:2', 60_000, 'FIELDS', 1, 'color');
  await find('n2');
  await world.runFor(UPKEEP_MS);
  equal(figuresOf('n2').saves, 1);
  await world.settle(cluster.stop('n2'));
  await scenario.send('n1', 'DEL', 'doc:1');
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'red');
  await scenario.start('n2');
  deepEqual(await find('n2', '@color:{red|blue}'), ['doc:2', 'doc:3']);
  const { changes, copies, documents, loads } = figuresOf('n2');
  deepEqual({ copies, documents, loads }, { copies: 0, documents: 42, loads: 1 });
  ok(changes < 5, `${changes} changes were read`);
});

for (const moment of ['before', 'during'] as const) {
  test(`a node that stops ${moment} the first save of an index loads that index`, async () => {
    const { scenario, cluster, world, diskOf, figuresOf, fill, find } = await beginSearch();
    await fill(40);
    await find('n2');
    const hasFile = async () => (await diskOf('n2').list()).some(parseIndexFileName);
    const waitForFile = async () => {
      while (!(await hasFile())) await world.sleep(0.1);
    };
    if (moment === 'during') await world.settle(waitForFile());
    equal(figuresOf('n2').saves, 0);
    await world.settle(cluster.stop('n2'));
    await scenario.send('n1', 'DEL', 'doc:1');
    await scenario.start('n2');
    equal((await find('n2')).length, 41);
    deepEqual([figuresOf('n2').loads, figuresOf('n2').copies], [1, 0]);
  });
}

test('a damaged file is replaced by a copy of all keys', async () => {
  const { scenario, cluster, world, diskOf, figuresOf, fill, find } = await beginSearch();
  await fill(40);
  await find('n2');
  await world.runFor(UPKEEP_MS);
  const disk = diskOf('n2');
  const cutFile = async () => {
    const file = await disk.open((await disk.list()).find(parseIndexFileName) as string);
    await file.truncate(file.size() >> 1);
    await file.sync();
    await file.close();
  };
  await world.settle(cutFile());
  await world.settle(cluster.stop('n2'));
  await scenario.start('n2');
  equal((await find('n2')).length, 42);
  deepEqual([figuresOf('n2').loads, figuresOf('n2').copies], [0, 1]);
});

test('an index whose consumer is removed copies all keys again', async () => {
  const { scenario, world, nodeOf, figuresOf, find } = await beginSearch();
  await find('n1');
  const { consumers } = nodeOf('n2').feed;
  await world.settle(consumers.remove(consumers.find('search:n1:0')?.id as number));
  await scenario.send('n2', 'DEL', 'doc:1');
  deepEqual(await find('n1'), ['doc:2']);
  equal(figuresOf('n1').copies, 2);
});

test('an index that outgrows its memory fails with advice, and the node serves on', async () => {
  const storage = { memoryBytes: 6 * 1024 * 1024 };
  const { scenario, world, nodeOf, figuresOf, find } = await beginSearch(3, { storage });
  const vectors = 'SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 8192 DISTANCE_METRIC L2'.split(' ');
  equal(await scenario.send('n1', 'FT.CREATE', 'large', 'PREFIX', 1, 'v:', ...vectors), 'OK');
  const keys = Array.from({ length: 80 }, (_, at) => `v:${at}`);
  for (const key of keys) await scenario.send('n1', 'HSET', key, 'v', Buffer.alloc(4 * 8192));
  const refusal = await scenario.errorOf('n2', ...queryOf('*', 'large'));
  match(refusal, /^OOM .*index large does not fit into node n2.*Raise --memory/);
  equal(await scenario.errorOf('n2', ...queryOf('*', 'large')), refusal);
  deepEqual([figuresOf('n2').overflows, figuresOf('n2').documents], [1, 0]);
  deepEqual(await find('n2'), ['doc:1', 'doc:2']);
  equal(await scenario.send('n2', 'DEL', ...keys.slice(10)), 70);
  await world.runFor(UPKEEP_MS);
  equal(keysOf(await scenario.sendAll('n2', [queryOf('*', 'large')])).length, 10);
  const { search = 0 } = nodeOf('n2').metrics().engine.memoryByPart;
  ok(search > 10 * 4 * 8192, `the budget counts ${search} bytes`);
});

test('the memtables make room for an index, and grow again after it is dropped', async () => {
  const storage = { memoryBytes: 6 * 1024 * 1024, memtableBytesMax: 1024 * 1024 };
  const { scenario, world, nodeOf } = await beginSearch(3, { storage });
  const partsOf = () => nodeOf('n2').metrics().engine.memoryByPart;
  const before = partsOf().memtables;
  const vectors = 'SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 8192 DISTANCE_METRIC L2'.split(' ');
  for (let at = 0; at < 30; at++) {
    await scenario.send('n1', 'HSET', `v:${at}`, 'v', Buffer.alloc(4 * 8192));
  }
  equal(await scenario.send('n2', 'FT.CREATE', 'large', 'PREFIX', 1, 'v:', ...vectors), 'OK');
  await scenario.sendAll('n2', [queryOf('*', 'large')]);
  const { memtables = 0, search = 0 } = partsOf();
  ok(search > 30 * 4 * 8192);
  ok(memtables + search <= Number(before) + storage.memoryBytes / 16, JSON.stringify(partsOf()));
  equal(await scenario.send('n1', 'FLUSHALL'), 'OK');
  await world.runFor(60_000 + 2 * UPKEEP_MS);
  deepEqual([partsOf().memtables, partsOf().search], [before, 0]);
});

test('the budget counts the garbage that the heap of an index adds', async () => {
  const { nodeOf, figuresOf, fill, find } = await beginSearch(1);
  await fill(100);
  await find('n1');
  const { search } = nodeOf('n1').metrics().engine.memoryByPart;
  equal(search, Math.floor((4 * figuresOf('n1').memoryBytes) / 3));
});

test('the memory limit stops the indexing of one document with many terms', async (t) => {
  const storage = { memoryBytes: 6 * 1024 * 1024 };
  const { scenario, figuresOf } = await beginSearch(3, { storage });
  // Computations take no simulated time. So the memory is sampled between the steps.
  let peakBytes = 0;
  const { next } = TimeSlices.prototype;
  t.mock.method(TimeSlices.prototype, 'next', function (this: TimeSlices) {
    peakBytes = Math.max(peakBytes, figuresOf('n2').memoryBytes);
    return next.call(this);
  });
  const tags = Array.from({ length: 50_000 }, (_, at) => at).join();
  equal(await scenario.send('n1', 'HSET', 'doc:3', 'color', tags), 1);
  match(await scenario.errorOf('n2', ...queryOf('*')), /^OOM /);
  const { memoryBytesMax } = figuresOf('n2');
  ok(peakBytes > memoryBytesMax && peakBytes < 1.5 * memoryBytesMax, `${peakBytes} bytes`);
});
