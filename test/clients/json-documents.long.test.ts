// JSON documents on a real cluster: the calls of node-redis and redis-py, keyspace events, tracking
// and ACL rules. src/redis/commands/json/json-commands.test.ts has the replies in detail.

import { deepEqual, equal, match } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createClient } from 'redis';
import { call } from '../support/sample-collections.ts';
import type { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const PYTHON_PROGRAM = fileURLToPath(
  new URL('../support/clients/redis-py-json.py', import.meta.url),
);

test('JSON documents', async (t) => {
  const cluster = await useSharedCluster(t);
  await t.test('node-redis with RESP2', () => testNodeRedis(cluster, 2));
  await t.test('node-redis with RESP3', () => testNodeRedis(cluster, 3));
  await t.test('redis-py', requires('redis-py'), async () => {
    const port = String(cluster.endpoint(1).port);
    await promisify(execFile)(toolPath('redis-py'), [PYTHON_PROGRAM, port]);
  });
  await t.test('a write has its event, and ends cached copies', () => testNotices(cluster));
  await t.test('the categories of ACL rules include the commands', () => testRules(cluster));
});

function urlOf(cluster: ShapedCluster, index: number): string {
  return `redis://127.0.0.1:${cluster.endpoint(index).port}`;
}

async function testNodeRedis(cluster: ShapedCluster, protocol: 2 | 3): Promise<void> {
  const client = await createClient({ url: urlOf(cluster, 0), RESP: protocol }).connect();
  try {
    const { json } = client;
    const key = `node:${protocol}`;
    const other = `other:${protocol}`;
    equal(await json.set(key, '$', { name: 'Käse', n: 1, tags: ['a'], paid: false }), 'OK');
    equal(await json.set(key, '$', {}, { condition: 'NX' }), null);
    const items = [
      { key, path: '$.n', value: 2 },
      { key: other, path: '$', value: { n: 7 } },
    ];
    equal(await json.mSet(items), 'OK');
    deepEqual(await json.mGet([key, 'none', other], '$.n'), [[2], null, [7]]);
    equal(await json.merge(key, '$', { name: null, note: 'x' }), 'OK');
    deepEqual(await json.numIncrBy(key, '$.n', 0.5), [2.5]);
    deepEqual(await json.numMultBy(key, '$.n', 2), [5]);
    deepEqual(await json.type(key, { path: '$.n' }), ['number']);
    deepEqual(await json.toggle(key, '$.paid'), [1]);
    deepEqual(await json.strAppend(key, 'y', { path: '$.note' }), [2]);
    deepEqual(await json.strLen(key, { path: '$.note' }), [2]);
    deepEqual(await json.arrAppend(key, '$.tags', 'c', { d: null }), [3]);
    deepEqual(await json.arrInsert(key, '$.tags', 1, 'b'), [4]);
    deepEqual(await json.arrIndex(key, '$.tags', 'c'), [2]);
    deepEqual(await json.arrPop(key, { path: '$.tags' }), [{ d: null }]);
    deepEqual(await json.arrTrim(key, '$.tags', 0, 1), [2]);
    deepEqual(await json.arrLen(key, { path: '$.tags' }), [2]);
    deepEqual(await json.objKeys(key), ['n', 'tags', 'paid', 'note']);
    equal(await json.objLen(key), 4);
    equal(await json.debugMemory(other), '{"n":7}'.length);
    equal(await json.clear(key, { path: '$.n' }), 1);
    equal(await json.del(key, { path: '$.note' }), 1);
    const replies = await client.multi().json.get(key).json.forget(other).exec();
    deepEqual(replies, [{ n: 0, tags: ['a', 'b'], paid: true }, 1]);
  } finally {
    client.destroy();
  }
}

async function testNotices(cluster: ShapedCluster): Promise<void> {
  const writer = await cluster.connect(0);
  const url = urlOf(cluster, 1);
  const tracker = await createClient({ url, RESP: 3, emitInvalidate: true }).connect();
  const invalidated: string[] = [];
  tracker.on('invalidate', (key) => invalidated.push(String(key)));
  const subscriber = await createClient({ url }).connect();
  try {
    await call(writer, 'CONFIG', 'SET', 'notify-keyspace-events', 'Kd');
    const events: string[] = [];
    await subscriber.subscribe('__keyspace@0__:watched', (event) => void events.push(event));
    await call(writer, 'JSON.SET', 'watched', '$', '{"n":1}');
    deepEqual(await tracker.json.get('watched'), { n: 1 });
    await call(writer, 'JSON.DEL', 'watched', '$.missing');
    await call(writer, 'JSON.NUMINCRBY', 'watched', '$.n', 1);
    await call(writer, 'JSON.DEL', 'watched');
    await until('the cached copy ends', () => invalidated.includes('watched'));
    await until('the events arrive', () => events.length >= 3);
    deepEqual(events, ['json.set', 'json.numincrby', 'json.del']);
  } finally {
    tracker.destroy();
    subscriber.destroy();
    await call(writer, 'CONFIG', 'SET', 'notify-keyspace-events', '');
    await writer.close();
  }
}

async function testRules(cluster: ShapedCluster): Promise<void> {
  const operator = await cluster.connect(0);
  const denial = /no permissions/;
  const tryAs = async (rules: string, line: string) => {
    await call(operator, 'ACL', 'SETUSER', 'documents', 'reset', ...rules.split(' '));
    return String(await call(operator, 'ACL', 'DRYRUN', 'documents', ...line.split(' ')));
  };
  try {
    equal(await tryAs('~* +@json', 'JSON.SET a $ 1'), 'OK');
    equal(await tryAs('~* +@write', 'JSON.DEL a'), 'OK');
    equal(await tryAs('%R~a* +@read', 'JSON.MGET a ab $.b'), 'OK');
    match(await tryAs('~* +@read', 'JSON.SET a $ 1'), denial);
    match(await tryAs('~* +@all -@json', 'JSON.GET a'), denial);
    match(await tryAs('~a* +@all', 'JSON.MSET a $ 1 b $ 1'), denial);
    match(await tryAs('%W~a* +@all', 'JSON.ARRPOP a'), denial);
  } finally {
    await call(operator, 'ACL', 'DELUSER', 'documents');
    await operator.close();
  }
}
