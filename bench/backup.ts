// Measures how long a backup and an export take, and how long a snapshot makes writers wait.
//
//   npm run bench -- backup                   three nodes with 520,000 keys of 400 bytes
//   npm run bench -- backup --nodes 6
//
// Each writer sends one command after the other. Its longest wait around a snapshot is shown beside
// its longest wait in an equally long period without a snapshot.

import { equal, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { ReplyError } from '../src/client/reply-parser.ts';
import { BulkKeys } from '../test/support/bulk-keys.ts';
import { BulkLoad } from '../test/support/bulk-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../test/support/cluster-fixture.ts';
import { describeMachine } from './machine.ts';
import { median } from './median.ts';

const VALUE_BYTES = 400;
const WRITERS = 12;
const WARM_UP_MS = 5_000;
const PERIOD_MS = 500;

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '520000' },
      nodes: { type: 'string', default: '3' },
      snapshots: { type: 'string', default: '20' },
    },
  });
  const printRow = (label: string, figure: string) => print(label.padEnd(52) + figure.padStart(20));
  print(describeMachine());
  const cluster = await startCluster({ nodes: Number(values.nodes) });
  try {
    const { httpUrl } = cluster.nodes[0] as RunningNode;
    const keys = new BulkKeys({ count: Number(values.keys), valueBytes: VALUE_BYTES, seed: 1 });
    const ports = cluster.nodes.map(({ port }) => port);
    await new BulkLoad(keys, ports).write();
    await measureLongestWait(cluster, () => sleep(WARM_UP_MS));
    for (const command of ['backup', 'export']) {
      const startMs = performance.now();
      const result = await runKvorum([command, join(cluster.directory, command), '--url', httpUrl]);
      equal(result.code, 0, result.stderr);
      const seconds = (performance.now() - startMs) / 1_000;
      printRow(`${command} of ${values.keys} keys`, `${seconds.toFixed(1)} s`);
    }
    const quiet: number[] = [];
    const paused: number[] = [];
    for (let round = 0; round < Number(values.snapshots); round++) {
      quiet.push(await measureLongestWait(cluster, () => sleep(PERIOD_MS)));
      paused.push(await measureLongestWait(cluster, () => takeSnapshot(httpUrl)));
    }
    if (paused.length === 0) return;
    printRow('longest wait of a writer: median (worst) period', formatWaits(quiet));
    printRow('  with a snapshot in each period', formatWaits(paused));
  } finally {
    await cluster.stop();
  }
}

/** Takes a snapshot in the middle of a period, and releases it. */
async function takeSnapshot(httpUrl: string): Promise<void> {
  await sleep(PERIOD_MS / 2);
  const response = await fetch(`${httpUrl}/v1/snapshots`, { method: 'POST' });
  const body = await response.text();
  ok(response.ok, body);
  await sleep(PERIOD_MS / 2);
  await (
    await fetch(`${httpUrl}/v1/snapshots/${JSON.parse(body).id}`, { method: 'DELETE' })
  ).text();
}

/** Returns the longest time for which a plain or logged write has waited during `work`. */
async function measureLongestWait(cluster: RunningCluster, work: () => Promise<void>) {
  let isFinished = false;
  let longestMs = 0;
  const writers = Array.from({ length: WRITERS }, async (_, index) => {
    const redis = await cluster.connect(index % cluster.nodes.length);
    while (!isFinished) {
      const startMs = performance.now();
      const reply = await redis.send(index < WRITERS / 2 ? 'SET' : 'INCRBY', `writer${index}`, 1);
      if (reply instanceof ReplyError) throw new Error(`a writer got the error ${reply.text}`);
      longestMs = Math.max(longestMs, performance.now() - startMs);
    }
    await redis.close();
  });
  await Promise.all([...writers, work().finally(() => (isFinished = true))]);
  return longestMs;
}

function formatWaits(waitsMs: readonly number[]): string {
  return `${median(waitsMs).toFixed(0)} (${Math.max(...waitsMs).toFixed(0)}) ms`;
}
