// Runs whole clusters under faults on more seeds than scenario.test.ts.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { runScenario } from './scenario.ts';
import { runSerial } from './serial-run.ts';

const FRESH_SEEDS = seedsFrom(10_001, 2);
const SERIAL_SEEDS = seedsFrom(1, 2);

test(`${FRESH_SEEDS.length} seeds with crashes, partitions and bad disks pass`, async () => {
  let acknowledged = 0;
  for (const seed of FRESH_SEEDS) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(
    acknowledged > 50 * FRESH_SEEDS.length,
    `only ${acknowledged} writes were acknowledged`,
  );
});

test('transactions, scripts and counters are strictly serializable under faults', async () => {
  let acknowledged = 0;
  for (const seed of SERIAL_SEEDS) {
    const report = await runSerial(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --serial --seed ${seed}`);
  }
  assert.ok(acknowledged > 100 * SERIAL_SEEDS.length, `${acknowledged} were acknowledged`);
});
