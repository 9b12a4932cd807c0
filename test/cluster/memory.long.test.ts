// A small version of memory.release.test.ts, with one node and the workloads that create the most
// garbage.

import { ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  checkPeaks,
  connectionBytesOf,
  MIB,
  writeAndRead,
} from '../support/clients/memory-load.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';

const MEMORY_MIB = 48;
const DEEP_PIPELINES = { keys: 200, valueBytes: 250_000, connections: 32, depth: 64 };

test('resident memory stays within --memory plus the constant', requires('linux'), async (t) => {
  const cluster = await startCluster({
    nodes: 1,
    flags: ['--memory', `${MEMORY_MIB}mb`],
    owner: t,
  });
  const node = cluster.nodes[0] as RunningNode;
  await writeAndRead(node, { keys: 40_000, valueBytes: 1_000, connections: 8, depth: 256 }, 10_000);
  await writeAndRead(node, { keys: 100, valueBytes: 1_000_000, connections: 2, depth: 4 }, 0);
  await writeAndRead(node, DEEP_PIPELINES, 2_048);
  t.diagnostic(checkPeaks(cluster.nodes, MEMORY_MIB * MIB + connectionBytesOf(DEEP_PIPELINES)));

  const metrics = await metricsOf(node);
  const parts = ['memtables', 'tables', 'block-cache'].map((part) =>
    metrics(`kvorum_memory_bytes{part="${part}"}`),
  );
  ok(Math.min(...parts) > 0, `every part is in use: ${parts}`);
  ok(parts.reduce((sum, bytes) => sum + bytes) <= metrics('kvorum_memory_budget_bytes'));
});
