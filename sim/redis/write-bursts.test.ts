// Checks that clients that write faster than the disks can flush are slowed down without errors.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../src/node/node.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisCluster } from './redis-cluster.ts';

const OPTIONS = { storage: { memtableBytesMax: 32_768, sealedMax: 2 }, antiEntropyMs: 3_600_000 };
/** The size of each client's values. Only the first size takes the fast path. */
const VALUE_BYTES = [12_000, 20_000, 20_000];
const WRITES_PER_CLIENT = 20;

test('pipelines of large values wait for flushes', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, OPTIONS);
  for (const name of cluster.names) world.node(name).directory.setPace({ syncMs: 10 });
  const clients = VALUE_BYTES.map((bytes) => ({ client: cluster.connect('n1'), bytes }));
  const replies = clients.flatMap(({ client, bytes }, number) => {
    return Array.from({ length: WRITES_PER_CLIENT }, (_, index) => {
      return client.send('SET', `${number}:${index}`, 'x'.repeat(bytes)).then(String, String);
    });
  });
  assert.deepEqual([...new Set(await world.settle(Promise.all(replies), 60_000))], ['OK']);
  for (const name of cluster.names) {
    const { writesRefused } = (cluster.node(name) as Node).metrics().engine;
    assert.ok(writesRefused > 0, `the memtables of ${name} were full`);
  }
  for (const { client } of clients) client.close();
  await world.settle(cluster.closeAll());
});
