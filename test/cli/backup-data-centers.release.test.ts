// Tests `kvorum backup` and `kvorum restore` of counters in a keyspace with local quorums across
// two data centers. A backup taken in one data center includes the increments made in the other.

import { equal, match } from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { until } from '../support/until.ts';

const DATA_CENTERS = ['east', 'east', 'west'];
const CONFIGURATION = `
[[keyspaces]]
number = 0
name = "default"
n = { east = 2, west = 1 }
preset = "local-quorum"
`;
const COUNTERS = 200;

test('counters of two data centers are backed up and restored', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-backup-'));
  t.after(() => rm(directory, { recursive: true }));
  const first = await startDataCenters(t);
  await add(first, 0, (counter) => counter);
  await add(first, 2, () => 1);
  await command(first, 'backup', directory);
  await first.stop();

  const second = await startDataCenters(t);
  match(await command(second, 'restore', directory), /^default: 200 keys written, 0 deleted/);
  for (const node of [0, 2]) await waitForCounters(second, node, 1);
  await add(second, 2, () => 10);
  for (const node of [0, 2]) await waitForCounters(second, node, 11);
  match(await command(second, 'restore', directory, '--replace'), /^default: 200 keys written/);
  for (const node of [0, 2]) await waitForCounters(second, node, 1);
  match(await command(second, 'restore', directory, '--replace'), /0 keys written.* 200 left/);
  await add(second, 0, () => 2);
  for (const node of [0, 2]) await waitForCounters(second, node, 3);
});

function startDataCenters(t: TestContext): Promise<RunningCluster> {
  const places = { nodes: 3, dataCenters: DATA_CENTERS, configuration: CONFIGURATION };
  return startCluster({ ...places, owner: t });
}

async function add(cluster: RunningCluster, node: number, by: (counter: number) => number) {
  const redis = await cluster.connect(node, LONG_TIMEOUT);
  const all = Array.from({ length: COUNTERS }, (_, counter) => {
    return redis.send('INCRBY', `counter-${counter}`, String(by(counter)));
  });
  await Promise.all(all);
  redis.close();
}

/** Polls the counters, because writes reach the other data center asynchronously. */
async function waitForCounters(
  cluster: RunningCluster,
  node: number,
  offset: number,
): Promise<void> {
  const redis = await cluster.connect(node, LONG_TIMEOUT);
  const keys = Array.from({ length: COUNTERS }, (_, counter) => `counter-${counter}`);
  await until(`node ${node} has every counter at its index plus ${offset}`, async () => {
    const found = await Promise.all(keys.map((key) => redis.send('GET', key)));
    return found.every((count, counter) => Number(count) === counter + offset);
  });
  redis.close();
}

async function command({ nodes }: RunningCluster, ...args: readonly string[]): Promise<string> {
  const { httpUrl } = nodes[0] as RunningNode;
  const { code, stdout, stderr } = await runKvorum([...args, '--url', httpUrl]);
  equal(code, 0, stderr);
  return stdout;
}
