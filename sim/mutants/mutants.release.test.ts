// Every mutant must be killed. mutants.long.test.ts tries the canaries among them.

import { availableParallelism } from 'node:os';
import { describe, it } from 'node:test';
import { expectKilled } from './expect-killed.ts';
import { isCanary } from './mutant.ts';
import { MUTANTS } from './mutants.ts';

describe('the mutants are killed', { concurrency: availableParallelism() }, () => {
  for (const mutant of MUTANTS.filter((each) => !isCanary(each))) {
    it(mutant.name, (t) => expectKilled(t, mutant));
  }
});
