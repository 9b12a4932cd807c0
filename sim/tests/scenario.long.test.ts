// Checks the test suite itself: each past bug of the product must still fail its regression test,
// and the oracles must catch the mutants that are cheap to detect. This file also runs whole
// clusters under faults on more seeds than scenario.test.ts. The release suite runs all mutants and
// canaries.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { describeKiller, readKillers } from '../mutants/killers.ts';
import { MUTANTS } from '../mutants/mutants.ts';
import { REGRESSION_MUTANTS } from '../mutants/regression-mutants.ts';
import { runSerial } from '../redis/serial-run.ts';
import { huntMutant, isKilledBy } from '../runs/mutant-hunt.ts';
import { runScenario } from '../runs/scenario.ts';

const KILLERS = readKillers();
const FRESH_SEEDS = 6;
const SERIAL_SEEDS = [1, 2, 3];
const REFRESH = 'npm run sim -- --mutants --write';

// Mutants run in other processes, so this process can run its own seeds meanwhile.
describe('the simulator', { concurrency: true }, () => {
  describe('with a mutant', { concurrency: false }, () => {
    for (const mutant of REGRESSION_MUTANTS) {
      it(`regression: ${mutant.name}`, async () => {
        const killer = KILLERS.get(mutant.name);
        assert.ok(killer !== undefined, `no killer is recorded; run: ${REFRESH}`);
        const decayed = `${describeKiller(killer)} does not detect the bug; run: ${REFRESH}`;
        assert.ok(await isKilledBy(mutant, killer), decayed);
      });
    }

    for (const mutant of MUTANTS.filter(({ oracle, isCostly }) => oracle && !isCostly)) {
      it(`canary: ${mutant.name}`, async (t) => {
        const recorded = KILLERS.get(mutant.name);
        const killer = await huntMutant(mutant, { recorded, fromSeed: 1, seedsMax: 120 });
        assert.ok(killer, `the oracle for ${mutant.oracle} did not detect it in 120 seeds`);
        if (killer !== recorded) t.diagnostic(`to speed this up, run: ${REFRESH}`);
      });
    }
  });

  describe('in this process', { concurrency: false }, () => {
    it(`${FRESH_SEEDS} seeds with crashes, partitions and bad disks pass`, async () => {
      let acknowledged = 0;
      for (let seed = 10_001; seed <= 10_000 + FRESH_SEEDS; seed++) {
        const report = await runScenario(seed);
        acknowledged += report.acknowledged;
        assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
      }
      assert.ok(acknowledged > 50 * FRESH_SEEDS, `only ${acknowledged} writes were acknowledged`);
    });

    it('transactions, scripts and counters are strictly serializable under faults', async () => {
      let acknowledged = 0;
      for (const seed of SERIAL_SEEDS) {
        const report = await runSerial(seed);
        acknowledged += report.acknowledged;
        assert.deepEqual(report.findings, [], `replay: npm run sim -- --serial --seed ${seed}`);
      }
      assert.ok(acknowledged > 100 * SERIAL_SEEDS.length, `${acknowledged} were acknowledged`);
    });
  });
});
