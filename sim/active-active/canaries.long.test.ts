// Each rule of the active-active run detects its deliberately broken cluster.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { runActiveActive } from './active-active-run.ts';
import { CANARIES } from './canaries.ts';

const SEED = 1;
const layout = '1+1';

test('the active-active run of the canaries passes without a defect', async () => {
  const { findings } = await runActiveActive(SEED, { layout, rounds: ['cut', 'deletes'] });
  deepEqual(findings, []);
});

for (const [rule, canary] of Object.entries(CANARIES)) {
  test(`the active-active run detects that ${canary.name}`, async () => {
    const rounds = rule === 'not purged' ? (['cut', 'deletes'] as const) : (['cut'] as const);
    const { findings } = await runActiveActive(SEED, { layout, rounds }, canary);
    match(findings.join('\n'), new RegExp(`^\\w+: ${rule}:`, 'm'));
  });
}
