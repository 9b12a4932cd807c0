// Tests a rolling restart under load, as described in docs/operating/upgrade.md: each node in turn
// stops when it is safe to do so, and starts again. No request may fail for clients with default
// settings.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ClientCrowd } from '../../support/clients/client-crowd.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';
import { timesOf } from '../../support/inputs/test-repeats.ts';
import { until } from '../../support/until.ts';

/** By default each node restarts once. KVORUM_FUZZ=7 raises the count to 21 restarts. */
const RESTARTS = timesOf(3);
/**
 * Number of requests before each restart and after the last restart, so that every restart happens
 * under client load.
 */
const REQUESTS = 1_000;

test('no request fails during planned restarts', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const crowd = await ClientCrowd.start(cluster);
  const moreRequests = () => {
    const wanted = crowd.requests + REQUESTS;
    return until(`${REQUESTS} more requests`, () => crowd.requests >= wanted);
  };
  try {
    for (let restart = 0; restart < RESTARTS; restart++) {
      const index = restart % cluster.nodes.length;
      const { name } = cluster.nodes[index] as RunningNode;
      const { httpUrl } = cluster.nodes[(index + 1) % cluster.nodes.length] as RunningNode;
      await moreRequests();
      const { code, stderr } = await runKvorum(['safe-to-stop', name, '--wait', '--url', httpUrl]);
      equal(code, 0, stderr);
      await cluster.kill(index, 'SIGTERM');
      await cluster.restart(index);
      if (crowd.failed > 0) t.diagnostic(`after restart ${restart + 1}: ${crowd.failed} failed`);
    }
    await moreRequests();
  } finally {
    await crowd.stop();
  }
  crowd.check(t, `${RESTARTS} restarts`);
});
