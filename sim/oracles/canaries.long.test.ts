// Each oracle must detect a deliberately broken cluster. sim/mutants/selection.ts selects the
// canaries that a run tries.

import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { isThorough } from '../../test/support/inputs/test-repeats.ts';
import { takeInternalErrors } from '../../test/support/internal-errors/internal-errors.ts';
import {
  currentSelection,
  filesOfOracle,
  filesWithString,
  reasonToTry,
} from '../mutants/selection.ts';
import { runScenario } from '../runs/scenario.ts';
import { CANARIES } from './canaries.ts';

const SEEDS_MAX = 40;
/** Defaults that make a run cheap. A canary that needs these clients or more nodes says so. */
const LOAD = { linear: 0, counters: 0 };
const NODES = 3;

const { submission, description } = currentSelection(isThorough);
const selected = CANARIES.flatMap((canary) => {
  const { name, caughtAs } = canary;
  const files = [...filesWithString(name), ...filesOfOracle(caughtAs)];
  const reason = reasonToTry({ name, files }, submission);
  return reason === undefined ? [] : [{ ...canary, reason }];
});

test('the file of the oracle of every canary is found', () => {
  const orphans = CANARIES.filter(({ caughtAs }) => filesOfOracle(caughtAs).length === 0);
  assert.deepEqual(orphans, []);
});

describe(`${selected.length} of ${CANARIES.length} canaries are detected (${description})`, () => {
  for (const { name, caughtAs, options, reason } of selected) {
    it(`${name} (${reason})`, async (t) => {
      const load = { ...LOAD, ...options.load };
      const scenario = { nodes: NODES, ...options, load, stopsAt: caughtAs };
      for (let seed = 1; seed <= SEEDS_MAX; seed++) {
        const { findings } = await runScenario(seed, scenario);
        // A sabotaged node may fail its assertions too, but only the oracle counts here.
        takeInternalErrors();
        if (findings.some((finding) => caughtAs.test(finding))) return t.diagnostic(`seed ${seed}`);
      }
      assert.fail(`the oracle for ${caughtAs} did not detect the fault in ${SEEDS_MAX} seeds`);
    });
  }
});
