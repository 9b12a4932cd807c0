// Each oracle must detect a deliberately broken cluster.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { takeInternalErrors } from '../../test/support/internal-errors/internal-errors.ts';
import { runScenario } from '../runs/scenario.ts';
import { CANARIES } from './canaries.ts';

const SEEDS_MAX = 40;
/** Defaults that make a run cheap. A canary that needs these clients or more nodes says so. */
const LOAD = { linear: 0, counters: 0 };
const NODES = 3;

describe('the canaries are detected', () => {
  for (const { name, caughtAs, options, firstSeed = 1 } of CANARIES) {
    it(name, async (t) => {
      const load = { ...LOAD, ...options.load };
      const scenario = { nodes: NODES, ...options, load, stopsAt: caughtAs };
      for (let seed = firstSeed; seed < firstSeed + SEEDS_MAX; seed++) {
        const { findings } = await runScenario(seed, scenario);
        // A sabotaged node may fail its assertions too, but only the oracle counts here.
        takeInternalErrors();
        if (findings.some((finding) => caughtAs.test(finding))) return t.diagnostic(`seed ${seed}`);
      }
      assert.fail(`the oracle for ${caughtAs} did not detect the fault in ${SEEDS_MAX} seeds`);
    });
  }
});
