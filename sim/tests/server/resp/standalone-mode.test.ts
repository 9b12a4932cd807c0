// Tests what clients see of a cluster with `redis-mode = "standalone"`.
// test/clients/one-address.long.test.ts compares the replies with those of Redis.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { type RedisClient, ReplyError } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const KEYS = Array.from({ length: 100 }, (_, i) => `key:${i}`);
const DISABLED = new ReplyError('ERR This instance has cluster support disabled');

async function start() {
  const world = new SimWorld(1);
  const cluster = await RedisCluster.started(world, 4, { server: { redisMode: 'standalone' } });
  await world.runFor(1_000);
  const send = (client: RedisClient, ...lines: readonly string[]) => {
    return world.settle(client.sendTogether(lines.map((line) => line.split(' '))));
  };
  return { world, cluster, send };
}

test("only Kvorum's own client sees the nodes, and nobody gets MOVED", async () => {
  const { world, cluster, send } = await start();
  const greeting = ['HELLO 3', 'CLIENT CAPA redirect', 'CLIENT MAINT_NOTIFICATIONS ON'];
  // The first member announces the death of another.
  const { members } = (cluster.node('n1') as Node).cluster.status();
  const [first, second] = members.map(({ name }) => name) as [string, string];
  const other = cluster.connect(first);
  const own = cluster.connect(first);
  await send(other, ...greeting);
  await send(own, 'KV.CLUSTER', ...greeting);
  deepEqual(await send(other, 'READONLY', 'CLUSTER SLOTS'), [DISABLED, DISABLED]);
  const [confirmation, slots] = await send(own, 'READONLY', 'CLUSTER SLOTS');
  equal(confirmation, 'OK');
  ok(Array.isArray(slots) && slots.length >= 4);
  const script = other.send('EVAL', "return redis.pcall('CLUSTER', 'KEYSLOT', KEYS[1])", 1, 'a');
  deepEqual(await world.settle(script), DISABLED);
  for (const client of [other, own]) {
    const replies = await send(client, ...KEYS.map((key) => `SET ${key} 1`));
    deepEqual(new Set(replies), new Set(['OK']));
  }
  cluster.crash(second);
  await world.runFor(15_000);
  deepEqual(other.pushes, []);
  equal(own.pushes[0]?.[0], 'SMIGRATED');
});

test('INFO counts the keys of all nodes, also while a node is down', async () => {
  const { world, cluster, send } = await start();
  const client = cluster.connect('n1');
  await send(client, ...KEYS.map((key, i) => `SET ${key} 1${i < 10 ? ' EX 1000' : ''}`));
  await world.runFor(5_000);
  match(`${await send(client, 'INFO')}`, /^db0:keys=100,expires=10,/m);
  cluster.crash('n2');
  match(`${await send(client, 'INFO')}`, /^db0:keys=\d+,/m);
  await world.runFor(15_000);
  match(`${await send(client, 'INFO keyspace')}`, /^db0:keys=100,/m);
});
