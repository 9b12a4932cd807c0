// Checks the reads of a lease's holder under random faults (workloads/lease-workload.ts), and under
// racing clients (test/support/key-races).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { findAnomaly } from '../../../../../test/support/key-races/key-history.ts';
import { KEY_RACES, recordRace } from '../../../../../test/support/key-races/key-races.ts';
import { SimulatedTarget } from '../../../../cluster/simulated-target.ts';
import { onlyFaults } from '../../../../faults/fault-profile.ts';
import { runSerial, type SerialRunOptions } from '../../../../runs/serial-run.ts';
import { LeaseScenario } from '../../../../scenarios/test-lease-scenario.ts';

const RUNS: Readonly<Record<string, SerialRunOptions>> = {
  'short faults of the holder': { nodes: 3, faultProfile: onlyFaults() },
  'crashes and restarts': { nodes: 3, faultProfile: onlyFaults('hasCrashes', 'hasCleanRestarts') },
  migrations: { nodes: 3, faultProfile: onlyFaults('hasMoves', 'hasLeaderTransfers') },
};
const JITTERY_LINK = { delayMsMean: 0.3, tailChance: 0.05, tailMs: 6 };
/** Each client of a race draws one of these nodes. */
const MOSTLY_ONE_NODE = ['n1', 'n1', 'n1', 'n1', 'n2', 'n3'];

for (const [name, options] of Object.entries(RUNS)) {
  test(`local reads see every write under ${name}`, async () => {
    for (const seed of seedsFrom(1, 1)) {
      const { findings, reads } = await runSerial(seed, { ...options, hasLeases: true });
      deepEqual(findings, [], `seed ${seed}`);
      ok(reads > 100, `seed ${seed} has only ${reads} local reads`);
    }
  });
}

test('one key is linearizable while a node holds the lease', async () => {
  const s = await LeaseScenario.held();
  s.world.network.setQuality(JITTERY_LINK);
  const nodeOf = (connection: number) => MOSTLY_ONE_NODE[connection % nodeCount]!;
  const nodeCount = MOSTLY_ONE_NODE.length;
  let localReadCount = 0;
  for (const [name, race] of Object.entries(KEY_RACES)) {
    for (const seed of seedsFrom(1, 1)) {
      await s.untilHeld('n1');
      const target = new SimulatedTarget(s.cluster, { database: 0, nodeOf, nodeCount });
      const options = { key: `${name}, ${seed}`, count: 100 };
      const before = s.countersOf('n1').localReads;
      const history = await s.world.settle(recordRace(target, race, options));
      target.close();
      localReadCount += s.countersOf('n1').localReads - before;
      equal(findAnomaly(history), undefined, options.key);
    }
  }
  ok(localReadCount > 500, `only ${localReadCount} reads were local during the races`);
});
