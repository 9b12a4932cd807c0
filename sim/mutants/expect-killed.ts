// Asserts that the test in killers.json still fails with its mutant.

import { ok } from 'node:assert/strict';
import { isKilledBy } from '../runs/mutant-hunt.ts';
import { readKillers } from './killers.ts';
import type { Mutant } from './mutant.ts';

const KILLERS = readKillers();

export async function expectKilled(mutant: Mutant): Promise<void> {
  const killer = KILLERS.get(mutant.name);
  ok(killer, 'this mutant has no recorded killer: npm run sim -- --refresh');
  const survived = `"${killer.test}" in ${killer.file} does not fail with this mutant`;
  ok(await isKilledBy(mutant, killer), survived);
}
