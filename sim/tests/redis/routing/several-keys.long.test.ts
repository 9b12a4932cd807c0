// Tests what MGET and EXISTS cost beside writers and with large values.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { CREATED_BYTES_MAX } from '../../../../src/dynamo/admission/growing-edits.ts';
import { StringRead } from '../../../../src/redis/routing/string-read.ts';
import type { Value } from '../../../cluster/redis-client.ts';
import { repeat } from '../../../scenarios/test-order-scenario.ts';
import { QUIET_MS, ReplicaReadScenario } from '../../../scenarios/test-replica-read-scenario.ts';

function listKeys(prefix: string, count: number): string[] {
  return repeat(count, (at) => [`${prefix}${at}`]);
}

/** Returns the different values of a reply, each as its first letter and its length. */
function summarize(reply: Value | undefined): string {
  return [...new Set((reply as string[]).map((value) => `${value[0]}${value.length}`))].join();
}

/** Writes strings of the letter `a`, and returns their keys as the words of a command. */
async function fill(s: ReplicaReadScenario, { bytes, count }: { bytes: number; count: number }) {
  const keys = listKeys('{large}', count);
  await s.writeAndRest(...keys.map((key) => `SET ${key} ${'a'.repeat(bytes)}`));
  return keys.join(' ');
}

test('MGET beside writers wastes few looks, and leaves the leader afterwards', async () => {
  const s = await ReplicaReadScenario.start();
  const { cluster, world } = s;
  const keys = listKeys('price', 30);
  for (const [name, ...words] of [['SET', 1], ['INCR']] as const) {
    let isWriting = true;
    const write = async (node: string) => {
      const writer = cluster.connect(node);
      while (isWriting) await writer.send(name, world.random.pick(keys), ...words);
    };
    world.network.setQuality({ delayMsMin: 2 });
    const writing = Promise.all([...cluster.names, ...cluster.names].map(write));
    const { comparedCount, requests } = await s.recordTraffic(async () => {
      // No two consecutive commands have the same keys.
      for (let at = 0; at < 40; at++) await s.send('n3', 'MGET', `other${at}`, ...keys);
    });
    const quorumReads = requests.filter(({ kind }) => kind === 'read-version').length;
    ok(comparedCount <= 15 * keys.length, `${name}: ${comparedCount} keys were compared`);
    ok(quorumReads <= 30, `${name}: ${quorumReads} quorum reads`);
    isWriting = false;
    await world.settle(writing);
    await world.runFor(QUIET_MS);
    equal((await s.measure('n3', `MGET ${keys.join(' ')}`)).batches, 0);
  }
});

test('MGET repairs a stale replica without the leader', async () => {
  const s = await ReplicaReadScenario.start();
  s.world.network.partition(['n1'], ['n3']);
  await s.writeAndRest('MSET a new b new');
  const { batches, replies } = await s.measure('n3', 'MGET a b none');
  deepEqual([batches, replies], [0, [['new', 'new', null]]]);
});

test('a replica reads large values without the leader, and without their transfer', async () => {
  const s = await ReplicaReadScenario.start();
  for (const size of [
    { count: 8, bytes: 300_000 },
    { count: 200, bytes: 10_000 },
  ]) {
    const keys = await fill(s, size);
    const counting = await s.recordTraffic(async () => {
      equal(await s.run('n2', `EXISTS ${keys}`), size.count);
    });
    equal(counting.comparedCount, size.count, 'EXISTS takes one look');
    const { bytes } = await s.recordTraffic(async () => {
      const { batches, replies } = await s.measure('n2', `MGET ${keys}`);
      deepEqual([batches, summarize(replies[0])], [0, `a${size.bytes}`]);
    });
    ok(bytes < 50_000, `${bytes} bytes between the nodes`);
  }
});

test('a node without a replica fetches each large value once', async () => {
  const s = await ReplicaReadScenario.start(6);
  const node = s.cluster.names.find((name) => !s.cluster.holders('0/large').includes(name))!;
  const keys = await fill(s, { count: 3, bytes: 1_100_000 });
  const { bytes } = await s.recordTraffic(async () => {
    const { batches, replies } = await s.measure(node, `MGET ${keys}`);
    deepEqual([batches, summarize(replies[0])], [0, 'a1100000']);
  });
  ok(bytes < 3_400_000, `${bytes} bytes between the nodes`);
});

test('a large MGET is atomic towards an MSET', async (t) => {
  const s = await ReplicaReadScenario.start();
  const keys = await fill(s, { count: 4, bytes: 300_000 });
  // The MGET pauses after its first look, and keeps its values because it expects no wait.
  const { replicaReads } = s.cluster.node('n2') as Node;
  t.mock.getter(replicaReads, 'isRoomFull', () => false);
  const release = await replicaReads.reserveRoom(CREATED_BYTES_MAX);
  const reading = s.startPipeline('n2', `MGET {large}flag ${keys}`);
  await s.world.runFor(100);
  await s.writeAndRest(`MSET {large}flag b {large}0 ${'b'.repeat(300_000)}`);
  release();
  equal(summarize((await s.world.settle(reading))[0]), 'b1,b300000,a300000');
});

test('large reads take turns, and keep their places in a pipeline', async () => {
  const s = await ReplicaReadScenario.start();
  const read = `MGET ${await fill(s, { count: 4, bytes: 300_000 })}`;
  // This leaves room for one read at a time.
  await (s.cluster.node('n2') as Node).replicaReads.reserveRoom(CREATED_BYTES_MAX - 1);
  const commands = ['MGET {large}0', read, read, 'HVALS small', read, 'SET {large}0 b', read];
  let replies: Value[] = [];
  void s.startPipeline('n2', ...commands).then((all) => (replies = all));
  await s.world.runFor(1_000);
  const old = 'a300000';
  deepEqual(replies.toSpliced(5, 1).map(summarize), [old, old, old, 'o3', old, `b1,${old}`]);
});

test('a large MGET waits without its values, and ends if its client has gone', async (t) => {
  const s = await ReplicaReadScenario.start();
  const keys = await fill(s, { count: 4, bytes: 300_000 });
  const { replicaReads } = s.cluster.node('n2') as Node;
  const release = await replicaReads.reserveRoom(CREATED_BYTES_MAX);
  const { mock } = t.mock.method(StringRead.prototype, 'onOutcome');
  const gone = s.cluster.connect('n2');
  const id = await s.send(gone, 'CLIENT', 'ID');
  void gone.send('MGET', ...keys.split(' '));
  const reading = s.startPipeline('n2', `MGET ${keys}`);
  await s.world.runFor(100);
  const outcomes = mock.calls.map((call) => new WeakRef(call.arguments[1] as object));
  mock.resetCalls();
  await setImmediate();
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  deepEqual([outcomes.length, outcomes.filter((outcome) => outcome.deref()).length], [8, 0]);
  await s.run('n2', `CLIENT KILL ID ${id}`);
  await s.world.runFor(100);
  release();
  equal(summarize((await s.world.settle(reading))[0]), 'a300000');
  equal(new Set(mock.calls.map((call) => call.this)).size, 1, 'only one read continues');
  await replicaReads.reserveRoom(CREATED_BYTES_MAX - 1);
  equal(replicaReads.isRoomFull, false, 'both reads have released their room');
});

test('a few large values at the front of an MGET take little room', async (t) => {
  const s = await ReplicaReadScenario.start();
  const front = await fill(s, { count: 18, bytes: 60_000 });
  const { mock } = t.mock.method((s.cluster.node('n2') as Node).replicaReads, 'reserveRoom');
  const { batches } = await s.measure('n2', `MGET ${front} ${listKeys('none', 982).join(' ')}`);
  deepEqual([batches, mock.calls.map((call) => call.arguments[0] < 5_000_000)], [0, [true]]);
});
