// Tests a rolling restart under load, as described in docs/operating/upgrade.md: each node in turn
// stops when it is safe to do so, and starts again. No request may fail for clients with default
// settings. Then all nodes are killed at once (kill-all.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { after, test } from 'node:test';
import { ClientCrowd } from '../../support/clients/client-crowd.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { timesOf } from '../../support/inputs/test-repeats.ts';
import { until } from '../../support/until.ts';
import { killAllRounds } from './kill-all.ts';

/** By default each node restarts once. KVORUM_FUZZ=7 raises the count to 21 restarts. */
const RESTARTS = timesOf(3);
/**
 * Number of requests before each restart and after the last restart, so that every restart happens
 * under client load.
 */
const REQUESTS = timesOf(350);
const KILL_ROUNDS = timesOf(1);

const cluster = await startCluster({ nodes: 3 });
after(() => cluster.stop());

test('no request fails during planned restarts', async (t) => {
  const crowd = await ClientCrowd.start(cluster);
  const moreRequests = () => {
    const wanted = crowd.requests + REQUESTS;
    return crowd.pace.hurryUntil(
      until(`${REQUESTS} more requests`, () => crowd.requests >= wanted),
    );
  };
  try {
    for (let restart = 0; restart < RESTARTS; restart++) {
      const index = restart % cluster.nodes.length;
      const { name } = cluster.nodes[index] as RunningNode;
      const { httpUrl } = cluster.nodes[(index + 1) % cluster.nodes.length] as RunningNode;
      await moreRequests();
      const { code, stderr } = await runKvorum(['safe-to-stop', name, '--wait', '--url', httpUrl]);
      equal(code, 0, stderr);
      await crowd.pace.hurryUntil(cluster.kill(index, 'SIGTERM'));
      await cluster.restart(index);
      if (crowd.failed > 0) t.diagnostic(`after restart ${restart + 1}: ${crowd.failed} failed`);
    }
    await moreRequests();
  } finally {
    await crowd.stop();
  }
  crowd.check(t, `${RESTARTS} restarts`);
});

test('killing all nodes at once under load loses no acknowledged write', async (t) => {
  let rounds = 0;
  for await (const figures of killAllRounds(cluster, { rounds: KILL_ROUNDS })) {
    const { round, acknowledged, open, wrong, restartMs } = figures;
    t.diagnostic(
      `round ${round}: ${acknowledged} acknowledged, ${open} unknown, ready in ${restartMs | 0} ms`,
    );
    deepEqual(wrong, []);
    ok(acknowledged > 0);
    rounds += 1;
  }
  equal(rounds, KILL_ROUNDS);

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
