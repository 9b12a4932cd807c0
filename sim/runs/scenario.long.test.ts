// Runs whole clusters under faults on more seeds than scenario.test.ts.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { runScenario } from './scenario.ts';
import { runSerial } from './serial-run.ts';

const FRESH_SEEDS = seedsFrom(10_001, 2);
const SERIAL_SEEDS = seedsFrom(1, 2);

/** A short run that is still long enough to produce every kind of event. */
const BRIEF = {
  load: { clients: 1, sessions: 1, pipelines: 1, operations: [5, 10] },
  faultProfile: { hasMoves: false },
} as const;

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

test('the same seed gives an identical run, and another seed a different run', async () => {
  const hashOf = async (seed: number) => (await runScenario(seed, BRIEF)).hash;
  const hash = await hashOf(1);
  assert.equal(await hashOf(1), hash);
  assert.notEqual(await hashOf(2), hash);
});
