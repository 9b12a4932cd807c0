// Checks that every history of a key is linearizable under any schedule when all rules are enabled.
// For each rule that can be disabled, a known seed produces a non-linearizable history without it.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../src/base/test-repeats.ts';
import { isLinearizable, type Operation } from './linear-history.ts';
import type { TermRule } from './term-model.ts';
import { runTermSchedule, TERM_SHAPES, type TermShapeName } from './term-schedules.ts';

for (const name of Object.keys(TERM_SHAPES) as TermShapeName[]) {
  test(`successive leaders preserve acknowledged writes: ${name}`, () => {
    let leaderships = 0;
    const seeds = seedsFrom(1, 300);
    for (const seed of seeds) {
      const { isSound, model } = runTermSchedule(seed, TERM_SHAPES[name]);
      ok(isSound, `seed ${seed}`);
      leaderships += model.counters.leaderships;
    }
    ok(leaderships > seeds.length, `only ${leaderships} leaderships in ${seeds.length} seeds`);
  });
}

/**
 * Maps each rule to a shape and seed that fail without it. If schedule generation changes, search
 * for new seeds starting at 1.
 */
const FOUND_BY: Readonly<Record<TermRule, readonly [TermShapeName, number]>> = {
  promise: ['duels', 203],
  renew: ['duels', 10],
  'learned from promisers': ['moves', 133],
  confirm: ['duels', 69],
  rebuilt: ['lost disks', 716],
};

for (const [rule, [shape, seed]] of Object.entries(FOUND_BY)) {
  test(`the model detects a violation without this rule: ${rule}`, () => {
    const { isSound } = runTermSchedule(seed, TERM_SHAPES[shape], rule as TermRule);
    equal(isSound, false, `seed ${seed}`);
  });
}

test('the checker rejects histories that are not linearizable', () => {
  const at = (begun: number, ended: number, own: Partial<Operation>): Operation => {
    return { kind: 'read', id: begun, begun, ended, outcome: 'ok', found: undefined, ...own };
  };
  const written = at(1, 2, { kind: 'write', id: 1 });
  ok(isLinearizable([written, at(3, 4, { found: 1 })]));
  ok(!isLinearizable([written, at(3, 4, {})]), 'a stale read');
  const lost = at(3, Number.POSITIVE_INFINITY, { kind: 'write', id: 2, outcome: 'unknown' });
  ok(
    isLinearizable([written, lost, at(4, 5, { found: 1 }), at(6, 7, { found: 2 })]),
    'a write that takes effect late',
  );
  const back = [at(4, 5, { found: 2 }), at(6, 7, { found: 1 })];
  ok(!isLinearizable([written, lost, ...back]), 'a write that is observed and then undone');
});
