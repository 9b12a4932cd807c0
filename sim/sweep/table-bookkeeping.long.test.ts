// No work of the engine on its list of tables may grow faster than their number.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { installStepCounter, readTotalSteps } from './step-counter.ts';

installStepCounter();
const { measureBookkeeping } = await import('./table-bookkeeping.ts');

const TABLES = 15_000;
const ENTRIES = 8;
/** Ten times the tables, and binary searches that are a third longer. */
const GROWTH_MAX = 14;
/** A simulated job runs on the main thread too, and takes about half of this limit. */
const STEPS_PER_TABLE_MAX = 160;

test('the bookkeeping of 15,000 tables takes about ten times the steps of 1,500', async () => {
  const small = await measureBookkeeping({ tables: TABLES / 10, entries: ENTRIES }, readTotalSteps);
  const large = await measureBookkeeping({ tables: TABLES, entries: ENTRIES }, readTotalSteps);
  const tooLong = [...large].filter(([phase, { longest }]) => {
    const grown = GROWTH_MAX * small.get(phase)!.longest;
    return longest > Math.min(grown, STEPS_PER_TABLE_MAX * TABLES);
  });
  deepEqual(tooLong, []);
  // Both stores estimate about as many tables in this time, so this is the growth for one table.
  const phase = 'estimating dead bytes';
  const growth = large.get(phase)!.total / small.get(phase)!.total;
  ok(growth < 2, `estimating a table takes ${growth} times the steps`);
});
