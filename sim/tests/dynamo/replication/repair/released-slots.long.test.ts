// A node frees the disk space of the slots that it has given away.

import { ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { EngineStats } from '../../../../../src/parts/storage/engine.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import { KeyspaceScenario } from '../../../../scenarios/test-keyspace-scenario.ts';

const KIB = 1024;
const DATA_BYTES = 1_024 * KIB;
const STORAGE = {
  memtableBytesMax: 128 * KIB,
  segmentBytesMax: 64 * KIB,
  tableBytesTarget: 64 * KIB,
  largeValueBytes: 4 * KIB,
};
const OLD_NODES = ['n1', 'n2', 'n3'];

/** Returns bytes that tables cannot compress. */
function noise(seed: string, outputLength: number): Buffer {
  return createHash('shake256', { outputLength }).update(seed).digest();
}

const KINDS = {
  'small values': { bytes: 20_000, commandOf: (key: string) => ['MSET', ...pairsOf(key)] },
  'large values': { bytes: 5_000, commandOf: (key: string) => ['SET', key, noise(key, 5_000)] },
  collections: { bytes: 20_000, commandOf: (key: string) => ['HSET', key, ...pairsOf(key)] },
};

function pairsOf(prefix: string): (string | Buffer)[] {
  const names = Array.from({ length: 40 }, (_, index) => `${prefix}:${index}`);
  return names.flatMap((name) => [name, noise(name, 500)]);
}

for (const [kind, { bytes, commandOf }] of Object.entries(KINDS)) {
  test(`after a join, the old nodes free the ${kind} that they have given away`, async (t) => {
    const scenario = await KeyspaceScenario.start(3, { storage: STORAGE });
    const { cluster, world } = scenario;
    for (let key = 0; key < DATA_BYTES / bytes; key++) {
      await scenario.send('n1', ...commandOf(`key:${key}`));
    }
    await world.runFor(35_000);
    const statsOf = (name: string) => scenario.node(name).metrics().engine;
    const before = OLD_NODES.map(statsOf);
    const expectations = t.mock.method(LogStructuredEngine.prototype, 'expectReleases').mock;
    await world.settle(cluster.join('n4'));
    await scenario.untilAtRest();
    await world.runFor(3_000);
    const keys = scenario.copiesOf(LATEST);
    const allKeys = keys.reduce((sum, count) => sum + count) / 3;
    const expectShare = (bytes: number, share: number, index: number) => {
      const found = bytes / fileBytesOf(before[index]!);
      ok(Math.abs(found - share) < 0.06, `${OLD_NODES[index]}: ${found} instead of ${share}`);
    };
    for (const [index, { deadBytes }] of OLD_NODES.map(statsOf).entries()) {
      expectShare(deadBytes, 1 - keys[index]! / allKeys, index);
    }
    await world.runFor(20_000);
    for (const [index, stats] of OLD_NODES.map(statsOf).entries()) {
      expectShare(fileBytesOf(stats), keys[index]! / allKeys, index);
      expectShare(stats.deadBytes, 0, index);
      const rewritten = stats.compactionBytesWritten - before[index]!.compactionBytesWritten;
      ok(rewritten < 1.1 * fileBytesOf(before[index]!), `${rewritten} bytes were rewritten`);
    }
    ok(
      expectations.calls.some(({ arguments: [areExpected] }) => areExpected),
      'the engines were told to wait for the end of the migration',
    );
  });
}

function fileBytesOf({ tableBytes, valueFileBytes }: EngineStats): number {
  return tableBytes + valueFileBytes;
}
