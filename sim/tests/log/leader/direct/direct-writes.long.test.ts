// The way of the commands in an active-active keyspace: which stay in their data center, which need
// the log, and how both keep their order.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Value } from '../../../../cluster/redis-client.ts';
import {
  ActiveActiveScenario,
  DELAY_MS,
  errorOf,
  type Words,
} from '../../../../scenarios/test-active-active-scenario.ts';

/** Returns mergeable commands on keys with this prefix, each with its reply. */
function listMergeable(prefix: string): (readonly [Words, Value])[] {
  const [s, t, n, h, m, z] = [...'stnhmz'].map((name) => `${prefix}:${name}`) as string[];
  const lines: [string, Value][] = [
    [`SET ${s} old EX 100`, 'OK'],
    [`SET ${s} new KEEPTTL`, 'OK'],
    [`TTL ${s}`, 100],
    [`EXPIRE ${s} 200 GT`, 1],
    [`GETEX ${s} EX 300`, 'new'],
    [`PERSIST ${s}`, 1],
    [`STRLEN ${s}`, 3],
    [`GETRANGE ${s} 1 2`, 'ew'],
    [`TYPE ${s}`, 'string'],
    [`MSET ${s} a ${t} b`, 'OK'],
    [`MGET ${s} ${t}`, ['a', 'b']],
    [`EXISTS ${s} ${t} ${n}`, 2],
    [`INCR ${n}`, 1],
    [`DECRBY ${n} 3`, -2],
    [`INCRBYFLOAT ${n} 0.5`, '-1.5'],
    [`GET ${n}`, '-1.5'],
    [`DEL ${n}`, 1],
    [`DEL ${n}`, 0],
    [`HSET ${h} a 1 b 2`, 2],
    [`HINCRBY ${h} a 4`, 5],
    [`HDEL ${h} b`, 1],
    [`PEXPIRE ${h} 50000`, 1],
    [`HGETALL ${h}`, ['a', '5']],
    [`SADD ${m} a b`, 2],
    [`SREM ${m} a`, 1],
    [`ZADD ${z} CH 1 a 2 b 3 c`, 3],
    [`ZINCRBY ${z} 5 a`, '6'],
    [`ZREM ${z} b`, 1],
    [`ZREMRANGEBYSCORE ${z} 0 3`, 1],
    ['MULTI', 'OK'],
    [`HSET ${h} c 3`, 'QUEUED'],
    [`EXPIRE ${h} 60`, 'QUEUED'],
    [`HLEN ${h}`, 'QUEUED'],
    ['EXEC', [1, 1, 2]],
    [`UNLINK ${s} ${t} ${h} ${m} ${z} ${n}`, 5],
    [`EXISTS ${s} ${t} ${h} ${m} ${z}`, 0],
  ];
  return lines.map(([line, reply]) => [line.split(' '), reply]);
}

/** Sends the mergeable commands on both sides, first one by one, and then as a pipeline. */
async function assertServedLocally(sim: ActiveActiveScenario, round: string): Promise<void> {
  for (const name of ['n2', 'n4']) {
    const client = sim.cluster.connect(name);
    for (const [words, expected] of listMergeable(`${round}:${name}`)) {
      const startMs = sim.world.nowMs;
      deepEqual(await sim.world.settle(client.send(...words)), expected, `${name}: ${words}`);
      ok(sim.world.nowMs - startMs < DELAY_MS, `${name}: ${words} has waited`);
    }
    client.close();
    const lines = listMergeable(`${round}:${name}:pipeline`);
    const commands = lines.map(([words]) => words);
    deepEqual(
      await sim.pipeline(name, commands),
      lines.map(([, reply]) => reply),
    );
  }
}

test('mergeable commands need neither the log nor the link, before and during a cut', async () => {
  const sim = await ActiveActiveScenario.create();
  await assertServedLocally(sim, 'linked');
  equal(sim.countCrossings(/ (log|read|compare|coordinate)-/), 0);
  sim.world.network.geography.stop('east', 'west');
  await assertServedLocally(sim, 'unnoticed');
  equal(sim.node('n1').membersAlive, 6, 'gossip has not noticed the cut yet');
  await sim.noticeCut();
  await assertServedLocally(sim, 'noticed');
});

test('the commands that wait for one key cross the link as one object', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, second] = sim.primariesIn('east') as [string, string];
  await sim.send(second, 'INCR', 'n');
  await sim.world.runFor(4 * DELAY_MS);
  sim.crossings.clear();
  const clients = Array.from({ length: 50 }, () => sim.cluster.connect(first));
  const replies = await sim.world.settle(
    Promise.all(clients.map((each) => each.send('INCR', 'n'))),
  );
  equal(new Set(replies).size, 50, 'each client of a data center gets its own number');
  await sim.world.runFor(DELAY_MS + 20);
  ok(sim.countCrossings(/^east>west (relay|store)/) <= 3, JSON.stringify([...sim.crossings]));
  equal(await sim.send('n5', 'GET', 'n'), '51');
});

test('a client sees its writes, whichever local primaries have them', async () => {
  const sim = await ActiveActiveScenario.create();
  const [first, second, third] = sim.primariesIn('east') as [string, string, string];
  // The first primary misses the put, and gets the increment through the third.
  sim.world.network.partition([first], [second]);
  equal(await sim.send(second, 'SET', 'k', 10), 'OK');
  deepEqual(await sim.pipelineLocally(third, [['INCR', 'k']]), [11]);
});

test('a pipeline keeps the order of each key between direct and logged commands', async () => {
  const sim = await ActiveActiveScenario.create();
  const lines: [string, Value][] = [
    ['INCR a', 1],
    ['APPEND a 0', 2],
    ['INCR b', 1],
    ['INCR a', 11],
    ['GETSET b 7', '1'],
    ['HSET h f 1', 1],
    ['HSETNX h f 2', 0],
    ['HINCRBY h f 1', 2],
    ['GET b', '7'],
  ];
  for (const name of ['n2', 'n6']) {
    const commands = lines.map(([line]) => line.replace(/ \w/, `$&${name}`).split(' '));
    deepEqual(
      await sim.pipeline(name, commands),
      lines.map(([, reply]) => reply),
    );
  }
  // The DEL learns only on its primary that it needs the log. The INCR must not overtake it.
  for (const name of sim.cluster.names) {
    equal(await sim.send(name, 'SET', `lock:${name}`, 5, 'NX'), 'OK');
    const commands = ['EXPIRE $ 9', 'INCR $:n', 'DEL $', 'INCR $', 'TTL $'].map((line) => {
      return line.replace('$', `lock:${name}`).split(' ');
    });
    deepEqual(await sim.pipeline(name, commands), [1, 1, 1, 1, -1]);
  }
});

test('pairs of a logged and a mergeable command share their long round trips', async () => {
  const sim = await ActiveActiveScenario.create();
  const pairs = Array.from({ length: 30 }, (_, at): Words[] => [
    ['RPUSH', `list:${at}`, 'job'],
    ['EXPIRE', `list:${at}`, 60],
    ['INCR', `count:${at}`],
  ]);
  await sim.send('n1', 'RPUSH', 'elect', 'a leader');
  for (const commands of [pairs.flat(), pairs.map((_, at) => ['DEL', `list:${at}`])]) {
    const startMs = sim.world.nowMs;
    deepEqual(await sim.pipeline('n5', commands), Array(commands.length).fill(1));
    // The window of a new connection starts small, so some round trips remain.
    const roundTrips = (sim.world.nowMs - startMs) / (2 * DELAY_MS);
    ok(roundTrips < pairs.length / 3, `${roundTrips} round trips`);
  }
});

test('a lock is never granted on both sides of a cut', async () => {
  const sim = await ActiveActiveScenario.create({ east: 3, west: 2 });
  equal(await sim.send('n4', 'SET', 'held', 'west', 'NX', 'PX', 600_000), 'OK');
  await sim.cut();
  equal(await sim.send('n1', 'SET', 'lock', 'east', 'NX'), 'OK');
  const conditional = /cannot merge with the writes of other data centers, so it needs a majority/;
  for (const line of ['SET lock west NX', 'SETNX lock west', 'KV.PUT lock west IF absent']) {
    match(errorOf(await sim.send('n4', ...line.split(' '))), conditional, line);
  }
  const logged = /such as a lock or a list, so it needs a majority of all replicas/;
  for (const line of [
    'DEL held',
    'UNLINK held x',
    'PEXPIRE held 1',
    'PERSIST held',
    'GETEX held PX 1',
  ]) {
    match(errorOf(await sim.send('n5', ...line.split(' '))), logged, line);
  }
  equal(await sim.send('n4', 'DEL', 'lock'), 0);
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.world.runFor(4_000);
  for (const name of ['n1', 'n4']) {
    deepEqual(await sim.send(name, 'MGET', 'lock', 'held'), ['east', 'west']);
  }
});

test('what cannot merge is refused during a cut, and writes nothing', async () => {
  const sim = await ActiveActiveScenario.create();
  await sim.pipeline('n1', [
    ['SET', 's', 1],
    ['SADD', 'm', 'a'],
    ['ZADD', 'z', 1, 'a'],
    ['RPUSH', 'l', 'a'],
  ]);
  await sim.cut();
  sim.crossings.clear();
  const lines = [
    ['SET s 2 XX', 'SET s 2 GET', 'SET s 2 IFEQ 1', 'GETSET s 2', 'GETDEL s', 'APPEND s 2'],
    ['MSETNX x 1 y 1', 'RENAME s x', 'HSETNX h f 1', 'SPOP m', 'ZPOPMIN z', 'ZADD z GT 2 a'],
    ['RPUSH l b', 'LPOP l', 'DEL l', 'XADD x * f 1', 'JSON.SET x $ 1', 'EVAL return(1) 1 s'],
  ].flat();
  for (const line of lines) {
    match(errorOf(await sim.send('n2', ...line.split(' '))), /needs a majority/, line);
  }
  const transact = (text: string) =>
    sim.pipeline(
      'n2',
      text.split(';').map((line) => line.split(' ')),
    );
  match(errorOf((await transact('MULTI;INCR {s}a;INCR s;EXEC')).at(-1)), /needs a majority/);
  const [watch, ...others] = await transact('WATCH s;MULTI;INCR s;EXEC;MULTI;INCR n;EXEC');
  match(errorOf(watch), /needs a majority/);
  deepEqual(others, ['OK', 'QUEUED', null, 'OK', 'QUEUED', [1]]);
  deepEqual(
    await sim.pipeline('n3', [
      ['GET', 's'],
      ['SCARD', 'm'],
      ['EXISTS', 'x', 'h', '{s}a'],
    ]),
    ['1', 1, 0],
  );
});

test('a logged write that a cut leaves undecided holds up no local command for long', async () => {
  const sim = await ActiveActiveScenario.create();
  await sim.send('n1', 'RPUSH', 'elect', 'a leader');
  await sim.send('n1', 'HSET', 'h', 'a', 1);
  await sim.world.runFor(1_000);
  const undecided = ['n1', 'n4'].map((name) =>
    sim.cluster.connect(name).send('HSETNX', 'h', name, 1),
  );
  await sim.world.runFor(1.5 * DELAY_MS);
  sim.world.network.geography.stop('east', 'west');
  await sim.world.runFor(300);
  for (const name of sim.cluster.names) {
    const replies = await sim.pipelineLocally(name, [
      ['HSET', 'h', 'a', 2],
      ['HGET', 'h', 'a'],
    ]);
    deepEqual(replies, [0, '2']);
  }
  await sim.world.settle(Promise.all(undecided));
});

test('FLUSHDB fails during a cut, because the other side may have further keys', async () => {
  const sim = await ActiveActiveScenario.create({ east: 2, west: 1 });
  await sim.cut();
  equal(await sim.send('n3', 'SET', 'k', 'v'), 'OK');
  match(errorOf(await sim.send('n1', 'FLUSHDB')), /at least 0 keys were deleted/);
});

test('FLUSHDB removes the keys of all data centers while a node is down', async () => {
  const sim = await ActiveActiveScenario.create({ east: 3, west: 1 });
  sim.world.network.partition(['n3'], ['n1', 'n2', 'n4']);
  await sim.world.runFor(10_000);
  equal(await sim.send('n4', 'HSET', 'k', 'f', 'v'), 1);
  equal(await sim.send('n1', 'FLUSHDB'), 'OK');
  await sim.world.runFor(2 * DELAY_MS);
  for (const name of ['n1', 'n4']) equal(await sim.send(name, 'EXISTS', 'k'), 0);
});

test('DUMP and SORT_RO are local reads, which keep their place in a pipeline', async () => {
  const sim = await ActiveActiveScenario.create({ east: 2, west: 1 });
  const split = (text: string) => text.split(';').map((line) => line.split(' '));
  await sim.pipeline('n1', split('SADD m 2 1;ZADD z 1 b 2 a;HSET h f v;MSET w1 9 w2 8'));
  for (const name of sim.cluster.names) {
    const replies = await sim.pipeline(name, split('RPUSH l 2 1;SORT_RO l;DEL l;SORT_RO m BY w*'));
    deepEqual(replies, [2, ['1', '2'], 1, ['2', '1']]);
  }
  const reads = split('DUMP m;DUMP z;DUMP h;SORT_RO m;SORT_RO z ALPHA;SORT_RO x');
  const linked = await sim.pipeline('n1', reads);
  deepEqual(linked.slice(3), [['1', '2'], ['a', 'b'], []]);
  equal(await sim.send('n1', 'RPUSH', 'large', ...Array(2_000).fill('element')), 2_000);
  await sim.world.runFor(2_000);
  await sim.cut();
  for (const name of sim.cluster.names) {
    deepEqual(await sim.pipelineLocally(name, reads), linked);
    const mixed = split('SADD m 3;SORT_RO m;SREM m 3;DUMP m;SADD m 4;SREM m 4 1;SADD m 1');
    const replies = await sim.pipelineLocally(name, mixed);
    deepEqual(replies.slice(0, 4), [1, ['1', '2', '3'], 1, linked[0]]);
  }
  for (const words of split('SORT_RO m BY w*;SORT_RO large ALPHA;DUMP large')) {
    match(errorOf(await sim.send('n3', ...words)), /needs a majority/);
  }
});
