// Whole clusters under faults: seeds that reach rare situations, a canary for each oracle, and many
// more seeds. scenario.test.ts runs a few.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CANARIES } from './canaries.ts';
import { mutantNamed } from './mutants/mutants.ts';
import { huntMutant } from './runs/mutant-hunt.ts';
import { runScenario } from './scenario.ts';

/** Seeds that reach a situation in which a bug would break a promise; the text names that bug. */
const REGRESSIONS: [seed: number, what: string][] = [
  [8, 'a forwarded write whose frame came twice became two siblings'],
  [9, 'a log poisoned while it closes'],
  [20_011, 'a node in a new incarnation took its healthy disk for an old copy'],
  [10_024, 'a damaged slot never healed if others had newer versions of its keys'],
  [94_002, 'a stale read: a disk was destroyed while nodes were down that were being rebuilt'],
  [10_037, 'a slot was never recorded as complete after one refused write'],
  [20_669, 'the simulator took a node for complete that rebuilt its slots again after a power cut'],
  [826_403_980, 'a flush dropped later writes if another flush began while it waited for the disk'],
];

/**
 * These seeds were found by runs of plain clients and sessions only, in which no members came or
 * went, and reach their situations only so.
 */
const AS_FOUND = {
  load: { pipelines: 0, linear: 0, counters: 0, transactions: 0, isLasting: false },
  faultProfile: { hasMoves: false },
};

/** Canaries for oracles that only a bug inside a node can provoke: mutants by their names. */
const MUTANT_CANARIES: [name: string, caughtAs: RegExp][] = [
  ['a put is not repeated if an older write has a later time', /comes after|newer than/],
  ['a member that sends but answers nothing is taken for alive', /^not noticed:/],
  ['a node in a new incarnation distrusts its healthy disk', /^distrustful:/],
  [
    'a slot is read from its next primaries while others write to the old ones only',
    /^not handed over:/,
  ],
  ['slots that have moved away are kept', /^left behind:/],
  ['a read does not ask whether its node still leads', /^not linearizable:/],
  ['a merge loses what the other side of a split has counted', /^counted wrong:/],
  ['a transaction replaces what was written since its keys were read', /^not one after another:/],
];

const FRESH_SEEDS = 60;

for (const [seed, what] of REGRESSIONS) {
  test(`seed ${seed}: ${what}`, async () => {
    assert.deepEqual((await runScenario(seed, AS_FOUND)).findings, []);
  });
}

test('seed 7016: a transaction was refused by a full disk, and done later', async () => {
  const load = { plainTransactions: 1 };
  const { findings } = await runScenario(7016, { load, faultProfile: { hasMoves: false } });
  assert.deepEqual(findings, []);
});

/** The same for seeds of the usual load. */
const USUAL_REGRESSIONS: typeof REGRESSIONS = [
  [900_317, 'a fallback dropped a copy whose hint it could not read at its start'],
  [900_482, 'the oracle of counters blamed a node that had to repeat an incarnation'],
  [900_404, 'a read took the copy of a fallback that had delivered the one it told of'],
  [900_835, 'the same of a primary that had dropped its damaged slot meanwhile'],
  [901_378, 'a leader dropped its damaged slot, and went on answering from it'],
  [901_394, 'an empty replica counted because all had answered, though one then failed'],
  [910_063, 'the oracles did not know the second attempt of a put whose client had given up'],
  [910_678, 'a decision that nobody finished named voters that lost their disks one by one'],
  [911_872, 'the oracle missed the copies of hints on a node that had dropped a damaged slot'],
];

for (const [seed, what] of USUAL_REGRESSIONS) {
  test(`seed ${seed}: ${what}`, async () => {
    assert.deepEqual((await runScenario(seed)).findings, []);
  });
}

/** The same for runs in which members come and go. */
const MOVE_REGRESSIONS: typeof REGRESSIONS = [
  [930_362, 'a cancelled replacement was asked for again, and a member left'],
  [931_026, 'the simulator gave up a rotten disk before a node with hints was back'],
  [1_002_500, 'the oracle expected a node without slots to take every step'],
  [1_002_619, 'a hint stayed for ever, because its recipients had concurrent contexts'],
  [1_010_878, 'a slot counted as rebuilt although its record was refused'],
  [1_010_941, 'a watermark that was unreadable when its slot was dropped came back'],
  [1_020_799, 'a node flushed without a member that it did not know yet'],
  [1_031_236, 'the oracle missed the copy of a fallback that a flush had removed'],
  [1_031_438, 'the simulator kept a rotten disk for the nodes of a cancelled plan'],
  [1_032_259, 'a node forgot a purged delete when it dropped the empty slot for damage'],
];

for (const [seed, what] of MOVE_REGRESSIONS) {
  test(`seed ${seed}: ${what}`, async () => {
    assert.deepEqual((await runScenario(seed, { faultProfile: { hasMoves: true } })).findings, []);
  });
}

for (const canary of CANARIES) {
  test(`canary: ${canary.name}`, async () => {
    for (let seed = 1; seed <= 40; seed++) {
      const { findings } = await runScenario(seed, canary.options);
      if (findings.some((finding) => canary.caughtAs.test(finding))) return;
    }
    assert.fail(`40 seeds did not catch it: the oracle that says ${canary.caughtAs} is blind`);
  });
}

for (const [name, caughtAs] of MUTANT_CANARIES) {
  test(`canary: ${name}`, async () => {
    // Another oracle may find it first.
    for (let seed = 1; seed <= 120; ) {
      const { seeds, finding } = await huntMutant(mutantNamed(name), seed, 120);
      if (caughtAs.test(finding ?? '')) return;
      seed += seeds;
    }
    assert.fail(`120 seeds did not catch it: the oracle that says ${caughtAs} is blind`);
  });
}

test(`${FRESH_SEEDS} seeds of crashes, partitions, bad disks keep every promise`, async () => {
  let acknowledged = 0;
  for (let seed = 10_001; seed <= 10_000 + FRESH_SEEDS; seed++) {
    const report = await runScenario(seed);
    acknowledged += report.acknowledged;
    assert.deepEqual(report.findings, [], `replay: npm run sim -- --seed ${seed}`);
  }
  assert.ok(acknowledged > 50 * FRESH_SEEDS, `only ${acknowledged} writes were acknowledged`);
});
