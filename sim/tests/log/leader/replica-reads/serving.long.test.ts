// Tests which reads of collections do without the leader, and what they cost.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { loseRequests, requestsIn } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { BY_KEY, repeat } from '../../../../scenarios/test-order-scenario.ts';
import {
  countReplicaReads,
  QUIET_MS,
  ReplicaReadScenario,
  writeLargeHash,
} from '../../../../scenarios/test-replica-read-scenario.ts';

const LINK_MS = 20;
const READS = `HGET h m1, HMGET h m1 none, HEXISTS h m1, HSTRLEN h m1, HLEN h, HGETALL h, HKEYS h,
  HVALS h, HSCAN h 0, HEXPIRETIME h FIELDS 2 m0 m1, SCARD s, SISMEMBER s m1, SMISMEMBER s m1 none,
  SMEMBERS s, SSCAN s 0, SUNION s, ZCARD z, ZSCORE z m1, ZMSCORE z m1 none, ZRANK z m1,
  ZRANGE z 1 5 WITHSCORES, ZREVRANGEBYSCORE z 9 1, ZCOUNT z 1 9, ZSCAN z 0, GEOPOS z m1, LLEN l,
  LINDEX l 1, LRANGE l -3 -1, LPOS l m1, XLEN x, XRANGE x - + COUNT 2, XREAD COUNT 2 STREAMS x 0,
  XPENDING x g, XINFO GROUPS x, HGET none f, LLEN h, HLEN text, LINDEX l x`.split(/,\s+/);

function writeAllTypes(count: number): string[] {
  const list = (wordsAt: (at: number) => string) => repeat(count, (at) => [wordsAt(at)]).join(' ');
  return [
    'DEL h s z l x',
    `HSET h ${list((at) => `m${at} ${at}`)}`,
    'HEXPIRE h 9999 FIELDS 1 m0',
    `SADD s ${list((at) => `m${at}`)}`,
    `ZADD z ${list((at) => `${at} m${at}`)}`,
    `RPUSH l ${list((at) => `m${at}`)}`,
    ...repeat(3, () => [`XADD x * f ${'v'.repeat(2 * count)}`]),
    'XGROUP CREATE x g 0',
    'SET text v',
  ];
}

async function countRoundTrips(s: ReplicaReadScenario, node: string, ...commands: string[]) {
  s.world.network.setQuality({ delayMsMin: LINK_MS });
  await s.world.runFor(QUIET_MS);
  const { tookMs } = await s.measure(node, ...commands);
  return Math.round(tookMs / (2 * LINK_MS));
}

test('nodes with and without a replica answer reads of all types as the leader does', async () => {
  const s = await ReplicaReadScenario.start(6);
  for (const count of [3, 600]) {
    await s.writeAndRest(...writeAllTypes(count));
    const expected = (await s.pipeline('n1', 'MULTI', ...READS, 'EXEC')).at(-1) as Value[];
    for (const name of s.cluster.names) {
      const { confirmed, replies } = await s.measure(name, ...READS);
      deepEqual(replies, expected);
      equal(confirmed, READS.length, name);
    }
  }
});

test('a read takes one round trip at a follower', async () => {
  const s = await ReplicaReadScenario.start(3, { keyspaces: [DEFAULT_KEYSPACE, BY_KEY] });
  equal(await countRoundTrips(s, 'n2', 'HGETALL small'), 1);
  equal(await countRoundTrips(s, 'n3', 'HGET large f', 'GET none', 'HRANDFIELD large'), 1);
  equal(await countRoundTrips(s, 'n3', `SELECT ${BY_KEY.number}`, 'HLEN a', 'HLEN b'), 1);
});

test('a read takes one round trip without a replica, unless it needs new pages', async () => {
  const s = await ReplicaReadScenario.start(6);
  const outsiderOf = (key: string) =>
    s.cluster.names.find((name) => !s.cluster.holders(`0/${key}`).includes(name)) as string;
  equal(await countRoundTrips(s, outsiderOf('small'), 'HGETALL small', 'HLEN small'), 1);
  await s.heatLargeHash(outsiderOf('large'));
  equal(await countRoundTrips(s, outsiderOf('large'), 'HGET large f'), 1);
});

test('collections are read while their group has no leader', async () => {
  const s = await ReplicaReadScenario.start(6);
  loseRequests(s.world, ({ kind }) => kind.startsWith('log-'));
  for (const silent of s.cluster.holders('0/large')) {
    s.world.node(silent).pause();
    for (const name of s.cluster.names.filter((each) => each !== silent)) {
      for (const key of ['large', 'small'])
        await s.expectWithoutLeader(name, `HGET ${key} f`, 'old');
    }
    s.world.node(silent).resume();
    await s.world.runFor(3_000);
  }
});

test('pages and large elements come from the disk, and are confirmed together', async () => {
  const s = await ReplicaReadScenario.start(3, { storage: { memtableBytesMax: 256 * 1024 } });
  const element = 'e'.repeat(40_000);
  await s.writeAndRest(`HSET wide f ${element}`);
  for (let at = 0; at < 5; at++) await s.writeAndRest(writeLargeHash(`filler${at}`));
  await s.restart('n2');
  const { directory } = s.world.node('n2');
  directory.setPace({ memoryShare: 0 });
  const readsBefore = directory.readsOf('table');
  let comparisons = 0;
  s.world.network.onFrame = (_from, _to, frame) => {
    comparisons += requestsIn(frame).filter(({ kind }) => kind === 'compare-many').length;
  };
  await s.expectWithoutLeader('n2', 'HGET large f', 'old');
  await s.expectWithoutLeader('n2', 'HGET wide f', element);
  ok(directory.readsOf('table') > readsBefore);
  equal(comparisons, 2);
});

test('a long read goes to the leader, and does not send short reads there', async () => {
  const s = await ReplicaReadScenario.start();
  const { abandoned, replies } = await s.measure('n2', 'HVALS large');
  deepEqual([abandoned, (replies[0] as Value[]).length], [1, 601]);
  await s.expectWithoutLeader('n2', 'HGET large f', 'old');
});

test('a pipeline of slow reads with short replies lets other clients in', async () => {
  const s = await ReplicaReadScenario.start();
  await s.writeAndRest(`RPUSH list ${repeat(8_000, () => ['e']).join(' ')}`);
  const reader = s.cluster.connect('n2');
  const send = (...words: string[]) => reader.sendTogether(Array(128).fill(words));
  // Short replies widen the connection's window.
  await s.world.settle(send('LLEN', 'list'));
  const { processor } = s.world.node('n2');
  processor.stepMs = 0.25;
  let replies: Value[] | undefined;
  void send('LPOS', 'list', 'none').then((all) => (replies = all));
  const other = s.cluster.connect('n2');
  let longestSteps = 0;
  while (replies === undefined) {
    const before = processor.stepCount;
    await s.send(other, 'PING');
    longestSteps = Math.max(longestSteps, processor.stepCount - before);
  }
  deepEqual(replies, Array(128).fill(null));
  ok(longestSteps < 200, `a PING has waited for ${longestSteps} steps`);
});

test('reads share the batch of the writes in their pipeline', async () => {
  const s = await ReplicaReadScenario.start();
  const commands = ['HGET small f', 'HSET small f new', 'HGET small f', 'HGET large f'];
  const { tookMs: _, ...result } = await s.measure('n2', ...commands);
  deepEqual(result, { replies: ['old', 0, 'new', 'old'], confirmed: 0, abandoned: 0, batches: 1 });
});

test('few reads of a key that is written all the time are tried without the leader', async () => {
  const s = await ReplicaReadScenario.start();
  const reader = s.cluster.connect('n2');
  let isWriting = true;
  const write = async () => {
    const writer = s.cluster.connect('n1');
    while (isWriting) await writer.send('HINCRBY', 'small', 'count', 1);
  };
  const writing = Promise.all([write(), write(), write()]);
  for (let at = 0; at < 100; at++) equal(await s.send(reader, 'HGET', 'small', 'f'), 'old');
  const { abandoned } = countReplicaReads(s.cluster);
  ok(abandoned > 0 && abandoned <= 15, `${abandoned} failed attempts`);
  isWriting = false;
  await s.world.settle(writing);
  await s.world.runFor(QUIET_MS);
  await s.expectWithoutLeader('n2', 'HGET small f', 'old');
});

test('a read has its effects once, however many looks it takes', async () => {
  const s = await ReplicaReadScenario.start(6);
  const node = s.cluster.names.find((name) => !s.cluster.holders('0/large').includes(name))!;
  await s.pipeline(node, 'CONFIG SET notify-keyspace-events Em', 'CONFIG RESETSTAT');
  const subscriber = await s.connect(node, 'HELLO 3', 'SUBSCRIBE __keyevent@0__:keymiss');
  const cache = await s.connect(node, 'HELLO 3', 'CLIENT TRACKING ON');
  const pushes: string[] = [];
  for (const client of [subscriber, cache]) client.onPush = (push) => void pushes.push(`${push}`);
  await s.world.runFor(QUIET_MS);
  const reads = [
    ['HGET', 'none', 'f'],
    ['HGET', 'large', 'f'],
  ];
  deepEqual(await s.world.settle(cache.sendTogether(reads)), [null, 'old']);
  equal(countReplicaReads(s.cluster).confirmed, 2);
  const info = String(await s.run(node, 'INFO all'));
  for (const line of [/keyspace_hits:1\b/, /keyspace_misses:1\b/, /hget:calls=2,/])
    match(info, line);
  await s.writeAndRest('HSET large f new');
  deepEqual(pushes, ['message,__keyevent@0__:keymiss,none', 'invalidate,large']);
});
