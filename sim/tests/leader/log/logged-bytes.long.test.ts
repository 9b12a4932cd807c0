// Holds the bytes that logged commands add to the commit logs and memtables. The baseline is a
// cluster that is held at release 0.3.0, which stores each object in its entry and again as a copy.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OLDEST_RELEASE, OWN_RELEASE } from '../../../../src/base/release.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/protocol/keyspace.ts';
import { ReplyError, type Word } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const VALUE = 'v'.repeat(1_000);
const ROUNDS = 20;
const DEPTH = 8;

const COMMANDS: Record<string, (n: number) => Word[]> = {
  'pages of a sorted set': (n) => [
    'ZADD',
    'board',
    (n * 611) % 2_000,
    `member:${(n * 397) % 2_000}`,
  ],
  'heads of hashes': (n) => ['HSET', `job:${n}`, 'data', VALUE],
  'decoded heads': (n) => ['HEXPIRE', `job:${n}`, 9_000, 'FIELDS', 1, 'data'],
};

/** Returns the bytes that each kind of command adds on all nodes. */
async function countBytes(release: number): Promise<Map<string, number>> {
  const world = new SimWorld(1);
  const options = { keyspaces: [DEFAULT_KEYSPACE], storage: {}, release };
  const cluster = await RedisCluster.started(world, 3, options);
  await world.runUntil(() => cluster.running().every((node) => node.topology.release === release));
  const client = cluster.connect('n1');
  const members = Array.from({ length: 2_000 }, (_, n) => [n, `member:${n}`]);
  await world.settle(client.send('ZADD', 'board', ...members.flat()));
  const readStats = async () => {
    await world.runFor(100);
    return cluster.running().map((node) => node.metrics().engine);
  };
  const counts = new Map<string, number>();
  for (const [name, commandOf] of Object.entries(COMMANDS)) {
    const before = await readStats();
    for (let round = 0; round < ROUNDS; round++) {
      const commands = Array.from({ length: DEPTH }, (_, n) => commandOf(round * DEPTH + n));
      const replies = await world.settle(client.sendTogether(commands));
      for (const reply of replies) ok(!(reply instanceof ReplyError), String(reply));
    }
    const after = await readStats();
    for (const what of ['logBytesWritten', 'memoryBytes'] as const) {
      const sum = (stats: typeof after) => stats.reduce((bytes, each) => bytes + each[what], 0);
      counts.set(`${name}: ${what}`, sum(after) - sum(before));
    }
  }
  return counts;
}

test('a node stores each object of an entry once, when all members are upgraded', async (t) => {
  const twice = await countBytes(OLDEST_RELEASE);
  for (const [name, bytes] of await countBytes(OWN_RELEASE)) {
    const share = bytes / (twice.get(name) as number);
    t.diagnostic(`${name}: ${bytes} bytes, a share of ${share.toFixed(3)}`);
    ok(share <= (name.endsWith('memoryBytes') ? 0.6 : 0.55), `${name}: ${share}`);
  }
});
