// Tests that deleted, expired and flushed keys are purged when all nodes are up, and are not
// resurrected by a node that was down. Uses real processes that are killed and restarted.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningCluster, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

/** Hash tags that put the keys into few slots, so that a few purges are enough. */
const TAGS = ['a', 'b', 'c', 'd'];
const KEYS_PER_TAG = 30;
const DOWN_NODE = 2;

/** Of every three keys one stays, one is deleted, and one expires. */
const KEYS = TAGS.flatMap((tag) => Array.from({ length: KEYS_PER_TAG }, (_, i) => `{${tag}}-${i}`));
const staying = KEYS.filter((_, i) => i % 3 === 0);
const deleted = KEYS.filter((_, i) => i % 3 === 1);
const expiring = KEYS.filter((_, i) => i % 3 === 2);

test('deleted, expired and flushed keys are purged despite a node outage', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const redis = await connectTo(t, cluster, 0);
  for (const key of [...staying, ...deleted]) equal(await redis.send('SET', key, key), 'OK');
  for (const key of expiring) equal(await redis.send('SET', key, key, 'PX', '1'), 'OK');
  await cluster.kill(DOWN_NODE);
  for (const key of deleted) equal(await redis.send('DEL', key), 1);

  await t.test('purging waits while a replica is down', async () => {
    // The deletes may be done before the node has noticed that n3 is down.
    const metrics = await until('every slot waits for n3', async () => {
      const each = await metricsOf(cluster.nodes[0] as RunningNode);
      return each('kvorum_reaping_waits{node="n3"}', 0) === TAGS.length && each;
    });
    equal(metrics('kvorum_reaped_total'), 0);
  });

  await t.test('keys are purged after it returns, and stay purged after restarts', async () => {
    await cluster.restart(DOWN_NODE);
    await waitUntilPurged(cluster);
    equal(await redis.send('DBSIZE'), staying.length);
    await cluster.kill(1);
    await cluster.restart(1);
    for (let node = 0; node < 3; node++) {
      const own = await connectTo(t, cluster, node);
      const found: string[] = [];
      for (const key of KEYS) if ((await own.send('EXISTS', key)) === 1) found.push(key);
      deepEqual(found, staying);
    }
  });

  await t.test('a flush leaves nothing', async () => {
    equal(await redis.send('FLUSHALL'), 'OK');
    await waitUntilPurged(cluster);
    equal(await redis.send('DBSIZE'), 0);
    const watermarks = await metricsOf(cluster.nodes[DOWN_NODE] as RunningNode);
    ok(watermarks('kvorum_floors_raised_total') > 0);
  });
});

async function connectTo(t: TestContext, cluster: RunningCluster, node: number) {
  const connection = await cluster.connect(node, LONG_TIMEOUT);
  t.after(() => connection.close());
  return connection;
}

/** Waits until no node has deleted or expired keys. */
async function waitUntilPurged({ nodes }: RunningCluster): Promise<void> {
  await until('all deleted keys are purged', async () => {
    const metrics = await Promise.all(nodes.map((node) => metricsOf(node)));
    return metrics.every((of) => of('kvorum_reaping_slots') === 0);
  });
}
