// Tests a collection that is much larger than `--memory`, and a queue with a long past: memory
// stays bounded, a node catches up and is rebuilt, and the disk space comes back.

import { equal } from 'node:assert/strict';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { checkPeaks, MIB, runLoad } from '../support/memory-load.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const ELEMENTS = 10_000_000;
const BATCH = 500;
const MEMORY_MIB = 32;
const SLOW = { everyMs: 1_000, msMax: 900_000 };
/** What an empty node keeps in tables and value files, with room to spare. */
const EMPTY_BYTES_MAX = 4 * MIB;

function batchAt(index: number): string[] {
  return Array.from({ length: BATCH }, (_, at) => `job:${index * BATCH + at}:`.padEnd(40, 'x'));
}

async function dataBytesOf({ directory }: RunningNode): Promise<number> {
  const names = (await readdir(directory)).filter((name) => /\.kv(table|values)$/.test(name));
  // Compaction may remove a file meanwhile.
  const files = await Promise.allSettled(names.map((name) => stat(join(directory, name))));
  return files.reduce((sum, each) => sum + (each.status === 'fulfilled' ? each.value.size : 0), 0);
}

test('a collection may be larger than memory, and leaves nothing', requires('linux'), async (t) => {
  const cluster = await startCluster({
    nodes: 3,
    flags: ['--memory', `${MEMORY_MIB}mb`],
    owner: t,
  });
  const [first, second, third] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const check = (after: string) => {
    t.diagnostic(`${after}: ${checkPeaks(cluster.nodes, MEMORY_MIB * MIB)}`);
  };
  const load = { count: ELEMENTS / BATCH, connections: 1, depth: 4 };
  const members = (index: number) => batchAt(index).flatMap((member) => [String(index), member]);
  await runLoad(first, { ...load, commandAt: (index) => ['ZADD', 'large', ...members(index)] });
  check(`${ELEMENTS} members in ${await dataBytesOf(first)} bytes`);

  await cluster.kill(2);
  await rm(third.directory, { recursive: true });
  await cluster.restart(2);
  const isRebuilt = async () => (await metricsOf(third))('kvorum_refilling_slots') === 0;
  await until('the node is rebuilt', isRebuilt, SLOW);
  check('rebuild');
  const redis = await third.connect({ timeoutMs: 60_000 });
  t.after(() => redis.close());
  equal(await redis.send('ZCARD', 'large'), ELEMENTS);
  equal(await redis.send('ZRANK', 'large', batchAt(7)[0] as string), 7 * BATCH);

  equal(await redis.send('DEL', 'large'), 1);
  const pushOrPop = (index: number) => {
    return index % 2 === 0 ? ['RPUSH', 'jobs', ...batchAt(index)] : ['LPOP', 'jobs', String(BATCH)];
  };
  await redis.send('RPUSH', 'jobs', ...batchAt(0));
  await runLoad(second, { ...load, count: 2 * load.count, commandAt: pushOrPop });
  equal(await redis.send('LLEN', 'jobs'), BATCH);
  const isSmall = async () => {
    const sizes = await Promise.all(cluster.nodes.map(dataBytesOf));
    return Math.max(...sizes) < EMPTY_BYTES_MAX;
  };
  await until('the space has come back', isSmall, SLOW);
  check('delete and queue');
});
