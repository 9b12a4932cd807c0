// Runs whole clusters under faults on more seeds than scenario.test.ts.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSerial } from '../redis/serial-run.ts';
import { runScenario } from '../runs/scenario.ts';

const FRESH_SEEDS = 6;
const SERIAL_SEEDS = [1, 2, 3];

test(`${FRESH_SEEDS} seeds with crashes, partitions and bad disks pass`, async () => {
  let acknowledged = 0;
  for (let seed = 10_001; seed <= 10_000 + FRESH_SEEDS; seed++) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(acknowledged > 50 * FRESH_SEEDS, `only ${acknowledged} writes were acknowledged`);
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
