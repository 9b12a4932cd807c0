// Tests that requests to a linearizable keyspace are linearizable under random faults (see
// short-run.ts).

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { longTest, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { ShortRun } from '../../../../runs/short-run.ts';

for (const seed of seedsFrom(1, 0.8)) {
  test(`requests are linearizable under faults, seed ${seed}`, async (t) => {
    const run = new ShortRun(seed, false);
    deepEqual((await run.report()).findings, []);
    const outcomes = run.clients.outcomes();
    ok((outcomes.ok ?? 0) > 300, JSON.stringify(outcomes));
    ok((outcomes.unknown ?? 0) < (outcomes.ok ?? 0) / 10, JSON.stringify(outcomes));
    ok(run.clients.batched > 50, `${run.clients.batched} in batches`);
    t.diagnostic(JSON.stringify({ ...outcomes, batched: run.clients.batched }));
  });
}

for (const seed of seedsFrom(1, 0.1)) {
  longTest(`requests are linearizable while members change, seed ${seed}`, async () => {
    deepEqual((await new ShortRun(seed, true).report()).findings, []);
  });
}
