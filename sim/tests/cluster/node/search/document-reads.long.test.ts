// Which members supply the documents of a build or a query, and how many bytes they send.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { FeedRequest } from '../../../../../src/dynamo/protocol/messages/feed-messages.ts';
import { isPage } from '../../../../../src/dynamo/protocol/page-keys.ts';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import { loseRequests } from '../../../../cluster/led-group.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import { WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import { beginSearch, holdRequests } from '../../../../scenarios/test-search-scenario.ts';

const DOCUMENTS = 300;
const PADDING = '.'.repeat(3_000);

/** Counts the objects with more than a version that the members send from now on. */
function countValues(t: TestContext, nodes: readonly Node[], reader?: Node) {
  return nodes.map(({ feed: { member } }) => {
    const sent = { values: 0, kinds: new Set<string>() };
    const respond = member.respond.bind(member);
    t.mock.method(member, 'respond', async (request: FeedRequest, sender: number) => {
      const reply = await respond(request, sender);
      sent.kinds.add(request.kind);
      if ('states' in reply && sender === (reader?.servers.number ?? sender)) {
        sent.values += reply.states.filter(({ object }) => object.length > 500).length;
      }
      return reply;
    });
    return sent;
  });
}

/** Returns a function that counts the chunks which the node has requested from leaders. */
function countChunks(t: TestContext, { backup }: Node): () => number {
  const { mock } = t.mock.method(backup, 'readChunk');
  return () => mock.callCount();
}

function readsPages(request: FeedRequest): boolean {
  return request.kind === 'feed-read-at-cut' && request.keys.some(isPage);
}

function findFields(reply: Value): Record<string, Value> {
  const words = (reply as Value[])[2] as Value[];
  const names = words.filter((_, at) => at % 2 === 0);
  return Object.fromEntries(names.map((name, at) => [name, words[2 * at + 1]]));
}

for (const paddingBytes of [1_000, 3_000]) {
  test(`a build reads documents of ${paddingBytes} bytes from the local replica`, async (t) => {
    const { cluster, world, nodeOf, fill, find } = await beginSearch();
    await fill(DOCUMENTS, paddingBytes);
    await world.runFor(100);
    const sent = countValues(t, cluster.names.map(nodeOf));
    const chunkCount = countChunks(t, nodeOf('n2'));
    equal((await find('n2')).length, DOCUMENTS + 2);
    deepEqual(
      sent.map(({ values }) => values),
      [0, DOCUMENTS, 0],
    );
    equal(chunkCount(), 0);
  });
}

test('a build reads each document once, also from the replicas of other groups', async (t) => {
  const { cluster, world, nodeOf, fill, find } = await beginSearch(6);
  await fill(DOCUMENTS, 1_000);
  await world.runFor(100);
  const sent = countValues(t, cluster.names.map(nodeOf), nodeOf('n2'));
  equal((await find('n2')).length, DOCUMENTS + 2);
  const total = sent.reduce((sum, { values }) => sum + values, 0);
  equal(total, DOCUMENTS);
});

test('a build asks all replicas for the documents whose versions differ', async (t) => {
  const { scenario, cluster, world, nodeOf, fill, find } = await beginSearch(3, WITHOUT_REPAIR);
  await fill(20, 1_000);
  await world.runFor(100);
  const stopLosing = loseRequests(world, ({ kind }, _, to) => {
    return to === 'n2' && kind.startsWith('store');
  });
  equal(await scenario.send('n1', 'SET', 'doc:green:7', PADDING), 'OK');
  await world.runFor(10);
  stopLosing();
  const sent = countValues(t, cluster.names.map(nodeOf));
  const reply = await scenario.send('n2', 'FT.SEARCH', 'docs', '@color:{green}', 'LIMIT', 0, 0);
  deepEqual([reply, ...sent.map(({ values }) => values)], [[19], 1, 21, 1]);
  equal((await find('n2')).length, 21);
});

test('a build goes on if the replica that supplies the documents hangs', async (t) => {
  const { world, nodeOf, fill, find } = await beginSearch();
  await fill(DOCUMENTS, 3_000);
  const hold = holdRequests(t, nodeOf('n2'), ({ kind }) => kind.startsWith('feed-read'));
  const endMs = world.nowMs + REQUEST_MS;
  equal((await find('n2')).length, DOCUMENTS + 2);
  ok(hold.count > 0 && world.nowMs < endMs, 'no request has timed out');
});

for (const paused of ['n1', 'n3']) {
  test(`a query returns large documents at once while ${paused} is paused`, async (t) => {
    const { scenario, world, nodeOf, fill, find } = await beginSearch();
    await find('n2');
    await fill(20, 3_000);
    await world.runFor(500);
    const chunkCount = countChunks(t, nodeOf('n2'));
    world.node(paused).pause();
    const fromMs = world.nowMs;
    const query = ['FT.SEARCH', 'docs', '@color:{green}', 'LIMIT', 0, 20];
    const reply = (await scenario.send('n2', ...query)) as Value[];
    deepEqual([reply.length, findFields(reply).padding, chunkCount()], [41, PADDING, 0]);
    ok(world.nowMs - fromMs < 100, 'the query has waited for no election');
  });
}

test('only one replica sends the pages of a large result', async (t) => {
  const { scenario, cluster, world, nodeOf, fill, find } = await beginSearch();
  await fill(4, 100_000);
  await find('n2');
  await world.runFor(100);
  const sent = countValues(t, cluster.names.map(nodeOf));
  const reply = (await scenario.send('n2', 'FT.SEARCH', 'docs', '@color:{green}')) as Value[];
  deepEqual([reply.length, ...sent.map(({ values }) => values)], [9, 0, 4, 0]);
});

test('no kind of write makes the read of a large document need its leader', async (t) => {
  const { scenario, nodeOf, find } = await beginSearch(6);
  await find('n2');
  const chunkCount = countChunks(t, nodeOf('n2'));
  const key = 'doc:{a}';
  const many = Array.from({ length: 3_000 }, (_, at) => [`field ${at}`, 'v'.repeat(40)]).flat();
  const others = Array.from({ length: 8 }, (_, at) => ['HSET', `other:${at}`, 'n', 1]);
  const writes = [
    [['HSET', key, 'color', 'black', 'padding', PADDING]],
    [['HSET', key, ...many]],
    [['HDEL', key, 'field 5']],
    [['MULTI'], ['HSET', key, 'a', 1], ['HSET', key, 'b', PADDING], ['EXEC']],
    [['MULTI'], ['HSET', key, 'c', PADDING], ...others, ['HSET', key, 'd', 1], ['EXEC']],
    [['PEXPIRE', key, 100_000]],
    [['HPEXPIRE', key, 50_000, 'FIELDS', 1, 'a']],
    [
      ['RENAME', key, 'elsewhere'],
      ['RENAME', 'elsewhere', key],
    ],
  ];
  for (const commands of writes) {
    await scenario.sendAll('n1', commands);
    const fields = findFields(await scenario.send('n2', 'FT.SEARCH', 'docs', '@color:{black}'));
    const expected = findFields([1, key, await scenario.send('n1', 'HGETALL', key)]);
    deepEqual(fields, expected);
    equal(chunkCount(), 0, String(commands).slice(0, 60));
  }
});

test('a document that changes before its pages are read is returned as it was', async (t) => {
  const { scenario, cluster, world, nodeOf, find } = await beginSearch();
  const write = (version: string) => {
    const fields = ['a', version.repeat(3_000), 'b', version.repeat(3_000)];
    return scenario.send('n1', 'HSET', 'doc:1', ...fields, `new ${version}`, PADDING);
  };
  await write('1');
  await find('n2');
  const holds = cluster.names.map((name) => holdRequests(t, nodeOf(name), readsPages));
  const chunkCount = countChunks(t, nodeOf('n2'));
  const reply = cluster.connect('n2').send('FT.SEARCH', 'docs', '@color:{red}');
  await world.runUntil(() => holds.every(({ count }) => count > 0));
  await write('2');
  for (const { release } of holds) release();
  const { a, b, 'new 2': added } = findFields(await world.settle(reply));
  deepEqual([a, b, added, chunkCount()], ['1'.repeat(3_000), '1'.repeat(3_000), undefined, 0]);
});

test('TIMEOUT ends the wait for the documents of a result', async (t) => {
  const { scenario, cluster, world, nodeOf, find } = await beginSearch();
  await find('n2');
  const isRead = ({ kind }: FeedRequest) => kind === 'feed-read-at-cut';
  const holds = cluster.names.map((name) => holdRequests(t, nodeOf(name), isRead));
  const endMs = world.nowMs + REQUEST_MS / 2;
  const query = ['FT.SEARCH', 'docs', '*', 'TIMEOUT', 100];
  equal(await scenario.errorOf('n2', ...query), 'Timeout limit was reached');
  ok(world.nowMs < endMs, 'no request has timed out');
  for (const { release } of holds) release();
  equal(((await scenario.send('n2', ...query)) as Value[]).length, 5);
});
