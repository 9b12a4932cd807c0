// Runs the model checker on the core of atomic commit, and checks that each oracle can fail.
// The model leaves out partial flushes, missing marks, and answers of a deposed leader.

import { equal, fail, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { longTest, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { formatCounterexample } from '../model-search.ts';
import { CANARIES } from './canaries.ts';
import { Cluster, type Setup } from './cluster.ts';
import { finishAndCheck, ORACLES, runRegularly } from './oracles.ts';
import { searchRandomly, searchSystematically } from './search.ts';

/** Each canary is detected within far fewer seeds. */
const CANARY_SEEDS_MAX = 1_000;

const PROGRAMS = {
  'a transaction writes in three groups': ['ABC'],
  'two transactions lock in opposite orders': ['AB', 'BA'],
  'each of two transactions writes what the other reads': ['aB', 'bA'],
  'a read-only transaction meets a writer': ['AB', 'ba'],
};

/** Returns a setup with parallel commits, and a setup with home groups. */
function setupsOf(programs: readonly string[]): Setup[] {
  return [{ programs }, { programs, sequential: [...programs.keys()] }];
}

test('without faults, transactions commit and clean up before any timer', () => {
  for (const setup of Object.values(PROGRAMS).flatMap(setupsOf)) {
    const { programs } = setup;
    const cluster = new Cluster(setup);
    runRegularly(cluster, 1_000);
    for (const findViolation of Object.values(ORACLES)) equal(findViolation(cluster), undefined);
    const operations = [...cluster.history.operations.values()];
    equal(operations.filter(({ outcome }) => outcome === 'committed').length, programs.length);
  }
});

test('a transaction that never waits neither wounds nor is wounded', () => {
  for (const nonWaiting of [[0], [1]]) {
    // The older transaction asks for b while the younger has it.
    const cluster = new Cluster({ programs: ['AB', 'BC'], nonWaiting });
    runRegularly(cluster, 1_000);
    equal(cluster.history.operations.get('T1.1')?.outcome, 'committed');
  }
});

test('a reader does not rely on the locks of a leader that has been replaced', () => {
  const cluster = new Cluster({ programs: ['ab', 'AB'] });
  const writers = cluster.unstarted.splice(1);
  while (cluster.history.operations.get('T0.0')?.reads.a === undefined) runRegularly(cluster, 1);
  for (const message of cluster.network.messages) message.isDelayed = true;
  cluster.groups[0]?.changeLeader({ keptCount: 0, term: 2 });
  cluster.unstarted.push(...writers);
  runRegularly(cluster, 1_000);
  finishAndCheck(cluster);
  equal(cluster.history.operations.get('T0.0')?.outcome, 'aborted');
});

test('random schedules keep transactions atomic, serializable and live', (t) => {
  const seeds = seedsFrom(1, 2_000);
  const counts = { committed: 0, aborted: 0, unknown: 0, recovered: 0, migrations: 0, flushes: 0 };
  for (const seed of seeds) {
    const { cluster, counterexample } = searchRandomly(seed);
    if (counterexample !== undefined) fail(`seed ${seed}: ${formatCounterexample(counterexample)}`);
    for (const { applied, name, outcome } of cluster.history.operations.values()) {
      if (name.startsWith('T')) counts[outcome] += 1;
      if (outcome === 'unknown' && applied.length > 1) counts.recovered += 1;
    }
    if (cluster.migration === 'finished') counts.migrations += 1;
    if (cluster.flushedTerm > 0) counts.flushes += 1;
  }
  t.diagnostic(JSON.stringify(counts));
  ok(Math.min(...Object.values(counts)) > seeds.length / 100, 'the schedules reach too little');
});

async function checkAllSchedules(t: TestContext, programs: string[], deviationsMax: number) {
  for (const setup of setupsOf(programs)) {
    let count = 0;
    for (const { counterexample } of searchSystematically(setup, deviationsMax)) {
      if (counterexample !== undefined) fail(formatCounterexample(counterexample));
      count += 1;
    }
    t.diagnostic(`${count} schedules`);
    ok(count > 500, `only ${count} schedules`);
  }
}

for (const [name, programs] of Object.entries(PROGRAMS)) {
  test(`any event at any step, while ${name}`, (t) => checkAllSchedules(t, programs, 1));
}

longTest('any two events at any steps, while a transaction writes in two groups', (t) => {
  return checkAllSchedules(t, ['AB'], 2);
});

for (const [name, coordinator] of Object.entries(CANARIES)) {
  test(`the oracle "${name}" detects its canary`, () => {
    for (let seed = 1; seed <= CANARY_SEEDS_MAX; seed++) {
      if (searchRandomly(seed, coordinator).counterexample?.violation.startsWith(`${name}:`))
        return;
    }
    fail(`no seed up to ${CANARY_SEEDS_MAX} detects the canary`);
  });
}
