// Tests the limit on the size of a reply through every node of a cluster, so on the leader and away
// from it. The limits are scaled down, and any allocation of a few times the limit fails.

import { deepEqual, equal, match } from 'node:assert/strict';
import { after, test } from 'node:test';
import {
  adoptCommandLimits,
  commandLimits,
} from '../../../../src/parts/datatypes/command-memory.ts';
import { refuseLargeAllocations } from '../../../../test/support/inputs/test-fuzz.ts';
import { ReplyError, type Value, type Word } from '../../../cluster/redis-client.ts';
import { CacheScenario } from '../../../scenarios/test-cache-scenario.ts';

const KIB = 1024;
const BYTES_MAX = 1024 * KIB;
const ITEMS_MAX = 5_000;
const BIG = 'x'.repeat(64 * KIB);
/** A reply that repeats BIG this often has 32 times the limit. */
const MANY = 512;
/** A collection of this many elements like BIG exceeds the limit. */
const ELEMENTS = 20;
const SKEWED = [...times(1_024, 'x'.repeat(600)), ...range(3_000).map(String)];
const TOO_MANY_BYTES = /the reply would exceed the limit of 1048576 bytes .*\[VALUE_TOO_LARGE\]/;
const TOO_MANY_ITEMS = /the reply would exceed the limit of 5000 items .*\[VALUE_TOO_LARGE\]/;

const ownLimits = commandLimits();
adoptCommandLimits({ ...ownLimits, replyBytesMax: BYTES_MAX, replyItemsMax: ITEMS_MAX });
after(() => adoptCommandLimits(ownLimits));

const story = await CacheScenario.begin();
const clients = story.cluster.names.map((name) => story.cluster.connect(name));
await story.pipeline('n1', [
  ['SET', 'big', BIG],
  ['HSET', 'hash', 'f', BIG],
  ['SADD', 'set', BIG],
  ['ZADD', 'zset', 1, BIG],
  ['XADD', 'stream', '1-0', 'f', BIG],
  ['XGROUP', 'CREATE', 'stream', 'g', 0],
  ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>'],
  ['RPUSH', 'names', 'big'],
  ['RPUSH', 'skewed', ...SKEWED],
  ['XGROUP', 'CREATE', 'streams', 'g', 0, 'MKSTREAM'],
  ...range(ELEMENTS).flatMap((at) => [
    ['HSET', 'hashes', at, BIG],
    ['SADD', 'sets', at + BIG],
    ['GEOADD', 'zsets', 1, 1, at + BIG],
    ['RPUSH', 'lists', BIG],
    ['XADD', 'streams', '*', 'f', BIG],
  ]),
]);
// A simulated disk allocates its files, so the last replica must have stored these writes.
await story.world.runFor(1_000);
refuseLargeAllocations(8 * BYTES_MAX);

function range(count: number): number[] {
  return Array.from({ length: count }, (_, at) => at);
}

function times(count: number, ...words: readonly Word[]): Word[] {
  return range(count).flatMap(() => words);
}

function textOf(reply: Value | undefined): string {
  return reply instanceof ReplyError ? reply.text : 'no error';
}

/** Expects the error as the last reply through each node, on a connection that stays usable. */
async function expectRefusal(commands: readonly (readonly Word[])[], error = TOO_MANY_BYTES) {
  for (const client of clients) {
    const replies = await story.pipeline(client, [...commands, ['PING']]);
    match(textOf(replies.at(-2)), error, `${commands.at(-1)?.[0]}`);
    equal(replies.at(-1), 'PONG');
  }
}

test('a command that repeats a stored value is refused', async () => {
  for (const command of [
    ['HMGET', 'hash', ...times(MANY, 'f')],
    ['HMGET', 'hash', ...times(4 * MANY, 'f')],
    ['HRANDFIELD', 'hash', -MANY, 'WITHVALUES'],
    ['SRANDMEMBER', 'set', -MANY],
    ['ZRANDMEMBER', 'zset', -MANY],
    ['SORT', 'names', 'BY', 'nosort', ...times(MANY, 'GET', '*')],
    ['XREAD', 'STREAMS', ...times(MANY, 'stream'), ...times(MANY, 0)],
    ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', ...times(MANY, 'stream'), ...times(MANY, 0)],
    ['XCLAIM', 'stream', 'g', 'other', 0, ...times(MANY, '1-0')],
    ['EVAL', "return redis.call('MGET', unpack(ARGV))", 1, 'big', ...times(MANY, 'big')],
    ['EVAL', "return redis.call('HMGET', 'hash', unpack(ARGV))", 1, 'hash', ...times(MANY, 'f')],
  ]) {
    await expectRefusal([command]);
  }
  const [[, owner, , deliveries]] = (await story.send(
    ...(['n1', 'XPENDING', 'stream', 'g', '-', '+', 1] as const),
  )) as [Value[]];
  deepEqual([owner, deliveries], ['c', 1]);
});

test('a listing of a large collection is refused', async () => {
  for (const line of [
    ...['HGETALL hashes', 'HVALS hashes', 'HSCAN hashes 0 COUNT 99', 'LRANGE lists 0 -1'],
    ...['SMEMBERS sets', 'SUNION sets set', 'SSCAN sets 0 COUNT 99', 'SORT sets ALPHA'],
    ...['ZRANGE zsets 0 -1', 'ZUNION 1 zsets', 'ZSCAN zsets 0 COUNT 99'],
    ...['GEOSEARCH zsets FROMLONLAT 1 1 BYRADIUS 1 km', 'XRANGE streams - +'],
    'XINFO STREAM streams FULL COUNT 0',
  ]) {
    await expectRefusal([line.split(' ')]);
  }
});

test('a pop whose reply is refused removes nothing, even if a script goes on', async () => {
  for (const line of [
    ...['LPOP lists 99', 'LMPOP 1 lists RIGHT COUNT 99', 'BLMPOP 1 1 lists LEFT COUNT 99'],
    ...['SPOP sets 99', 'ZPOPMIN zsets 99', 'ZMPOP 1 zsets MAX COUNT 99'],
    'XREADGROUP GROUP g c COUNT 99 STREAMS streams >',
  ]) {
    const words = line.split(' ');
    await expectRefusal([words]);
    await expectRefusal([['EVAL', 'return redis.pcall(unpack(ARGV))', 1, 'lists', ...words]]);
  }
  const claim = ['XCLAIM', 'stream', 'g', 'other', 0, ...times(ELEMENTS, '1-0')];
  await expectRefusal([['EVAL', 'return redis.pcall(unpack(ARGV))', 1, 'stream', ...claim]]);
  const lines = [
    'LLEN lists',
    'SCARD sets',
    'ZCARD zsets',
    'XPENDING streams g',
    'XPENDING stream g',
  ];
  deepEqual(
    await story.pipeline(
      'n2',
      lines.map((line) => line.split(' ')),
    ),
    [...[ELEMENTS, ELEMENTS, ELEMENTS], [0, null, null, null], [1, '1-0', '1-0', [['c', '1']]]],
  );
});

test('a transaction or script whose reply is refused writes nothing', async () => {
  const transaction = (count: number, command: readonly Word[]) => {
    return [['MULTI'], ['SET', 'written', 1], ...range(count).map(() => command), ['EXEC']];
  };
  const script = (body: string) => [
    ['EVAL', `redis.call('SET', KEYS[1], 1) ${body}`, 1, 'written'],
  ];
  await expectRefusal(transaction(MANY, ['GET', 'big']));
  await expectRefusal(transaction(1, ['MGET', ...times(MANY, 'big')]));
  await expectRefusal(transaction(1, ['LRANGE', 'lists', 0, -1]));
  await expectRefusal(transaction(3, ['MGET', ...times(2_000, 'none')]), TOO_MANY_ITEMS);
  const copies =
    "local s, t = redis.call('GET', 'big'), {} for i = 1, 512 do t[i] = s end return t";
  await expectRefusal(script(copies));
  await expectRefusal(transaction(1, ['EVAL', copies, 0]));
  await expectRefusal(
    script('local t = {1} for i = 1, 30 do t = {t, t} end return t'),
    TOO_MANY_ITEMS,
  );
  equal(await story.send('n2', 'EXISTS', 'written'), 0);
});

test('EXEC drops the replies of commands without keys beyond the limit', async () => {
  const echoes = range(ELEMENTS).map(() => ['ECHO', BIG]);
  const replies = await story.pipeline('n1', [['MULTI'], ['INCR', 'n'], ...echoes, ['EXEC']]);
  const results = replies.at(-1) as Value[];
  deepEqual(results.slice(0, 2), [1, BIG]);
  match(textOf(results.at(-1)), /limit of 1048576 bytes .*was executed, but its reply was dropped/);
});

test('a reply of exactly the limit is delivered, and MGET is streamed beyond it', async () => {
  const count = BYTES_MAX / BIG.length;
  for (const client of clients) {
    deepEqual(await story.send(client, 'HMGET', 'hash', ...times(count, 'f')), times(count, BIG));
  }
  await expectRefusal([['HMGET', 'hash', ...times(count + 1, 'f')]]);
  deepEqual(await story.send('n2', 'MGET', ...times(2 * count, 'big')), times(2 * count, BIG));
});

test('a long listing whose first elements are the largest is complete', async () => {
  deepEqual(await story.send('n2', 'LRANGE', 'skewed', 0, -1), SKEWED);
});

test('the large replies of a pipeline are produced one at a time, in order', async () => {
  const large = ['HMGET', 'hash', ...times(10, 'f')];
  for (const [index, client] of clients.entries()) {
    const count = ['HINCRBY', 'hash', index, 1];
    // Small replies widen the connection's window.
    await story.pipeline(
      client,
      range(64).map(() => ['HLEN', 'hash']),
    );
    const replies = await story.pipeline(
      client,
      range(16).flatMap(() => [large, count]),
    );
    deepEqual(
      replies,
      range(16).flatMap((at) => [times(10, BIG), at + 1]),
    );
  }
});
