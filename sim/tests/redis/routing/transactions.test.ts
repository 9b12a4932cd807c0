// Transactions, scripts and pipelines on three nodes, through a node that is not the leader as well
// as through the leader.

import { deepEqual, equal, match, notDeepEqual, ok } from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import type { RedisClient, ReplyError, Value, Word } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const world = new SimWorld(33);
const cluster = await RedisCluster.started(world, 3);
const clients = cluster.names.map((name) => cluster.connect(name));
const [first, second] = clients as [RedisClient, RedisClient];

const APPEND = "return redis.call('APPEND', KEYS[1], ARGV[1])";
/** The leader declines this script, because INFO may ask other nodes. */
const DECLINED_APPEND = `redis.call('INFO', 'server') ${APPEND}`;

function pipeline(client: RedisClient, commands: readonly (readonly Word[])[]): Promise<Value[]> {
  return world.settle(Promise.all(commands.map((words) => client.send(...words))));
}

async function send(client: RedisClient, ...words: readonly Word[]): Promise<Value> {
  return await world.settle(client.send(...words));
}

test('a pipeline keeps its order through scripts, transactions and declined scripts', async () => {
  for (const client of clients) {
    const key = `order:${client.node}`;
    const steps = (letter: string): Word[][] => [
      ['APPEND', key, letter],
      ['EVAL', DECLINED_APPEND, 1, key, 'd'],
      ['APPEND', key, 'a'],
      ['EVAL', "return redis.call('APPEND', ARGV[1], 'u')", 0, key],
      ['MGET', key, 'other'],
      ...[['MULTI'], ['APPEND', key, 'm'], ['EXEC']],
      ['GET', key],
    ];
    const replies = await pipeline(client, [['SET', key, '>'], ...steps('1'), ...steps('2')]);
    deepEqual(replies.slice(-9), [
      7,
      8,
      9,
      10,
      ['>1daum2dau', null],
      'OK',
      'QUEUED',
      [11],
      '>1daum2daum',
    ]);
  }
});

test('scripts that arrive together through all nodes see distinct microseconds', async () => {
  const script = `local time = redis.call('TIME')
    return redis.call('SADD', KEYS[1], time[1] .. '.' .. time[2])`;
  const burst = clients.flatMap((client) => {
    return Array.from({ length: 20 }, () => client.send('EVAL', script, 1, 'times'));
  });
  deepEqual(await world.settle(Promise.all(burst)), Array(60).fill(1));
  const replies = await pipeline(second, [['MULTI'], ['TIME'], ['INCR', 't'], ['TIME'], ['EXEC']]);
  const [before, , after] = replies.at(-1) as Value[];
  notDeepEqual(before, after);
});

test('pipelined commands on one key share their round trips', async () => {
  const step = [
    ['INCR', 'n'],
    ['GET', 'n'],
    ['MULTI'],
    ['INCR', 'n'],
    ['EXEC'],
    ['EVAL', APPEND, 1, 'n', ''],
  ];
  const timeOf = async (client: RedisClient, repeats: number) => {
    const fromMs = world.nowMs;
    await pipeline(client, Array(repeats).fill(step).flat());
    return world.nowMs - fromMs;
  };
  for (const client of clients) {
    let oneByOneMs = 0;
    for (let count = 0; count < 20; count++) oneByOneMs += await timeOf(client, 1);
    const togetherMs = await timeOf(client, 20);
    ok(togetherMs < oneByOneMs / 3, `${togetherMs} ms together, ${oneByOneMs} ms one by one`);
  }
  equal(await send(first, 'GET', 'n'), '240');
});

test('a declined script on a busy key succeeds, and loses no write', async () => {
  let [isFinished, count] = [false, 0];
  const writers = clients.map(async ({ node }) => {
    for (const client = cluster.connect(node); !isFinished; count++) {
      await client.send('APPEND', 'busy', '.');
    }
  });
  for (const client of clients) {
    equal(typeof (await send(client, 'EVAL', DECLINED_APPEND, 1, 'busy', 's')), 'number');
  }
  isFinished = true;
  await world.settle(Promise.all(writers));
  const value = String(await send(first, 'GET', 'busy'));
  deepEqual([value.replaceAll('.', ''), value.length], ['sss', count + 3]);
});

test('a script that the leader declines at first runs there if it uses a collection', async () => {
  const script = "redis.call('INFO', 'server') return redis.call('RPUSH', KEYS[1], ARGV[1])";
  for (const [index, client] of clients.entries()) {
    equal(await send(client, 'EVAL', script, 1, 'declined list', 's'), index + 1);
  }
});

test("rights, statistics and subscribers are those of the client's node", async () => {
  await send(first, 'ACL', 'SETUSER', 'ann', 'on', 'nopass', '~mine*', '&*', '+@all');
  await world.runFor(1_000);
  const script =
    "redis.call('INCR', 'mine') " +
    "return {redis.call('PUBLISH', 'news', 1), redis.pcall('GET', 'yours')}";
  for (const [index, name] of cluster.names.entries()) {
    const [ann, admin, subscriber] = [1, 2, 3].map(() => cluster.connect(name)) as [
      RedisClient,
      RedisClient,
      RedisClient,
    ];
    await pipeline(subscriber, [
      ['SUBSCRIBE', 'news'],
      ['PSUBSCRIBE', 'n*'],
    ]);
    await pipeline(admin, [['CONFIG', 'RESETSTAT']]);
    const [, reply] = await pipeline(ann, [
      ['AUTH', 'ann', 'any'],
      ['EVAL', script, 1, 'mine'],
    ]);
    const [reached, denial] = reply as Value[];
    equal(reached, 2);
    match(String((denial as ReplyError).text), /can't access at least one of the keys/);
    const [stats, log, value] = await pipeline(admin, [
      ['INFO', 'commandstats'],
      ['ACL', 'LOG'],
      ['GET', 'mine'],
    ]);
    match(String(stats), /cmdstat_incr:calls=1,/);
    match(String(log), /context,lua,object,yours,username,ann/);
    equal(value, String(index + 1));
    equal(subscriber.pushes.length, 2);
    subscriber.close();
  }
});

test('a tracking client is notified about a key that its script has not declared', async () => {
  const client = cluster.connect('n2');
  await pipeline(client, [
    ['HELLO', 3],
    ['CLIENT', 'TRACKING', 'ON'],
  ]);
  await send(client, 'EVAL', "return redis.call('GET', 'undeclared')", 1, 'declared');
  await send(first, 'SET', 'undeclared', 1);
  await world.runFor(100);
  deepEqual(client.pushes, [['invalidate', ['undeclared']]]);
});

test('WATCH and MSETNX work across slots', async () => {
  equal(await send(second, 'MSETNX', 'x', 1, 'y', 1), 1);
  equal(await send(first, 'MSETNX', 'z', 2, 'y', 2), 0);
  const transaction = [['MULTI'], ['INCR', 'x'], ['INCR', 'z'], ['EXEC']];
  await send(second, 'WATCH', 'y', 'missing');
  await send(first, 'SET', 'y', 3);
  equal((await pipeline(second, transaction)).at(-1), null);
  await send(second, 'WATCH', 'y', 'missing');
  deepEqual((await pipeline(second, transaction)).at(-1), [2, 1]);
});

test('the events of a pipeline arrive in the order of its commands', async () => {
  await send(first, 'CONFIG', 'SET', 'notify-keyspace-events', 'KA');
  await world.runFor(1_000);
  for (const client of clients) {
    const key = `events:${client.node}`;
    const subscriber = cluster.connect(client.node);
    await send(subscriber, 'SUBSCRIBE', `__keyspace@0__:${key}`);
    await pipeline(client, [
      ['INCR', key],
      ['EVAL', APPEND, 1, key, 1],
      ['DEL', key],
      ...[['MULTI'], ['SET', key, 1], ['EXEC']],
      ['DEL', key],
    ]);
    await world.runFor(100);
    const events = subscriber.pushes.map((push) => push.at(-1));
    deepEqual(events, ['incrby', 'append', 'del', 'set', 'del']);
    subscriber.close();
  }
  await send(first, 'CONFIG', 'SET', 'notify-keyspace-events', '');
});

test('a leader with outdated libraries runs no function, and the caller gives up', async () => {
  const library = (version: number) =>
    "#!lua name=lib\nredis.register_function('version', function(keys) " +
    `redis.call('HSET', keys[1], 'version', ${version}) return ${version} end)`;
  await send(first, 'FUNCTION', 'LOAD', library(1));
  await world.runUntil(() => cluster.running().every((node) => node.libraries.length > 0));
  const outdated = cluster.running().map((node) => ({ node, value: node.libraries }));
  await send(first, 'FUNCTION', 'LOAD', 'REPLACE', library(2));
  await world.runUntil(() => outdated.every(({ node }) => node.libraries[0] === library(2)));
  const replies: string[] = [];
  for (const [index, client] of clients.entries()) {
    // The other nodes behave as if the new topology had not reached them.
    const others = outdated.toSpliced(index, 1);
    for (const { node, value } of others) {
      Object.defineProperty(node, 'libraries', { value, configurable: true });
    }
    const reply = await send(client, 'FCALL', 'version', 1, 'versions');
    replies.push(reply === 2 ? 'new' : String((reply as ReplyError).text?.split(' ')[0]));
    equal(await send(client, 'HSET', 'versions', client.node, 1), 1);
    for (const { node } of others) Reflect.deleteProperty(node, 'libraries');
  }
  deepEqual(replies.sort(), ['TRYAGAIN', 'TRYAGAIN', 'new']);
});

test('a listing in a transaction sees the writes before it, and none after it', async () => {
  const client = cluster.connect('n2');
  const exec = async (...commands: string[]) => {
    const words = ['MULTI', ...commands, 'EXEC'].map((command) => command.split(' '));
    return await pipeline(client, words);
  };
  await send(client, 'RPUSH', 'listed:old', 'job');
  const emptying = ['LLEN listed:old', 'KEYS listed:*', 'DEL listed:old', 'SET listed:new 1'];
  const replies = await exec(...emptying, 'KEYS listed:*', 'GET listed:new');
  deepEqual(replies.at(-1), [1, ['listed:old'], 1, 'OK', ['listed:new'], '1']);
  const between = await exec('DEL listed:new', 'KEYS listed:*', 'SET listed:new 2', 'WAIT 1 0');
  const results = between.at(-1) as Value[];
  deepEqual(results.slice(0, 3), [1, [], 'OK']);
  ok((results[3] as number) >= 1);
});

test('CONFIG SET in a transaction applies to the events of only the later commands', async () => {
  for (const client of clients) {
    const subscriber = cluster.connect(client.node);
    await send(subscriber, 'SUBSCRIBE', '__keyevent@0__:set');
    const notify = (classes: string) => ['CONFIG', 'SET', 'notify-keyspace-events', classes];
    await pipeline(client, [
      ...[notify(''), ['MULTI'], ['SET', 'before', 1], notify('E$'), ['SET', 'between', 1]],
      ...[notify(''), ['SET', 'after', 1], ['EXEC']],
    ]);
    await world.runFor(100);
    deepEqual(subscriber.pushes, [['message', '__keyevent@0__:set', 'between']]);
    subscriber.close();
  }
});

test('a script does not time out while it waits behind others of its pipeline', async () => {
  await send(cluster.connect('n1'), 'INCRBY', 'long', 0);
  const leader = cluster.names.find((name) => cluster.node(name)?.metrics().groupsLed) as string;
  const client = cluster.connect(cluster.names.find((name) => name !== leader) as string);
  world.network.setQuality({ delayMsMin: 8 });
  // Virtual time does not pass during a script, but scripts of this size travel two at a time.
  const script = ['EVAL', "return redis.call('INCR', KEYS[1])", 1, 'long', '.'.repeat(270_000)];
  const counts = Array.from({ length: 60 }, (_, index) => index + 1);
  const replies = await pipeline(
    client,
    counts.map(() => script),
  );
  world.network.setQuality({});
  deepEqual(replies, counts);
});

test('a script may derive its first key from the time', async () => {
  const script = `local key = table.concat(redis.call('TIME'), '.')
    redis.call('INCR', key) return key`;
  for (const client of clients) {
    const key = await send(client, 'EVAL', script, 0);
    equal(await send(first, 'GET', String(key)), '1');
  }
});

test('a leader fetches a script that only another node knows', async () => {
  for (const client of clients) {
    const script = `return KEYS[1] and redis.call('INCR', KEYS[1]) -- ${client.node}`;
    equal(await send(client, 'EVAL', script, 0), null);
    equal(await send(client, 'EVALSHA', hash('sha1', script), 1, `fetched:${client.node}`), 1);
  }
});

test('the words of a transaction may be larger than a frame', async () => {
  const value = 'x'.repeat(1_000_000);
  const leader = cluster.names.find((name) => cluster.node(name)?.metrics().groupsLed);
  for (const name of [leader, cluster.names.find((each) => each !== leader)]) {
    const writes = Array.from({ length: 26 }, (_, index) => [
      'SETNX',
      `${name}:large`,
      index + value,
    ]);
    const commands = [['MULTI'], ...writes, ['EXEC'], ['GETRANGE', `${name}:large`, 0, 1]];
    const replies = await pipeline(cluster.connect(name as string), commands);
    deepEqual(replies.slice(-2), [[1, ...Array(25).fill(0)], '0x']);
  }
});

test('without a majority, transactions are refused, and nothing is written', async () => {
  for (const name of ['n2', 'n3']) cluster.crash(name);
  await world.runFor(5_000);
  const commands = [
    ['MULTI'],
    ['INCR', 'x'],
    ['EXEC'],
    ['EVAL_RO', 'return 1', 1, 'x'],
    ['EVAL', 'return 1', 0],
    ['HGET', 'versions', 'version'],
  ];
  const [, , exec, read, keyless, field] = await pipeline(first, commands);
  match((exec as ReplyError).text, /^NOREPLICAS .*\[NOT_ENOUGH_REPLICAS\]$/);
  match((read as ReplyError).text, /^CLUSTERDOWN /);
  equal(keyless, 1);
  match((field as ReplyError).text, /^CLUSTERDOWN .*\(the command needs 2 replicas, 1 reachable;/);
});

test('with MOVED, a script lists the slots of its own node, whichever node leads', async () => {
  const other = new SimWorld(34);
  const moved = await RedisCluster.started(other, 3, { server: { redirect: 'moved' } });
  const script = "return redis.call('KEYS', KEYS[1])";
  for (const name of moved.names) {
    const client = moved.connect(name);
    let key = 0;
    while ((await other.settle(client.send('INCR', key))) !== 1) ok(++key < 100);
    deepEqual(await other.settle(client.send('EVAL', script, 1, key)), [String(key)]);
  }
});
