// Tests that libraries of Redis functions survive a restart, and reach a node that joins.

import { equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { type RunningCluster, startCluster } from '../support/cluster-fixture.ts';
import { STOCK } from './test-stock-library.ts';

const url = (cluster: RunningCluster, node: number): string => cluster.nodes[node]?.url ?? '';

test('a restarted node and a newly joined node have the libraries', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const first = new Redis(url(cluster, 0));
  t.after(() => first.disconnect());
  equal(await first.function('LOAD', STOCK), 'stock');
  await first.set('shoes', 3);
  // Together with the existing library, this library reaches the total size limit.
  const large = `#!lua name=large\n--${'ä'.repeat(130_000)}`;
  const code = `${large}\nredis.register_function('large', function() return 1 end)`;
  equal(await first.function('LOAD', code), 'large');
  await cluster.kill(2, 'SIGKILL');
  await cluster.restart(2);
  await cluster.join();
  for (const node of [2, 3]) {
    const client = new Redis(url(cluster, node));
    equal(await client.fcall('left', 1, 'shoes'), 3);
    equal(await client.fcall('large', 0), 1);
    client.disconnect();
  }
  equal(await first.function('FLUSH'), 'OK');
  await rejects(first.fcall('left', 1, 'shoes'), /Function not found/);
});
