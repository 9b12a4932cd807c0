// The progress oracle must blame a cluster that fails requests although it has a healthy majority,
// and no other cluster.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { ClusterOptions } from '../cluster/cluster.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { watchProgress } from '../workloads/workload.ts';
import { SimWorld } from '../world/sim-host.ts';
import { withoutAppends } from './canaries.ts';

async function start(options: ClusterOptions = {}) {
  const world = new SimWorld(1);
  const keyspaces = [{ ...DEFAULT_KEYSPACE, isSloppy: false }];
  const cluster = await RedisCluster.started(world, 3, { storage: {}, keyspaces, ...options });
  const progress = watchProgress(cluster);
  const increment = () => {
    const replies = Array.from({ length: 10 }, () => cluster.connect('n1').send('INCR', 'key'));
    return world.settle(Promise.all(replies));
  };
  await progress.waitUntilDue();
  return { world, cluster, progress, increment };
}

test('canary: a healthy cluster that fails its requests makes no progress', async () => {
  const { increment, progress } = await start({ saboteur: withoutAppends });
  await increment();
  match(progress.findings().join(), /^no progress: 0 of 10 /);
});

test('requests are due only while a majority has been healthy for some time', async () => {
  const { cluster, increment, progress, world } = await start();
  cluster.crash('n3');
  await world.runFor(200);
  await increment();
  match(progress.findings().join(), /^no progress: 0 of 0 /);
  await progress.waitUntilDue();
  await increment();
  await world.runFor(200);
  world.network.cut('n1', 'n2');
  await world.runFor(4_000);
  await increment();
  deepEqual(progress.counts(), { due: 10, served: 10 });
  deepEqual(progress.findings(), []);
});
