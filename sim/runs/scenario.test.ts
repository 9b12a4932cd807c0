// A few runs of whole clusters under faults; scenario.long.test.ts has more.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScenario } from './scenario.ts';

/** The first seed includes membership changes. */
const SEEDS = [2, 3];

/** A short run that is still long enough to produce every kind of event. */
const BRIEF = {
  load: { clients: 1, sessions: 1, pipelines: 1, operations: [5, 10] },
  faultProfile: { hasMoves: false },
} as const;

test(`${SEEDS.length} seeds with crashes, partitions and bad disks pass`, async () => {
  let acknowledged = 0;
  for (const seed of SEEDS) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(acknowledged > 50 * SEEDS.length, `only ${acknowledged} writes were acknowledged`);
});

test('the same seed gives an identical run, and another seed a different run', async () => {
  const hashOf = async (seed: number) => (await runScenario(seed, BRIEF)).hash;
  const hash = await hashOf(1);
  assert.equal(await hashOf(1), hash);
  assert.notEqual(await hashOf(2), hash);
});
