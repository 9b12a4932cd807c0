// Tests that every kind of delete takes effect even if the read that precedes it has missed the
// value.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { RACE_WINDOW_MS } from '../../../../../src/dynamo/causality/origin.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value, type Word } from '../../../../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const SINGLE_DELETES: Readonly<Record<string, (key: string) => Word[][]>> = {
  del: (key) => [['DEL', key]],
  unlink: (key) => [['UNLINK', key]],
  getdel: (key) => [['GETDEL', key]],
  expire: (key) => [['EXPIRE', key, -1]],
  'kv.del': (key) => [['KV.DEL', key]],
};

const ALL_DELETES: typeof SINGLE_DELETES = {
  ...SINGLE_DELETES,
  multi: (key) => [['MULTI'], ['DEL', key], ['EXEC']],
  script: (key) => [['EVAL', "return redis.call('DEL', KEYS[1])", 1, key]],
};

async function startCluster(size: number, options: RedisClusterOptions) {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, size, { storage: {}, ...options });
  const send = async (node: string, commands: readonly Word[][]): Promise<Value> => {
    const client = cluster.connect(node);
    const replies = await world.settle(Promise.all(commands.map((each) => client.send(...each))));
    return replies.at(-1) as Value;
  };
  const partition = async (group: readonly string[]) => {
    const others = cluster.names.filter((name) => !group.includes(name));
    world.network.partition(group, others);
    await world.runFor(5_000);
  };
  /** Heals the network, and returns the keys that any node still finds. */
  const survivors = async (keys: readonly string[]) => {
    world.network.healAll();
    await world.runFor(10_000);
    const found = new Set<string>();
    for (const node of cluster.names) {
      for (const key of keys) if ((await send(node, [['GET', key]])) !== null) found.add(key);
    }
    await world.settle(cluster.closeAll());
    return [...found];
  };
  return { world, cluster, send, partition, survivors };
}

test('a key that has not arrived from the other data center stays deleted', async () => {
  const copies = { east: 2, west: 3 };
  const local = { r: 'local-quorum', w: 'local-quorum' } as const;
  const { send, partition, survivors } = await startCluster(5, {
    dataCenters: ['east', 'east', 'west', 'west', 'west'],
    keyspaces: [{ ...DEFAULT_KEYSPACE, n: 5, copies, ...local }],
  });
  await send('n3', [['SET', 'overwritten', 'old']]);
  await partition(['n1', 'n2']);
  const keys = [...Object.keys(ALL_DELETES), 'overwritten'];
  for (const key of keys) equal(await send('n1', [['SET', key, 'east']]), 'OK');
  equal(await send('n3', [['DEL', 'overwritten']]), 1);
  const replies: Value[] = [];
  for (const [key, commands] of Object.entries(ALL_DELETES)) {
    replies.push(await send('n3', commands(key)));
  }
  deepEqual([replies[0], replies[2], replies.at(-2), replies.at(-1)], [0, null, [0], 0]);
  deepEqual(await survivors(keys), []);
});

test('a key that has not arrived because of W = 1 stays deleted', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, r: 1, w: 1 }];
  const { world, send, partition, survivors } = await startCluster(3, { keyspaces });
  await partition(['n1']);
  for (const [key, commands] of Object.entries(SINGLE_DELETES)) {
    equal(await send('n1', [['SET', key, 'alone']]), 'OK');
    // The two sides of the partition share no replica, so their clocks determine the order of the
    // writes.
    await world.runFor(2);
    await send('n2', commands(key));
  }
  deepEqual(await survivors(Object.keys(SINGLE_DELETES)), []);
});

test('a node without a majority deletes a key that has not reached it', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, r: 1, w: 1 }];
  const { world, send, partition, survivors } = await startCluster(3, { keyspaces });
  await partition(['n1']);
  equal(await send('n2', [['SET', 'key', 'unseen']]), 'OK');
  await world.runFor(2);
  equal(await send('n1', [['DEL', 'key']]), 0);
  deepEqual(await survivors(['key']), []);
});

test('a key stays deleted after a single unseen write with W = 1', async () => {
  const { world, send, partition, survivors } = await startCluster(3, {});
  await send('n2', [['SET', 'key', 'old']]);
  await partition(['n1']);
  ok(!((await send('n1', [['KV.PUT', 'key', 'alone', 'W', 1]])) instanceof ReplyError));
  await world.runFor(2);
  equal(await send('n2', [['DEL', 'key']]), 1);
  deepEqual(await survivors(['key']), []);
});

test('a key stays deleted after an unseen write that fallbacks acknowledged', async () => {
  const { world, cluster, send, partition, survivors } = await startCluster(5, {});
  const [overwritten, created] = ['{slot}overwritten', '{slot}created'];
  const [first, second, third] = cluster.holders(`0/${created}`) as [string, string, string];
  await send(first, [['SET', overwritten, 'old']]);
  await partition([first, second]);
  equal(await send(third, [['MSET', overwritten, 'new', created, 'new']]), 'OK');
  equal(await send(first, [['DEL', overwritten]]), 1);
  await world.runFor(RACE_WINDOW_MS + 1_000);
  equal(await send(first, [['DEL', created]]), 0);
  deepEqual(await survivors([overwritten, created]), []);
});

test('deleting a missing key writes nothing if reads see all writes', async () => {
  const { world, cluster, send } = await startCluster(3, { purgePauseMs: 60_000 });
  await world.runFor(2_000);
  for (const [key, commands] of Object.entries(ALL_DELETES)) await send('n1', commands(key));
  await world.settle(cluster.closeAll());
  for (const name of cluster.names) {
    deepEqual([...(await world.settle(cluster.contents(name))).objects.keys()], []);
  }
});
