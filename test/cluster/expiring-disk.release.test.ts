// Nodes whose disks are full of expiring keys accept writes again without intervention. Uses real
// processes on small tmpfs disks, which only root can mount.

import { deepEqual, ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError, type RespValue } from '../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type NodeSite, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { smallDisk } from '../support/small-disk.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const PREREQUISITES = requires('the right to mount a tmpfs');
const MIB = 1024 * 1024;
const BATCH = 64;
const EXPIRING_BYTES = 12_000;
const EXPIRES_AFTER_MS = 8_000;

/**
 * Writes expiring keys until `keysMax` are stored or the cluster is out of space. Returns the
 * number of accepted writes.
 */
async function writeExpiring(redis: RespConnection, keysMax: number): Promise<number> {
  let accepted = 0;
  while (accepted < keysMax) {
    const writes = Array.from({ length: BATCH }, () => {
      const value = randomBytes(EXPIRING_BYTES);
      return redis.send('SET', value.toString('hex', 0, 8), value, 'PX', EXPIRES_AFTER_MS);
    });
    const replies = await Promise.all(writes);
    accepted += replies.filter((reply) => reply === 'OK').length;
    if (replies.some(isOutOfSpace)) break;
  }
  return accepted;
}

function isOutOfSpace(reply: RespValue): boolean {
  return reply instanceof ReplyError && /\[(DISK_FULL|NOT_ENOUGH_REPLICAS)\]$/.test(reply.text);
}

test('disks full of expiring keys accept writes again automatically', PREREQUISITES, async (t) => {
  const sites: NodeSite[] = [];
  while (sites.length < 3) {
    const disk = await smallDisk(t, 160);
    await writeFile(join(disk, 'ballast'), Buffer.alloc(136 * MIB));
    const directory = join(disk, 'data');
    sites.push({ host: '127.0.0.1', peerHost: '127.0.0.1', launcher: [], directory });
  }
  const cluster = await startCluster({
    nodes: sites.length,
    sites,
    owner: t,
    flags: ['--disk-reserve', '16mb'],
  });
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  const accepted = await writeExpiring(redis, Number.POSITIVE_INFINITY);
  let rewritten = 0;
  await until(`a quarter of ${accepted} keys fits again`, async () => {
    rewritten += await writeExpiring(redis, accepted - rewritten);
    return rewritten >= accepted / 4;
  });
  const metrics = await metricsOf(cluster.nodes[0] as RunningNode);
  ok(metrics('kvorum_engine_stripped_bytes_total') + metrics('kvorum_reaped_total') > 0);
  await redis.close();
});

test(
  'disks of 96 MB with 4 MB of live data never run low, with a node down',
  PREREQUISITES,
  async (t) => {
    const sites: NodeSite[] = [];
    while (sites.length < 3) {
      const directory = join(await smallDisk(t, 96), 'data');
      sites.push({ host: '127.0.0.1', peerHost: '127.0.0.1', launcher: [], directory });
    }
    const cluster = await startCluster({ nodes: sites.length, sites, owner: t });
    await cluster.kill(2);
    const redis = await cluster.connect(0, LONG_TIMEOUT);
    // Each round writes 200 KB with a TTL of two seconds and lasts at least 100 ms. The total is
    // 150 MB.
    for (let round = 0, accepted = 0; accepted < 15_000; round++) {
      const writes = Array.from({ length: 20 }, (_, index) => {
        return redis.send('SET', `${round}:${index}`, randomBytes(10_000), 'EX', 2);
      });
      const [replies] = await Promise.all([Promise.all(writes), sleep(100)]);
      deepEqual(replies.filter(isOutOfSpace), []);
      accepted += replies.filter((reply) => reply === 'OK').length;
    }
    for (const node of cluster.nodes.slice(0, 2)) ok(!node.log.includes('disk-space-low'));
    await redis.close();
  },
);
