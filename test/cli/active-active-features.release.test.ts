// Uses an active-active keyspace on real nodes through HTTP, the TypeScript client, the command
// line and the console, and moves its keys to and from Redis.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import type { ClusterNode } from '../../src/tools/testing/start-cluster.ts';
import { Browser } from '../support/browser.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { call, readCollection, writeSample } from '../support/sample-collections.ts';
import { startTestCluster } from '../support/test-cluster.ts';
import { requires, toolPath } from '../support/tools.ts';
import { ImporterProcess, PROMPT_SOURCE } from '../support/transfer/test-importer.ts';
import { TestSource } from '../support/transfer/test-source-server.ts';
import { until } from '../support/until.ts';

const PATIENCE = { msMax: 60_000 };

test('each side of a cut serves its clients and its operator', async (t) => {
  const n = { east: 3, west: 3 };
  const keyspaces = [{ number: 0, name: 'default', n, preset: 'active-active' as const }];
  const cluster = await startTestCluster(t, { dataCenters: n, delayMs: 20, keyspaces });
  const sides = [cluster.nodes[0], cluster.nodes[3]] as [ClusterNode, ClusterNode];
  const [{ httpUrl }] = sides;
  const kvorum = async (...args: string[]) => (await runKvorum([...args, '--url', httpUrl])).stdout;
  const readReadiness = async (node: ClusterNode) => {
    return JSON.parse(await (await fetch(`${node.httpUrl}/readyz`)).text());
  };
  const clients = await Promise.all(
    sides.map((node) => connect({ nodes: [node.httpUrl], timeoutMs: 60_000 })),
  );
  t.after(() => Promise.all(clients.map((client) => client.close())));
  await clients[0]?.put('session', 'open');
  await until('the west has it', async () => (await clients[1]?.value('session').get()) === 'open');
  await cluster.isolate('west');
  for (const node of sides) {
    const isCut = async () => (await readReadiness(node)).majority?.writes === 'none';
    await until('the cut is noticed', isCut, PATIENCE);
  }

  await t.test('the TypeScript client stays in its data center', async () => {
    for (const [index, kv] of clients.entries()) {
      for (let at = 0; at < 12; at++) equal(await kv.counter(`visits:${at}`).increment(), 1);
      equal(await kv.hash('cart').increment('tea', index + 1), index + 1);
      equal(await kv.sortedSet('scores').add(`player ${index}`, 1), true);
      await kv.transaction((tx) => [tx.set('tags').add(`${index}`), tx.set('tags').expire(1e7)]);
      deepEqual(await kv.set('tags').members(), [`${index}`]);
      await kv.put('note', `from ${index}`);
      await kv.delete('note');
    }
  });

  await t.test('the HTTP API writes and deletes, and refuses conditions', async () => {
    for (const node of sides) {
      const url = `${node.httpUrl}/v1/keyspaces/default/keys/session`;
      equal(await (await fetch(url)).text(), 'open');
      equal((await fetch(url, { method: 'PUT', body: node.name })).ok, true);
      equal((await fetch(url, { method: 'DELETE' })).ok, true);
      equal((await fetch(url)).status, 404);
      const headers = { 'if-none-match': '*' };
      equal((await fetch(url, { method: 'PUT', body: 'mine', headers })).status, 503);
    }
  });

  await t.test('the status and the metrics say what is served', async () => {
    deepEqual((await readReadiness(sides[1])).mergeable, { reads: 'all', writes: 'all' });
    const status = await kvorum('status');
    match(
      status.replaceAll(/\s+/g, ' '),
      /mergeable commands of active-active keyspaces are served/,
    );
    match(
      await (await fetch(`${httpUrl}/metrics`)).text(),
      /data_center="east",keyspace="default",commands="mergeable",requests="writes",keys="all"} 1/,
    );
  });

  await t.test('an explanation and an export have the merged keys', async () => {
    await cluster.heal();
    for (const kv of clients) {
      await until('it is merged', async () => (await kv.hash('cart').get('tea')) === '3', PATIENCE);
    }
    const explanation = await kvorum('explain', 'cart');
    match(explanation, /"tea": increment by 1 is added/);
    match(explanation, /"tea": increment by 2 is added/);
    const exported = await kvorum('export');
    match(exported, /"key":"cart".*\["tea","3"\]/);
    equal(exported.match(/"key":"visits:\d+".*"value":"2"/g)?.length, 12);
  });
});

test('keys move between Redis and an active-active keyspace', requires('redis8'), async (t) => {
  const configuration = '[[keyspaces]]\nnumber = 0\nname = "default"\npreset = "active-active"\n';
  const cluster = await startCluster({ nodes: 1, owner: t, configuration });
  const { url } = cluster.nodes[0] as RunningNode;
  const source = await TestSource.start('redis8', ...PROMPT_SOURCE);
  t.after(() => source.stop());
  const redis = await cluster.connect(0);
  t.after(() => redis.close());
  const types = ['hash', 'set', 'zset', 'list'] as const;
  const kvorum = async (args: string[]) => {
    const { code, stderr, stdout } = await runKvorum(args, { cwd: source.directory });
    equal(code, 0, stdout + stderr);
    return stdout;
  };
  const expectCopy = async () => {
    for (const key of types) {
      deepEqual(await readCollection(redis, key), await readCollection(source.connection, key));
    }
    match(String(await call(redis, 'KV.EXPLAIN', 'zset')), /merged from 40\d entries/);
  };
  for (const type of types) await writeSample(source.connection, { key: type, type, size: 400 });

  await t.test('from a snapshot file, and from the server over changed keys', async () => {
    await source.run('SAVE');
    await kvorum(['import', 'dump.rdb', '--url', url]);
    await expectCopy();
    await call(redis, 'HSET', 'hash', 'surplus', 1);
    await call(redis, 'ZINCRBY', 'zset', 1, 'surplus');
    await kvorum(['import', source.url, '--overwrite', '--url', url]);
    await expectCopy();
  });

  await t.test('back through the change feed', async () => {
    await call(redis, 'HINCRBY', 'hash', 'count', 2);
    await call(redis, 'SADD', 'set', 'added');
    await kvorum(['export', 'changes.jsonl', '--follow', '--until-caught-up', '--url', url]);
    await kvorum(['import', 'changes.jsonl', '--overwrite', '--url', `${source.url}/0`]);
    await expectCopy();
  });

  await t.test('by following, which stops at a hash that outgrows the limit', async (t) => {
    await call(redis, 'FLUSHDB');
    const importer = new ImporterProcess([source.url, '--url', url]);
    t.after(() => importer.kill());
    await importer.untilPhase('following', PATIENCE.msMax);
    await source.runAll(['ZINCRBY zset 0.1 a', 'HDEL hash 1', 'SPOP set 3', 'SET last 1']);
    await until('it has applied them', async () => (await call(redis, 'EXISTS', 'last')) === 1);
    await expectCopy();
    await source.run('HSET', 'hash', 'large', 'x'.repeat(140_000));
    equal(await importer.closed, 2, importer.stderr);
    match(importer.stderr.replaceAll('\n', ' '), /active-active keyspace: 1 \(hash\)/);
    equal(await call(redis, 'HEXISTS', 'hash', 'large'), 0);
  });
});

test('the console creates the preset, and edits its keys', requires('chromium'), async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const { httpUrl } = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(0);
  t.after(() => redis.close());
  const browser = await Browser.start(toolPath('chromium'));
  t.after(() => browser.close());
  const fill = async (opener: string, fields: Record<string, string>, submit: string) => {
    await browser.click(opener);
    const isOpen = () => browser.evaluate<boolean>(`!!document.querySelector('dialog[open]')`);
    await until('the dialog is open', isOpen);
    for (const [label, text] of Object.entries(fields)) await browser.type(label, text);
    await browser.click(submit);
    await until('the dialog has closed', async () => !(await isOpen()));
  };
  await browser.open(`${httpUrl}/#/keyspaces`);
  await fill('New keyspace', { Name: 'carts', Preset: 'active-active' }, 'Create');
  await browser.waitForText('Active-active');
  await call(redis, 'SELECT', 'carts');
  await browser.open(`${httpUrl}/#/data/carts`);
  await browser.waitForText('keys in carts');
  await fill('New key', { Name: 'h', Type: 'hash', Field: 'tea', Value: '1' }, 'Create');
  await fill('Add field', { Field: 'jam', Value: '1' }, 'Add');
  await fill('Edit field tea', { Value: '5' }, 'Save');
  await fill('Remove field jam', {}, 'Remove');
  await call(redis, 'HINCRBY', 'h', 'tea', 2);
  deepEqual(await call(redis, 'HGETALL', 'h'), ['tea', '7']);
  await fill('New key', { Name: 'z', Type: 'zset', Member: 'Ann', Score: '1' }, 'Create');
  await fill('Edit member Ann', { Score: '2.5' }, 'Save');
  equal(await call(redis, 'ZSCORE', 'z', 'Ann'), '2.5');

  await call(redis, 'INCR', 'count');
  await browser.open(`${httpUrl}/#/data/carts/${Buffer.from('count').toString('base64url')}`);
  await browser.waitForText('All replicas agree');
  await browser.type('Value', '10');
  await browser.click('Save');
  await until('it is saved', async () => (await call(redis, 'GET', 'count')) === '10');
});
