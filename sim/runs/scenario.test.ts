// A few runs of whole clusters under faults; scenario.long.test.ts has more.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScenario } from './scenario.ts';

/** The first seed includes membership changes. */
const SEEDS = [2, 3];

test(`${SEEDS.length} seeds with crashes, partitions and bad disks pass`, async () => {
  let acknowledged = 0;
  for (const seed of SEEDS) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(acknowledged > 50 * SEEDS.length, `only ${acknowledged} writes were acknowledged`);
});
