// Loads that take minutes, or run beside migrations and random faults.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import {
  createFields,
  encodeChunkBatches,
  type SourceKey,
} from '../../../../cluster/load-batches.ts';
import { runLoad } from '../../../../runs/load-run.ts';
import { WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import { createStrings, LoadScenario } from '../../../../scenarios/test-load-scenario.ts';

const LARGE: SourceKey = { key: 'large', fields: createFields(100) };

for (const seed of seedsFrom(1, 2)) {
  test(`a load under faults has every key, and yields to clients, seed ${seed}`, async () => {
    const { acknowledged, findings } = await runLoad(seed, { nodes: 3 });
    deepEqual(findings, [], `replay: npm run sim -- --load --nodes 3 --seed ${seed}`);
    ok(acknowledged > 0, 'no client has written during the load');
  });
}

test('a collection that spans batches appears whole with its last batch', async () => {
  const s = await LoadScenario.start({ size: 5 });
  const batches = encodeChunkBatches(LARGE, 3);
  for (const [at, batch] of batches.entries()) {
    equal(await s.send('n2', 'EXISTS', 'large'), 0);
    const expected = { keys: at === 2 ? 1 : 0, exceptions: [] };
    deepEqual(await s.world.settle(s.startBatch(batch, `n${at + 1}`)), expected);
    await s.world.runFor(40_000);
    deepEqual(await s.world.settle(s.startBatch(batch, 'n5')), expected, 'a repetition');
  }
  await s.end();
  await s.world.runFor(125_000);
  await s.expect([LARGE], 'n4');
  await s.pages.expectNoLeftovers();
});

test('keys that are loaded during a join reach their new primaries', async () => {
  const s = await LoadScenario.start({ size: 4 });
  const loaded: SourceKey[] = [];
  ok(await s.world.settle(s.cluster.join('n5')));
  await s.world.runUntil(() => s.node().topology.placement.moving !== undefined);
  for (let round = 0; s.node().topology.placement.moving !== undefined; round++) {
    const keys = createStrings(8, `${round}:`);
    const isLoaded = await s.load(keys).then(Boolean, (error) => {
      ok(['NOT_ENOUGH_REPLICAS', 'OVERLOADED'].includes(error.code), error);
    });
    if (isLoaded) loaded.push(...keys);
  }
  ok(loaded.length >= 16, `${loaded.length} keys`);
  const { objects } = await s.readDisk('n5');
  const owned = loaded.filter(({ key }) => s.cluster.holders(`0/${key}`).includes('n5'));
  ok(owned.length > 0);
  for (const { key } of owned) ok(objects.has(`0/${key}`), key);
  await s.expect(loaded, 'n5');
});

test('keys that are loaded while their keyspace is gathered and spread stay whole', async () => {
  const s = await LoadScenario.start({ size: 5, ...WITHOUT_REPAIR });
  const loaded: SourceKey[] = [];
  const loadMore = async () => {
    const prefix = `${loaded.length}:`;
    const keys = [...createStrings(4, prefix), { key: prefix, fields: createFields(20) }];
    const exceptions = await s.load(keys).catch((error) => {
      ok(['NOT_ENOUGH_REPLICAS', 'OVERLOADED'].includes(error.code), error);
    });
    if (exceptions === undefined) return;
    deepEqual(exceptions, {});
    loaded.push(...keys);
  };
  for (const partition of ['none', 'slots'] as const) {
    await s.world.settle(s.node().members.setPartition('default', partition));
    await s.world.runUntil(() => s.node().topology.placement.moving !== undefined);
    const before = loaded.length;
    while (s.node().topology.placement.moving !== undefined) {
      await loadMore();
      await s.world.runFor(500);
    }
    ok(loaded.length > before, `no batch was loaded during the change to ${partition}`);
    await loadMore();
    equal(await s.send('n4', 'DBSIZE'), loaded.length);
    await s.expect(loaded, 'n5');
  }
});
