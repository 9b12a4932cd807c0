// Tests a leader of a linearizable keyspace that is replaced while it writes. Acknowledged writes
// and values that a client has read must not be undone.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { findRoles, KEY, leaderFor, put, started, textOf } from '../../../../cluster/led-slot.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';
import { PlainPipeline } from '../../../../workloads/plain-pipeline.ts';

const OTHER_KEY = Buffer.from('{slot}other');

test('a read does not return a write that only the leader has', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  world.network.onFrame = (from, to, frame) => {
    world.network.setLink(from, to, { lossChance: frame.includes('second') ? 1 : 0 });
  };
  const writing = node(leader).write(put(KEY, 'second'));
  await world.runFor(1);
  const shown = await world.settle(textOf(node(leader)));
  equal((await world.settle(writing)).kind, 'indeterminate');
  cluster.crash(leader);
  await world.runFor(3_000);
  deepEqual([shown, await world.settle(textOf(node(next)))], ['no-answer', 'first']);
  await world.settle(cluster.closeAll());
});

test('a frozen leader cannot commit while its successor recovers a key', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader, next, last } = await findRoles(setting);
  world.node(leader).pause();
  await world.runFor(3_000);
  const second = await leaderFor(setting, next, OTHER_KEY);
  const third = second === next ? last : next;
  // Delay the second leader's write-back of the recovered value to the third node.
  network.partition([leader], [second]);
  network.onFrame = (from, to, frame) => {
    const isLate = from === second && to === third && frame.includes('first');
    network.setLink(from, to, isLate ? { delayMsMin: 100 } : {});
  };
  const reading = textOf(node(second));
  await world.runFor(10);
  world.node(leader).resume();
  const { kind } = await world.settle(node(leader).write(put(KEY, 'second')));
  deepEqual([kind, await world.settle(reading)], ['indeterminate', 'first']);
  equal(await world.settle(textOf(node(second))), 'first');
  await world.settle(cluster.closeAll());
});

test('a lost write that a read did not return never appears later', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader, next } = await findRoles(setting);
  network.onFrame = (_, __, frame) => {
    if (frame.includes('second')) network.isolate(leader);
  };
  equal((await world.settle(node(leader).write(put(KEY, 'second')))).kind, 'indeterminate');
  await world.runFor(3_000);
  network.onFrame = undefined;
  // The other nodes do not know yet that the old leader is back, but it already sends them its
  // data.
  network.rejoin(leader);
  equal(await world.settle(textOf(node(next))), 'first');
  for (let i = 0; i < 20; i++) {
    await world.runFor(500);
    equal(await world.settle(textOf(node(next))), 'first');
  }
  await world.settle(cluster.closeAll());
});

test('a resumed leader confirms its leadership before it serves a read', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  const plain = new PlainPipeline(node(leader));
  ok(plain.get(LINEAR.number, `${KEY}`));
  await world.settle(plain.done());
  world.node(leader).pause();
  await world.runFor(3_000);
  const change = { kind: 'delete' } as const;
  equal((await world.settle(node(next).write({ ...put(KEY, ''), change }))).kind, 'ok');
  world.node(leader).resume();
  ok(plain.get(LINEAR.number, `${KEY}`));
  await world.settle(plain.done());
  deepEqual(
    plain.replies.map((each) => each.kind === 'corrected' && each.outcome.kind),
    ['found', 'missing'],
  );
  const writing = node(leader).write({ ...put(KEY, 'second'), condition: 'absent' });
  equal((await world.settle(writing)).kind, 'ok');
  await world.settle(cluster.closeAll());
});

test('a leader that has not heard of its successor does not serve its own last write', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  await world.runFor(100);
  world.node(leader).pause();
  world.network.isolate(leader);
  await world.runFor(3_000);
  equal((await world.settle(node(next).write(put(KEY, 'second')))).kind, 'ok');
  world.node(leader).resume();
  equal(await world.settle(textOf(node(leader))), 'no-answer');
  await world.settle(cluster.closeAll());
});

test('a node that lost its disk does not count in a leader election', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await findRoles(setting);
  world.network.isolate(last);
  equal((await world.settle(node(leader).write(put(KEY, 'second')))).kind, 'ok');
  for (const name of [leader, next]) cluster.crash(name);
  world.node(next).wipeDisk();
  world.network.rejoin(last);
  await world.settle(cluster.start(next));
  await world.runFor(5_000);
  equal(await world.settle(textOf(node(last))), 'no-answer');
  await world.settle(cluster.start(leader));
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  equal(await world.settle(textOf(node(last))), 'second');
  await world.settle(cluster.closeAll());
});
