// Runs a round of kill-all.ts as a test.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { startCluster } from '../../support/cluster-fixture.ts';
import { timesOf } from '../../support/inputs/test-repeats.ts';
import { killAllRounds } from './kill-all.ts';

const ROUNDS = timesOf(1);

test('killing all nodes at once under load loses no acknowledged write', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  let rounds = 0;
  for await (const figures of killAllRounds(cluster, { rounds: ROUNDS })) {
    const { round, acknowledged, open, wrong, restartMs } = figures;
    t.diagnostic(
      `round ${round}: ${acknowledged} acknowledged, ${open} unknown, ready in ${restartMs | 0} ms`,
    );
    deepEqual(wrong, []);
    ok(acknowledged > 0);
    rounds += 1;
  }
  equal(rounds, ROUNDS);

  await t.test('canary: the check detects disks that are wiped during the outage', async () => {
    const sabotage = async () => {
      for (const { directory } of cluster.nodes) await rm(directory, { recursive: true });
    };
    let wrong = 0;
    for await (const figures of killAllRounds(cluster, { rounds: 1, sabotage })) {
      wrong += figures.wrong.length;
    }
    ok(wrong > 0);
  });
});
