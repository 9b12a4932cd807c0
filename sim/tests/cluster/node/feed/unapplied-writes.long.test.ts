// Queries, the feed, counts and expiry events beside a logged write that is acknowledged but not
// applied. They wait for it or fail, however old it is, but only if they depend on it.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { EXPIRY_MARK_MS } from '../../../../../src/dynamo/objects/expiry-rules.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import {
  CommitScenario,
  expectSuccess,
  textOf,
  UNDECIDED,
} from '../../../../scenarios/test-commit-scenario.ts';
import { keysOf, queryOf } from '../../../../scenarios/test-search-scenario.ts';
import { FeedConsumer } from '../../../../workloads/feed-consumer.ts';

/** A leader ends an abandoned intent after a second, which is half of this request timeout. */
const LONG_TIMEOUT = { requestMs: 2_000 };

/**
 * Creates the indexes `docs` and `notes`, and a document. The commands in `replacement` replace
 * that document with another, in the participant's group.
 */
async function beginWithIndexes(options: RedisClusterOptions = {}) {
  const scenario = await CommitScenario.begin(options);
  const { b, participant } = scenario;
  const { leader } = participant;
  const [old, added] = [`doc:old${b}`, `doc:new${b}`];
  const create = async (words: string) => {
    equal(await scenario.run(leader, 'FT.CREATE', ...words.split(' '), 'SCHEMA', 'a', 'TAG'), 'OK');
  };
  await create('docs PREFIX 1 doc:');
  // These prefixes have no common beginning, so the index lists the changes of all keys.
  await create('notes PREFIX 2 note: memo:');
  equal(await scenario.run(leader, 'HSET', old, 'a', 1), 1);
  const find = async (node: string, index = 'docs') => {
    return keysOf(await scenario.run(node, ...queryOf('*', index)));
  };
  deepEqual([await find(leader), await find(leader, 'notes')], [[old], []]);
  const replacement = [
    ['DEL', old],
    ['HSET', added, 'a', 1],
  ];
  return { scenario, old, added, replacement, find };
}

test('a query, the feed and DBSIZE see a transaction whose coordinator has died', async () => {
  const { scenario, added, replacement } = await beginWithIndexes(LONG_TIMEOUT);
  const { b, cluster, coordinator, participant, world } = scenario;
  const { follower, leader, third } = participant;
  const consumer = new FeedConsumer(cluster, { prefix: Buffer.from('doc:'), hasValues: false });
  await world.settle(consumer.catchUp(third));
  await scenario.leaveIntentOpen([...replacement, ['SET', `${b}new`, 1]]);
  cluster.crash(coordinator);
  scenario.release();
  // The first node has the index already, and the second node must copy it.
  const queries = [leader, follower].map((node) => scenario.request(node, [queryOf('*')]));
  const count = scenario.request(third, [['DBSIZE']]);
  const page = consumer.readPage(third);
  deepEqual((await world.settle(Promise.all(queries))).map(keysOf), [[added], [added]]);
  ok(await world.settle(page));
  deepEqual([...consumer.copy.keys()], [added]);
  equal(await world.settle(count), 5);
});

test('an undecided intent fails only the queries and feeds of its keys', async () => {
  const { scenario, added, replacement, find } = await beginWithIndexes();
  const { b, cluster, participant, world } = scenario;
  const { leader } = participant;
  const [affected, other] = ['doc:', 'note:'].map((prefix) => {
    return new FeedConsumer(cluster, { name: prefix, prefix: Buffer.from(prefix) });
  }) as [FeedConsumer, FeedConsumer];
  for (const consumer of [affected, other]) await world.settle(consumer.catchUp(leader));
  await scenario.leaveIntentOpen(replacement);
  equal(await scenario.run(leader, 'HSET', `note:${b}`, 'a', 1), 1);
  const expectOnlyAffectedToFail = async () => {
    for (const node of [leader, scenario.coordinator]) {
      await scenario.expectUndecided(node, ...queryOf('*'));
      await rejects(world.settle(affected.readPage(node)), UNDECIDED);
      deepEqual(await find(node, 'notes'), [`note:${b}`]);
      await world.settle(other.catchUp(node));
      deepEqual([...other.copy.keys()], [`note:${b}`]);
    }
  };
  await expectOnlyAffectedToFail();

  for (const name of participant.members) cluster.crash(name);
  await world.settle(Promise.all(participant.members.map((name) => cluster.start(name))));
  await world.runFor(3 * REQUEST_MS);
  await expectOnlyAffectedToFail();

  await scenario.recover();
  deepEqual(await find(leader), [added]);
  await world.settle(affected.catchUp(leader));
  deepEqual([...affected.copy.keys()], [added]);
});

test('the keys of an intent are listed in order across the steps of a pass', async () => {
  const scenario = await CommitScenario.begin(LONG_TIMEOUT);
  const { cluster, participant, world } = scenario;
  const { leader, tags } = participant;
  const keys = Array.from({ length: 2_400 }, (_, at) => `many${at}${tags[(at >> 1) % 3]}`);
  const write = (parity: number) => {
    return ['MSET', ...keys.filter((_, at) => at % 2 === parity).flatMap((key) => [key, 1])];
  };
  expectSuccess(await scenario.run(leader, ...write(0)));
  await scenario.leaveIntentOpen([write(1)]);
  const consumer = new FeedConsumer(cluster, { prefix: Buffer.from('many') });
  const firstPage = consumer.readPage(leader);
  await world.runFor(100);
  scenario.release();
  let isCaughtUp = await world.settle(firstPage);
  while (!isCaughtUp) isCaughtUp = await world.settle(consumer.readPage(leader));
  deepEqual([...consumer.copy.keys()].sort(), keys.toSorted());
  equal(consumer.lines.length, 1 + keys.length, 'a reset, and each key once');
});

test('a query does not pass over the entry of a replica that sees no majority', async () => {
  const { scenario, added } = await beginWithIndexes();
  const { cluster, home, participant, world } = scenario;
  const { follower, leader, third } = participant;
  expectSuccess(await scenario.run(home.leader, ...queryOf('*')));
  // The follower logs the entry and learns nothing further. The third member does not get it.
  let hasSentEntry = false;
  scenario.isLost = (request, from, to) => {
    if (request.kind !== 'log-append' || from !== leader) return false;
    if (to === third || hasSentEntry) return true;
    hasSentEntry = request.entries.length > 0;
    return false;
  };
  equal(await scenario.run(leader, 'HSET', added, 'a', 1), 1);
  cluster.crash(leader);
  world.network.partition([follower], [third, ...home.members.slice(1)]);
  scenario.isLost = ({ kind }) => kind.startsWith('log-');
  await scenario.until(() => [leader, third].every((to) => !cluster.wouldSendTo(follower, to)));
  match(textOf(await scenario.run(home.leader, ...queryOf('*'))), /needs a majority/);
});

for (const redirect of ['forward', 'moved'] as const) {
  test(`only an intent that creates or deletes a key fails counts (${redirect})`, async () => {
    const scenario = await CommitScenario.begin();
    const { b, cluster, participant, world } = scenario;
    const owner = cluster.holders(`0/${b}`)[0] as string;
    const count = (...words: readonly (string | number)[]) => {
      // Only the counts run in this mode, in which no transaction could span groups.
      const server = cluster.server(owner)?.info as { redirect: string };
      const { redirect: before } = server;
      server.redirect = redirect;
      return scenario.run(owner, ...words).finally(() => (server.redirect = before));
    };
    const countInSlot = (key: string) =>
      count('CLUSTER', 'COUNTKEYSINSLOT', slotOf(Buffer.from(key)));
    equal(await scenario.run(owner, 'SET', `${b}old`, 1), 'OK');
    for (const more of [[], [['SET', `${b}new`, 1]], [['DEL', `${b}old`]]]) {
      await scenario.leaveIntentOpen(more);
      await world.runFor(2 * REQUEST_MS);
      const replies = [await count('DBSIZE'), await countInSlot(b)];
      equal(await countInSlot(participant.tags[1] as string), 0);
      await scenario.recover();
      if (more.length > 0) for (const reply of replies) match(textOf(reply), UNDECIDED);
      else deepEqual(replies, [await count('DBSIZE'), 2]);
    }
  });
}

test('a count inside a transaction lets the leader end the intent that it waits for', async () => {
  const scenario = await CommitScenario.begin(LONG_TIMEOUT);
  const { b, participant, world } = scenario;
  await scenario.leaveIntentOpen([['SET', `${b}new`, 1]]);
  const transaction = [['MULTI'], ['DBSIZE'], ['INCR', `${b}count`], ['EXEC']];
  const reply = scenario.request(participant.third, transaction);
  scenario.release();
  deepEqual(await world.settle(reply), [4, 1]);
});

test('a key does not expire while an intent may extend its life', async () => {
  const scenario = await CommitScenario.begin({ server: { notifyKeyspaceEvents: 'Ex' } });
  const { b, coordinator, participant, world } = scenario;
  const { leader } = participant;
  const subscriber = await scenario.connect(leader, 'SUBSCRIBE __keyevent@0__:expired');
  const listExpired = (): Value[] => subscriber.pushes.map((push) => push.at(-1) as Value);
  const list = Array.from({ length: 20 }, (_, at) => `${at}`.padEnd(400, '.'));
  equal(await scenario.run(leader, 'RPUSH', `${b}kept`, ...list), list.length);
  equal(await scenario.run(leader, 'PEXPIRE', `${b}kept`, 1_000), 1);
  await scenario.leaveIntentOpen([['PERSIST', `${b}kept`]]);
  await world.runFor(EXPIRY_MARK_MS + 3_000);
  equal(await scenario.run(leader, 'SET', `${b}other`, 1, 'PX', 100), 'OK');
  await world.runFor(1_000);
  deepEqual(listExpired(), [`${b}other`]);
  await scenario.recover();
  deepEqual(await scenario.run(coordinator, 'LRANGE', `${b}kept`, 0, -1), list);
  deepEqual([subscriber.isClosed, listExpired()], [false, [`${b}other`]]);
});
