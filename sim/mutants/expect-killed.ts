// Asserts that the killer in killers.json still kills its mutant. A recorded test must fail. A
// recorded seed is only the start of a search, because every change of the messages between nodes
// changes what a seed does.

import { ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { huntMutant, isKilledBy } from '../runs/mutant-hunt.ts';
import { describeKiller, readKillers } from './killers.ts';
import type { Mutant } from './mutant.ts';

const KILLERS = readKillers();
const SEEDS_MAX = 120;
const REFRESH = 'npm run sim -- --refresh';

export async function expectKilled(t: TestContext, mutant: Mutant): Promise<void> {
  const killer = KILLERS.get(mutant.name);
  ok(killer, `this mutant has no recorded killer: ${REFRESH}`);
  if ('test' in killer) {
    const survived = `"${killer.test}" in ${killer.file} does not fail with this mutant`;
    return ok(await isKilledBy(mutant, killer), survived);
  }
  const found = await huntMutant(mutant, { recorded: killer, fromSeed: 1, seedsMax: SEEDS_MAX });
  ok(found, `none of ${SEEDS_MAX} seeds kills this mutant; write a directed test`);
  if (found !== killer) t.diagnostic(`the record is stale (${describeKiller(found)}): ${REFRESH}`);
}
