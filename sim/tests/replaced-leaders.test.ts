// A leader of a linearizable keyspace is replaced while it writes. What it has acknowledged, and
// what anybody has read, stays so.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { KEY, leaderFor, put, rolesIn, started, textOf } from '../cluster/led-slot.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { PlainPipeline } from '../workloads/plain-pipeline.ts';

const OTHER_KEY = Buffer.from('{slot}other');

test('a read does not show a write that the leader alone has', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await rolesIn(setting);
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

test('a frozen leader writes nothing while the next one learns what a key is', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader, next, last } = await rolesIn(setting);
  world.node(leader).pause();
  await world.runFor(3_000);
  const second = await leaderFor(setting, next, OTHER_KEY);
  const third = second === next ? last : next;
  // What the second leader has learned from the third node takes a while to get back there.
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

test('what a read has not shown of a lost write never appears', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { network } = world;
  const { leader, next } = await rolesIn(setting);
  network.onFrame = (_, __, frame) => {
    if (frame.includes('second')) network.isolate(leader);
  };
  equal((await world.settle(node(leader).write(put(KEY, 'second')))).kind, 'indeterminate');
  await world.runFor(3_000);
  network.onFrame = undefined;
  // The others do not know yet that it is back, but it tells them what it has.
  network.rejoin(leader);
  equal(await world.settle(textOf(node(next))), 'first');
  for (let i = 0; i < 20; i++) {
    await world.runFor(500);
    equal(await world.settle(textOf(node(next))), 'first');
  }
  await world.settle(cluster.closeAll());
});

test('a frozen leader asks whether it still leads before it says what a key is', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await rolesIn(setting);
  const plain = new PlainPipeline(node(leader));
  ok(plain.get(LINEAR.number, `${KEY}`));
  await world.settle(plain.done());
  world.node(leader).pause();
  await world.runFor(3_000);
  const change = { kind: 'delete' } as const;
  equal((await world.settle(node(next).write({ ...put(KEY, ''), change }))).kind, 'ok');
  world.node(leader).resume();
  const writing = node(leader).write({ ...put(KEY, 'second'), condition: 'absent' });
  ok(plain.get(LINEAR.number, `${KEY}`));
  await world.settle(plain.done());
  equal((await world.settle(writing)).kind, 'ok');
  deepEqual(
    plain.answers.map(({ kind }) => kind),
    ['value', 'corrected'],
  );
  await world.settle(cluster.closeAll());
});

test('a node that has lost its disk helps nobody to lead', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next, last } = await rolesIn(setting);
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
