// What a pass costs beside many indexes, and which members it waits for.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { FeedRequest } from '../../../../../src/dynamo/protocol/messages/feed-messages.ts';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import {
  beginSearch,
  holdRequests,
  keysOf,
  queryOf,
  UPKEEP_MS,
} from '../../../../scenarios/test-search-scenario.ts';

/** Counts the listings that a member makes from now on, and the keys that it lists and reads. */
function countWork(t: TestContext, { feed: { member } }: Node) {
  const work = { listings: 0, listedKeys: 0, readKeys: 0 };
  const respond = member.respond.bind(member);
  t.mock.method(member, 'respond', async (request: FeedRequest, sender: number) => {
    const reply = await respond(request, sender);
    if ('states' in reply) work.readKeys += reply.states.length;
    if (reply.kind === 'feed-listed' || reply.kind === 'feed-listed-logs') {
      work.listings += 1;
      work.listedKeys += ('listed' in reply ? reply.listed : reply).keys.length;
    }
    return reply;
  });
  return work;
}

function createIndex(name: string, prefix: string) {
  return ['FT.CREATE', name, 'PREFIX', 1, prefix, 'SCHEMA', 'color', 'TAG'];
}

test('a write outside every prefix costs the same beside 100 indexes as beside one', async (t) => {
  const measure = async (count: number) => {
    const { scenario, world, nodeOf, find } = await beginSearch(1);
    for (let at = 1; at < count; at++) {
      equal(await scenario.send('n1', ...createIndex(`tenant${at}`, `${at}:`)), 'OK');
    }
    await world.runFor(UPKEEP_MS);
    const { search } = nodeOf('n1');
    equal(search.listStates().filter(({ state }) => state === 'ready').length, count);
    const work = countWork(t, nodeOf('n1'));
    await world.runUntil(() => work.listings === 1);
    for (let at = 0; at < 50; at++) await scenario.send('n1', 'HSET', `${at}x`, 'color', 'red');
    await find('n1', '@color:{none}');
    await world.runFor(UPKEEP_MS);
    return work;
  };
  const one = await measure(1);
  deepEqual(one, { listings: 4, listedKeys: 0, readKeys: 0 });
  deepEqual(await measure(100), one);
});

test('a change is read once for all indexes that cover it', async (t) => {
  const { scenario, nodeOf, find } = await beginSearch(1);
  const prefixes = ['', 'd', 'doc:', 'doc:3', 'doc:4'];
  const count = async (prefix: string) => {
    return keysOf(await scenario.sendAll('n1', [queryOf('*', `of ${prefix}`)])).length;
  };
  for (const prefix of prefixes) await scenario.send('n1', ...createIndex(`of ${prefix}`, prefix));
  const json = 'FT.CREATE json ON JSON PREFIX 2 doc: d SCHEMA $.color TAG'.split(' ');
  equal(await scenario.send('n1', ...json), 'OK');
  for (const prefix of prefixes) await count(prefix);
  const work = countWork(t, nodeOf('n1'));
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'red');
  await scenario.send('n1', 'JSON.SET', 'doc:4', '$', '{}');
  await find('n1', '@color:{none}');
  equal(work.readKeys, 2);
  const counts: number[] = [];
  for (const prefix of prefixes) counts.push(await count(prefix));
  deepEqual(counts, [3, 3, 3, 1, 0]);
  deepEqual(keysOf(await scenario.sendAll('n1', [queryOf('*', 'json')])), ['doc:4']);
});

test('the copy of an index with several prefixes lists only their keys', async (t) => {
  const { scenario, nodeOf, fill, find } = await beginSearch(1);
  await fill(1_200);
  const keys = Array.from({ length: 2_400 }, (_, at) => `${'az'[at % 2]}:${at}`);
  const writes = keys.map((key) => ['HSET', key, 'color', 'red']);
  await scenario.sendAll('n1', writes);
  await find('n1', '@color:{none}');
  const work = countWork(t, nodeOf('n1'));
  await scenario.send('n1', ...'FT.CREATE two PREFIX 2 a: z: SCHEMA color TAG'.split(' '));
  deepEqual(await scenario.send('n1', 'FT.SEARCH', 'two', '*', 'LIMIT', 0, 0), [keys.length]);
  deepEqual([work.listedKeys, work.readKeys], [keys.length, keys.length]);
});

for (const slow of ['n1', 'n2', 'n3']) {
  test(`a query through n1 sees each write while ${slow} does not respond to it`, async (t) => {
    const { scenario, world, nodeOf, find } = await beginSearch();
    await find('n1');
    const hold = holdRequests(t, nodeOf(slow));
    const endMs = world.nowMs + REQUEST_MS;
    const counts: number[] = [];
    for (let size = 10; size < 30; size++) {
      await scenario.send('n2', 'HSET', 'doc:1', 'size', size);
      deepEqual(await find('n1', `@size:[${size} ${size}]`), ['doc:1']);
      counts.push(hold.count);
    }
    ok(hold.count > 0);
    equal(counts[10], hold.count, 'requests do not pile up');
    ok(world.nowMs < endMs, 'no request has timed out');
  });
}

for (const key of ['other', 'doc:3']) {
  test(`a query waits for the commit of ${key} only if its index covers that key`, async () => {
    const { scenario, cluster, world, find } = await beginSearch();
    for (const name of cluster.names) await find(name);
    await world.runFor(100);
    let leader: string | undefined;
    loseRequests(world, (request, from) => {
      if (request.kind !== 'log-append') return false;
      if (request.entries.length > 0) leader ??= from;
      return from === leader && request.entries.length === 0;
    });
    equal(await scenario.send('n1', 'HSET', key, 'color', 'red'), 1);
    world.node(leader as string).pause();
    const follower = cluster.names.find((name) => name !== leader) as string;
    const isCovered = key.startsWith('doc:');
    const fromMs = world.nowMs;
    deepEqual(await find(follower, '@color:{red}'), isCovered ? ['doc:1', key] : ['doc:1']);
    // Only a new leader can tell the followers of the commit.
    equal(world.nowMs - fromMs > 50, isCovered);
  });
}

test('a member whose copy was not awaited keeps its position', async (t) => {
  const { scenario, world, nodeOf, find } = await beginSearch();
  await find('n1');
  await scenario.send('n1', 'HSET', 'doc:3', 'color', 'red');
  await world.runFor(100);
  const hold = holdRequests(t, nodeOf('n3'), ({ kind }) => kind.startsWith('feed-read'));
  const work = countWork(t, nodeOf('n3'));
  deepEqual(await scenario.send('n1', 'FT.SEARCH', 'docs', '*', 'LIMIT', 0, 0), [3]);
  equal(hold.count, 1);
  const { listedKeys } = work;
  hold.release();
  await world.runFor(UPKEEP_MS);
  ok(work.listedKeys > listedKeys, 'the change is listed again');
});

test('the backlog of a member is read beside the queries, and then not again', async (t) => {
  const { scenario, world, nodeOf, figuresOf, fill, find } = await beginSearch();
  await find('n1');
  const hold = holdRequests(t, nodeOf('n3'));
  await fill(1_200);
  await find('n1', '@color:{none}');
  hold.release();
  await world.runFor(100);
  const { changes } = figuresOf('n1');
  await scenario.send('n1', 'DEL', 'doc:1');
  deepEqual(await find('n1', '@color:{red}'), []);
  equal(figuresOf('n1').changes - changes, 1);
  await world.runFor(UPKEEP_MS);
  const work = countWork(t, nodeOf('n3'));
  await scenario.crash('n2');
  deepEqual(await scenario.send('n1', 'FT.SEARCH', 'docs', '*', 'LIMIT', 0, 0), [1_201]);
  equal(work.listedKeys, 0);
});

test('a member that is always slow does not stay behind', async (t) => {
  const { world, nodeOf, fill, find } = await beginSearch();
  await find('n1');
  const { member } = nodeOf('n3').feed;
  const respond = member.respond.bind(member);
  t.mock.method(member, 'respond', async (request: FeedRequest, sender: number) => {
    await world.sleep(100);
    return await respond(request, sender);
  });
  await fill(20);
  for (const endMs = world.nowMs + UPKEEP_MS; world.nowMs < endMs; await world.runFor(200)) {
    equal((await find('n1')).length, 22);
  }
  const work = countWork(t, nodeOf('n3'));
  await world.runFor(UPKEEP_MS);
  ok(work.listings > 0);
  equal(work.listedKeys, 0);
});
