// A busy node runs the batches of its groups in waves (src/log/leader/pacing/pacer.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import {
  LINGER_MS_MAX,
  Pace,
  Pacer,
  WAVE_MS_MAX,
} from '../../../../../src/log/leader/pacing/pacer.ts';
import { SimCluster } from '../../../../cluster/cluster.ts';
import { KEY as key, requestsIn } from '../../../../cluster/led-group.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const GROUPS = 8;

test('the groups of a busy leader share their frames and syncs, and settle when idle', async () => {
  const keyspaces = Array.from({ length: GROUPS }, (_, index) => {
    return { ...DEFAULT_KEYSPACE, number: index as KeyspaceNumber, name: `group-${index}` };
  });
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, { keyspaces, storage: {}, antiEntropyMs: 3_600_000 });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.isRebuilt());
  const leader = cluster.node('n1') as Node;
  world.node('n1').quartz.setBusy(0.9);
  // The check of the next batch takes longer than an idle leader would hold a commit.
  world.network.setQuality({ delayMsMin: 3, delayMsMean: 0.01 });
  const change = { kind: 'edit', name: 'append', words: [Buffer.from('.')] } as const;
  /** Each group gets a command every 8 ms, at another time than the other groups. */
  const load = (count: number) => {
    const writing = Array.from({ length: count }, async (_, index) => {
      await world.sleep(index);
      const keyspace = (index % GROUPS) as KeyspaceNumber;
      equal((await leader.write({ keyspace, key, change })).kind, 'ok');
    });
    return world.settle(Promise.all(writing));
  };
  await load(200);
  const sent = { frames: 0, appends: 0 };
  world.network.onFrame = (from, to, frame) => {
    const kinds = from === 'n1' && to === 'n2' ? requestsIn(frame).map(({ kind }) => kind) : [];
    sent.frames += Number(kinds.some((kind) => kind.startsWith('log-')));
    sent.appends += kinds.filter((kind) => kind === 'log-append').length;
  };
  const totals = () => ({ ...leader.metrics().log, ...leader.metrics().engine });
  const before = totals();
  await load(400);
  const [batches, syncs] = [totals().batches - before.batches, totals().syncs - before.syncs];
  const report = JSON.stringify({ batches, syncs, ...sent });
  ok(sent.frames < batches / 2 && syncs < batches / 2, report);
  ok(sent.appends < 1.1 * batches, report);
  await world.runFor(200);
  sent.frames = 0;
  await world.runFor(2_000);
  equal(sent.frames, 0);
  for (const { number: keyspace } of keyspaces) {
    const found = await world.settle((cluster.node('n3') as Node).get({ keyspace, key, r: 1 }));
    equal(found.kind === 'found' && found.values[0]?.value.length, 600 / GROUPS);
  }
});

function createBusyPace(beginBatch: () => void): Pace {
  const pace = new Pace({ uncommittedCount: 0, hasMajorityNearby: true, beginBatch });
  pace.joinsWaves = true;
  return pace;
}

test('a slow group delays one wave, and none after that until it is fast again', async () => {
  const world = new SimWorld(1);
  const pacer = new Pacer(world.node('n1').boot().clock);
  let batches = 0;
  const slow = createBusyPace(() => undefined);
  const fast = createBusyPace(() => batches++);
  /** Returns whether the second of two batches of `fast` waits for a batch of `slow`. */
  const waitsFor = async (slowMs: number) => {
    batches = 0;
    for (const member of [slow, fast]) pacer.request(member);
    await world.runFor(1);
    pacer.finish(fast);
    pacer.request(fast);
    await world.runFor(1);
    const hasWaited = batches === 1;
    await world.runFor(slowMs);
    if (slowMs > WAVE_MS_MAX) equal(batches, 2, 'a wave has a time limit');
    pacer.finish(slow);
    await world.runFor(1);
    equal(batches, 2);
    pacer.finish(fast);
    return hasWaited;
  };
  const waits = [];
  for (const slowMs of [5, 100, 100, 5, 5]) waits.push(await waitsFor(slowMs));
  deepEqual(waits, [true, true, false, false, true]);
});

/** Returns a node with one group, whose clients the test plays. */
function startWaves() {
  const world = new SimWorld(1);
  const pacer = new Pacer(world.node('n1').boot().clock);
  let isRunning = false;
  let hasQueued = false;
  const member = createBusyPace(() => (isRunning = true));
  const isRunningAfter = (ms: number) => world.runFor(ms).then(() => isRunning);
  /** Queues `depth` commands of each client, and returns whether their batch begins at once. */
  const send = (clients: number, depth = 1) => {
    if (isRunning) hasQueued = true;
    else pacer.request(member);
    for (const client of Array.from({ length: clients }, () => ({}))) {
      for (let count = 0; count < depth; count++) pacer.noteCommand(member, client);
    }
    return isRunningAfter(0.1);
  };
  const finishAfter = async (ms: number) => {
    await world.runFor(ms);
    isRunning = false;
    pacer.finish(member);
    if (hasQueued) pacer.request(member);
    hasQueued = false;
  };
  return { world, pacer, isRunningAfter, send, finishAfter };
}

test('a wave lingers until its clients are back, or work is plentiful or urgent', async () => {
  const { pacer, isRunningAfter, send, finishAfter } = startWaves();
  ok(await send(8));
  await finishAfter(5);
  deepEqual([await send(7), await send(1)], [false, true]);
  await finishAfter(5);
  deepEqual([await send(1, 16), await send(1, 16)], [false, true]);
  await finishAfter(5);
  ok(await send(8));
  await finishAfter(5);
  ok(!(await send(1)));
  pacer.hurry();
  ok(await isRunningAfter(0.1));
});

test('a few clients never wait for each other, even with pipelines', async () => {
  const { send, finishAfter } = startWaves();
  await send(7, 3);
  await finishAfter(5);
  ok(await send(1));
});

test('lingering has a time limit, and backs off while the clients stay away', async () => {
  for (const waveMs of [3, 15]) {
    const { world, isRunningAfter, send, finishAfter } = startWaves();
    const lingeringWaves: number[] = [];
    await send(8);
    for (let wave = 1; wave <= 100; wave++) {
      await send(8);
      await finishAfter(waveMs);
      if (await isRunningAfter(0.1)) continue;
      lingeringWaves.push(wave);
      const limitMs = world.nowMs + Math.min(waveMs, LINGER_MS_MAX) + 0.5;
      while (!(await isRunningAfter(0.1))) ok(world.nowMs < limitMs);
    }
    deepEqual(lingeringWaves, [1, 2, 4, 8, 16, 32, 64, 96]);
  }
});
