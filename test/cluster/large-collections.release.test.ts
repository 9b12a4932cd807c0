// Tests a sorted set that is much larger than `--memory`, and a queue with a long past: memory
// stays bounded, a node catches up and is rebuilt, and the disk space comes back.

import { equal, ok } from 'node:assert/strict';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { checkPeaks, MIB, runLoad } from '../support/clients/memory-load.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { metricLinesOf, metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const ELEMENTS = 10_000_000;
const SCATTERED = 20_000;
/** It has no factor in common with ELEMENTS, so its multiples are distinct and far apart. */
const STRIDE = 7_654_321;
const BATCH = 1_000;
const MEMORY_MIB = 32;
const LOAD = { connections: 1, depth: 4 };
const SLOW = { everyMs: 1_000, msMax: 900_000 };
/** What an empty node keeps in tables and value files, with room to spare. */
const EMPTY_BYTES_MAX = 4 * MIB;
/** The metrics that show how far freeing, purging and compaction have come. */
const SPACE_METRICS = /^kvorum_(engine|reap|floors|antientropy|refilling|groups_led|leader|hints)/;
const LOG_LINES_SHOWN = 30;

const nameOf = (number: number) => `job:${100_000_000 + number}`;

function batchAt<Item>(index: number, itemAt: (at: number) => Item): Item[] {
  return Array.from({ length: BATCH }, (_, at) => itemAt(index * BATCH + at));
}

/** Returns the names and sizes of the tables and value files. */
async function dataFilesOf({ directory }: RunningNode) {
  const names = (await readdir(directory)).filter((name) => /\.kv(table|values)$/.test(name));
  const sizeOf = async (name: string) => ({ name, size: (await stat(join(directory, name))).size });
  // Compaction may remove a file meanwhile.
  const files = await Promise.allSettled(names.map(sizeOf));
  return files.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
}

async function dataBytesOf(node: RunningNode): Promise<number> {
  return (await dataFilesOf(node)).reduce((sum, { size }) => sum + size, 0);
}

async function describeSpace(node: RunningNode): Promise<string> {
  const files = (await dataFilesOf(node)).map(({ name, size }) => `${name}: ${size} bytes`);
  const samples = (await metricLinesOf(node)).filter((line) => SPACE_METRICS.test(line));
  const log = node.log.trimEnd().split('\n').slice(-LOG_LINES_SHOWN);
  return [`${node.name} holds:`, ...files, ...samples, ...log].join('\n  ');
}

/** Starts a cluster. `step` reports the time and the space, and checks the peaks of memory. */
async function start(t: TestContext) {
  const flags = ['--memory', `${MEMORY_MIB}mb`];
  const cluster = await startCluster({ nodes: 3, flags, owner: t });
  const largestBytes = async () => Math.max(...(await Promise.all(cluster.nodes.map(dataBytesOf))));
  const step = async (name: string, run: () => Promise<unknown>) => {
    const fromMs = performance.now();
    await run();
    const ms = Math.round(performance.now() - fromMs);
    const disk = `${((await largestBytes()) / MIB).toFixed(1)} MiB on disk`;
    console.log(`${name}: ${ms} ms, ${disk}, ${checkPeaks(cluster.nodes, MEMORY_MIB * MIB)}`);
  };
  const isSmall = async () => (await largestBytes()) < EMPTY_BYTES_MAX;
  const waitForSpace = async () => {
    try {
      await step('space is back', () => until('it is freed', isSmall, SLOW));
    } catch (error) {
      for (const node of cluster.nodes) console.log(await describeSpace(node).catch(String));
      throw error;
    }
  };
  const first = cluster.nodes[0] as RunningNode;
  const redis = await first.connect({ timeoutMs: 60_000 });
  t.after(() => redis.close());
  return { cluster, first, redis, step, waitForSpace };
}

// The two clusters run side by side, because each of them leaves a processor idle much of the time.
test('large collections', { ...requires('linux'), concurrency: true }, async (t) => {
  await Promise.all([
    t.test('a collection may be larger than memory, and leaves nothing', fillSortedSet),
    t.test('a queue with a long past is as small as a new one', ageQueue),
  ]);
});

async function fillSortedSet(t: TestContext): Promise<void> {
  const { cluster, first, redis, step, waitForSpace } = await start(t);
  const add = (index: number) => {
    return ['ZADD', 'large', ...batchAt(index, (rank) => [String(rank), nameOf(rank)]).flat()];
  };
  await step(`${ELEMENTS} members`, () => {
    return runLoad(first, { ...LOAD, count: ELEMENTS / BATCH, commandAt: add });
  });
  const update = (index: number) => {
    const rank = (index * STRIDE) % ELEMENTS;
    return ['ZADD', 'large', String(rank + 0.5), nameOf(rank)];
  };
  await step(`${SCATTERED} scattered updates`, () => {
    return runLoad(first, { count: SCATTERED, connections: 4, depth: 25, commandAt: update });
  });

  await cluster.kill(2);
  await rm((cluster.nodes[2] as RunningNode).directory, { recursive: true });
  await cluster.restart(2);
  const third = cluster.nodes[2] as RunningNode;
  const isRebuilt = async () => (await metricsOf(third))('kvorum_refilling_slots') === 0;
  await step('rebuild', () => until('the node is rebuilt', isRebuilt, SLOW));
  ok((await dataBytesOf(third)) > (await dataBytesOf(first)) / 2, 'the node has the pages');
  equal(await redis.send('ZCARD', 'large'), ELEMENTS);
  equal(await redis.send('ZRANK', 'large', nameOf(STRIDE)), STRIDE);

  await step('DEL', async () => equal(await redis.send('DEL', 'large'), 1));
  await waitForSpace();
}

async function ageQueue(t: TestContext): Promise<void> {
  const { first, redis, step, waitForSpace } = await start(t);
  const push = (key: string, index: number) => ['RPUSH', key, ...batchAt(index, nameOf)];
  const pushOrPop = (index: number) => {
    return index % 2 === 0 ? push('old', index) : ['LPOP', 'old', String(BATCH)];
  };
  for (const key of ['old', 'new']) await redis.send(...push(key, 0));
  await step(`${ELEMENTS} jobs`, () => {
    return runLoad(first, { ...LOAD, count: (2 * ELEMENTS) / BATCH, commandAt: pushOrPop });
  });
  for (const key of ['old', 'new', 'old', 'new']) {
    const commandAt = (index: number) => (index % 2 === 0 ? ['RPUSH', key, 'job'] : ['LPOP', key]);
    await step(`10,000 single jobs through the ${key} queue`, () => {
      return runLoad(first, { count: 20_000, connections: 4, depth: 50, commandAt });
    });
    equal(await redis.send('LLEN', key), BATCH);
  }
  await waitForSpace();

  await step('a list of two million jobs', () => {
    return runLoad(first, { ...LOAD, count: 2_000, commandAt: (index) => push('expiring', index) });
  });
  await step('PEXPIRE', async () => equal(await redis.send('PEXPIRE', 'expiring', '1'), 1));
  await until('the list has expired', async () => (await redis.send('LLEN', 'expiring')) === 0);
  await waitForSpace();
}
