// Tests that `--memory` bounds the process: peak resident memory stays within the setting plus the
// documented constant, under ordinary loads and faults, with a small and a large setting.

import { randomBytes, randomInt } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { QUEUED_BYTES_MAX } from '../../src/base/host/network/outgoing-connection.ts';
import {
  checkPeaks,
  connectionBytesOf,
  MIB,
  runLoad,
  writeAndRead,
} from '../support/clients/memory-load.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { hintsOn } from '../support/hints.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const SLOW = { everyMs: 1_000, msMax: 900_000 };
const SMALL_KEYS = { keys: 1_000_000, valueBytes: 100, connections: 50, depth: 16 };
const LARGER_VALUES = [
  { keys: 100_000, valueBytes: 1_000, connections: 8, depth: 1_000 },
  { keys: 20_000, valueBytes: 10_000, connections: 50, depth: 8 },
  { keys: 2_000, valueBytes: 100_000, connections: 32, depth: 16 },
  { keys: 300, valueBytes: 1_000_000, connections: 8, depth: 16 },
];

function expireAndDelete(node: RunningNode): Promise<void> {
  const commandAt = (index: number) =>
    index % 2 === 0
      ? ['SET', `session:${index}`, 'x'.repeat(100), 'EX', '1']
      : ['DEL', `100:${index}`];
  return runLoad(node, { count: 400_000, connections: 50, depth: 16, commandAt });
}

for (const memoryMib of [32, 512]) {
  test(`--memory ${memoryMib}mb bounds every node`, requires('linux'), async (t) => {
    const flags = ['--memory', `${memoryMib}mb`];
    const cluster = await startCluster({ nodes: 3, flags, owner: t });
    const [first, second, third] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
    // Peak memory never decreases, so an allowance also applies to all later checks.
    let allowedBytes = memoryMib * MIB;
    const check = (after: string) =>
      t.diagnostic(`${after}: ${checkPeaks(cluster.nodes, allowedBytes)}`);

    await writeAndRead(first, SMALL_KEYS, 500_000);
    check('small keys');
    await expireAndDelete(second);
    check('expiries and deletes');
    for (const set of LARGER_VALUES) {
      await writeAndRead(first, set, 2 * set.keys);
      allowedBytes = memoryMib * MIB + connectionBytesOf(set);
      check(`values of ${set.valueBytes} bytes`);
    }

    process.kill(third.pid as number, 'SIGSTOP');
    await writeAndRead(first, { keys: 4_000, valueBytes: 50_000, connections: 32, depth: 4 }, 0);
    allowedBytes += QUEUED_BYTES_MAX;
    check('a peer that does not read');
    await cluster.kill(2);
    await writeAndRead(first, { ...SMALL_KEYS, keys: 200_000, valueBytes: 200 }, 0);
    await cluster.restart(2);
    await until('hints are delivered', async () => (await hintsOn(cluster, [0, 1])) === 0, SLOW);
    check('log replay and hint delivery');

    await cluster.kill(2);
    await rm(third.directory, { recursive: true });
    await cluster.restart(2);
    const isRebuilt = async () => (await metricsOf(third))('kvorum_refilling_slots') === 0;
    await until('the node is rebuilt', isRebuilt, SLOW);
    check('rebuild');
  });
}

test('--memory bounds nodes whose index lags behind the writes', requires('linux'), async (t) => {
  const cluster = await startCluster({ nodes: 3, flags: ['--memory', '128mb'], owner: t });
  const create = 'FT.CREATE docs SCHEMA kind TAG price NUMERIC text TEXT'.split(' ');
  const once = { count: 1, connections: 1, depth: 1 };
  await runLoad(cluster.nodes[0] as RunningNode, { ...once, commandAt: () => create });
  const write = () => {
    const text = Array.from({ length: 20 }, () => `w${randomInt(5_000)}`).join(' ');
    const indexed = ['kind', `k${randomInt(20)}`, 'price', `${randomInt(1_000)}`, 'text', text];
    return ['HSET', `doc:${randomInt(20_000)}`, ...indexed, 'padding', randomBytes(900)];
  };
  const query = () => ['FT.SEARCH', 'docs', `@kind:{k${randomInt(20)}}`];
  const writing = Promise.all(
    cluster.nodes.map((node) => {
      return runLoad(node, { count: 25_000, connections: 13, depth: 50, commandAt: write });
    }),
  );
  let isWriting = true;
  const searching = cluster.nodes.map(async (node) => {
    while (isWriting) await runLoad(node, { count: 9, connections: 3, depth: 1, commandAt: query });
  });
  await Promise.all([writing.finally(() => (isWriting = false)), ...searching]);
  t.diagnostic(checkPeaks(cluster.nodes, 128 * MIB));
});
