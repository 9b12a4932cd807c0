// Active-active keyspaces agree with their model under faults, in two and in three data centers.
// KVORUM_FUZZ=2 adds seeds that choose their layouts.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough, seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { runActiveActive } from './active-active-run.ts';

const RUNS = [
  { seed: 1, layout: '2+2' },
  { seed: 2, layout: '1+1+1' },
  ...(isThorough ? seedsFrom(3, 5) : []).map((seed) => ({ seed, layout: undefined })),
];

for (const { layout, seed } of RUNS) {
  test(`data centers serve and merge their writes under faults, seed ${seed}`, async () => {
    const { findings, grants, progress } = await runActiveActive(seed, { layout });
    const flags = `--active-active --seed ${seed}${layout ? ` --layout ${layout}` : ''}`;
    deepEqual(findings, [], `replay: npm run sim -- ${flags}\n${findings.join('\n')}`);
    ok(progress.served > 200, `only ${progress.served} commands were served during the cuts`);
    ok(grants > 0, 'no lock was granted');
  });
}
