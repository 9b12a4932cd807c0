// A few runs of whole clusters under faults; scenario.long.test.ts has many more.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScenario } from '../runs/scenario.ts';

/** Members come and go in the first one. */
const SEEDS = [2, 3];

/** Enough to reach each kind of event. */
const BRIEF = {
  load: { clients: 1, sessions: 1, pipelines: 1, operations: [5, 10] },
  faultProfile: { hasMoves: false },
} as const;

test(`${SEEDS.length} seeds of crashes, partitions, bad disks keep every promise`, async () => {
  let acknowledged = 0;
  for (const seed of SEEDS) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(acknowledged > 50 * SEEDS.length, `only ${acknowledged} writes were acknowledged`);
});

test('the same seed gives the same run, event by event, and another seed another', async () => {
  const hashOf = async (seed: number) => (await runScenario(seed, BRIEF)).hash;
  const hash = await hashOf(1);
  assert.equal(await hashOf(1), hash);
  assert.notEqual(await hashOf(2), hash);
});
