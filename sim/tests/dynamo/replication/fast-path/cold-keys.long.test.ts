// Checks that requests are also batched when their keys must be read from disk.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 60 }, (_, i) => `k${i}`);
const FILLER = 'x'.repeat(200);
const OPTIONS = {
  storage: { memtableBytesMax: 8_192, blockCacheBytes: 4 << 20 },
  antiEntropyMs: 3_600_000,
};

test('reads, puts and deletes of cold keys wait for the disk and then join a batch', async () => {
  const world = new SimWorld(1);
  // Only with this order does DEL take the fast path.
  const keyspaces = [{ ...DEFAULT_KEYSPACE, order: 'key' } as const];
  const cluster = await RedisCluster.started(world, 4, { ...OPTIONS, keyspaces });
  const client = cluster.connect('n1');
  const sendAll = async (command: (key: string) => Word[]) => {
    const replies = await world.settle(
      Promise.all(KEYS.map((key) => client.send(...command(key)))),
    );
    return [...new Set(replies.map(String))];
  };
  const sum = (count: (node: Node) => number) => {
    return cluster.running().reduce((total, node) => total + count(node), 0);
  };
  const count = () => ({
    batched: sum(({ plain }) => plain.counters.batched.local + plain.counters.batched.forwarded),
    left: sum(
      ({ plain }) => plain.counters.unbatched.replies + plain.counters.unbatched.forwarding,
    ),
    misses: sum((node) => node.metrics().engine.blockCacheMisses),
  });
  for (const name of cluster.names) world.node(name).directory.setPace({ memoryShare: 0 });
  const commands = [
    { words: (key: string) => ['GET', key], reply: 'old' },
    { words: (key: string) => ['SET', key, 'new'], reply: 'OK' },
    { words: (key: string) => ['DEL', key], reply: '1' },
  ];
  for (const { words, reply } of commands) {
    await sendAll((key) => ['SET', key, 'old']);
    // These writes push the keys out of the memtables.
    for (const round of [1, 2, 3]) await sendAll((key) => ['SET', `${round}${key}`, FILLER]);
    await world.runFor(500);
    const before = count();
    assert.deepEqual(await sendAll(words), [reply]);
    const after = count();
    assert.ok(after.misses > before.misses, `${reply}: blocks were read`);
    assert.deepEqual([after.batched - before.batched, after.left - before.left], [KEYS.length, 0]);
  }
  client.close();
  await world.settle(cluster.closeAll());
});

test('a read finds a write that is only on the disks of other replicas', async () => {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 3, OPTIONS);
  const sendAll = async (name: string, command: (key: string) => Word[]) => {
    const client = cluster.connect(name);
    const replies = await world.settle(
      Promise.all(KEYS.map((key) => client.send(...command(key)))),
    );
    client.close();
    return [...new Set(replies.map(String))];
  };
  world.node('n3').directory.setPace({ memoryShare: 0 });
  world.network.partition(['n1'], ['n2']);
  assert.deepEqual(await sendAll('n2', (key) => ['SET', key, 'missed']), ['OK']);
  for (const round of [1, 2, 3]) await sendAll('n3', (key) => ['SET', `${round}${key}`, FILLER]);
  await world.runFor(500);
  assert.deepEqual(await sendAll('n1', (key) => ['GET', key]), ['missed']);
  await world.settle(cluster.closeAll());
});
