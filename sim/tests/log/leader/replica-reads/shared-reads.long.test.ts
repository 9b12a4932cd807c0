// Tests that equal reads share their runs on the leader, and that no client can tell.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { ReplyError, type Value } from '../../../../cluster/redis-client.ts';
import { repeat } from '../../../../scenarios/test-order-scenario.ts';
import { ReplicaReadScenario } from '../../../../scenarios/test-replica-read-scenario.ts';

/** Sends the same pipeline on many connections to n2. */
function startMany(s: ReplicaReadScenario, count: number, ...commands: readonly string[]) {
  return Promise.all(Array.from({ length: count }, () => s.startPipeline('n2', ...commands)));
}

/** Returns the value of the field `f` among the values of the hash `large`. */
function findShortValue(values: Value | undefined): string | undefined {
  return (values as string[]).find((value) => value.length < 10);
}

test('concurrent equal reads of any collection share their runs', async () => {
  const s = await ReplicaReadScenario.start();
  const members = repeat(80, (at) => [`${at}${'m'.repeat(1_000)}`]);
  await s.writeAndRest(
    `SADD set ${members.join(' ')}`,
    `RPUSH list ${members.join(' ')}`,
    `ZADD zset 0 ${members.join(' 0 ')}`,
    ...members.map((member) => `XADD stream * f ${member}`),
  );
  const countRuns = () => (s.cluster.node('n1') as Node).metrics().log.commands;
  for (const read of [
    'HGETALL large',
    'SMEMBERS set',
    'SUNION set none',
    'SINTERCARD 2 set set',
    'LRANGE list 0 -1',
    'ZRANGE zset 0 -1',
    'XRANGE stream - +',
  ]) {
    const expected = await s.pipeline('n1', read);
    const before = countRuns();
    deepEqual(await s.world.settle(startMany(s, 20, read)), Array(20).fill(expected));
    const runs = countRuns() - before;
    ok(runs >= 1 && runs <= 4, `${read}: ${runs} runs`);
  }
});

test('a shared read finds a write that was acknowledged before it arrived', async () => {
  const s = await ReplicaReadScenario.start();
  s.world.network.setLink('n1', 'n2', { delayMsMin: 200 });
  const early = startMany(s, 2, 'HVALS large');
  await s.world.runFor(80);
  await s.run('n1', 'HSET large f new');
  const replies = await s.world.settle(Promise.all([early, startMany(s, 2, 'HVALS large')]));
  deepEqual(replies.flat(2).map(findShortValue), ['old', 'old', 'new', 'new']);
});

test('a shared read keeps its place in a pipeline', async () => {
  const s = await ReplicaReadScenario.start();
  await s.run('n2', 'HVALS large');
  s.world.network.setQuality({ delayMsMin: 10 });
  const other = s.startPipeline('n2', 'HVALS large');
  await s.world.runFor(2);
  // The MGET holds back the write behind it for a round trip.
  const commands = ['MGET a b', 'HSET large f new', 'HVALS large', 'HSET large f later'];
  const { replies } = await s.measure('n2', ...commands);
  equal(findShortValue(replies[2]), 'new');
  await s.world.settle(other);
});

test('each shared read has its own protocol and effects', async () => {
  const s = await ReplicaReadScenario.start();
  await s.writeAndRest('ZADD zset 1 member');
  await s.run('n2', 'CONFIG RESETSTAT');
  const clients = [];
  for (const setup of [[], ['HELLO 3'], ['HELLO 3', 'CLIENT TRACKING ON']]) {
    for (let at = 0; at < 5; at++) clients.push(await s.connect('n2', ...setup));
  }
  await s.writeAndRest();
  s.world.network.setQuality({ delayMsMin: 10 });
  const pushes: string[] = [];
  for (const client of clients) client.onPush = (push) => void pushes.push(`${push}`);
  const reading = clients.map((client) => client.send('ZUNION', 2, 'zset', 'none', 'WITHSCORES'));
  const replies = (await s.world.settle(Promise.all(reading))) as Value[][];
  deepEqual(
    replies.map(({ length }) => length),
    [...Array(5).fill(2), ...Array(10).fill(1)],
  );
  match(String(await s.run('n2', 'INFO stats')), /keyspace_hits:15\b/);
  equal(pushes.length, 0);
  await s.writeAndRest('DEL zset');
  deepEqual(pushes, Array(5).fill('invalidate,zset'));
});

test('random samples are not shared', async () => {
  const s = await ReplicaReadScenario.start();
  const replies = await s.world.settle(startMany(s, 6, 'HRANDFIELD large 400'));
  equal(new Set(replies.map(String)).size, 6);
});

test('shared reads outlive their leader, and all fail without a majority', async () => {
  const s = await ReplicaReadScenario.start();
  s.cluster.crash('n1');
  const replies = await s.world.settle(startMany(s, 5, 'HVALS large'));
  deepEqual(replies.flat().map(findShortValue), Array(5).fill('old'));
  s.cluster.crash('n3');
  for (const [reply] of await s.world.settle(startMany(s, 5, 'HVALS large'))) {
    ok(reply instanceof ReplyError);
  }
});

/** Returns a pipeline that alternates between two reads, whose replies n2 knows to be long. */
async function prepareLongReads(s: ReplicaReadScenario): Promise<string[]> {
  const reads = ['HVALS large', 'HGETALL large'];
  await s.pipeline('n2', ...reads);
  return repeat(3, () => reads);
}

test('the reads of a lone pipeline leave together', async () => {
  const s = await ReplicaReadScenario.start();
  const { batches } = await s.measure('n2', ...(await prepareLongReads(s)));
  ok(batches <= 2, `${batches} batches`);
});

test('the shared reads of a pipeline time out together', async (t) => {
  const s = await ReplicaReadScenario.start(3, { requestMs: 500 });
  const reads = await prepareLongReads(s);
  s.world.network.setLink('n1', 'n2', { delayMsMin: 60_000 });
  s.world.network.setLink('n3', 'n2', { delayMsMin: 60_000 });
  const reading = startMany(s, 2, ...reads.slice(0, 4));
  await s.world.runFor(200);
  const { mock } = t.mock.method((s.cluster.node('n2') as Node).transactions, 'submit');
  for (const reply of (await s.world.settle(reading)).flat()) {
    match(JSON.stringify(reply), /NO_ANSWER/);
  }
  equal(mock.callCount(), 0, 'no read is sent after the first timeout');
});
