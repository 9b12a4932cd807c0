// Directed tests of what the change feed shows, and of the order in which it shows the states.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import { beginFeed, WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import { membersFrom } from '../../../../scenarios/test-page-scenario.ts';
import { FeedConsumer } from '../../../../workloads/feed-consumer.ts';

const ONE_COPY_SUFFICES = { ...WITHOUT_REPAIR, keyspaces: [{ ...DEFAULT_KEYSPACE, w: 1 }] };

test('the feed shows writes, deletes, expiries, evictions, swaps and flushes', async () => {
  const { scenario, world, consumer, read, expectCopy } = await beginFeed();
  const commands = ['DEL gone', 'INCR count', 'HSET hash field 1', 'SET brief 1 PX 1000'];
  await scenario.sendAll(
    'n2',
    commands.map((command) => command.split(' ')),
  );
  await expectCopy('n3', { kept: 'old', count: '1', hash: 'field,1', brief: '1' });
  await scenario.send('n2', 'HPEXPIRE', 'hash', 100, 'FIELDS', 1, 'field');
  await world.runFor(3_000);
  await expectCopy('n2', { kept: 'old', count: '1' });
  deepEqual(await read('n1'), []);

  await scenario.sendAll('n1', [
    ['SELECT', 1],
    ['SET', 'other', 1],
    ['SWAPDB', 0, 1],
  ]);
  await expectCopy('n2', { other: '1' });
  await scenario.sendAll('n1', [['FLUSHDB'], ['SET', 'later', 1]]);
  await expectCopy('n3', { later: '1' });
  await scenario.send('n1', 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru', 'maxmemory', 1);
  await world.runFor(3_000);
  await expectCopy('n3', {});
  deepEqual(consumer.resets, ['start', 'swap', 'flush']);
});

test('a value at which the reader will fail is the first key of its page', async () => {
  const isRefused = (key: Buffer) => key.includes('refused');
  const { scenario, world, consumer } = await beginFeed(3, {}, { isRefused });
  // Keys of one slot come in their order. The large document has pages.
  await scenario.sendAll('n1', [
    ['MSET', '{a}1', 1, '{a}3', 3, '{a}5', 5],
    ['JSON.SET', '{a}2 refused', '$', 2],
    ['JSON.SET', '{a}4 refused', '$', JSON.stringify('4'.repeat(100_000))],
  ]);
  const pages: unknown[][] = [];
  for (let count = 0; count < 3; count++) {
    const known = consumer.lines.length;
    await world.settle(consumer.readPage('n2'));
    pages.push(consumer.lines.slice(known).map((line) => 'key' in line && line.key));
  }
  deepEqual(pages, [['{a}1'], ['{a}2 refused', '{a}3'], ['{a}4 refused', '{a}5']]);
});

test('no cursor has the name of a key that the consumer may not read', async () => {
  const mayRead = (key: Buffer) => !key.includes('secret');
  const { scenario, world, consumer } = await beginFeed(3, {}, { mayRead });
  // The hidden keys of a slot fill more than a listing, also after a key of the consumer.
  const hidden = Array.from({ length: 2_100 }, (_, index) => `{a}2secret${index}`);
  const own = ['{a}1', '{a}3', '{b}1'];
  await scenario.send('n1', 'MSET', ...[...hidden, ...own].flatMap((key) => [key, 1]));
  const known = consumer.lines.length;
  for (let isCaughtUp = false; !isCaughtUp;) {
    isCaughtUp = await world.settle(consumer.readPage('n2'));
    ok(!Buffer.from(consumer.cursor ?? '', 'base64url').includes('secret'));
  }
  const keys = consumer.lines.slice(known).map((line) => 'key' in line && line.key);
  deepEqual(keys.toSorted(), own);
});

test('a state that one replica had is not taken back when that replica fails', async () => {
  const { scenario, world, expectCopy } = await beginFeed(3, ONE_COPY_SUFFICES);
  await scenario.send('n1', 'SET', 'kept', 'second');
  await world.runFor(100);
  loseRequests(world, ({ kind }) => kind.startsWith('store'));
  equal(await scenario.send('n1', 'SET', 'kept', 'third'), 'OK');
  await expectCopy('n2', { kept: 'third', gone: 'old' });
  await scenario.crash('n1');
  const again = new FeedConsumer(scenario.cluster);
  await world.settle(again.catchUp('n2'));
  deepEqual(again.copy.get('kept'), ['third']);
});

test('canary: the consumer notices a value that returns', async () => {
  const { scenario, world, consumer } = await beginFeed(1);
  for (const value of ['new', 'old']) {
    await scenario.send('n1', 'SET', 'kept', value);
    await world.settle(consumer.catchUp('n1'));
  }
  deepEqual(consumer.findings, ['feed went back: copy got old in kept again']);
});

test('a change that a replica has listed but not sent is listed again', async () => {
  const { scenario, world, expectCopy } = await beginFeed(3, ONE_COPY_SUFFICES);
  let losesReads = true;
  loseRequests(world, ({ kind }, _, to) => {
    return kind.startsWith('store') || (losesReads && kind === 'feed-read' && to === 'n1');
  });
  equal(await scenario.send('n1', 'SET', 'kept', 'new'), 'OK');
  await expectCopy('n2', { kept: 'old', gone: 'old' });
  losesReads = false;
  await world.runFor(5_000);
  await expectCopy('n2', { kept: 'new', gone: 'old' });
});

test('a logged write is shown although no follower has learned of its commit', async () => {
  const { scenario, cluster, world, expectCopy } = await beginFeed(3, WITHOUT_REPAIR);
  equal(await scenario.send('n1', 'INCR', 'count'), 1);
  await world.runFor(200);
  loseRequests(world, (request, from) => {
    return from === 'n1' && request.kind === 'log-append' && request.entries.length === 0;
  });
  await expectCopy('n2', { kept: 'old', gone: 'old', count: '1' });
  equal(await scenario.send('n1', 'INCR', 'count'), 2);
  cluster.crash('n1');
  await expectCopy('n2', { kept: 'old', gone: 'old', count: '2' });
});

test('a copy after a flush has no key of a node that flushes late', async () => {
  const { scenario, world, consumer, nodeOf, expectCopy } = await beginFeed(3, {
    keyspaces: [{ ...DEFAULT_KEYSPACE, n: 1, r: 1, w: 1 }],
  });
  await scenario.sendAll(
    'n1',
    membersFrom(0, 20, 8).map((key) => ['SET', key, 1]),
  );
  let isFlushing = false;
  loseRequests(world, ({ kind }) => {
    isFlushing ||= kind === 'flush';
    return false;
  });
  const watch = world.network.onFrame;
  world.network.onFrame = (...frame) => {
    watch?.(...frame);
    if (isFlushing) world.network.setLink('n1', 'n2', { delayMsMin: 500 });
  };
  const flushed = nodeOf('n1').flush(DEFAULT_KEYSPACE.number);
  await world.runUntil(() => isFlushing);
  await world.runFor(100);
  await world.settle(consumer.catchUp('n3'));
  ok(await world.settle(flushed));
  await expectCopy('n3', {});
});

test('without a majority the feed fails, and does not seem up to date', async () => {
  const { scenario, read } = await beginFeed();
  await scenario.crash('n2');
  await scenario.crash('n3');
  await rejects(read('n1'), { code: 'NO_ANSWER' });
});

test('a member that lets a request time out is not awaited in the next passes', async () => {
  const { world, read } = await beginFeed();
  let requests = 0;
  loseRequests(world, ({ kind }, _, to) => kind === 'feed-list' && to === 'n3' && ++requests > 0);
  for (let reads = 0; reads < 3; reads++) await read('n1');
  equal(requests, 1);
});

test('a consumer cannot pile up requests', async () => {
  const { world, consumer, read } = await beginFeed(1);
  const pages = Array.from({ length: 6 }, () => consumer.readPage('n1').catch(({ code }) => code));
  deepEqual((await world.settle(Promise.all(pages))).slice(3), [true, 'OVERLOADED', 'OVERLOADED']);
  await read('n1');
});

test('a busy large collection is sent rarely, and its last state arrives', async () => {
  const { scenario, world, consumer, read } = await beginFeed(1);
  await scenario.add('n1', 'large', membersFrom(0, 1_200, 600));
  for (const member of membersFrom(1_200, 20)) {
    await world.settle(consumer.readPage('n1'));
    await scenario.add('n1', 'large', [member]);
  }
  await read('n1');
  equal(consumer.copy.get('large')?.length, 1_220);
  equal(consumer.lines.filter((line) => 'items' in line && line.piece === 1).length, 2);
});

test('a consumer catches up although some large collection is always held back', async () => {
  const { scenario, world, consumer, read } = await beginFeed(1);
  await scenario.add('n1', 'large', membersFrom(0, 60, 600));
  await scenario.add('n1', 'larger', membersFrom(0, 110, 600));
  await read('n1');
  for (let pages = 0, isCaughtUp = false; !isCaughtUp; pages++) {
    ok(pages < 15, 'the consumer does not catch up');
    for (const key of ['large', 'larger']) await scenario.add('n1', key, [`new${pages}`]);
    isCaughtUp = await world.settle(consumer.readPage('n1'));
  }
  for (const key of ['large', 'larger']) ok(consumer.copy.get(key)?.join().includes('new0'));
});

test('a removed consumer gets an error on every node, even if its name is used again', async () => {
  const { cluster, world, nodeOf, read } = await beginFeed();
  const { consumers } = nodeOf('n1').feed;
  await world.settle(consumers.remove(consumers.find('copy')?.id as number));
  await world.settle(new FeedConsumer(cluster).catchUp('n1'));
  for (const name of cluster.names) await rejects(read(name), { code: 'CURSOR_EXPIRED' });
});
