// Hashes, sets and sorted sets in an active-active keyspace: their reads stay in the client's data
// center, the writes of the log merge with direct writes, and their size is limited.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ACTIVE_ACTIVE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { NEVER_MS, RedisDataCenters } from '../../../cluster/data-centers.ts';
import { ReplyError, type Value, type Word } from '../../../cluster/redis-client.ts';

const ONE_WAY_MS = 40;
const EAST = 'n1';
const WEST = 'n4';

type Words = readonly Word[];

async function start(seed: number, sites = { east: 3, west: 3 }): Promise<RedisDataCenters> {
  const link = { delayMs: ONE_WAY_MS, bytesPerSecond: 1e8 };
  const options = { keyspace: ACTIVE_ACTIVE, antiEntropyMs: NEVER_MS, link, sites, storage: {} };
  const sim = new RedisDataCenters(seed, options);
  await sim.start();
  return sim;
}

/** Sends commands in one pipeline. A command that is a string is split into words. */
async function run(sim: RedisDataCenters, node: string, ...commands: (string | Words)[]) {
  const client = sim.cluster.connect(node);
  const words = commands.map((each) => (typeof each === 'string' ? each.split(' ') : each));
  const replies = await sim.world.settle(client.sendTogether(words));
  client.close();
  return replies;
}

async function succeed(sim: RedisDataCenters, node: string, ...commands: (string | Words)[]) {
  for (const reply of await run(sim, node, ...commands)) equal(errorOf(reply), '');
}

function errorOf(reply: Value | undefined): string {
  return reply instanceof ReplyError ? reply.text : '';
}

function sorted(reply: Value | undefined): string {
  return (reply as string[]).toSorted().join(' ');
}

const READS: readonly (readonly [command: string, reply: Value])[] = [
  ['HGET h f', '1'],
  ['HGETALL h', ['f', '1']],
  ['HSCAN h 0', ['0', ['f', '1']]],
  ['HLEN missing', 0],
  ['SMEMBERS s', ['a', 'b']],
  ['SINTER s t', ['b']],
  ['ZRANGE z 0 -1 WITHSCORES', ['a', '1']],
  ['ZUNION 2 z t', ['a', 'b']],
  ['GEOHASH z missing', [null]],
  ['MULTI', 'OK'],
  ['HGET h f', 'QUEUED'],
  ['SCARD s', 'QUEUED'],
  ['GET text', 'QUEUED'],
  ['TTL z', 'QUEUED'],
  ['EXEC', ['1', 2, 'x', -1]],
];

test('reads of collections cross no link, and work on both sides of a cut', async () => {
  const sim = await start(1);
  await succeed(sim, EAST, 'HSETNX h f 1', 'SADD s a b', 'SADD t b', 'ZADD z 1 a', 'SET text x');
  const long = Array.from({ length: 100 }, (_, at) => `${at}`.repeat(50));
  await succeed(sim, EAST, ['RPUSH', 'list', ...long], ['SADD', 'large', ...long]);
  await sim.world.runFor(2_000);
  const readEverywhere = async () => {
    for (const node of sim.cluster.names) {
      const sinceMs = sim.world.nowMs;
      const replies = await run(sim, node, ...READS.map(([command]) => command));
      const expected = READS.map(([, reply]) => reply);
      deepEqual(replies, expected);
      const [count, wrong] = await run(sim, node, 'SCARD large', 'HLEN list');
      equal(count, long.length);
      match(errorOf(wrong), /WRONGTYPE/);
      ok(sim.world.nowMs - sinceMs < ONE_WAY_MS, `${node} has waited for the other data center`);
    }
  };
  sim.crossings.clear();
  await readEverywhere();
  deepEqual([...sim.crossings.keys()], []);
  sim.world.network.partition(sim.in('east'), sim.in('west'));
  await readEverywhere();
  await sim.cutOff(sim.in('east'), 'cut');
  await readEverywhere();
});

test('a connection reads its own writes, whichever path they take', async () => {
  const sim = await start(2);
  for (const node of [EAST, 'n2', WEST, 'n6']) {
    const steps: readonly (readonly [string, Value])[] = [
      [`ZADD ${node} 1 a 2 b`, 2],
      [`ZCARD ${node}`, 2],
      [`ZPOPMIN ${node}`, ['a', '1']],
      [`ZRANGE ${node} 0 -1`, ['b']],
      [`ZINCRBY ${node} 5 b`, '7'],
      [`ZUNIONSTORE ${node}:copy 1 ${node}`, 1],
      [`ZSCORE ${node}:copy b`, '7'],
      [`ZREM ${node}:copy b`, 1],
      ['MULTI', 'OK'],
      [`ZCARD ${node}:copy`, 'QUEUED'],
      [`ZCARD ${node}`, 'QUEUED'],
      ['EXEC', [0, 1]],
      [`DEL ${node}`, 1],
      [`ZCARD ${node}`, 0],
    ];
    const replies = await run(sim, node, ...steps.map(([command]) => command));
    const expected = steps.map(([, reply]) => reply);
    deepEqual(replies, expected);
  }
});

/** The west writes first, but the log of the east does not see that. */
interface Conflict {
  readonly setup: readonly string[];
  readonly direct: readonly string[];
  readonly logged: readonly (string | Words)[];
  readonly read: string;
  /** The words of the reply in alphabetical order. */
  readonly merged: string;
}

const CONFLICTS: readonly Conflict[] = [
  {
    setup: [],
    direct: ['HSET nx west 1'],
    logged: ['HSETNX nx east 2'],
    read: 'HGETALL nx',
    merged: '1 2 east west',
  },
  {
    setup: ['SADD pop a'],
    direct: ['SADD pop b'],
    logged: ['SPOP pop'],
    read: 'SMEMBERS pop',
    merged: 'b',
  },
  {
    setup: ['ZADD zpop 1 a 2 b 3 c'],
    direct: ['ZADD zpop 1 a'],
    logged: ['ZPOPMIN zpop 2'],
    read: 'ZRANGE zpop 0 -1',
    merged: 'a c',
  },
  {
    setup: ['ZADD gt 5 a 5 b'],
    direct: ['ZREM gt a b'],
    logged: ['ZADD gt GT 4 a 6 b'],
    read: 'ZRANGE gt 0 -1 WITHSCORES',
    merged: '6 b',
  },
  {
    setup: ['HSET script n 10'],
    direct: ['HINCRBY script n 1'],
    logged: [['EVAL', "return redis.call('HINCRBY', KEYS[1], 'n', 100)", 1, 'script']],
    read: 'HVALS script',
    merged: '111',
  },
  {
    setup: ['SADD from a', 'SADD to a'],
    direct: ['SADD from b', 'SREM to a'],
    logged: ['SMOVE from to a'],
    read: 'SUNION from to',
    merged: 'a b',
  },
  {
    setup: ['ZADD multi:1 1 a'],
    direct: ['ZINCRBY multi:1 2 a', 'ZADD multi:2 7 b'],
    logged: ['MULTI', 'ZINCRBY multi:1 0.5 a', 'ZADD multi:2 8 c', 'EXEC'],
    read: 'ZUNION 2 multi:1 multi:2 WITHSCORES',
    merged: '3.5 7 8 a b c',
  },
  {
    setup: [],
    direct: ['GEOADD places 1 1 west'],
    logged: ['GEOADD places NX 2 2 east'],
    read: 'ZRANGE places 0 -1',
    merged: 'east west',
  },
  {
    setup: ['SADD operand a'],
    direct: ['SADD stored earlier'],
    logged: ['SUNIONSTORE stored operand'],
    read: 'SMEMBERS stored',
    merged: 'a',
  },
  {
    setup: ['HSET old f 1'],
    direct: ['HSET old earlier 1', 'HSET new earlier 1'],
    logged: ['RENAME old new'],
    read: 'HKEYS new',
    merged: 'f',
  },
];

test('the writes of the log merge with the direct writes of a minority', async () => {
  const sim = await start(3, { east: 3, west: 2 });
  for (const { setup } of CONFLICTS) await succeed(sim, EAST, ...setup);
  await sim.world.runFor(1_000);
  await sim.cutOff(sim.in('west'), 'cut');
  await sim.world.runFor(5_000);
  for (const { direct } of CONFLICTS) await succeed(sim, WEST, ...direct);
  await sim.world.runFor(1_000);
  for (const { logged } of CONFLICTS) await succeed(sim, EAST, ...logged);
  await sim.world.runFor(1_000);
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.world.runFor(20_000);
  for (const node of sim.cluster.names) {
    const replies = await run(sim, node, ...CONFLICTS.map(({ read }) => read));
    const expected = CONFLICTS.map(({ merged }) => merged);
    deepEqual(replies.map(sorted), expected);
  }
});

test('WATCH notices a direct write that loses its time to the watched write', async () => {
  const sim = await start(4, { east: 3, west: 2 });
  await sim.cutOff(sim.in('west'), 'cut');
  await sim.world.runFor(5_000);
  await succeed(sim, WEST, 'HSET h west 1');
  await sim.world.runFor(1_000);
  await succeed(sim, EAST, ['HSET', 'h', 'east', 'v'.repeat(100)]);
  const client = sim.cluster.connect(EAST);
  const write = [['MULTI'], ['HSET', 'h', 'f', 1], ['EXEC']];
  equal(await sim.world.settle(client.send('WATCH', 'h')), 'OK');
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.world.runFor(20_000);
  equal((await sim.world.settle(client.sendTogether(write))).at(-1), null);
  const repeated = await sim.world.settle(client.sendTogether([['WATCH', 'h'], ...write]));
  deepEqual(repeated.at(-1), [1]);
});

test('clients that use WATCH in both data centers lose no update', async () => {
  const sim = await start(5);
  const increment = async (node: string) => {
    const client = sim.cluster.connect(node);
    for (let count = 0; count < 5;) {
      await client.send('WATCH', 'h');
      const value = Number(await client.send('HGET', 'h', 'n'));
      const replies = await client.sendTogether([
        ['MULTI'],
        ['HSET', 'h', 'n', value + 1],
        ['EXEC'],
      ]);
      if (replies.at(-1) !== null) count += 1;
    }
  };
  await sim.world.settle(Promise.all([EAST, 'n2', WEST, 'n5'].map(increment)));
  await sim.world.runFor(1_000);
  deepEqual(await run(sim, EAST, 'HGET h n'), ['20']);
});

test('a direct ZADD in either data center wakes a blocked pop at once', async () => {
  const sim = await start(6);
  const client = sim.cluster.connect('n2');
  for (const node of [EAST, WEST, 'n3', 'n6']) {
    const popped = client.send('BZPOPMIN', 'jobs', 0);
    await sim.world.runFor(3_100);
    const sinceMs = sim.world.nowMs;
    await succeed(sim, node, `ZADD jobs 1 ${node}`);
    deepEqual(await sim.world.settle(popped), ['jobs', node, '1']);
    const crossingCount = Math.floor((sim.world.nowMs - sinceMs) / ONE_WAY_MS);
    ok(crossingCount <= 6, `the pop has taken as long as ${crossingCount} crossings`);
  }
});

test('a merge may exceed the limit, and then only growth is refused, on both paths', async () => {
  const sim = await start(7);
  const value = 'v'.repeat(1_000);
  const fields = (prefix: string) =>
    Array.from({ length: 100 }, (_, at) => [`${prefix}${at}`, value]).flat();
  await sim.cutOff(sim.in('west'), 'cut');
  await succeed(sim, EAST, ['HSET', 'h', ...fields('east')]);
  await succeed(sim, WEST, ['HSET', 'h', ...fields('west')]);
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.world.runFor(20_000);
  const refused = [
    'HSET h new 1',
    'HSETNX h new 1',
    ['HSET', 'other', ...fields('a'), ...fields('b')],
    ['EVAL', "redis.call('DEL', KEYS[2]) redis.pcall('HSET', KEYS[1], 'new', 1)", 2, 'h', 'kept'],
  ];
  await succeed(sim, EAST, 'SET kept 1');
  for (const reply of await run(sim, EAST, ...refused)) {
    match(errorOf(reply), /limit is 131072.*several keys.*VALUE_TOO_LARGE/);
  }
  deepEqual(await run(sim, EAST, 'HLEN h', 'EXISTS other', 'GET kept'), [200, 0, '1']);
  const allowed = ['HSET h east0 short', 'HDEL h west0', 'EXPIRE h 1000', 'HLEN h'];
  deepEqual(await run(sim, WEST, ...allowed), [0, 1, 1, 199]);
});

test('long transactions on both sides of a cut merge, up to their limit', async () => {
  const sim = await start(9);
  await succeed(sim, EAST, 'HSET h n 0 gone 1');
  await sim.world.runFor(1_000);
  await sim.cutOff(sim.in('west'), 'cut');
  for (const node of [EAST, WEST]) {
    const fields = Array.from({ length: 300 }, (_, at) => `${node}:${at}`);
    const writes = fields.flatMap((field) => [`HSET h ${field} 1`, 'HINCRBY h n 1']);
    const rest = ['EXPIRE h 1000', `HDEL h gone ${node}:7`, 'HGET h n', 'HLEN h'];
    const replies = await run(sim, node, 'MULTI', ...writes, ...rest, 'EXEC');
    deepEqual((replies.at(-1) as Value[]).slice(-5), [300, 1, 2, '300', 300]);
  }
  const value = 'v'.repeat(120_000);
  const renewals = Array<string>(300).fill('EXPIRE large 1000');
  const tooLong = await run(sim, EAST, 'MULTI', `HSET large f ${value}`, ...renewals, 'EXEC');
  match(errorOf(tooLong.at(-1)), /NOT_ENOUGH_REPLICAS/);
  await sim.bringBack(sim.in('west'), 'cut');
  await sim.world.runFor(20_000);
  const reads = ['HLEN h', 'HGET h n', 'HEXISTS h n4:7', 'EXISTS large'];
  for (const node of [EAST, WEST]) deepEqual(await run(sim, node, ...reads), [599, '600', 0, 0]);
});

test('fields cannot expire, and lists, streams and documents keep their pages', async () => {
  const sim = await start(8);
  await succeed(sim, EAST, 'HSET h f 1');
  const expiring = [
    'HEXPIRE h 9 FIELDS 1 f',
    'HSETEX h EX 9 FIELDS 1 g 2',
    'HGETEX h EX 9 FIELDS 1 f',
  ];
  for (const reply of await run(sim, EAST, ...expiring)) {
    match(errorOf(reply), /fields of its hashes cannot expire.*BAD_OPTION/);
  }
  deepEqual(await run(sim, EAST, 'HGETALL h', 'HTTL h FIELDS 1 f'), [['f', '1'], [-1]]);
  const long = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(1_000));
  await succeed(sim, EAST, ['RPUSH', 'l', ...long], ['XADD', 'x', '1-1', ...long]);
  await succeed(sim, WEST, ['JSON.SET', 'j', '$', JSON.stringify(long)], 'EXPIRE l 100');
  const uses = ['LPOP l', 'LLEN l', 'XLEN x', 'JSON.ARRLEN j', 'DEL l x j', 'EXISTS l x j'];
  deepEqual(await run(sim, 'n5', ...uses), [long[0], 299, 1, 300, 3, 0]);
});
