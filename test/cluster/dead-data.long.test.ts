// Tests that a real node's background thread frees expired values while another node is down, which
// blocks purges. dead-data.release.test.ts runs the same test at full size.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { startCluster } from '../support/cluster-fixture.ts';
import { untilShrunk, writeDeadData } from '../support/dead-data.ts';

const TOTAL_BYTES = 20_000_000;

test('expired values are removed from disk while a node is down', async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--memory', '12mb'], owner: t });
  await cluster.kill(2);
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  equal(await redis.send('SET', 'lasting', 'value'), 'OK');
  await writeDeadData(cluster, { totalBytes: TOTAL_BYTES, valueBytes: 50_000, ttlSeconds: 1 });
  await untilShrunk(cluster.nodes.slice(0, 2), { bytesMax: TOTAL_BYTES / 4, msMax: 90_000 });
  equal(String(await redis.send('GET', 'lasting')), 'value');
});
