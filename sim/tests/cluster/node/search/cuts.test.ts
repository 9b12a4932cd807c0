// A query reads the index and the documents at one cut, and what happens if the cut is lost.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { CUT_RELEASE } from '../../../../../src/dynamo/protocol/messages/feed-messages.ts';
import { CopyWriter } from '../../../../../src/dynamo/replication/replica/copy-writer.ts';
import { ReplacedVersions } from '../../../../../src/log/leader/log/replaced-versions.ts';
import type { Steps } from '../../../../../src/parts/datatypes/steps.ts';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import type { Value, Word } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import {
  beginSearch,
  CREATE,
  holdRequests,
  UPKEEP_MS,
} from '../../../../scenarios/test-search-scenario.ts';

const PADDING = '.'.repeat(3_000);
/** Only the documents have the field `copy`, which equals `size`. */
const LOAD = 'FT.AGGREGATE docs * LOAD 3 @__key @size @copy'.split(' ');

function transfer(amount: number): Word[][] {
  const credit = (key: string, sum: number) =>
    ['size', 'copy'].map((field) => ['HINCRBY', key, field, sum]);
  return [['MULTI'], ...credit('doc:1', -amount), ...credit('doc:2', amount), ['EXEC']];
}

function rowsOf(first: number, second: number): Value[] {
  const rows = [first, second].map((size, at) => {
    return ['__key', `doc:${at + 1}`, 'size', `${size}`, 'copy', `${size}`];
  });
  return [2, ...rows];
}

/** The second document has pages. */
async function beginAccounts(t: TestContext, size: number, options: RedisClusterOptions = {}) {
  const search = await beginSearch(size, options);
  const { cluster, nodeOf, scenario, world } = search;
  await scenario.send('n1', 'HSET', 'doc:1', 'copy', 1);
  await scenario.send('n1', 'HSET', 'doc:2', 'copy', 2, 'padding', PADDING);
  deepEqual(await scenario.send('n2', ...LOAD), rowsOf(1, 2));
  await world.runFor(100);

  /** Runs `work` after the pass of a query, before its documents are read. */
  async function queryAround(work: () => Promise<unknown>): Promise<Value> {
    const holds = cluster.names.map((name) => {
      return holdRequests(t, nodeOf(name), ({ kind }) => kind === 'feed-read-at-cut');
    });
    const reply = cluster.connect('n2').send(...LOAD);
    await world.runUntil(() => holds.some(({ count }) => count > 0));
    await work();
    for (const { release } of holds) release();
    return await world.settle(reply);
  }
  return { ...search, queryAround };
}

for (const size of [3, 6]) {
  test(`a query returns its documents as they were at its cut, on ${size} nodes`, async (t) => {
    const { scenario, world, queryAround } = await beginAccounts(t, size, { purgePauseMs: 10 });
    const erasures = t.mock.method(CopyWriter.prototype, 'erase').mock;
    const isErased = (key: string) =>
      erasures.calls.some((call) => `${call.arguments[0].key}` === key);
    const reply = await queryAround(async () => {
      for (const amount of [10, 20]) await scenario.sendAll('n1', transfer(amount));
      await scenario.send('n1', 'RENAME', 'doc:2', 'doc:3');
      await scenario.send('n1', 'DEL', 'doc:1');
      await world.pollUntil(() => isErased('doc:1') && isErased('doc:2'), REQUEST_MS / 2);
    });
    deepEqual(reply, rowsOf(1, 2));
  });
}

test('a query that pauses before it begins keeps its state during later passes', async (t) => {
  const { scenario, cluster, world, nodeOf } = await beginAccounts(t, 3);
  const { search } = nodeOf('n2');
  const run = search.run.bind(search);
  const pause = Promise.withResolvers<void>();
  const { mock } = t.mock.method(search, 'run');
  let isPaused = false;
  mock.mockImplementationOnce(async <Result>(steps: Steps<Result>) => {
    isPaused = true;
    await pause.promise;
    return await run(steps);
  });
  const reply = cluster.connect('n2').send(...LOAD);
  await world.runUntil(() => isPaused);
  await scenario.sendAll('n1', transfer(10));
  deepEqual(await scenario.send('n2', ...LOAD), rowsOf(-9, 12));
  pause.resolve();
  deepEqual(await world.settle(reply), rowsOf(1, 2));
});

test('a query runs again if the replicas have forgotten its documents', async (t) => {
  const { scenario, queryAround } = await beginAccounts(t, 3);
  t.mock.getter(ReplacedVersions.prototype, 'bytesMax', () => 1_000);
  deepEqual(await queryAround(() => scenario.sendAll('n1', transfer(10))), rowsOf(-9, 12));
});

test('a query runs again if a flush precedes the read of its documents', async (t) => {
  const { scenario, cluster, nodeOf, world } = await beginAccounts(t, 3);
  await scenario.sendAll('n1', transfer(10));
  await world.runFor(100);
  await scenario.send('n2', ...LOAD);
  const { feed } = nodeOf('n2');
  const readKeys = feed.readKeys.bind(feed);
  const writer = cluster.connect('n1');
  t.mock.method(feed, 'readKeys').mock.mockImplementationOnce(async function* (...args) {
    await writer.send('FLUSHDB');
    // FLUSHDB drops the index too.
    await writer.send(...CREATE);
    await writer.send('HSET', 'doc:3', 'size', 3, 'copy', 3);
    yield* readKeys(...args);
  });
  const row = ['__key', 'doc:3', 'size', '3', 'copy', '3'];
  deepEqual(await scenario.send('n2', ...LOAD), [1, row]);
});

test('a query fails rather than mix two states', async (t) => {
  const { scenario, cluster, nodeOf, world } = await beginAccounts(t, 3);
  t.mock.getter(ReplacedVersions.prototype, 'bytesMax', () => 0);
  const { feed } = nodeOf('n2');
  const readKeys = feed.readKeys.bind(feed);
  const writer = cluster.connect('n1');
  const { mock } = t.mock.method(
    feed,
    'readKeys',
    async function* (...args: Parameters<typeof readKeys>) {
      await writer.sendTogether(transfer(1));
      yield* readKeys(...args);
    },
  );
  match(await scenario.errorOf('n2', ...LOAD), /^TRYAGAIN .*changed faster/);
  equal(mock.callCount(), 3);
  mock.restore();
  await world.runFor(100);
  deepEqual(await scenario.send('n2', ...LOAD), rowsOf(-2, 5));
});

test('a pass whose cut is lost is followed by another pass', async (t) => {
  const { scenario, figuresOf, queryAround } = await beginAccounts(t, 3);
  t.mock.getter(ReplacedVersions.prototype, 'bytesMax', () => 0);
  await scenario.send('n1', 'HSET', 'doc:1', 'color', 'green');
  const { passes } = figuresOf('n2');
  // The first pass has listed only the first document.
  deepEqual(await queryAround(() => scenario.sendAll('n1', transfer(10))), rowsOf(-9, 12));
  equal(figuresOf('n2').passes - passes, 2);
});

test('a later batch of a cursor has the values of its cut, but the latest documents', async (t) => {
  const { scenario } = await beginAccounts(t, 3);
  const open = async (command: readonly Word[]) => {
    const [, id] = (await scenario.send('n2', ...command, 'WITHCURSOR', 'COUNT', 1)) as Value[];
    return async () => {
      const reply = await scenario.send('n2', 'FT.CURSOR', 'READ', 'docs', Number(id), 'COUNT', 99);
      return ((reply as Value[])[0] as Value[]).at(-1);
    };
  };
  // The documents of the first 16 rows are read together.
  for (let at = 0; at < 20; at++)
    await scenario.send('n1', 'HSET', `doc:${String.fromCharCode(at)}`, 'size', 0);
  const readIndexed = await open('FT.AGGREGATE docs * LOAD 1 @size'.split(' '));
  const readLoaded = await open(LOAD);
  await scenario.sendAll('n1', transfer(10));
  deepEqual(await readIndexed(), ['size', '2']);
  deepEqual(await readLoaded(), rowsOf(-9, 12).at(-1));
});

for (const size of [3, 6]) {
  test(`a cut costs no further request on ${size} nodes`, async (t) => {
    const countRequests = async (release: number) => {
      const { scenario, cluster, world, nodeOf } = await beginAccounts(t, size, { release });
      await scenario.send('n2', ...LOAD);
      await world.runFor(100);
      const mocks = cluster.names.map((name) => t.mock.method(nodeOf(name).feed.member, 'respond'));
      for (const commands of [[['PING']], transfer(10)]) {
        await scenario.sendAll('n1', commands);
        await world.runFor(100);
        await scenario.send('n2', ...LOAD);
      }
      await world.runFor(100);
      const kinds = mocks.flatMap(({ mock }) => mock.calls.map((call) => call.arguments[0].kind));
      equal(kinds.includes('feed-list-logs'), release >= CUT_RELEASE);
      equal(kinds.includes('feed-read-at-cut'), release >= CUT_RELEASE);
      return kinds.filter((kind) => kind !== 'feed-share').length;
    };
    equal(await countRequests(CUT_RELEASE), await countRequests(CUT_RELEASE - 1));
  });
}

test('an idle index keeps its cut, until a pass without a query finds a change', async (t) => {
  const { scenario, world, nodeOf, queryAround } = await beginAccounts(t, 6);
  for (let count = 0; count < 5; count++) await scenario.send('n2', ...LOAD);
  const { mock } = t.mock.method(nodeOf('n2').feed.member, 'respond');
  const hasSampled = () => mock.calls.some((call) => call.arguments[0].kind === 'feed-list-logs');
  deepEqual(await queryAround(() => scenario.sendAll('n1', transfer(10))), rowsOf(1, 2));
  equal(hasSampled(), false);
  await world.runFor(UPKEEP_MS);
  deepEqual(await scenario.send('n2', ...LOAD), rowsOf(-9, 12));
  equal(hasSampled(), true);
});

test('a node keeps versions only of indexed keys, and only while there are queries', async (t) => {
  const { scenario, world, find } = await beginSearch(1);
  const { mock } = t.mock.method(ReplacedVersions.prototype, 'add');
  const write = async (key: string) => {
    const before = mock.callCount();
    await scenario.send('n1', 'HSET', key, 'size', world.nowMs);
    await world.runFor(100);
    return mock.callCount() - before;
  };
  equal(await write('doc:1'), 0);
  await find('n1');
  deepEqual([await write('doc:1'), await write('other')], [1, 0]);
  const versions = mock.calls[0]?.this as ReplacedVersions;
  const key = mock.calls[0]?.arguments[0].key as string;
  ok(versions.listFor(key).length > 0);
  await world.runFor(120_000);
  deepEqual([await write('doc:1'), versions.listFor(key)], [0, []]);
});
