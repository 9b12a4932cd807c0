// What a load leaves of the increments and deletes of clients, and what they read afterwards.

import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { KEYSPACES } from '../../../../cluster/cluster.ts';
import {
  createFields,
  encodeBatch,
  encodeChunkBatches,
  type SourceKey,
} from '../../../../cluster/load-batches.ts';
import { WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import {
  createStrings,
  LoadScenario,
  TableGate,
} from '../../../../scenarios/test-load-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const LARGE: SourceKey = { key: 'large', fields: createFields(40) };
const ALL_KEYSPACES = [...KEYSPACES, LINEAR];
const IN_LINEAR = { keyspace: LINEAR.number, keyspaces: ALL_KEYSPACES };
const WITHOUT_PURGES = { purgePauseMs: 3_600_000 };

test('a counter that clients start gets nothing of a table that is on its way', async () => {
  const gate = new TableGate();
  const s = await LoadScenario.start({ saboteur: gate.saboteur, ...WITHOUT_PURGES });
  await s.send('n2', 'SET', '{tag}deleted', 'old');
  await s.send('n2', 'DEL', '{tag}deleted');
  await s.begin();
  const keys: SourceKey[] = [
    { key: '{tag}number', strings: ['100'] },
    { key: '{tag}text', strings: ['text'] },
    { key: '{tag}expiring', strings: ['100'], expiresAt: 2 ** 43 },
    { key: '{tag}list', elements: ['a'] },
    { key: '{tag}deleted', strings: ['100'] },
  ];
  const loading = s.startBatch(encodeBatch(keys));
  await s.world.runUntil(() => gate.waiting === 3);
  for (const { key } of keys) equal(await s.send('n2', 'INCR', key), 1);
  gate.open();
  await s.world.settle(loading);
  for (const { key } of keys) {
    equal(await s.send('n3', 'GET', key), '1', key);
    equal(await s.send('n3', 'TTL', key), -1, key);
    equal(await s.send('n1', 'INCR', key), 2, key);
  }
});

test('during a load, increments on both sides of a partition add up', async () => {
  const gate = new TableGate();
  const keyspaces = [{ ...DEFAULT_KEYSPACE, r: 1, w: 1 }];
  const s = await LoadScenario.start({ saboteur: gate.saboteur, keyspaces });
  const loading = s.startBatch(encodeBatch([{ key: 'hits', strings: ['100'] }]));
  await s.world.runUntil(() => gate.waiting === 3);
  s.world.network.isolate('n3');
  await s.world.runFor(5_000);
  equal(await s.send('n3', 'INCRBY', 'hits', 2), 2);
  equal(await s.send('n2', 'INCRBY', 'hits', 5), 5);
  gate.open();
  await s.world.settle(loading);
  s.world.network.rejoin('n3');
  await s.end();
  await s.world.runFor(20_000);
  for (const name of s.cluster.names) equal(await s.send(name, 'GET', 'hits'), '7', name);
});

test('a linearizable keyspace keeps the deletes of clients', async () => {
  const s = await LoadScenario.start(IN_LINEAR);
  for (const key of ['k0', 'large']) {
    await s.send('n2', 'SET', key, 'client');
    equal(await s.send('n3', 'DEL', key), 1);
  }
  await s.world.runFor(5_000);
  deepEqual(await s.load(createStrings(2)), { k0: 'kept' });
  for (const batch of encodeChunkBatches(LARGE, 2)) await s.world.settle(s.startBatch(batch));
  equal(await s.send('n2', 'EXISTS', 'k0', 'large'), 0);
  equal(await s.send('n2', 'GET', 'k1'), 'v1');
});

test('a linearizable keyspace begins a load only when its deleted keys are erased', async () => {
  const s = await LoadScenario.start({ ...IN_LINEAR, purgePauseMs: 5_000 });
  await s.end();
  await s.send('n2', 'SET', 'k0', 'old');
  await s.send('n2', 'DEL', 'k0');
  const begun = await s.world.settle(s.node().loads.begin(LINEAR.number));
  match('refusal' in begun ? begun.refusal : '', /has deleted keys/);
  await s.world.runFor(15_000);
  await s.begin();
  deepEqual(await s.load(createStrings(1)), {});
});

for (const { name, number: keyspace } of ALL_KEYSPACES) {
  test(`a node that has missed a load into "${name}" serves all its keys`, async () => {
    const s = await LoadScenario.start({ keyspace, keyspaces: ALL_KEYSPACES, ...WITHOUT_REPAIR });
    const keys = [...createStrings(5), LARGE];
    await s.pages.crash('n3');
    await s.load(keys);
    await s.pages.start('n3');
    await s.world.settle(s.node().loads.renew(keyspace, s.time));
    equal(await s.send('n3', 'DBSIZE'), keys.length);
    equal([await s.send('n3', 'KEYS', '*')].flat().length, keys.length);
    // So many reads let the node ask for a lease.
    for (let read = 0; read < 100; read++) await s.send('n3', 'GET', 'absent');
    await s.pages.crash('n1');
    equal(await s.send('n3', 'SET', 'k0', 'client', 'NX'), null);
    await s.expect(keys, 'n3');
  });
}
