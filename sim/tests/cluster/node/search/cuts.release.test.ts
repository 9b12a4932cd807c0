// Queries see whole transactions, and do not fail, while the slots move to a new node.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { keepSpread } from '../../../../runs/spread-keyspaces.ts';
import { QueriedTransfersWorkload } from '../../../../workloads/queried-transfers-workload.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

test('queries see whole transactions while a node joins', async () => {
  const world = new SimWorld(7);
  const keyspaces = [keepSpread(DEFAULT_KEYSPACE)];
  const options = { storage: {}, keyspaces, moveBytesPerSecond: 20_000 };
  const cluster = await RedisCluster.started(world, 4, options);
  const workload = new QueriedTransfersWorkload(cluster, { thinkMsMax: 15 });
  await world.settle(workload.prepare());
  const hasJoined = () => {
    const { placement, slotOwners } = cluster.topology;
    return slotOwners.length === 5 && placement.moving === undefined;
  };
  await world.settle(Promise.all([cluster.join('n5'), workload.run(hasJoined)]));
  const { counts, findings } = workload;
  deepEqual([findings, counts.failed], [[], 0]);
  ok(counts.answered > 200, JSON.stringify(counts));
});
