// What a query reads, how much memory its results take, and how long it waits.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { sleep } from '../../../../src/base/host/host.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import {
  adoptCommandLimits,
  commandLimits,
} from '../../../../src/parts/datatypes/command-memory.ts';
import type { RespServer } from '../../../../src/server/resp/resp-server.ts';
import type { Value } from '../../../cluster/redis-client.ts';
import { beginSearch } from '../../../scenarios/test-search-scenario.ts';

const BUDGET_BYTES = 1024 * 1024;
const DOCUMENTS = 40;
const PADDING_BYTES = 20_000;
const LARGE_QUERY = ['FT.SEARCH', 'docs', '@color:{green}', 'LIMIT', 0, DOCUMENTS];
const SMALL_QUERY = ['FT.SEARCH', 'docs', '@color:{red}'];

/** Starts one node, on which each result of LARGE_QUERY takes most of the budget. */
async function beginWithLargeResults() {
  const search = await beginSearch(1, { server: { limits: { repliesBytesMax: BUDGET_BYTES } } });
  await search.fill(DOCUMENTS, PADDING_BYTES);
  await search.find('n1');
  const { clock, resultMemory: memory } = (search.cluster.server('n1') as RespServer).info;
  return { ...search, clock, memory };
}

/** Makes each part of a document that is read wait for `delay`. */
function delayReads(t: TestContext, { feed }: Node, delay: () => Promise<void>) {
  const readKeys = feed.readKeys.bind(feed);
  return t.mock.method(feed, 'readKeys', async function* (...args: Parameters<typeof readKeys>) {
    for await (const event of readKeys(...args)) {
      await delay();
      yield event;
    }
  }).mock;
}

function checkLargeReply(reply: Value | undefined): void {
  ok(Array.isArray(reply), JSON.stringify(reply));
  equal(new Set(reply.filter((item) => typeof item === 'string')).size, DOCUMENTS);
}

test('a query reads no document if the index holds all that it returns', async (t) => {
  const { scenario, nodeOf } = await beginSearch();
  const vector = Buffer.from(Float32Array.of(3).buffer);
  const schema = 'SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2'.split(' ');
  await scenario.send('n1', 'HSET', 'point', 'v', vector);
  await scenario.send('n1', 'FT.CREATE', 'points', ...schema);
  const reads = delayReads(t, nodeOf('n2'), async () => undefined);
  const ask = (options: string) => scenario.send('n2', ...SMALL_QUERY, ...options.split(' '));
  deepEqual(await ask('NOCONTENT'), [1, 'doc:1']);
  deepEqual(await ask('RETURN 0'), [1, 'doc:1']);
  deepEqual(await ask('LIMIT 0 0'), [1]);
  deepEqual(await ask('NOCONTENT SORTBY size WITHSORTKEYS'), [1, 'doc:1', '#1']);
  equal([await ask('NOCONTENT WITHSCORES')].flat().length, 3);
  const nearest = ['*=>[KNN 1 @v $v AS far]', 'PARAMS', 2, 'v', Buffer.alloc(4), 'DIALECT', 2];
  const distances = await scenario.send(
    'n2',
    'FT.SEARCH',
    'points',
    ...nearest,
    'RETURN',
    1,
    'far',
  );
  deepEqual(distances, [1, 'point', ['far', '9']]);
  deepEqual(await ask('RETURN 2 size color'), [1, 'doc:1', ['size', '1', 'color', 'red']]);
  equal(reads.callCount(), 0);
  deepEqual(await ask('RETURN 2 size unindexed'), [1, 'doc:1', ['size', '1']]);
  equal(reads.callCount(), 1);
});

test('large results take turns, and a small query does not wait for them', async (t) => {
  const { cluster, world, clock, memory, nodeOf, scenario } = await beginWithLargeResults();
  delayReads(t, nodeOf('n1'), () => sleep(clock, 1));
  let answered = 0;
  const queries = Array.from({ length: 10 }, async () => {
    checkLargeReply(await cluster.connect('n1').send(...LARGE_QUERY));
    answered += 1;
  });
  let peakBytes = 0;
  const runUntil = (isDone: () => boolean) =>
    world.runUntil(() => {
      peakBytes = Math.max(peakBytes, memory.bytes);
      return isDone();
    });
  await runUntil(() => memory.counters.waits >= 9);
  equal([await scenario.send('n1', ...SMALL_QUERY)].flat()[1], 'doc:1');
  ok(answered < 9, `${answered} large queries came first`);
  await runUntil(() => answered === queries.length);
  // Each of the waiting queries holds what counts as a small result.
  ok(peakBytes > DOCUMENTS * PADDING_BYTES && peakBytes < 2.5 * BUDGET_BYTES, `${peakBytes} bytes`);
  equal(memory.bytes, 0);
});

test('the large results of a pipeline or a transaction do not wait for each other', async () => {
  const { cluster, world, memory } = await beginWithLargeResults();
  const pipelines = [1, 2].map(() => {
    return cluster.connect('n1').sendTogether([LARGE_QUERY, LARGE_QUERY, LARGE_QUERY]);
  });
  for (const reply of (await world.settle(Promise.all(pipelines))).flat()) checkLargeReply(reply);
  const commands = [['MULTI'], LARGE_QUERY, LARGE_QUERY, LARGE_QUERY, ['EXEC']];
  const replies = await world.settle(cluster.connect('n1').sendTogether(commands));
  const results = replies.at(-1) as readonly Value[];
  for (const at of [0, 1, 2]) checkLargeReply(results[at]);
  deepEqual([memory.bytes, memory.counters.refusals], [0, 0]);
});

test('a result counts while it waits for an earlier reply, until its client goes', async (t) => {
  const { cluster, world, clock, memory, nodeOf } = await beginWithLargeResults();
  const delaysMs = [2_000];
  delayReads(t, nodeOf('n1'), () => sleep(clock, delaysMs.pop() ?? 0));
  const client = cluster.connect('n1');
  void client.sendTogether([SMALL_QUERY, LARGE_QUERY.with(-1, 2), LARGE_QUERY]);
  await world.runFor(1_000);
  ok(memory.bytes > 2 * PADDING_BYTES, `${memory.bytes} bytes`);
  client.close();
  await world.runFor(3_000);
  equal(memory.bytes, 0);
});

test('a result that is too large for a reply is refused, and releases its memory', async (t) => {
  const { memory, scenario } = await beginWithLargeResults();
  const limits = commandLimits();
  adoptCommandLimits({ ...limits, replyBytesMax: 100_000 });
  t.after(() => adoptCommandLimits(limits));
  match(await scenario.errorOf('n1', ...LARGE_QUERY), /more than 100000 bytes.*LIMIT/);
  equal(memory.bytes, 0);
});

test('TIMEOUT ends the waits for the index, for documents and for memory', async (t) => {
  const { cluster, world, clock, memory, nodeOf, scenario } = await beginWithLargeResults();
  const checkTimeout = async (...words: readonly (string | number)[]) => {
    const sinceMs = world.nowMs;
    equal(await scenario.errorOf('n1', ...words, 'TIMEOUT', 200), 'Timeout limit was reached');
    ok(world.nowMs - sinceMs < 300, `${world.nowMs - sinceMs} simulated ms`);
  };
  const holder = memory.reserve({});
  holder.add(BUDGET_BYTES);
  ok(holder.hasRoom);
  await checkTimeout(...LARGE_QUERY);
  holder.release();

  const reads = delayReads(t, nodeOf('n1'), () => sleep(clock, 2_000));
  await checkTimeout(...SMALL_QUERY);
  reads.restore();

  // Without TIMEOUT, a query waits for a build that takes longer than the default timeout.
  const { feed } = nodeOf('n1');
  const step = feed.step.bind(feed);
  const buildEnd = sleep(clock, 70_000);
  t.mock.method(feed, 'step', async function* (...args: Parameters<typeof step>) {
    await buildEnd;
    return yield* step(...args);
  });
  await scenario.send('n1', 'FT.CREATE', 'new', 'PREFIX', 1, 'doc:', 'SCHEMA', 'color', 'TAG');
  const patient = cluster.connect('n1').send('FT.SEARCH', 'new', '@color:{red}', 'NOCONTENT');
  await checkTimeout('FT.SEARCH', 'new', '*');
  await world.runFor(70_000);
  deepEqual(await world.settle(patient), [1, 'doc:1']);
  equal(memory.bytes, 0);
});

test('transactions with several large results do not wait for each other', async (t) => {
  const { cluster, world, clock, memory, nodeOf } = await beginWithLargeResults();
  delayReads(t, nodeOf('n1'), () => sleep(clock, 1));
  const commands = [['MULTI'], LARGE_QUERY, LARGE_QUERY, ['EXEC']];
  const transactions = [1, 2, 3].map(() => cluster.connect('n1').sendTogether(commands));
  for (const replies of await world.settle(Promise.all(transactions))) {
    for (const reply of replies.at(-1) as readonly Value[]) checkLargeReply(reply);
  }
  deepEqual([memory.bytes, memory.counters.refusals], [0, 0]);
});

test('the results of a transaction together are no larger than a reply', async (t) => {
  const { cluster, world, memory } = await beginWithLargeResults();
  const limits = commandLimits();
  adoptCommandLimits({ ...limits, replyBytesMax: BUDGET_BYTES });
  t.after(() => adoptCommandLimits(limits));
  const commands = [['MULTI'], ...Array(5).fill(LARGE_QUERY), SMALL_QUERY, ['EXEC']];
  let results: readonly Value[] | undefined;
  void cluster
    .connect('n1')
    .sendTogether(commands)
    .then((replies) => {
      results = replies.at(-1) as readonly Value[];
    });
  let peakBytes = 0;
  await world.runUntil(() => {
    peakBytes = Math.max(peakBytes, memory.bytes);
    return results !== undefined;
  });
  checkLargeReply(results?.[0]);
  match(JSON.stringify(results?.[4]), /more than 1048576 bytes/);
  equal([results?.[5]].flat()[1], 'doc:1');
  ok(peakBytes < 2 * BUDGET_BYTES, `${peakBytes} bytes`);
  equal(memory.bytes, 0);
});

test('a query stops waiting for memory when its connection is closed', async () => {
  const { cluster, world, memory, scenario } = await beginWithLargeResults();
  const large = memory.reserve({});
  large.add(BUDGET_BYTES);
  ok(large.hasRoom);
  void cluster.connect('n1').send(...LARGE_QUERY);
  await world.runUntil(() => memory.counters.waits > 0);
  await scenario.send('n1', 'CLIENT', 'KILL', 'TYPE', 'normal');
  await world.runFor(1_000);
  equal(memory.bytes, BUDGET_BYTES);
  await world.runFor(40_000);
  equal(memory.counters.refusals, 0);
});

test('connections that are closed at any moment leave neither memory nor the turn', async (t) => {
  const { cluster, world, clock, memory, nodeOf, scenario } = await beginWithLargeResults();
  delayReads(t, nodeOf('n1'), () => sleep(clock, 1));
  const pipeline = [LARGE_QUERY, SMALL_QUERY, LARGE_QUERY];
  const transaction = [['MULTI'], ['SET', 'other', 1], ...pipeline, ['EXEC']];
  for (let delayMs = 1; delayMs < 600; delayMs *= 2) {
    for (const each of [transaction, pipeline]) void cluster.connect('n1').sendTogether(each);
    await world.runFor(delayMs);
    await scenario.send('n1', 'CLIENT', 'KILL', 'TYPE', 'normal');
    await world.runFor(1_000);
    equal(memory.bytes, 0, `after ${delayMs} ms`);
  }
  checkLargeReply(await scenario.send('n1', ...LARGE_QUERY));
  equal(memory.counters.refusals, 0);
});
