// A load crosses the link to another data center once.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST } from '../../../../cluster/cluster.ts';
import { NEVER_MS, RedisDataCenters } from '../../../../cluster/data-centers.ts';
import { encodeBatch, sortBySlot } from '../../../../cluster/load-batches.ts';
import { createNoise } from '../../../../scenarios/test-data-center-scenario.ts';

const KEYS = 200;
const VALUE_BYTES = 10_000;

async function beginLoad() {
  const link = { delayMs: 10, bytesPerSecond: 2e6 };
  const sim = new RedisDataCenters(1, { link, antiEntropyMs: NEVER_MS, storage: {} });
  await sim.start();
  const { loads } = sim.node('n1');
  const begun = await sim.world.settle(loads.begin(LATEST));
  ok('time' in begun);
  const keys = Array.from({ length: KEYS }, (_, at) => {
    return { key: `k${at}`, strings: [createNoise(at, VALUE_BYTES)] };
  });
  const before = sim.link('east', 'west').bytesCrossed;
  const batch = encodeBatch(sortBySlot(keys));
  return {
    sim,
    loading: loads.load({ keyspace: LATEST, time: begun.time, batch }),
    countCrossings: () => (sim.link('east', 'west').bytesCrossed - before) / KEYS / VALUE_BYTES,
    countKeys: async (name: string) => {
      return (await sim.world.settle(sim.cluster.durableContents(name))).objects.size;
    },
  };
}

test('a batch reaches three far replicas, and crosses the link once', async () => {
  const { sim, loading, countCrossings, countKeys } = await beginLoad();
  deepEqual(await sim.world.settle(loading), { keys: KEYS, exceptions: [] });
  ok(countCrossings() < 1.1, `the batch has crossed ${countCrossings()} times`);
  for (const name of sim.cluster.names) equal(await countKeys(name), KEYS, name);
});

for (const victim of ['n4', 'n5', 'n6']) {
  test(`the other far replicas get the batch if ${victim} crashes on its way`, async () => {
    const { sim, loading, countCrossings, countKeys } = await beginLoad();
    await sim.world.runUntil(() => countCrossings() > 0.3);
    sim.cluster.crash(victim);
    deepEqual(await sim.world.settle(loading), { keys: KEYS, exceptions: [] });
    for (const name of sim.in('west')) if (name !== victim) equal(await countKeys(name), KEYS);
  });
}
