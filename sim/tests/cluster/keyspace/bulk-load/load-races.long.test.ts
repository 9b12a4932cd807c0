// Loads beside clients, purges, flushes, failures and migrations.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { tableNumberOf } from '../../../../../src/parts/storage/table-entry.ts';
import { KEYSPACES, LATEST } from '../../../../cluster/cluster.ts';
import {
  createFields,
  encodeBatch,
  type SourceKey,
  sortBySlot,
} from '../../../../cluster/load-batches.ts';
import { WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import {
  createStrings,
  LoadScenario,
  TableGate,
} from '../../../../scenarios/test-load-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const LARGE: SourceKey = { key: 'large', fields: createFields(40) };
const KEYS = sortBySlot([...createStrings(10), LARGE]);

test('the writes and deletes of clients win, also long after them', async () => {
  const s = await LoadScenario.start();
  await s.send('n2', 'SET', 'k0', 'client');
  await s.send('n1', 'SET', 'k1', 'client');
  await s.send('n3', 'SET', 'k2', 'client');
  equal(await s.send('n3', 'DEL', 'k2'), 1);
  const own = { key: 'large', fields: createFields(20, 'client') };
  await s.send('n2', 'HSET', 'large', ...own.fields.flatMap((field) => [field[0], field[1]]));
  await s.world.runFor(20_000);
  deepEqual(await s.load(KEYS), { k0: 'kept', k1: 'kept', k2: 'kept', large: 'kept' });
  deepEqual(await s.send('n2', 'MGET', 'k0', 'k1', 'k2', 'k3'), ['client', 'client', null, 'v3']);
  equal(await s.send('n3', 'HLEN', 'large'), 20);
  await s.expect([own]);
  equal(await s.send('n3', 'DBSIZE'), KEYS.length - 1);
});

for (const { name, number: keyspace } of [...KEYSPACES, LINEAR]) {
  test(`a write in "${name}" wins against a table that is on its way`, async () => {
    const gate = new TableGate();
    const keyspaces = [...KEYSPACES, LINEAR];
    const s = await LoadScenario.start({ keyspace, keyspaces, saboteur: gate.saboteur });
    const keys = ['a', 'b', 'c', 'd', 'e'].map((key) => ({ key: `{tag}${key}`, strings: ['v'] }));
    const loading = s.startBatch(encodeBatch(keys));
    await s.world.runUntil(() => gate.waiting === 3);
    equal(await s.send('n1', 'SET', '{tag}a', 'client'), 'OK');
    equal(await s.send('n2', 'SET', '{tag}b', 'client'), 'OK');
    equal(await s.send('n3', 'SADD', '{tag}c', 'client'), 1);
    equal(await s.send('n2', 'SET', '{tag}d', 'client', 'NX'), 'OK');
    equal(await s.send('n2', 'DEL', '{tag}d'), 1);
    await s.world.runFor(200);
    gate.open();
    const { exceptions } = await s.world.settle(loading);
    // A write through the coordinator has a later dot, so it counts as having replaced the value.
    deepEqual(exceptions.map(([at]) => at).slice(-3), [1, 2, 3]);
    const values = await s.send('n3', 'MGET', '{tag}a', '{tag}b', '{tag}d', '{tag}e');
    deepEqual(values, ['client', 'client', null, 'v']);
    deepEqual(await s.send('n1', 'SMEMBERS', '{tag}c'), ['client']);
    equal(await s.send('n2', 'DBSIZE'), 4);
  });
}

test('a load replaces what was deleted before it, with or without a purge', async () => {
  const s = await LoadScenario.start(WITHOUT_REPAIR);
  await s.end();
  const deleteAll = async () => {
    for (const { key } of KEYS) await s.send('n2', 'SET', key, 'old');
    for (const { key } of KEYS) await s.send('n3', 'DEL', key);
  };
  for (const prepare of [() => s.send('n2', 'FLUSHDB'), () => s.world.runFor(5_000)]) {
    await deleteAll();
    await prepare();
    equal((await s.begin()).keys, 0);
    deepEqual(await s.load(KEYS), {});
    deepEqual(await s.readDisk('n2'), await s.readDisk('n1'));
    await s.end();
    await s.expect(KEYS, 'n3');
  }
  await s.pages.crash('n3');
  for (const { key } of KEYS) equal(await s.send('n2', 'DEL', key), 1);
  await s.world.runFor(200);
  equal((await s.begin()).keys, 0);
  deepEqual(await s.load(KEYS), {});
  await s.expect(KEYS, 'n2');
  equal(await s.send('n2', 'DBSIZE'), KEYS.length);
});

test('no purge covers the dots of a batch, even if the lease of its load has ended', async () => {
  const gate = new TableGate();
  const s = await LoadScenario.start({ saboteur: gate.saboteur });
  await s.world.runFor(61_000);
  const loading = s.startBatch(encodeBatch([{ key: '{tag}loaded', strings: ['v'] }]));
  await s.world.runUntil(() => gate.waiting === 3);
  await s.send('n2', 'SET', '{tag}other', 'v', 'PX', 1);
  await s.world.runFor(10_000);
  gate.open();
  await s.world.settle(loading);
  await s.world.runUntil(() => s.node().metrics().purging.erased === 1);
  equal(await s.send('n3', 'GET', '{tag}loaded'), 'v');
});

test('a flush removes loaded keys, and a batch lands wholly before or after it', async () => {
  const s = await LoadScenario.start();
  const outcomes = new Set<unknown>();
  for (let delayMs = 0; delayMs < 60; delayMs += 5) {
    const loading = s.startBatch(encodeBatch([LARGE])).catch((error) => error.code);
    await s.world.runFor(delayMs);
    equal(await s.send('n2', 'FLUSHDB'), 'OK');
    const result = await s.world.settle(loading);
    outcomes.add(typeof result === 'string' ? result : 'loaded');
    if ((await s.send('n3', 'EXISTS', 'large')) === 1) await s.expect([LARGE]);
    equal(await s.send('n2', 'FLUSHDB'), 'OK');
    equal(await s.send('n3', 'DBSIZE'), 0);
  }
  deepEqual(outcomes, new Set(['OVERLOADED', 'loaded']));
});

test('a load needs W durable copies, and works with one node down', async () => {
  const s = await LoadScenario.start();
  await s.pages.crash('n3');
  deepEqual(await s.load(KEYS), {});
  for (const name of ['n1', 'n2']) equal((await s.readDisk(name)).objects.size, KEYS.length);
  s.cluster.crash('n2');
  await rejects(s.load(createStrings(1, 'late')), { code: 'NO_ANSWER' });
  const begun = await s.world.settle(s.node().loads.begin(LATEST));
  match('refusal' in begun ? begun.refusal : '', /1 of the 2 primaries/);
  for (const name of ['n2', 'n3']) await s.pages.start(name);
  await s.end();
  await s.world.runFor(65_000);
  deepEqual(await s.readDisk('n3'), await s.readDisk('n1'));
});

test('a batch can be repeated after a crash at any moment, and leaves no file behind', async () => {
  for (const { number: keyspace } of KEYSPACES) {
    const s = await LoadScenario.start({ keyspace, ...WITHOUT_REPAIR });
    const strings = keyspace === LATEST ? ['v'] : ['v', 'older'];
    let isLoaded = false;
    let rounds = 0;
    for (; !isLoaded; rounds++) {
      const keys: SourceKey[] = [
        { key: `{${rounds}}string`, strings },
        { ...LARGE, key: `{${rounds}}large` },
      ];
      s.startBatch(encodeBatch(keys), 'n2').then(
        () => (isLoaded = true),
        () => undefined,
      );
      await s.world.runFor(2 * rounds);
      await s.pages.crash('n2');
      await s.pages.start('n2');
      deepEqual(await s.load(keys, 'n3'), {});
      await s.expect(keys);
      const { objects } = await s.readDisk('n2');
      equal(objects.get(`${keyspace}/{${rounds}}string`)?.siblings.length, strings.length);
      equal(await s.send('n2', 'DBSIZE'), 2 * (rounds + 1));
    }
    ok(rounds > 3);
    await s.world.runFor(10_000);
    for (const name of s.cluster.names) {
      const files = s.cluster.machineOf(name).directory.names();
      const listed = s
        .node(name)
        .metrics()
        .engine.tablesPerLevel.reduce((sum, n) => sum + n);
      equal(files.filter(tableNumberOf).length, listed, name);
    }
  }
});

test('a batch outlasts the timeouts of requests', async () => {
  const gate = new TableGate();
  const s = await LoadScenario.start({ saboteur: gate.saboteur, size: 4, ...WITHOUT_REPAIR });
  const outsider = s.cluster.names.find((name) => !s.cluster.holders('0/large').includes(name));
  const loading = s.startBatch(encodeBatch([LARGE]), outsider);
  await s.world.runFor(50_000);
  equal(gate.waiting, 3);
  gate.open();
  deepEqual(await s.world.settle(loading), { keys: 1, exceptions: [] });
  await s.expect([LARGE]);
});

test('no table is added after the end of its load', async () => {
  const s = await LoadScenario.start();
  const loading = s.startBatch(encodeBatch(KEYS));
  const refused = rejects(loading, { code: 'OVERLOADED' });
  await s.end();
  await s.world.settle(refused);
  await rejects(s.load(KEYS), /the load has ended/);
  equal(await s.send('n2', 'DBSIZE'), 0);
});
