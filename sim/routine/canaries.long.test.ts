// The oracle of the routine run detects each deliberately broken cluster.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { CANARIES } from './canaries.ts';
import { runRoutine } from './routine-run.ts';

const SEED = 1;
const CHOICES = { nodes: 3, events: [] };

test('the run of the canaries passes without a defect', async () => {
  deepEqual((await runRoutine(SEED, CHOICES)).findings, []);
});

for (const canary of CANARIES) {
  test(`the routine run detects that ${canary.name}`, async () => {
    const { findings } = await runRoutine(SEED, CHOICES, canary);
    match(findings.join('\n'), canary.caughtAs);
  });
}
