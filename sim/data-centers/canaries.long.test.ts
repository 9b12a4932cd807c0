// Each oracle of the run with data centers detects its deliberately broken cluster.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { CANARIES } from './canaries.ts';
import { runDataCenters } from './data-center-run.ts';

const SEED = 1;
const layout = '1+1';

for (const event of new Set(Object.values(CANARIES).map((canary) => canary.event))) {
  test(`the ${event} of the canaries passes without a defect`, async () => {
    deepEqual((await runDataCenters(SEED, { layout, events: [event] })).findings, []);
  });
}

for (const [rule, canary] of Object.entries(CANARIES)) {
  test(`the run with data centers detects that ${canary.name}`, async () => {
    const { findings } = await runDataCenters(SEED, { layout, events: [canary.event] }, canary);
    match(findings.join('\n'), new RegExp(`^${canary.event}: ${rule}:`, 'm'));
  });
}
