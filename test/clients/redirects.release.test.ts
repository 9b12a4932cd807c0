// Real cluster clients pipeline ordered writes while a cluster grows, shrinks and loses a node.

import { deepEqual, equal } from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { OrderedWriters, type WriterKind } from '../support/clients/ordered-writers.ts';
import {
  useGlide,
  useIoredis,
  useNodeRedis,
  useRedisPy,
} from '../support/clients/pipelining-clients.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { requires } from '../support/tools.ts';

const INSTALLER = fileURLToPath(new URL('../../scripts/install-libraries.js', import.meta.url));
/** The option that docs/guides/clients.md names for pipelines that mix slots. */
const REFRESH = { slotsRefreshInterval: 5_000 };

const KINDS: readonly WriterKind[] = [
  { name: 'ioredis-pipeline', tags: 150, connect: useIoredis('pipeline') },
  { name: 'ioredis-multi', tags: 150, connect: useIoredis('multi') },
  { name: 'ioredis-replicas', tags: 150, connect: useIoredis('pipeline', { scaleReads: 'slave' }) },
  { name: 'ioredis-calls', tags: 20, connect: useIoredis('calls', REFRESH) },
  {
    name: 'ioredis-auto',
    tags: 20,
    connect: useIoredis('calls', { ...REFRESH, enableAutoPipelining: true }),
  },
  { name: 'node-redis-calls', tags: 20, connect: useNodeRedis('calls') },
  {
    name: 'node-redis-replicas',
    tags: 20,
    connect: useNodeRedis('pipeline', { useReplicas: true }),
  },
  { name: 'redis-py', tags: 150, connect: useRedisPy('primaries') },
  { name: 'redis-py-replicas', tags: 50, connect: useRedisPy('replicas') },
  { name: 'glide-multi', tags: 20, connect: useGlide('multi', 'preferReplica') },
  { name: 'glide-batch', tags: 20, connect: useGlide('batch', 'primary') },
  { name: 'glide-batch-replicas', tags: 20, connect: useGlide('batch', 'preferReplica') },
  { name: 'glide-calls-replicas', tags: 20, connect: useGlide('calls', 'preferReplica') },
];

test(
  'pipelined writes keep their order while the members change',
  requires('redis-py'),
  async (t) => {
    execFileSync(process.execPath, [INSTALLER, 'glide']);
    const cluster = await startCluster({ nodes: 3, owner: t });
    const first = cluster.nodes[0] as RunningNode;
    const run = async (...args: readonly string[]) => {
      const { code, stderr } = await runKvorum([...args, '--url', first.url]);
      equal(code, 0, stderr);
    };
    await run('keyspace', 'spread', 'default');
    const writers = await OrderedWriters.connect(t, cluster, KINDS);
    await writers.writeUntilNoneFails();

    const fourth = await writers.writeDuring(cluster.join());
    const fifth = await writers.writeDuring(cluster.join());
    await writers.writeDuring(untilMembersAre(first, ['n1', 'n2', 'n3', 'n4', 'n5']));
    await writers.writeUntilAllUse(fourth);
    await writers.writeUntilAllUse(fifth);
    deepEqual(writers.routingErrors, []);

    // These clients scatter the commands for a node that has gone over their other connections.
    writers.retire(/^(glide-batch|glide-calls|ioredis-calls)/);
    await run('leave', fifth.name);
    await writers.writeDuring(untilMembersAre(first, ['n1', 'n2', 'n3', 'n4']));
    await writers.writeDuring(fifth.kill('SIGTERM'));
    await writers.writeUntilNoneFails();

    // The node dies between two rounds, because clients resend the writes whose replies are lost.
    await fourth.kill('SIGKILL');
    await writers.writeUntilNoneFails();
    for (const error of writers.errors) t.diagnostic(error);
    t.diagnostic(`${writers.rounds} rounds`);
  },
);
