// Loads beside a node that returns with old data, or that is cut off, and loads that pause.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST } from '../../../../cluster/cluster.ts';
import {
  createFields,
  encodeBatch,
  encodeChunkBatches,
  type SourceKey,
} from '../../../../cluster/load-batches.ts';
import {
  createStrings,
  LoadScenario,
  TableGate,
} from '../../../../scenarios/test-load-scenario.ts';

const LARGE: SourceKey = { key: 'large', fields: createFields(40) };

test('a value that a node has only because it missed the delete is replaced', async () => {
  const s = await LoadScenario.start();
  const keys = createStrings(5);
  for (const { key } of keys) await s.send('n3', 'SET', key, 'old');
  await s.world.runFor(200);
  await s.pages.crash('n3');
  for (const { key } of keys) equal(await s.send('n2', 'DEL', key), 1);
  equal((await s.begin()).keys, 0);
  await s.send('n1', 'SET', 'k0', 'client');
  await s.pages.start('n3');
  deepEqual(await s.load(keys), { k0: 'kept' });
  await s.expect(keys.slice(1), 'n3');
});

test('a value from before the load stays', async () => {
  const s = await LoadScenario.start();
  await s.pages.crash('n3');
  await s.send('n2', 'SET', 'k0', 'old');
  await s.begin();
  await s.pages.start('n3');
  deepEqual(await s.load(createStrings(2), 'n3'), { k0: 'kept' });
  equal(await s.send('n3', 'GET', 'k0'), 'old');
});

test('a coordinator that is cut off keeps no head whose pages the others will free', async () => {
  const gate = new TableGate();
  const s = await LoadScenario.start({
    saboteur: (host, name) => (name === 'n3' ? gate.saboteur(host) : host),
  });
  const first = s.startBatch(encodeBatch([LARGE]), 'n3').catch((error) => error.code);
  await s.world.runUntil(() => gate.waiting === 1 && s.countLogLines('table loaded') === 2);
  await s.world.runFor(100);
  s.world.network.isolate('n3');
  gate.open();
  equal(await s.world.settle(first), 'NO_ANSWER');
  const { objects, pages } = await s.readDisk('n3');
  ok(pages.size > 0);
  equal(objects.size, 0);
});

test('a running load may pause between the batches of a collection', async () => {
  const s = await LoadScenario.start({ size: 1 });
  const [first, last] = encodeChunkBatches(LARGE, 2) as [Buffer, Buffer];
  await s.world.settle(s.startBatch(first));
  for (let renewal = 0; renewal < 6; renewal++) {
    await s.world.runFor(30_000);
    await s.world.settle(s.node().loads.renew(LATEST, s.time));
  }
  ok((await s.pages.pagesOn('n1')).all > 1);
  deepEqual(await s.world.settle(s.startBatch(last)), { keys: 1, exceptions: [] });
  await s.expect([LARGE]);
});
