// Tests which writes each side of a network split accepts, and what remains of them afterwards.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Value } from '../../../../cluster/redis-client.ts';
import { SplitScenario } from '../../../../scenarios/test-split-scenario.ts';

const UNMERGEABLE = [
  'SET {a}free 1 NX',
  'SET {a} 1 NX',
  'SET {a} 1 XX',
  'SET {a} 1 GET',
  'SET {a} 1 KEEPTTL',
  'SET {a} 1 IFEQ 5',
  'SETNX {a}free 1',
  'MSETNX {a}free 1',
  'MSETNX {a}free 1 {a}other 2',
  'GETSET {a} 1',
  'GETDEL {a}',
  'GETEX {a} EX 100',
  'APPEND {a} 1',
  'SETRANGE {a} 0 1',
  'SETBIT {a} 0 1',
  'BITFIELD {a} INCRBY u8 0 1',
  'BITOP NOT {a} {a}',
  'INCRBYFLOAT {a} 0.5',
  'PFADD {a}free 1',
  'KV.PUT {a}free 1 IF absent',
  'RENAME {a} {a}free',
  'RENAMENX {a} {a}free',
  'COPY {a} {a}free',
];

async function readContext(s: SplitScenario, node: string): Promise<Value | undefined> {
  const read = (await s.run(node, 'KV.GET {a}')) as Value[];
  return read[read.indexOf('context') + 1];
}

test('the minority side refuses every write that cannot be merged', async () => {
  const s = await SplitScenario.start();
  const [left, beside, right] = s.primaries;
  await s.split([left, beside]);
  // This side can read a key that it has written.
  equal(await s.run(right, 'SET {a} 5'), 'OK');
  const swap = `KV.PUT {a} 1 CONTEXT ${await readContext(s, right)} IF unchanged`;
  const target = Array.from({ length: 100 }, (_, index) => `target${index}`).find((key) => {
    return !s.cluster.holders(`0/${key}`).includes(left);
  });
  for (const node of [right, ...s.fallbacks]) {
    for (const command of [...UNMERGEABLE, swap, `RENAME {a} ${target}`]) {
      await s.expectRefusal(node, command);
    }
  }
  equal(await s.run(left, 'SET {a}lock 1 NX'), 'OK');
  await s.heal();
  deepEqual(await s.run(right, `MGET {a} {a}free ${target} {a}lock`), ['5', null, null, '1']);
});

test('the minority side accepts the writes that can be merged', async () => {
  const s = await SplitScenario.start();
  const [left, beside, right] = s.primaries;
  // With the event "new", every write asks for the previous value.
  for (const events of ['', 'En']) {
    equal(await s.send(right, 'CONFIG', 'SET', 'notify-keyspace-events', events), 'OK');
    await s.split([left, beside]);
    equal(await s.run(right, 'SET {a} 1'), 'OK');
    await s.run(right, `KV.PUT {a} 5 CONTEXT ${await readContext(s, right)}`);
    equal(await s.run(right, 'INCR {a}'), 6);
    for (const command of ['EXPIRE {a} 90 NX', 'EXPIRE {a} 99', 'PERSIST {a}', 'DEL {a}']) {
      equal(await s.run(right, command), 1, command);
    }
    await s.heal();
  }
});

test('a primary that reaches the leader only through a fallback respects its locks', async () => {
  const s = await SplitScenario.start();
  const [lone, ...others] = s.primaries;
  await s.split([lone], others);
  equal(await s.run(others[0], 'SET {a} 1 NX'), 'OK');
  equal(await s.run(lone, 'SET {a} 2 NX'), null);
  await s.expectRefusal(lone, 'KV.PUT {a} 2 IF absent W 1');
});

test('no lock is granted beside the leader if only a fallback completes W', async () => {
  const s = await SplitScenario.start();
  await s.split([s.primaries[2]]);
  for (const node of s.cluster.names) await s.expectRefusal(node, 'KV.PUT {a} 1 IF absent W 3');
});

test('if R is less than a majority, R primaries grant a lock', async () => {
  const s = await SplitScenario.start({ n: 5, r: 2, w: 1 });
  await s.split(['n1', 'n2']);
  equal(await s.run('n1', 'SET first 1 NX'), 'OK');
  await s.split(['n1']);
  await s.expectRefusal('n1', 'SET second 1 NX');
});

for (const conflictRule of ['latest', 'siblings'] as const) {
  test(`EXPIRE on the minority side erases no write of the leader: ${conflictRule}`, async () => {
    const s = await SplitScenario.start({ conflictRule });
    const [left, beside, right] = s.primaries;
    for (const key of ['log', 'lock', 'token', 'count', 'idle']) {
      await s.run(left, `SET {a}${key} 1 EX 500`);
    }
    await s.run(left, 'INCR {a}count');
    await s.run(left, 'APPEND {a}count x');
    await s.split([left, beside]);
    equal(await s.run(left, 'APPEND {a}log x'), 2);
    equal(await s.run(left, 'APPEND {a}count y'), 3);
    equal(await s.run(left, 'GETDEL {a}lock'), '1');
    equal(await s.run(left, 'SET {a}lock 2 NX'), 'OK');
    equal(await s.run(left, 'GETSET {a}token 2'), '1');
    await s.world.runFor(100);
    for (const key of ['log', 'lock', 'token', 'count', 'idle']) {
      equal(await s.run(right, `EXPIRE {a}${key} 900`), 1);
      equal(await s.run(right, `PERSIST {a}${key}`), 1);
    }
    await s.heal();
    deepEqual(await s.run(right, 'MGET {a}log {a}lock {a}token {a}count'), ['1x', '2', '2', '2xy']);
    equal(await s.run(left, 'TTL {a}idle'), -1);
  });
}

test('with W = 3, the majority side alone grants a lock, with the help of a fallback', async () => {
  const s = await SplitScenario.start({ w: 3 });
  const [left, beside, right] = s.primaries;
  await s.split([left, beside, s.fallbacks[0] as string]);
  equal(await s.run(left, 'SET {a}lock 1 NX'), 'OK');
  equal(await s.run(beside, 'SET {a}lock 2 NX'), null);
  await s.heal();
  await s.split([left, beside]);
  await s.expectRefusal(right, 'SET {a}free 1 NX');
});

test('the minority side updates a cart, whose concurrent versions remain as siblings', async () => {
  const s = await SplitScenario.start({ conflictRule: 'siblings' });
  const [left, beside, right] = s.primaries;
  await s.split([left, beside]);
  equal(await s.run(right, 'SET {a} milk'), 'OK');
  await s.run(right, `KV.PUT {a} milk,eggs CONTEXT ${await readContext(s, right)} IF unchanged`);
  equal(await s.run(right, 'GET {a}'), 'milk,eggs');
  await s.expectRefusal(right, 'SET {a}free 1 NX');
});
