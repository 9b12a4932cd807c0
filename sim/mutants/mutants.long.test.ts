// Some oracles can detect only a defect in the product's code, so their canaries are mutants.
// sim/oracles/canaries.long.test.ts tries the canaries of the other oracles.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { findDetectingSeed } from '../runs/mutant-hunt.ts';
import { expectKilled } from './expect-killed.ts';
import { isCanary } from './mutant.ts';
import { MUTANTS } from './mutants.ts';

const SEEDS_MAX = 120;

for (const mutant of MUTANTS.filter(isCanary)) {
  test(`an oracle detects the mutant "${mutant.name}"`, async (t) => {
    if (mutant.oracle === undefined) return await expectKilled(mutant);
    const found = await findDetectingSeed(mutant, { fromSeed: 1, seedsMax: SEEDS_MAX });
    ok(found, `the oracle for ${mutant.oracle} did not detect it in ${SEEDS_MAX} seeds`);
    t.diagnostic(`seed ${found.seed}`);
  });
}
