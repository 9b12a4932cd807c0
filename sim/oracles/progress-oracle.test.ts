// The progress oracle must blame a cluster that fails requests although it has a healthy majority,
// and no other cluster.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../src/protocol/keyspace.ts';
import type { ClusterOptions } from '../cluster/cluster.ts';
import { RedisCluster } from '../redis/redis-cluster.ts';
import { PartitionScenario } from '../redis/test-partition-scenario.ts';
import { watchProgress } from '../redis/workload.ts';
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

test('a gathering that a dead node blocks excuses only the requests that wait for it', async () => {
  const scenario = await PartitionScenario.startMixed(4);
  const { cluster, world } = scenario;
  await scenario.decideFirstTopology();
  const progress = watchProgress(cluster);
  cluster.crash('n4');
  await progress.waitUntilDue();
  const lose = async (...commands: readonly (readonly string[])[]) => {
    const client = cluster.connect('n1');
    for (const words of commands) void client.send(...words);
    await world.runFor(1_000);
    client.close();
    await world.runFor(100);
  };
  await lose(['EVAL', 'return 1', '2', 'a', 'b'], ['GET', 'a']);
  deepEqual(progress.counts(), { due: 0, served: 0 });
  await lose(['BLPOP', 'empty', '0']);
  await lose(['SELECT', '1'], ['BLPOP', 'empty', '0'], ['EVAL', 'return 1', '0']);
  deepEqual(progress.counts(), { due: 3, served: 0 });
});
