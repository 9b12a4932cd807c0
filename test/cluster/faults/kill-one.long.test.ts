// Tests that three real nodes keep their data through kills and lost disks. The scenarios share a
// cluster, and the last scenario leaves it without a majority.

import { test } from 'node:test';
import { startTestCluster } from '../../support/test-cluster.ts';
import { testAntiEntropy } from './test-anti-entropy.ts';
import { testKillOne } from './test-kill-one.ts';

test('three nodes lose processes and disks', async (t) => {
  const cluster = await startTestCluster(t);
  await t.test('a node is killed under load and comes back, twice', (t) => testKillOne(t, cluster));
  await t.test('replicas are repaired on request, and a wiped disk automatically', (t) => {
    return testAntiEntropy(t, cluster);
  });
});
