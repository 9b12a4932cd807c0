// Checks transactions across replica groups on six nodes under faults. See spread-keyspaces.ts.

import { deepEqual, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { longTest, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { onlyFaults } from '../../../../faults/fault-profile.ts';
import { COMMIT_ACROSS_GROUPS, Coverage } from '../../../../runs/coverage.ts';
import type { Report } from '../../../../runs/scenario.ts';
import { runSerial } from '../../../../runs/serial-run.ts';
import { watchSpread } from '../../../../runs/spread-keyspaces.ts';
import { runTrees } from '../../../../runs/tree-run.ts';
import { PartitionScenario } from '../../../../scenarios/test-partition-scenario.ts';

function expectProof({ coverage, findings, seed }: Report, flags: string): void {
  deepEqual(findings, [], `replay: npm run sim -- --spread ${flags} --seed ${seed}`);
  ok((coverage[COMMIT_ACROSS_GROUPS] ?? 0) > 10, `seed ${seed} has few commits across groups`);
}

test('transactions across groups are strictly serializable under faults', async () => {
  for (const seed of seedsFrom(3, 1))
    expectProof(await runSerial(seed, { isSpread: true }), '--serial');
});

longTest('transactions across groups stay serializable while leaderships move', async () => {
  const faultProfile = onlyFaults('hasLeaderTransfers');
  const { coverage, findings } = await runSerial(1, { isSpread: true, faultProfile });
  deepEqual(findings, []);
  for (const name of [COMMIT_ACROSS_GROUPS, 'a leadership is transferred']) {
    ok((coverage[name] ?? 0) > 10, `${name}: ${coverage[name]} times`);
  }
});

longTest('collections and queues across groups stay intact under faults', async () => {
  for (const seed of seedsFrom(3, 1))
    expectProof(await runTrees(seed, { isSpread: true }), '--trees');
});

longTest(
  'transactions across groups are strictly serializable on twelve changing nodes',
  async () => {
    const options = { isSpread: true, nodes: 12, faultProfile: { hasMoves: true } };
    for (const seed of seedsFrom(3, 0.7)) {
      expectProof(await runSerial(seed, options), '--serial --nodes 12 --moves');
    }
  },
);

test('the oracles detect a keyspace that refuses transactions across slots', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, partition: 'slots' } as const];
  const scenario = await PartitionScenario.start(4, { keyspaces });
  const listFindings = watchSpread(scenario.cluster, new Coverage());
  await scenario.transfer('n1');
  match(listFindings().join(), /^cross-slot: .*not spread: /);
});
