// Checks reads without the leader under random faults (workloads/replica-read-workload.ts).

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { onlyFaults } from '../../../../faults/fault-profile.ts';
import { runSerial, type SerialRunOptions } from '../../../../runs/serial-run.ts';

const RUNS: Readonly<Record<string, SerialRunOptions>> = {
  // Only a replica that is stale and still connected tests the confirmation, as the canary shows.
  'lagging replicas': { nodes: 3, faultProfile: onlyFaults('hasLossyNetwork', 'hasClogs') },
  'restored disks': { nodes: 3, faultProfile: { hasOldDisks: true, hasPartitions: true } },
  migrations: { isSpread: true, faultProfile: { hasMoves: true } },
};

for (const [name, options] of Object.entries(RUNS)) {
  test(`reads without the leader are strictly serializable under faults and ${name}`, async () => {
    for (const seed of seedsFrom(1, 1)) {
      const { findings, reads } = await runSerial(seed, { ...options, isReadingReplicas: true });
      deepEqual(findings, [], `seed ${seed}`);
      ok(reads > 50, `seed ${seed} has only ${reads} reads without the leader`);
    }
  });
}
