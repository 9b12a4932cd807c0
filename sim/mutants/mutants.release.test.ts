// Checks that every mutant is killed, either by the killer recorded in killers.json or by another
// test or seed.

import { ok } from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { describe, it } from 'node:test';
import { huntMutant } from '../runs/mutant-hunt.ts';
import { readKillers } from './killers.ts';
import { MUTANTS } from './mutants.ts';

const KILLERS = readKillers();
const SEEDS = 120;

describe('a test or seed kills the mutant', { concurrency: availableParallelism() }, () => {
  for (const mutant of MUTANTS) {
    it(mutant.name, async () => {
      const recorded = KILLERS.get(mutant.name);
      const killer = await huntMutant(mutant, { recorded, fromSeed: 1, seedsMax: SEEDS });
      ok(killer, `no test and none of ${SEEDS} seeds kills this mutant; write a directed test`);
    });
  }
});
