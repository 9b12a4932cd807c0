// Every mutant must be killed by its directed test.

import { availableParallelism } from 'node:os';
import { describe, it } from 'node:test';
import { expectKilled } from './expect-killed.ts';
import { MUTANTS } from './mutants.ts';

describe('the mutants are killed', { concurrency: availableParallelism() }, () => {
  for (const mutant of MUTANTS) {
    it(mutant.name, () => expectKilled(mutant));
  }
});
