// The first copy of a new data center crosses the link once.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { LATEST } from '../../../../cluster/cluster.ts';
import { NEVER_MS } from '../../../../cluster/data-centers.ts';
import { DataCenterScenario } from '../../../../scenarios/test-data-center-scenario.ts';

const KEYS = 600;
const VALUE_BYTES = 4_000;

async function beginToAdd(west: readonly string[], bytesPerSecond: number) {
  const sim = await DataCenterScenario.begin({
    sites: { east: 3 },
    link: { delayMs: 10, bytesPerSecond },
    antiEntropyMs: NEVER_MS,
    // Real nodes leave so few keys to a comparison, unless they are a first copy.
    cluster: { transferEntriesMin: 500 },
  });
  await sim.fill(KEYS, VALUE_BYTES);
  await sim.join('west', ...west);
  await sim.add({ name: 'west', copies: 3 });
  const before = sim.link('east', 'west').bytesCrossed;
  const countCrossings = () =>
    (sim.link('east', 'west').bytesCrossed - before) / KEYS / VALUE_BYTES;
  return { sim, countCrossings };
}

function countCopies(sim: DataCenterScenario): number {
  const counts = sim.in('west').flatMap((name) => {
    const node = sim.node(name);
    return [...node.topology.slotsWhere(() => true)].map((at) => node.countKeysInSlot(LATEST, at));
  });
  return counts.reduce((sum, count) => sum + count);
}

for (const west of [
  ['w1', 'w2', 'w3'],
  ['w1', 'w2', 'w3', 'w4', 'w5'],
]) {
  test(`three copies on ${west.length} new nodes cross the link once`, async () => {
    const { sim, countCrossings } = await beginToAdd(west, 5e6);
    await sim.untilAtRest();
    equal(countCopies(sim), 3 * KEYS);
    ok(countCrossings() < 1.3, `the data has crossed ${countCrossings()} times`);
  });
}

test('a first copy is completed if a fetcher crashes and returns', async () => {
  const { sim, countCrossings } = await beginToAdd(['w1', 'w2', 'w3'], 5e5);
  await sim.world.runUntil(() => countCrossings() > 0.3);
  sim.cluster.crash('w1');
  await sim.world.runFor(8_000);
  await sim.world.settle(sim.cluster.start('w1'));
  await sim.untilAtRest();
  equal(countCopies(sim), 3 * KEYS);
  // Its share crosses again for a neighbour, and for itself.
  ok(countCrossings() < 2.5, `the data has crossed ${countCrossings()} times`);
});
