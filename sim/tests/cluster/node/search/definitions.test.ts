// The life of an index's definition: its creation, its changes, and the events that end it.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../../src/base/errors.ts';
import { withoutKeyspace } from '../../../../../src/cluster/topology/keyspace-steps.ts';
import { findKeyspace } from '../../../../../src/dynamo/protocol/keyspace.ts';
import {
  beginSearch,
  CREATE,
  keysOf,
  queryOf,
} from '../../../../scenarios/test-search-scenario.ts';

test('all nodes know an index, also after a restart, until it is dropped', async () => {
  const { scenario, cluster, find } = await beginSearch();
  equal(await scenario.errorOf('n2', ...CREATE), 'Index already exists');
  for (const name of cluster.names) cluster.crash(name);
  for (const name of cluster.names) await scenario.start(name);
  deepEqual(await scenario.send('n3', 'FT._LIST'), ['docs']);
  deepEqual(await find('n3'), ['doc:1', 'doc:2']);
  equal(await scenario.send('n2', 'FT.DROPINDEX', 'docs'), 'OK');
  equal(await scenario.errorOf('n3', ...queryOf('*')), 'docs: no such index');
  equal(await scenario.errorOf('n3', 'FT.INFO', 'docs'), 'Unknown index name');
  equal(await scenario.errorOf('n3', 'FT.DROPINDEX', 'docs'), 'Unknown index name');
  equal(await scenario.send('n3', 'DBSIZE'), 2);
});

test('DD deletes the documents of the index, and no other keys', async () => {
  const { scenario, fill } = await beginSearch();
  await fill(20);
  await scenario.send('n1', 'SET', 'doc:string', 'kept');
  equal(await scenario.send('n2', 'FT.DROPINDEX', 'docs', 'DD'), 'OK');
  deepEqual(await scenario.send('n3', 'KEYS', '*'), ['doc:string']);
});

test('FT.DROP deletes the documents unless it gets KEEPDOCS', async () => {
  const { scenario } = await beginSearch();
  equal(await scenario.send('n2', 'FT.DROP', 'docs', 'KEEPDOCS'), 'OK');
  equal(await scenario.send('n2', 'DBSIZE'), 2);
  equal(await scenario.sendAll('n2', [CREATE, ['FT.DROP', 'docs', ''], ['DBSIZE']]), 0);
});

test('FT.ALTER indexes the new field of the existing documents', async () => {
  const { scenario, find } = await beginSearch();
  await scenario.send('n1', 'HSET', 'doc:2', 'shape', 'round');
  await find('n3');
  equal(await scenario.send('n2', 'FT.ALTER', 'docs', 'SCHEMA', 'ADD', 'shape', 'TAG'), 'OK');
  deepEqual(await find('n3', '@shape:{round}'), ['doc:2']);
});

test('FT.ALTER reads its fields on their own, whatever their names', async () => {
  const { scenario, find } = await beginSearch();
  const alter = (line: string) => `FT.ALTER docs ${line}`.split(' ');
  await scenario.send('n1', 'HSET', 'doc:2', 'weight', 3);
  equal(await scenario.send('n1', ...alter('SKIPINITIALSCAN SCHEMA ADD title TEXT')), 'OK');
  match(await scenario.errorOf('n1', ...alter('SCHEMA ADD NOSTEM SORTABLE')), /type .*`NOSTEM`/);
  equal(await scenario.send('n2', ...alter('SCHEMA ADD weight NUMERIC')), 'OK');
  deepEqual(await find('n3', '@weight:[1 5]'), ['doc:2']);
});

test('an index that is created again at once is not copied again, and misses nothing', async () => {
  const { scenario, figuresOf, find } = await beginSearch();
  await find('n1');
  await scenario.send('n1', 'FT.DROPINDEX', 'docs');
  await scenario.send('n1', 'DEL', 'doc:1');
  await scenario.send('n1', ...CREATE);
  deepEqual(await find('n1'), ['doc:2']);
  equal(figuresOf('n1').copies, 1);
});

test('a flush drops the indexes of its databases, as in Redis', async () => {
  const { scenario, find } = await beginSearch();
  const listIn = (database: number) => scenario.sendAll('n3', [['SELECT', database], ['FT._LIST']]);
  await find('n3');
  equal(await scenario.sendAll('n1', [['SELECT', 1], CREATE]), 'OK');
  equal(await scenario.send('n2', 'FLUSHDB'), 'OK');
  deepEqual([await listIn(0), await listIn(1)], [[], ['docs']]);
  equal(await scenario.send('n2', ...CREATE), 'OK');
  deepEqual(await find('n3'), []);
  equal(await scenario.send('n2', 'FLUSHALL'), 'OK');
  deepEqual([await listIn(0), await listIn(1)], [[], []]);
});

test('a flush in a script or a transaction drops them too, in its position', async () => {
  const { scenario, cluster, find } = await beginSearch();
  for (const name of cluster.names) {
    equal(await scenario.send(name, 'EVAL', "redis.call('FLUSHALL') return 1", 0), 1);
    deepEqual(await scenario.send('n3', 'FT._LIST'), []);
    const write = ['HSET', 'doc:3', 'color', 'red'];
    const commands = [['MULTI'], CREATE, ['FLUSHDB'], CREATE, write, ['EXEC']];
    deepEqual(await scenario.sendAll(name, commands), ['OK', 'OK', 'OK', 1]);
    deepEqual(await find('n3'), ['doc:3']);
  }
});

test('a committed flush keeps its reply if the indexes cannot be dropped', async (t) => {
  const { scenario, nodeOf, find } = await beginSearch();
  const undecided = new KvorumError('INDETERMINATE', 'too few voters agreed', 'Try again.');
  const { definitions } = nodeOf('n1').search;
  const { mock } = t.mock.method(definitions, 'dropAllIn', () => Promise.reject(undecided));
  equal(await scenario.send('n1', 'EVAL', "redis.call('FLUSHDB') return 1", 0), 1);
  equal(mock.callCount(), 1);
  deepEqual(await find('n2'), []);
});

test('a node that has missed FT.ALTER does not call the new field unknown', async () => {
  const { scenario, world, nodeOf, find } = await beginSearch();
  await find('n3');
  world.network.isolate('n3');
  await world.runUntil(() => nodeOf('n1').membersAlive === 2);
  equal(await scenario.send('n1', 'FT.ALTER', 'docs', 'SCHEMA', 'ADD', 'shape', 'TAG'), 'OK');
  const query = [...queryOf('@shape:{round}'), 'DIALECT', 2];
  match(await scenario.errorOf('n3', ...query), /\[NO_ANSWER\]$/);
  world.network.rejoin('n3');
  await scenario.waitForMembers();
  deepEqual(await scenario.send('n3', ...query), [0]);
});

test('an unknown option of a change is refused by name', async () => {
  const { scenario } = await beginSearch();
  match(await scenario.errorOf('n1', 'FT.DROPINDEX', 'docs', 'FORCE'), /FORCE/);
  const alter = 'FT.ALTER docs SCHEMA REMOVE color TAG'.split(' ');
  match(await scenario.errorOf('n1', ...alter), /REMOVE/);
});

test('after SWAPDB, an index covers the keys that its database has received', async () => {
  const { scenario, find } = await beginSearch();
  await find('n2');
  await scenario.sendAll('n1', [
    ['SELECT', 1],
    ['HSET', 'doc:9', 'color', 'red'],
  ]);
  equal(await scenario.send('n1', 'SWAPDB', 0, 1), 'OK');
  deepEqual(await find('n2'), ['doc:9']);
});

test('a dropped keyspace takes its indexes along', async () => {
  const { scenario, nodeOf } = await beginSearch();
  equal(await scenario.sendAll('n1', [['SELECT', 1], CREATE]), 'OK');
  const { topology } = nodeOf('n1');
  const { indexes = [] } = withoutKeyspace(topology, findKeyspace(topology.served, '1'));
  deepEqual(
    indexes.map(({ database }) => database),
    [0],
  );
});

test('a node that is cut off denies no index that it may have missed', async () => {
  const { scenario, world, nodeOf } = await beginSearch();
  world.network.isolate('n3');
  await world.runUntil(() => nodeOf('n3').membersAlive === 1);
  equal(await scenario.send('n1', ...CREATE.with(1, 'second')), 'OK');
  match(await scenario.errorOf('n3', 'FT.INFO', 'second'), /\[NO_ANSWER\]$/);
  world.network.rejoin('n3');
  await scenario.waitForMembers();
  deepEqual(keysOf(await scenario.sendAll('n3', [queryOf('*', 'second')])), ['doc:1', 'doc:2']);
});

test('the definitions of all indexes have a limit', async () => {
  const { scenario } = await beginSearch();
  const create = (name: string) => CREATE.with(1, name).with(4, 'p'.repeat(60_000));
  for (const name of 'abcd') equal(await scenario.send('n1', ...create(name)), 'OK');
  match(await scenario.errorOf('n1', ...create('e')), /Drop an index.*\[VALUE_TOO_LARGE\]$/);
});
