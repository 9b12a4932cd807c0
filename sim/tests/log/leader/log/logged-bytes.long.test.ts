// Holds the bytes that logged commands add to the commit logs and memtables. A node that stored
// each object in its entry and again as a copy would need almost twice the limits.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Word } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const VALUE = 'v'.repeat(1_000);
const ROUNDS = 20;
const DEPTH = 8;

/** `bytesMax` limits what one command adds on one node. */
const COMMANDS: Record<string, { bytesMax: number; commandOf: (n: number) => Word[] }> = {
  'pages of a sorted set': {
    bytesMax: 2_160,
    commandOf: (n) => ['ZADD', 'board', (n * 611) % 2_000, `member:${(n * 397) % 2_000}`],
  },
  'heads of hashes': { bytesMax: 1_180, commandOf: (n) => ['HSET', `job:${n}`, 'data', VALUE] },
  'decoded heads': {
    bytesMax: 1_230,
    commandOf: (n) => ['HEXPIRE', `job:${n}`, 9_000, 'FIELDS', 1, 'data'],
  },
};

test('a node stores each object of an entry once', async () => {
  const world = new SimWorld(1);
  const options = { keyspaces: [DEFAULT_KEYSPACE], storage: {} };
  const cluster = await RedisCluster.started(world, 3, options);
  const client = cluster.connect('n1');
  const members = Array.from({ length: 2_000 }, (_, n) => [n, `member:${n}`]);
  await world.settle(client.send('ZADD', 'board', ...members.flat()));
  const readStats = async () => {
    await world.runFor(100);
    return cluster.running().map((node) => node.metrics().engine);
  };
  for (const [name, { bytesMax, commandOf }] of Object.entries(COMMANDS)) {
    const before = await readStats();
    for (let round = 0; round < ROUNDS; round++) {
      const commands = Array.from({ length: DEPTH }, (_, n) => commandOf(round * DEPTH + n));
      const replies = await world.settle(client.sendTogether(commands));
      for (const reply of replies) ok(!(reply instanceof ReplyError), String(reply));
    }
    const after = await readStats();
    for (const what of ['logBytesWritten', 'memoryBytes'] as const) {
      const sum = (stats: typeof after) => stats.reduce((bytes, each) => bytes + each[what], 0);
      const bytes = (sum(after) - sum(before)) / (ROUNDS * DEPTH * after.length);
      ok(bytes <= bytesMax, `${name}: ${what}: ${bytes}`);
    }
  }
});
