// Some oracles can detect only a defect in the product's code, so their canaries are mutants.
// sim/oracles/canaries.long.test.ts tries the canaries of the other oracles.

import { test } from 'node:test';
import { expectKilled } from './expect-killed.ts';
import { isCanary } from './mutant.ts';
import { MUTANTS } from './mutants.ts';

for (const mutant of MUTANTS.filter(isCanary)) {
  test(`an oracle detects the mutant "${mutant.name}"`, (t) => expectKilled(t, mutant));
}
