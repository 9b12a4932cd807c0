// Runs the model checker on the rules of one key (replication/register/) and on cluster time.
// The model leaves out unsynced writes, elections, intents, fallbacks and paused virtual machines.

import { equal, fail, match, ok } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { isThorough, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { EXCEPTIONS, type Exception, findViolation, type Observations } from './judgement.ts';
import { LEASE_CANARIES, LEASE_FAULT_CANARIES } from './lease-canaries.ts';
import { CANARIES, FAULT_CANARIES } from './rules.ts';
import { type SearchOptions, searchRandomly } from './search.ts';

const SEEDS = seedsFrom(1, isThorough ? 10_000 : 2_000);
const LEASE_SEEDS = seedsFrom(1, isThorough ? 20_000 : 1_000);
/** A node whose clock has stepped back by an hour races an increment. */
const SLOW_CLOCK_SEED = 5_893;
/** A read takes an abandoned put, which the only peer that it has reached has outranked. */
const OUTRANKED_PUT_SEED = 20_916;
/** Each canary is detected within far fewer seeds. */
const CANARY_SEEDS_MAX = 10_000;
const HEALTHY: SearchOptions = { hasFaults: false, exceptions: [] };
const ALL_EXCEPTIONS = Object.keys(EXCEPTIONS) as Exception[];
const FAULTY: SearchOptions = { hasFaults: true, exceptions: ALL_EXCEPTIONS };

/** Returns the first run whose report begins with `expected`. */
function findViolatingRun(options: SearchOptions, expected: string) {
  for (let seed = 1; seed <= CANARY_SEEDS_MAX; seed++) {
    const run = searchRandomly(seed, options);
    if (run.violation?.startsWith(expected)) return run;
  }
  return fail(`no seed up to ${CANARY_SEEDS_MAX} has the violation "${expected}"`);
}

function findCounterexample(options: SearchOptions): string {
  return findViolatingRun(options, 'not linearizable').explain!();
}

/** Names the fewest exceptions with which a run passes. */
function classify(observations: Observations): string {
  const passesWith = (...exceptions: Exception[]) => !findViolation(observations, exceptions);
  if (passesWith()) return 'linearizable';
  return ALL_EXCEPTIONS.find((exception) => passesWith(exception)) ?? 'both exceptions';
}

/** Gives one command a reply that no write explains. A reader of an abandoned put is preferred. */
function forgeReply({ finalReads, operations }: Observations): Observations {
  const all = [...operations, finalReads[0]!];
  const forged =
    operations.find(({ abandonedPuts = [] }) => abandonedPuts.length > 0) ??
    all.find(({ reply }) => reply !== undefined);
  return {
    finalReads,
    operations: all.map((each) => (each === forged ? { ...each, reply: -1 } : each)),
  };
}

test('without faults, every command ends, and the key is linearizable', (t) => {
  const counts = { repeatedPuts: 0, readsSentToLeader: 0 };
  for (const seed of [SLOW_CLOCK_SEED, ...SEEDS]) {
    const { explain, scenario } = searchRandomly(seed, HEALTHY);
    if (explain !== undefined) fail(explain());
    equal(scenario.cluster.openCount, 0, `seed ${seed}: a command waits for ever`);
    counts.readsSentToLeader += scenario.readsSentToLeader;
    for (const { attempts } of scenario.puts.values()) counts.repeatedPuts += attempts.length - 1;
  }
  t.diagnostic(JSON.stringify(counts));
  ok(Math.min(...Object.values(counts)) > SEEDS.length / 10, 'the schedules reach too little');
});

test('with lost messages, timeouts and a crash, every schedule is judged and passes', (t) => {
  const counts: Record<string, number> = {};
  for (const seed of SEEDS) {
    const { explain, scenario } = searchRandomly(seed, FAULTY);
    if (explain !== undefined) fail(explain());
    const observations = scenario.observe();
    ok(findViolation(forgeReply(observations), ALL_EXCEPTIONS), `seed ${seed} is not judged`);
    const kind = classify(observations);
    counts[kind] = (counts[kind] ?? 0) + 1;
  }
  t.diagnostic(`${SEEDS.length} schedules, none skipped: ${JSON.stringify(counts)}`);
});

test('a put stays abandoned if it has only reached a peer that outranks it', () => {
  const { scenario } = searchRandomly(OUTRANKED_PUT_SEED, { ...FAULTY, hasLeases: true });
  equal(classify(scenario.observe()), 'abandoned put');
});

for (const exception of ALL_EXCEPTIONS) {
  test(`the exception "${exception}" is documented and needed`, () => {
    const page = new URL('../../../docs/reference/edge-cases.md', import.meta.url);
    const text = readFileSync(page, 'utf8').replaceAll(/\s+/g, ' ');
    ok(text.includes(EXCEPTIONS[exception]), `edge-cases.md lacks "${EXCEPTIONS[exception]}"`);
    const exceptions = ALL_EXCEPTIONS.filter((other) => other !== exception);
    match(findCounterexample({ hasFaults: true, exceptions }), /not linearizable.*times out/s);
  });
}

for (const [name, rules] of Object.entries(CANARIES)) {
  test(`the model detects its canary: ${name}`, () => {
    match(findCounterexample({ ...HEALTHY, rules }), /not linearizable/);
  });
}

for (const [name, { rules, violation }] of Object.entries(FAULT_CANARIES)) {
  test(`the exceptions do not hide the canary: ${name}`, () => {
    ok(findViolatingRun({ ...FAULTY, rules }, violation));
  });
}

for (const [name, options, canaries] of [
  ['without faults', HEALTHY, LEASE_CANARIES],
  ['with faults', FAULTY, LEASE_FAULT_CANARIES],
] as const) {
  test(`a holder that answers reads alone keeps the guarantees, ${name}`, (t) => {
    let localReadCount = 0;
    for (const seed of LEASE_SEEDS) {
      const { explain, scenario } = searchRandomly(seed, { ...options, hasLeases: true });
      if (explain !== undefined) fail(explain());
      const { openCount, replicas } = scenario.cluster;
      ok(options.hasFaults || openCount === 0, `seed ${seed}: a command waits for ever`);
      for (const { leases } of replicas) localReadCount += leases.localReadCount;
    }
    t.diagnostic(`${LEASE_SEEDS.length} schedules with ${localReadCount} local reads`);
    ok(localReadCount > LEASE_SEEDS.length / 2, 'the schedules reach too little');
  });

  for (const [canary, rules] of Object.entries(canaries)) {
    test(`the model detects its canary: ${canary}`, () => {
      const { violation } = findViolatingRun({ ...options, hasLeases: true, rules }, '');
      match(violation!, /^(stale holder|holder ahead|not linearizable)/);
    });
  }
}
