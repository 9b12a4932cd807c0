// Checks that no epoch ever has two topology decisions, whatever happens to voters and messages.
// See consensus-model.ts.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { Acceptor } from '../../src/cluster/consensus/acceptor.ts';
import { Proposer } from '../../src/cluster/consensus/proposer.ts';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { importMutant } from '../mutants/mutant-loader.ts';
import { CONSENSUS_MUTANTS } from '../mutants/store/consensus-mutants.ts';
import { type ConsensusCode, runConsensusModel } from './consensus-model.ts';

const PRODUCT: ConsensusCode = { Acceptor, Proposer };
/** Maximum number of seeds to try per mutant. Every mutant is detected within far fewer seeds. */
const SEEDS_MAX = 2_000;

test('each epoch has exactly one decision', async () => {
  let epochs = 0;
  const seeds = seedsFrom(1, 100);
  for (const seed of seeds) {
    const run = await runConsensusModel(seed, PRODUCT);
    equal(run.fault, undefined, `seed ${seed}`);
    epochs += run.epochs;
  }
  ok(epochs > 3 * seeds.length, `only ${epochs} decisions in ${seeds.length} seeds`);
});

for (const mutant of CONSENSUS_MUTANTS) {
  test(`the model detects the mutant: ${mutant.name}`, async (t) => {
    const code = { ...PRODUCT, ...(await importMutant(mutant)) };
    for (let seed = 1; seed <= SEEDS_MAX; seed++) {
      const { fault } = await runConsensusModel(seed, code);
      if (fault === undefined) continue;
      t.diagnostic(`seed ${seed}: ${fault}`);
      return;
    }
    ok(false, `no seed up to ${SEEDS_MAX} detects the mutant`);
  });
}
