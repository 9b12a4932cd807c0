// Tests the typed keys, transactions and scripts of the TypeScript client against a real cluster.

import { deepEqual, equal, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { codecs, connect, type KvorumClient } from '../../src/tools/client/kvorum-client.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';

const FOREVER = { waitMs: Number.POSITIVE_INFINITY };

test('typed keys of the TypeScript client', async (t) => {
  const cluster = await useSharedCluster(t);
  await using kv = await connect({
    nodes: [cluster.endpoint(0).httpUrl],
    timeoutMs: 60_000,
  });
  await t.test('values, counters and expiries', () => testValues(kv));
  await t.test('collections', () => testCollections(kv));
  await t.test('a wait delays no other call, and loses no element', () => testWaits(kv));
  await t.test('streams and consumer groups', () => testStreams(kv));
  await t.test('transactions and scripts', () => testTransactions(kv));
});

async function testValues(kv: KvorumClient): Promise<void> {
  const value = kv.json<{ n: number }>('json');
  deepEqual([await value.get(), await value.ttlMs()], [undefined, undefined]);
  equal(await value.put({ n: 1 }, { condition: 'present' }), false);
  equal(await value.put({ n: 0 }, { ttlMs: 600_000 }), true);
  await Promise.all([1, 2, 3, 4].map(() => value.update((old) => ({ n: (old?.n ?? 9) + 1 }))));
  deepEqual(await value.get(), { n: 4 });
  ok(((await value.ttlMs()) ?? Infinity) <= 600_000, 'update() keeps the expiry');
  deepEqual([await value.persist(), await value.ttlMs()], [true, Infinity]);
  await rejects(kv.json('json', () => JSON.parse('invalid')).get(), SyntaxError);
  await rejects(kv.counter('json').get(), { code: 'BAD_BYTES' });
  deepEqual([await value.getAndDelete(), await value.exists()], [{ n: 4 }, false]);

  const counter = kv.counter('counter');
  await Promise.all(Array.from({ length: 50 }, () => counter.increment(2, { ttlMs: 600_000 })));
  equal(await counter.decrement(1, { ttlMs: 9_000_000 }), 99);
  ok(((await counter.ttlMs()) ?? Infinity) <= 600_000, 'only the first expiry applies');
  deepEqual([await counter.expire(new Date(1)), await counter.get()], [true, 0]);
  await rejects(counter.increment(0.5), /must be an integer/);
  await kv.value('no counter').put('text');
  await rejects(kv.counter('no counter').increment(1, { ttlMs: 600_000 }), /not an integer/);
  equal(await kv.value('no counter').ttlMs(), Infinity, 'a failed increment sets no expiry');
  await rejects(kv.value('text').put({} as never), /must be a string/);
  await rejects(value.put({ n: 1 }, { ttl: 5 } as never), /unknown option "ttl"/);
  throws(() => kv.set('key', 'value' as never), /not a codec/);
}

async function testCollections(kv: KvorumClient): Promise<void> {
  const hash = kv.hash('hash', codecs.json<number>());
  const fields = Object.fromEntries(Array.from({ length: 1_500 }, (_, n) => [`f${n}`, n]));
  equal(await hash.put({ ...fields, token: 1 }), 1_501);
  deepEqual([await hash.increment('token', 2), await hash.remove('token', 'none')], [3, 1]);
  deepEqual(await hash.getMany(['f7', 'none']), [7, undefined]);
  deepEqual(await hash.getAll(), fields);
  deepEqual(Object.fromEntries(await Array.fromAsync(hash.scan())), fields);

  const set = kv.set('set', codecs.bytes);
  const bytes = Buffer.from([0, 255]);
  deepEqual([await set.add(bytes, bytes), await set.has(bytes), await set.size()], [1, true, 1]);
  deepEqual([await set.members(), await Array.fromAsync(set.scan())], [[bytes], [bytes]]);
  deepEqual([await set.pop(), await set.pop()], [bytes, undefined]);

  const board = kv.sortedSet('board');
  const [low, high] = [
    { member: 'a', score: -Infinity },
    { member: 'c', score: 7.5 },
  ];
  equal(await board.addMany([low, { member: 'b', score: 1 }]), 2);
  equal(await board.increment('c', 7.5), 7.5);
  deepEqual(await board.range({ reverse: true, count: 1 }), [high]);
  deepEqual(await board.range({ max: 0 }), [low]);
  deepEqual(await Array.fromAsync(board.scan({ match: 'a' })), [low]);
  deepEqual([await board.rank('c', { reverse: true }), await board.score('x')], [0, undefined]);
  deepEqual([await board.removeRange({ min: 1, max: 1 }), await board.size()], [1, 2]);
  deepEqual([await board.popMax(), await board.popMin(FOREVER)], [high, low]);
  equal(await board.popMin(), undefined);

  const list = kv.list('list');
  deepEqual([await list.pushBack('b', 'c', 'b', 'd'), await list.pushFront('a')], [4, 5]);
  deepEqual([await list.remove('b', 1), await list.at(-1), await list.popBack()], [1, 'd', 'd']);
  await list.trim(0, 1);
  deepEqual([await list.moveTo('moved'), await list.range()], ['a', ['c']]);
  await rejects(kv.hash('list').size(), /WRONGTYPE/);
}

async function testWaits(kv: KvorumClient): Promise<void> {
  const jobs = kv.list('jobs');
  equal(await jobs.popFront({ waitMs: 5 }), undefined);
  const waiting = [jobs.popFront(FOREVER), kv.command(['BLPOP', 'raw jobs', 0])];
  equal(await jobs.size(), 0);
  await Promise.all([jobs.pushBack('one'), kv.list('raw jobs').pushBack('two')]);
  deepEqual(await Promise.all(waiting), ['one', ['raw jobs', 'two']]);
  for (let round = 0; round < 10; round++) {
    const stop = new AbortController();
    const popping = jobs.popFront({ ...FOREVER, signal: stop.signal }).catch((error) => {
      equal(error, stop.signal.reason);
    });
    await jobs.size();
    const pushing = jobs.pushBack('racing');
    if (round % 2 === 1) await pushing;
    stop.abort();
    await pushing;
    equal((await popping) ?? (await jobs.popFront(FOREVER)), 'racing');
  }
}

async function testStreams(kv: KvorumClient): Promise<void> {
  const stream = kv.stream('events', codecs.json<number>());
  const group = stream.group('workers');
  deepEqual([await group.create(), await group.create()], [true, false]);
  const ids = [await stream.add({ n: 1 }), await stream.add({ n: 2 })];
  deepEqual(await group.read('crashed', { count: 1 }), [{ id: ids[0], fields: { n: 1 } }]);
  const stop = new AbortController();
  const seen = new Set<string>();
  for await (const { id } of group.consume('w', { claimAfterMs: 50, signal: stop.signal })) {
    await group.acknowledge(id);
    if (seen.add(id).size === 2) stop.abort();
  }
  equal(await group.pendingCount(), 0);
  const following = stream.follow({ after: ids[1] as string });
  const next = following.next();
  const id = await stream.add({ n: 3 }, { maxLength: 2 });
  deepEqual((await next).value, { id, fields: { n: 3 } });
  deepEqual(
    (await Array.fromAsync(stream.scan())).map(({ fields }) => fields.n),
    [2, 3],
  );
}

async function testTransactions(kv: KvorumClient): Promise<void> {
  const double = () => {
    return kv.watch(['doubled'], async (view) => {
      const old = await view.counter('doubled').get();
      await view.transaction((tx) => [tx.counter('doubled').put(2 * old + 1)]);
    });
  };
  await Promise.all(Array.from({ length: 8 }, double));
  equal(await kv.counter('doubled').get(), 255);
  const contended = kv.watch(
    ['doubled'],
    async (view) => {
      await kv.counter('doubled').increment();
      await view.transaction((tx) => [tx.counter('never').increment()]);
    },
    { attemptsMax: 2 },
  );
  await rejects(contended, { code: 'CONFLICT' });
  await rejects(
    kv.watch(['never'], (view) => view.counter('never').increment()),
    /only read/,
  );
  for (const [queue, why] of [
    [(tx) => [tx.counter('never').increment(), tx.counter('never').increment(0.5)], /integer/],
    [(tx) => [tx.counter('never').increment(), tx.command(['NOSUCH'])], /unknown command/],
    [(tx) => [tx.counter('never').increment(), tx.list('l').popFront(FOREVER)], /cannot wait/],
    [async (tx) => [await tx.counter('never').increment()], /must return an array/],
  ] as [(tx: Pick<KvorumClient, 'counter' | 'command' | 'list'>) => never, RegExp][]) {
    await rejects(kv.transaction(queue), why);
  }
  equal(await kv.counter('never').exists(), false);

  const source = "return { redis.call('INCRBY', KEYS[1], ARGV[1]), ARGV[1] }";
  deepEqual(await kv.script(source)({ keys: ['script'], args: [2] }), [2, '2']);
  const results = await kv.transaction((tx) => [
    tx.counter('script').increment(1, { ttlMs: 600_000 }),
    tx.script(source)({ keys: ['script'], args: [4] }),
  ]);
  deepEqual(results, [3, [7, '4']]);
  const failing = kv.script("redis.call('INCR', KEYS[1]) return redis.error_reply('TRYAGAIN no')");
  await rejects(failing({ keys: ['script'] }), /TRYAGAIN no/);
  deepEqual(await kv.command(['GET', 'script'], { asBytes: true }), Buffer.from('8'));
  await rejects(kv.command(['select', 1]), /shared connection/);
}
