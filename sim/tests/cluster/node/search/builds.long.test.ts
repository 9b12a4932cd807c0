// What queries do while an index is built, lags behind, or does not fit.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { IndexRecord } from '../../../../../src/cluster/topology/index-records.ts';
import type { ReplyError, Value } from '../../../../cluster/redis-client.ts';
import {
  beginSearch,
  CREATE,
  keysOf,
  queryOf,
  UPKEEP_MS,
} from '../../../../scenarios/test-search-scenario.ts';

const DOCS = { database: 0, name: 'docs' };
const SMALL_MEMORY = { storage: { memoryBytes: 6 * 1024 * 1024 } };
const CREATE_VECTORS =
  'FT.CREATE large PREFIX 1 v: SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 8192 DISTANCE_METRIC L2';
const VECTOR = Buffer.alloc(4 * 8192);

/** Stops the steps of a node's feed before their cursors advance. Returns the release. */
function holdSteps(t: TestContext, { feed }: Node, which: 'copies' | 'all'): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  const step = feed.step.bind(feed);
  t.mock.method(feed, 'step', async function* (...[reader, cursor]: Parameters<typeof step>) {
    for await (const event of step(reader, cursor)) {
      if (event.kind === 'position' && (which === 'all' || cursor === undefined)) await promise;
      yield event;
    }
  });
  return resolve;
}

function listStates({ search }: Node): string[] {
  return search.listStates().map(({ record, state }) => `${record.words[0]} ${state}`);
}

test('a new index delays no query of another index, and misses no write meanwhile', async (t) => {
  const { scenario, world, nodeOf, find } = await beginSearch();
  await find('n1');
  const release = holdSteps(t, nodeOf('n1'), 'copies');
  equal(await scenario.send('n1', ...CREATE.with(1, 'second')), 'OK');
  await world.runFor(100);
  await scenario.send('n2', 'DEL', 'doc:1');
  await scenario.send('n2', 'HSET', 'doc:3', 'color', 'red');
  deepEqual(await find('n1'), ['doc:2', 'doc:3']);
  deepEqual(listStates(nodeOf('n1')), ['docs ready', 'second building']);
  release();
  deepEqual(keysOf(await scenario.sendAll('n1', [queryOf('*', 'second')])), ['doc:2', 'doc:3']);
  deepEqual(listStates(nodeOf('n1')), ['docs ready', 'second ready']);
});

test('during FT.ALTER, only the queries that need an added field wait', async (t) => {
  const { scenario, cluster, world, nodeOf, figuresOf, find } = await beginSearch();
  await scenario.send('n1', 'HSET', 'doc:2', 'about', 'round', 'rank', 1);
  await find('n2');
  const release = holdSteps(t, nodeOf('n2'), 'copies');
  for (const field of ['about TEXT', 'rank NUMERIC']) {
    equal(await scenario.send('n1', ...`FT.ALTER docs SCHEMA ADD ${field}`.split(' ')), 'OK');
  }
  const replies: Value[] = [];
  const waiting = [
    queryOf('round'),
    queryOf('@color:{blue} -@rank:[2 2]'),
    [...queryOf('@color:{blue}'), 'SORTBY', 'rank'],
  ].map(async (query) => replies.push(await cluster.connect('n2').send(...query)));
  await scenario.send('n3', 'HSET', 'doc:3', 'color', 'red');
  await world.runFor(UPKEEP_MS);
  await scenario.send('n3', 'DEL', 'doc:1');
  deepEqual(await find('n2', '@color:{red}'), ['doc:3']);
  equal(replies.length, 0);
  release();
  await world.settle(Promise.all(waiting));
  deepEqual(replies.map(keysOf), [['doc:2'], ['doc:2'], ['doc:2']]);
  deepEqual([figuresOf('n2').indexes, figuresOf('n2').documents], [1, 2]);
});

test('an index that is created again with other options does not answer for the new', async (t) => {
  const { cluster, world, nodeOf, find } = await beginSearch();
  await find('n2');
  const release = holdSteps(t, nodeOf('n2'), 'copies');
  const words = 'docs PREFIX 1 doc: SCHEMA color TAG CASESENSITIVE size NUMERIC shape TAG';
  await world.settle(nodeOf('n1').search.definitions.update(DOCS, () => words.split(' ')));
  const reply = cluster.connect('n2').send(...queryOf('@color:{RED}'));
  await world.runFor(1_000);
  release();
  deepEqual(await world.settle(reply), [0]);
});

for (const which of ['copies', 'all'] as const) {
  test(`a query that is given up stops waiting for ${which} steps`, async (t) => {
    const { world, nodeOf, find } = await beginSearch();
    if (which === 'all') await find('n2');
    const release = holdSteps(t, nodeOf('n2'), which);
    const endMs = world.nowMs + 500;
    const checkActive = () => ok(world.nowMs < endMs, 'given up');
    const opening = nodeOf('n2').search.open(DOCS, () => undefined, { checkActive });
    await rejects(world.settle(opening), /given up/);
    release();
    deepEqual(await find('n2'), ['doc:1', 'doc:2']);
  });
}

test('TIMEOUT ends the wait for a definition', async () => {
  const { scenario, world } = await beginSearch();
  for (const name of ['n1', 'n3']) world.node(name).pause();
  const query = [...queryOf('*', 'unknown'), 'TIMEOUT', 100];
  equal(await scenario.errorOf('n2', ...query), 'Timeout limit was reached');
});

test('a query is refused if its index lags while writes arrive, and waits otherwise', async (t) => {
  const { scenario, cluster, world, nodeOf, find } = await beginSearch();
  await find('n2');
  const release = holdSteps(t, nodeOf('n2'), 'all');
  const replies: Value[] = [];
  const query = async () => replies.push(await cluster.connect('n2').send(...queryOf('*')));
  void query();
  await world.runFor(10_000);
  for (let count = 0; count < 100; count++) {
    await scenario.send('n1', 'HSET', 'uncovered', 'size', count);
    await world.runFor(100);
  }
  equal(replies.length, 0);
  for (let count = 0; count < 50; count++) {
    await scenario.send('n1', 'HSET', 'doc:1', 'size', count);
    await world.runFor(100);
  }
  match(
    (replies[0] as ReplyError).text,
    /index docs on node n2 has not caught up.*\[OVERLOADED\]$/,
  );
  release();
  deepEqual(await find('n2'), ['doc:1', 'doc:2']);
});

test('expired documents leave the memory although a node is down', async () => {
  const { scenario, world, figuresOf, find } = await beginSearch();
  await scenario.crash('n3');
  await scenario.send('n1', 'PEXPIRE', 'doc:1', 500);
  await scenario.send('n1', 'PEXPIRE', 'doc:2', 500);
  await find('n1');
  await scenario.send('n1', 'PERSIST', 'doc:2');
  await world.runFor(501);
  deepEqual(await find('n1'), ['doc:2']);
  equal(figuresOf('n1').documents, 1);
  await scenario.send('n1', 'PEXPIRE', 'doc:2', 500);
  await find('n1');
  await world.runFor(UPKEEP_MS);
  equal(figuresOf('n1').documents, 0);
});

test('the keys of an overflowed index can be listed, and it recovers without a query', async () => {
  const { scenario, world, nodeOf, find } = await beginSearch(1, SMALL_MEMORY);
  const { search } = nodeOf('n1');
  const keys = Array.from({ length: 80 }, (_, at) => `v:${at}`).sort();
  equal(await scenario.send('n1', ...CREATE_VECTORS.split(' ')), 'OK');
  await scenario.send('n1', 'SET', 'v:string', 'no document');
  for (const key of keys) await scenario.send('n1', 'HSET', key, 'v', VECTOR);
  deepEqual(await find('n1'), ['doc:1', 'doc:2']);
  deepEqual(listStates(nodeOf('n1')), ['docs ready', 'large overflowed']);
  const record = search.definitions.findKnown({ database: 0, name: 'large' }) as IndexRecord;
  const batches = await world.settle(Array.fromAsync(search.listDocumentKeys(record)));
  deepEqual(batches.flat().sort(), keys);
  equal(await scenario.send('n1', 'DEL', ...keys.slice(10)), 70);
  await world.runFor(30_000 + UPKEEP_MS);
  deepEqual(listStates(nodeOf('n1')), ['docs ready', 'large ready']);
});

test('an altered index gives way to its successor if both do not fit', async () => {
  const { scenario, figuresOf } = await beginSearch(1, SMALL_MEMORY);
  equal(await scenario.send('n1', ...CREATE_VECTORS.split(' ')), 'OK');
  for (let at = 0; at < 40; at++)
    await scenario.send('n1', 'HSET', `v:${at}`, 'v', VECTOR, 'n', at);
  equal(keysOf(await scenario.sendAll('n1', [queryOf('*', 'large')])).length, 40);
  equal(await scenario.send('n1', ...'FT.ALTER large SCHEMA ADD n NUMERIC'.split(' ')), 'OK');
  const queries = ['*', '@n:[0 39]'].map((query) => queryOf(query, 'large'));
  equal(keysOf(await scenario.sendAll('n1', queries)).length, 40);
  equal(figuresOf('n1').overflows, 0);
});

/** Returns some values of FT.INFO, also of its nested lists. */
function readInfo(reply: Value, ...names: string[]): string[] {
  const words = ([reply] as unknown[]).flat(Number.POSITIVE_INFINITY).map(String);
  return names.map((name) => String(words[words.indexOf(name) + 1]));
}

test('FT.INFO does not wait for a long build, and says that it is running', async (t) => {
  const { scenario, nodeOf } = await beginSearch();
  const release = holdSteps(t, nodeOf('n2'), 'copies');
  const early = await scenario.send('n2', 'FT.INFO', 'docs');
  deepEqual(readInfo(early, 'index_name', 'indexing', 'percent_indexed'), ['docs', '1', '0']);
  release();
  const late = await scenario.send('n2', 'FT.INFO', 'docs');
  deepEqual(readInfo(late, 'num_docs', 'indexing', 'percent_indexed'), ['2', '0', '1']);
});

test('FT.INFO calls an index complete only when every live node has built it', async (t) => {
  const { scenario, cluster, nodeOf } = await beginSearch();
  const describe = async () => {
    return readInfo(await scenario.send('n1', 'FT.INFO', 'second'), 'num_docs', 'indexing');
  };
  const listAllStates = () => cluster.running().map((node) => listStates(node).at(-1));
  for (const change of [CREATE.with(1, 'second'), 'FT.ALTER second SCHEMA ADD a TAG'.split(' ')]) {
    const release = holdSteps(t, nodeOf('n3'), 'copies');
    equal(await scenario.send('n1', ...change), 'OK');
    deepEqual(await describe(), ['2', '1']);
    release();
    deepEqual(await describe(), ['2', '0']);
    deepEqual(listAllStates(), Array(3).fill('second ready'));
  }
  await scenario.crash('n3');
  deepEqual(await describe(), ['2', '0']);
});

test('a restarted node and a new node build the indexes without a query', async () => {
  const { scenario, cluster, world, nodeOf } = await beginSearch();
  await scenario.crash('n3');
  equal(await scenario.send('n1', ...CREATE.with(1, 'second')), 'OK');
  await scenario.start('n3');
  ok(await world.settle(cluster.join('n4')));
  await world.runFor(UPKEEP_MS);
  for (const name of cluster.names) {
    deepEqual(listStates(nodeOf(name)), ['docs ready', 'second ready'], name);
  }
});

test('an index without queries gives way, and FT.INFO through any node says so', async () => {
  const { scenario, world, nodeOf } = await beginSearch(3, SMALL_MEMORY);
  const create = (name: string) => CREATE_VECTORS.split(' ').with(1, name);
  for (let at = 0; at < 40; at++) await scenario.send('n1', 'HSET', `v:${at}`, 'v', VECTOR);
  equal(await scenario.send('n1', ...create('first')), 'OK');
  await world.runFor(UPKEEP_MS);
  equal(await scenario.send('n1', ...create('second')), 'OK');
  await world.runFor(UPKEEP_MS);
  deepEqual(listStates(nodeOf('n2')).slice(1), ['first ready', 'second overflowed']);
  equal(keysOf(await scenario.sendAll('n2', [queryOf('*', 'second')])).length, 40);
  deepEqual(listStates(nodeOf('n2')).slice(1), ['first overflowed', 'second ready']);
  const info = await scenario.send('n1', 'FT.INFO', 'first');
  deepEqual(readInfo(info, 'num_docs', 'indexing', 'percent_indexed'), ['40', '0', '0']);
  match(String(readInfo(info, 'last indexing error')), /first does not fit into node n2/);
});

test('an index that does not fit can be described, and dropped with its documents', async () => {
  const { scenario } = await beginSearch(3, SMALL_MEMORY);
  equal(await scenario.send('n1', ...CREATE_VECTORS.split(' ')), 'OK');
  for (let at = 0; at < 80; at++) await scenario.send('n1', 'HSET', `v:${at}`, 'v', VECTOR);
  await scenario.send('n1', 'SET', 'v:string', 'kept');
  const info = await scenario.send('n2', 'FT.INFO', 'large');
  deepEqual(readInfo(info, 'indexing', 'background indexing status'), ['0', 'OOM failure']);
  match(String(readInfo(info, 'last indexing error')), /large does not fit into node n2/);
  const drop = ['FT.DROPINDEX', 'large', 'DD'];
  await scenario.send('n1', ...'ACL SETUSER half on >secret %R~* ~v:1* +@all'.split(' '));
  const refusal = await scenario.sendAll('n2', [['AUTH', 'half', 'secret'], drop]);
  match((refusal as ReplyError).text, /^NOPERM .* to delete/);
  equal(await scenario.send('n1', 'DBSIZE'), 83);
  equal(await scenario.send('n2', ...drop), 'OK');
  deepEqual(await scenario.send('n3', 'KEYS', 'v:*'), ['v:string']);
  deepEqual(await scenario.send('n3', 'FT._LIST'), ['docs']);
});
