// Some oracles can detect only a defect in the product's code, so their canaries are mutants.
// sim/oracles/canaries.long.test.ts tries the canaries of the other oracles.
//
// Each seed that misses a mutant costs a whole run. If many do, give the mutant a load that shows
// its defect more often, or record the detecting seed as its `firstSeed`.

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
    const fromSeed = mutant.firstSeed ?? 1;
    const found = await findDetectingSeed(mutant, { fromSeed, seedsMax: SEEDS_MAX });
    ok(found, `the oracle for ${mutant.oracle} did not detect it in ${SEEDS_MAX} seeds`);
    t.diagnostic(`seed ${found.seed}, after ${found.seed - fromSeed} seeds that have missed it`);
  });
}
