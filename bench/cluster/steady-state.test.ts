import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { isSteady } from './steady-state.ts';

const tiersOf = (costs: number[], compilerShare = 0) =>
  costs.map((cpuUs) => ({ cpuUs, compilerShare }));

test('a system is steady when its operations have stopped becoming cheaper', () => {
  for (const costs of [[], [100], [100, 80], [100, 80, 70]]) {
    equal(isSteady(tiersOf(costs)), false, `${costs}`);
  }
  equal(isSteady(tiersOf([100, 80, 78])), true);
  equal(isSteady(tiersOf([100, 80, 120, 79])), true);
});

test('a system is not steady while it compiles', () => {
  equal(isSteady(tiersOf([100, 100, 100], 0.3)), false);
});
