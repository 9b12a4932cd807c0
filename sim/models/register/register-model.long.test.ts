// Runs the model checker on the rules of one key (replication/register/) and on cluster time.

import { equal, fail, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { isThorough, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { CANARIES } from './rules.ts';
import { EXCEPTIONS } from './scenario.ts';
import { type SearchOptions, searchRandomly } from './search.ts';

const SEEDS = seedsFrom(1, isThorough ? 10_000 : 2_000);
/** Each canary is detected within far fewer seeds. */
const CANARY_SEEDS_MAX = 10_000;
const HEALTHY: SearchOptions = { hasFaults: false, exceptions: [] };

function findCounterexample(options: SearchOptions): string {
  for (let seed = 1; seed <= CANARY_SEEDS_MAX; seed++) {
    const { explain } = searchRandomly(seed, options);
    if (explain !== undefined) return explain();
  }
  return `no seed up to ${CANARY_SEEDS_MAX} has an anomaly`;
}

test('without faults, every command ends, and the key is linearizable', (t) => {
  const counts = { repeatedPuts: 0, readsSentToLeader: 0 };
  for (const seed of SEEDS) {
    const { explain, scenario } = searchRandomly(seed, HEALTHY);
    if (explain !== undefined) fail(explain());
    equal(scenario.openCount, 0, `seed ${seed}: a command waits for ever`);
    counts.readsSentToLeader += scenario.readsSentToLeader;
    for (const { attempts } of scenario.puts.values()) counts.repeatedPuts += attempts.length - 1;
  }
  t.diagnostic(JSON.stringify(counts));
  ok(Math.min(...Object.values(counts)) > SEEDS.length / 10, 'the schedules reach too little');
});

test('lost messages, timeouts and a crash cause only the two exceptions', (t) => {
  let uncheckedCount = 0;
  for (const seed of SEEDS) {
    const { explain, scenario } = searchRandomly(seed, { hasFaults: true, exceptions: EXCEPTIONS });
    if (explain !== undefined) fail(explain());
    if (scenario.cluster.hasShownAbandonedPut) uncheckedCount += 1;
  }
  t.diagnostic(`${uncheckedCount} of ${SEEDS.length} schedules show an abandoned put`);
  ok(uncheckedCount < SEEDS.length / 3, 'the exceptions hide too many schedules');
});

for (const exception of EXCEPTIONS) {
  test(`the exception "${exception}" is needed`, () => {
    const exceptions = EXCEPTIONS.filter((other) => other !== exception);
    match(findCounterexample({ hasFaults: true, exceptions }), /not linearizable.*times out/s);
  });
}

for (const [name, rules] of Object.entries(CANARIES)) {
  test(`the model detects its canary: ${name}`, () => {
    match(findCounterexample({ ...HEALTHY, rules }), /not linearizable/);
  });
}
