// WAIT after a write of the replicated log counts the replicas that have the write, and no others,
// through any node.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, Word } from '../../../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

/** Starts a cluster in which the group of the key `k` has a leader. */
async function start(size: number, options: RedisClusterOptions = {}) {
  const world = new SimWorld(1);
  const idle = { antiEntropyMs: 3_600_000, purgePauseMs: 3_600_000 };
  const cluster = await RedisCluster.started(world, size, { ...idle, ...options });
  const send = async (client: RedisClient, ...lines: string[]) => {
    const commands = lines.map((line): Word[] => line.split(' '));
    return (await world.settle(client.sendTogether(commands))).flat();
  };
  await send(cluster.connect('n1'), 'INCR k');
  const leader = cluster.names.find((name) => cluster.node(name)?.metrics().groupsLed) as string;
  const [follower = '', third = ''] = cluster.names.filter((name) => name !== leader);
  return { world, cluster, send, leader, follower, third };
}

test('WAIT and WAITAOF count all replicas of a logged write, through every node', async () => {
  const { cluster, send } = await start(4);
  for (const name of cluster.names) {
    const client = cluster.connect(name);
    deepEqual(await send(client, 'WAIT 9 0'), [2], `before a write on ${name}`);
    for (const write of [['INCR k'], ['HSET {k}h f v'], ['MULTI', 'INCR k', 'EXEC'], ['DEL k']]) {
      await send(client, ...write);
      deepEqual(await send(client, 'WAIT 2 1000', 'WAIT 9 0'), [2, 2], `${write} on ${name}`);
    }
    await send(client, 'INCR k');
    deepEqual(await send(client, 'WAITAOF 1 2 1000'), [1, 2]);
  }
});

test('WAIT counts a replica when it has received the write, and not before', async () => {
  const { world, cluster, send, leader, follower, third } = await start(3);
  for (const name of [leader, follower]) {
    const client = cluster.connect(name);
    world.network.setLink(leader, third, { delayMsMin: 200 });
    await send(client, 'INCR k');
    deepEqual(await send(client, 'WAIT 2 50', 'WAIT 2 5000'), [1, 2], name);
  }
});

test('WAIT does not count a replica that has skipped the write', async () => {
  const { world, cluster, send, leader, follower, third } = await start(3);
  const client = cluster.connect(follower);
  world.network.isolate(third);
  await send(client, 'INCR k');
  deepEqual(await send(client, 'WAIT 2 0'), [1]);
  // The next leader retains no settled entry.
  await world.runFor(1_000);
  cluster.crash(leader);
  await world.settle(cluster.start(leader));
  await world.runFor(3_000);
  await send(cluster.connect(follower), 'INCR {k}other');
  world.network.rejoin(third);
  await world.runFor(5_000);
  const other = cluster.connect(follower);
  await send(other, 'INCR {k}other');
  deepEqual(await send(other, 'WAIT 2 1000'), [2]);
  equal((await send(client, 'WAIT 2 1000'))[0], 1);
});

test('WAIT on the leader does not count a follower that has fallen too far behind', async () => {
  const storage = { memoryBytes: 32 * 1024 * 1024 };
  const { world, cluster, send, leader, third } = await start(3, { storage });
  const [client, bulk] = [cluster.connect(leader), cluster.connect(leader)];
  world.network.setLink(third, leader, { delayMsMin: 400 });
  // The requests in flight use up the follower's share, so the leader sends it no further entry.
  for (let count = 0; count < 8; count++) await send(bulk, 'INCR {k}other');
  await send(client, 'INCR k');
  const value = 'x'.repeat(1_000_000);
  for (let count = 0; count < 10; count++) await send(bulk, `GETSET {k}${count} ${value}`);
  deepEqual(await send(client, 'WAIT 2 5000'), [1]);
});

test('WAIT counts the group with the fewest copies of a write across groups', async () => {
  const { world, cluster, send } = await start(6);
  const victim = cluster.holders('0/b').find((name) => !cluster.holders('0/a').includes(name))!;
  const client = cluster.connect(cluster.holders('0/a')[0]!);
  // The larger write selects the home group.
  const write = ['MULTI', `SET a ${'x'.repeat(100)}`, 'INCR b', 'EXEC'];
  await send(client, ...write);
  deepEqual(await send(client, 'WAIT 2 1000'), [2]);
  cluster.crash(victim);
  await world.runFor(5_000);
  // The groups commit concurrently, so either group may respond first.
  for (const name of cluster.names.filter((each) => each !== victim)) {
    const writer = cluster.connect(name);
    await send(writer, ...write);
    deepEqual(await send(writer, 'WAIT 2 1000'), [1]);
  }
});
