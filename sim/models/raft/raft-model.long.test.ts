// Runs the model checker on the Raft core, and checks that each of its oracles can fail.
// The model leaves out the separate check, flushes, full disks and members that are declared lost.

import { equal, fail, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { longTest, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { formatCounterexample } from '../model-search.ts';
import { LARGE_BOUNDS, SMALL_BOUNDS } from './bounds.ts';
import { CANARIES } from './canaries.ts';
import { type Bounds, searchExhaustively } from './exhaustive-search.ts';
import { ORACLE_NAMES } from './oracles.ts';
import { type RandomOptions, searchRandomly } from './random-search.ts';

/** Each canary is detected within far fewer seeds. */
const CANARY_SEEDS_MAX = 1_000;
const TRACE_COMMAND = 'npm run sim -- --raft --seed';

test('random schedules keep the log safe and live', (t) => {
  const seeds = seedsFrom(1, 300);
  let [states, terms, losses] = [0, 0, 0];
  for (const seed of seeds) {
    const { counterexample, end, ...run } = searchRandomly(seed);
    if (counterexample !== undefined) {
      fail(`${counterexample.violation}; for a trace: ${TRACE_COMMAND} ${seed}`);
    }
    states += run.states;
    terms += end.history.commits.length;
    for (const { formerDisks } of end.members) losses += formerDisks.length;
  }
  t.diagnostic(`${states} states, ${terms} terms with a commit, ${losses} lost disks`);
  ok(terms > 2 * seeds.length && losses > seeds.length / 2, 'the schedules reach too little');
});

test('a group goes on when the only receiver of an offer fails before it has replied', () => {
  equal(searchRandomly(842).counterexample, undefined);
});

test('random schedules with read leases leave no holder behind', () => {
  const seeds = seedsFrom(1, 100);
  let holdingCount = 0;
  for (const seed of seeds) {
    const { counterexample, end, shrink } = searchRandomly(seed, { hasLeases: true });
    if (counterexample !== undefined)
      fail(`seed ${seed}: ${formatCounterexample(shrink(counterexample))}`);
    if (end.members.some(({ isHolding }) => isHolding)) holdingCount += 1;
  }
  ok(holdingCount > seeds.length / 5, `only ${holdingCount} schedules end with a holder`);
});

async function checkAllSchedules(t: TestContext, bounds: Bounds): Promise<void> {
  const { counterexample, states } = searchExhaustively(bounds);
  if (counterexample !== undefined) fail(formatCounterexample(counterexample));
  t.diagnostic(`${states} states`);
  ok(states > 500, `only ${states} states`);
}

for (const [name, bounds] of Object.entries(SMALL_BOUNDS)) {
  test(`all schedules in which ${name}`, (t) => checkAllSchedules(t, bounds));
}

for (const [name, bounds] of Object.entries(LARGE_BOUNDS)) {
  longTest(`all schedules in which ${name}`, (t) => checkAllSchedules(t, bounds));
}

test('a long counterexample shrinks to the events that matter', () => {
  const options = { step: CANARIES['trimmed too early'], oracles: ['trimmed too early'] } as const;
  for (let seed = 1; seed <= CANARY_SEEDS_MAX; seed++) {
    const { counterexample, shrink } = searchRandomly(seed, options);
    if (counterexample === undefined || counterexample.trace.length < 60) continue;
    const short = shrink(counterexample);
    ok(
      short.violation.startsWith('trimmed too early:') && short.trace.length < 40,
      short.trace.join(),
    );
    return;
  }
  fail('no counterexample is long');
});

function expectViolation(name: string, canary: RandomOptions): void {
  const oracles = ORACLE_NAMES.filter((each) => each === name);
  const hasLeases = name === 'stale holder';
  for (let seed = 1; seed <= CANARY_SEEDS_MAX; seed++) {
    const { counterexample } = searchRandomly(seed, { ...canary, hasLeases, oracles });
    if (counterexample?.violation.startsWith(`${name}:`)) return;
  }
  fail(`no seed up to ${CANARY_SEEDS_MAX} detects the canary`);
}

for (const [name, step] of Object.entries(CANARIES))
  test(`the oracle "${name}" detects its canary`, () => expectViolation(name, { step }));

test('the model detects a grant that does not wait for the marked entries', () => {
  expectViolation('stale holder', { grantsAtOnce: true });
});
