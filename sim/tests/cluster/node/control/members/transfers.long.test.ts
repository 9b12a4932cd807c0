// What every node reports while data moves, and what a migration costs beside its copying.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import {
  type MigrationProgress,
  MoveProgress,
  type TransferProgress,
} from '../../../../../../src/cluster/node/control/members/move-progress.ts';
import { LATEST } from '../../../../../cluster/cluster.ts';
import { KeyspaceScenario } from '../../../../../scenarios/test-keyspace-scenario.ts';

const KEYS = 2_000;
const VALUE_BYTES = 1_000;
const KEYS_PER_COMMAND = 100;
/** Most of the data is in tables. */
const STORAGE = { memtableBytesMax: 256 * 1024, releasedWaitMs: 100 };

async function startFilled(
  size: number,
  options: { moveBytesPerSecond?: number } = {},
): Promise<KeyspaceScenario> {
  const scenario = await KeyspaceScenario.start(size, { ...options, storage: STORAGE });
  for (let first = 0; first < KEYS; first += KEYS_PER_COMMAND) {
    const words = Array.from({ length: KEYS_PER_COMMAND }, (_, offset) => {
      const key = `key:${first + offset}`;
      // Tables compress their values, but not these.
      return [key, createHash('shake256', { outputLength: VALUE_BYTES }).update(key).digest()];
    });
    equal(await scenario.send('n1', 'MSET', ...words.flat()), 'OK');
  }
  return scenario;
}

/** Returns what a node reports, from the start of a migration or a rebuild to its end. */
async function watch(scenario: KeyspaceScenario, name: string, pollMs = 20) {
  const { members } = scenario.node(name);
  const seen: (TransferProgress & { atMs: number })[] = [];
  for (let polls = 0; polls < 3_000; polls++) {
    await scenario.world.settle(members.surveyProgress());
    const { moves, rebuilds } = members.progress;
    const progress = moves ?? rebuilds[0];
    if (progress !== undefined) seen.push({ ...progress, atMs: scenario.world.nowMs });
    else if (seen.length > 0) return seen;
    await scenario.world.runFor(pollMs);
  }
  throw new Error(`${name} has reported ${seen.length} times, and seen no end`);
}

/** The estimates include the keys and their versions. */
function assertBytesOf(keys: number, bytes: number | undefined): void {
  const ratio = (bytes ?? 0) / (keys * VALUE_BYTES);
  ok(ratio > 0.8 && ratio < 1.3, `${bytes} bytes for ${keys} keys`);
}

test('any node reports the bytes of each kind of migration', async () => {
  const scenario = await startFilled(3);
  const { cluster, world } = scenario;
  const { members } = scenario.node();
  const changes = [
    () => world.settle(cluster.join('n4')),
    () => scenario.alter('default', { n: 4 }),
    () => scenario.alter('default', { n: 3, r: 2, w: 2 }, true),
    () => world.settle(members.setPartition('default', 'none')),
    () => world.settle(members.setPartition('default', 'slots')),
    () => world.settle(members.leave('n2', { isLost: false })),
  ];
  for (const [index, change] of changes.entries()) {
    const before = scenario.copiesOf(LATEST);
    await change();
    // The new node has no slots at first, and holds nothing of the gathered keyspace.
    const seen = await watch(scenario, 'n4');
    await world.runFor(3_000);
    const gains = scenario.copiesOf(LATEST).map((keys, at) => keys - (before[at] ?? 0));
    const copied = gains.reduce((sum, keys) => sum + Math.max(0, keys), 0);
    const finished = seen.find(({ bytesLeft }) => bytesLeft === 0);
    ok(finished !== undefined, `change ${index}`);
    if (copied === 0) continue;
    assertBytesOf(copied, seen[0]?.bytesLeft);
    assertBytesOf(copied, finished.bytesDone);
  }
});

test('any node reports the rebuild of a lost disk, and nothing afterwards', async () => {
  const scenario = await startFilled(3);
  const { cluster, world } = scenario;
  // The nodes of a new cluster rebuild too quickly to be watched.
  await world.runFor(3_000);
  cluster.crash('n3');
  world.node('n3').wipeDisk();
  await world.settle(cluster.start('n3'));
  const seen = await watch(scenario, 'n1');
  assertBytesOf(KEYS, seen.at(-1)?.bytesDone);
  ok(seen.some(({ bytesPerSecond = 0 }) => bytesPerSecond > 0));
  await world.runFor(1_000);
  for (const { members } of cluster.running()) {
    deepEqual(members.progress, { moves: undefined, rebuilds: [] });
  }
});

const MOVE_RATE = 1_000_000;

function randomBytes(seed: string, outputLength: number): Buffer {
  return createHash('shake256', { outputLength }).update(seed).digest();
}

/** Each shape has about 16 MB after compression, as commands for database 2. */
const SHAPES: Record<string, () => (string | Buffer)[][]> = {
  'large values': () => {
    return Array.from({ length: 84 }, (_, at) => [
      'SET',
      `page:${at}`,
      randomBytes(`${at}`, 190_000),
    ]);
  },
  'values that compress to a third': () => {
    return Array.from({ length: 500 }, (_, at) => {
      return [
        'SET',
        `row:${at}`,
        Buffer.concat([randomBytes(`${at}`, 28_000), Buffer.alloc(56_000)]),
      ];
    });
  },
  'a few collections': () => {
    return Array.from({ length: 800 }, (_, at) => {
      return ['HSET', `hash:${at % 5}`, `field:${at}`, randomBytes(`${at}`, 20_000)];
    });
  },
};

for (const [shape, listCommands] of Object.entries(SHAPES)) {
  test(`${shape} move as files at the limited rate, and the progress is true`, async () => {
    const storage = { memtableBytesMax: 8 * 1024 * 1024 };
    const scenario = await KeyspaceScenario.start(3, { storage, moveBytesPerSecond: MOVE_RATE });
    const { cluster, world } = scenario;
    const small = Array.from({ length: 4_000 }, (_, at) => [`session:${at}`, 'value']);
    equal(await scenario.send('n1', 'MSET', ...small.flat()), 'OK');
    for (const command of listCommands()) await scenario.sendIn('2', 'n1', ...command);
    await world.settle(cluster.join('n4'));
    const seen = (await watch(scenario, 'n1', 500)) as (MigrationProgress & { atMs: number })[];
    const { comparison, transfer } = scenario.node('n4').repairScheduler;
    const { bytesReceived } = transfer;
    ok(bytesReceived > 5e6 && comparison.counters.bytesFilled < bytesReceived / 20);
    ok(world.nowMs - seen[0]!.atMs > (900 * bytesReceived) / MOVE_RATE);
    for (const share of [0.3, 0.5, 0.7]) {
      const moves = seen[Math.floor(share * seen.length)]!;
      const { atMs, bytesDone = 0, bytesLeft = 0, bytesPerSecond = 0, leftMs = 0 } = moves;
      const ratios = [
        (bytesDone + bytesLeft) / bytesReceived,
        bytesPerSecond / MOVE_RATE,
        leftMs / (world.nowMs - atMs),
        moves.slotsLeft / moves.slotsTotal / (1 - share),
      ];
      ok(
        ratios.every((ratio) => ratio > 0.6 && ratio < 1.4),
        `${share}: ${ratios}`,
      );
    }
  });
}

test('a keyspace whose N rises reports its slots while they are copied', async () => {
  const scenario = await startFilled(4, { moveBytesPerSecond: 100_000 });
  const { keyspaceChanges, members } = scenario.node();
  await scenario.alter('default', { n: 4 });
  await scenario.world.runFor(2_000);
  await scenario.world.settle(members.surveyProgress());
  const { slotsLeft = 0, slotsTotal = 0 } = keyspaceChanges.report()[0]?.change ?? {};
  ok(slotsLeft > 0.05 * slotsTotal && slotsLeft < 0.95 * slotsTotal, `${slotsLeft} slots`);
});

test('each tranche takes one topology, and waits for no timeout', async (t) => {
  t.mock.getter(MoveProgress.prototype, 'slotBytes', () => 1e9);
  const scenario = await KeyspaceScenario.start(3, { requestMs: 3_000, antiEntropyMs: 60_000 });
  const { cluster, world } = scenario;
  await scenario.send('n1', 'SET', 'key', 'value');
  await world.settle(cluster.join('n4'));
  const { epoch } = cluster.topology;
  const startMs = world.nowMs;
  await watch(scenario, 'n1');
  // The plan, the start of 16 tranches, two steps of the last, and the end.
  equal(cluster.topology.epoch - epoch, 20);
  // A new node waits once for the requests from before its start. The time is simulated.
  ok(world.nowMs - startMs < 2 * 3_000, `${world.nowMs - startMs} ms`);
});
