// Each oracle must detect a deliberately broken cluster. Such a cluster never recovers, so each run
// lasts until the oracles time out, which is too slow for CI.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CANARIES } from '../oracles/canaries.ts';
import { runScenario } from '../runs/scenario.ts';

for (const canary of CANARIES) {
  test(`canary: ${canary.name}`, async () => {
    for (let seed = 1; seed <= 40; seed++) {
      const { findings } = await runScenario(seed, canary.options);
      if (findings.some((finding) => canary.caughtAs.test(finding))) return;
    }
    assert.fail(`the oracle for ${canary.caughtAs} did not detect the fault in 40 seeds`);
  });
}
