// Real cluster clients pipeline ordered writes while a node joins. redirects.release.test.ts has
// more clients and more changes.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { OrderedWriters } from '../support/clients/ordered-writers.ts';
import { useIoredis, useNodeRedis, useRedisPy } from '../support/clients/pipelining-clients.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { requires } from '../support/tools.ts';

/** The manual names the interval for few hash tags. The timeout suits a busy machine. */
const REFRESH = { slotsRefreshInterval: 5_000, slotsRefreshTimeout: 30_000 };

test(
  'clients move to a new node and keep the order of their writes',
  requires('redis-py'),
  async (t) => {
    const cluster = await startCluster({ nodes: 3, owner: t });
    const writers = await OrderedWriters.connect(t, cluster, [
      { name: 'ioredis', tags: 20, connect: useIoredis('pipeline', REFRESH) },
      { name: 'node-redis', tags: 20, connect: useNodeRedis('calls') },
      { name: 'redis-py', tags: 20, connect: useRedisPy('replicas') },
    ]);
    await writers.writeUntilNoneFails();
    const fourth = await cluster.join();
    await untilMembersAre(cluster.nodes[0] as RunningNode, ['n1', 'n2', 'n3', 'n4']);
    await writers.writeUntilAllUse(fourth);
    deepEqual(writers.routingErrors, []);
  },
);
