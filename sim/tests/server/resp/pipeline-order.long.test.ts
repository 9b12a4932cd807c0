// The order of one connection's commands on five nodes, whose keys have different leaders.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start(5, {
  keyspaces: [{ ...DEFAULT_KEYSPACE, partition: 'slots' }],
});
const { cluster, world } = s;

const tags = Array.from({ length: 30 }, (_, at) => `{${at}}`);
const holdersOf = (tag: string) => cluster.holders(`0/${tag}`);
/** n1 has no copy of `far`. It leads the group of `near`, in which the leader of `far` is not. */
const far = tags.find((tag) => !holdersOf(tag).includes('n1')) as string;
const farLeader = holdersOf(far)[0] as string;
const near = tags.find((tag) => {
  return holdersOf(tag).includes('n1') && !holdersOf(tag).includes(farLeader);
}) as string;
const observer = holdersOf(near).find((name) => name !== 'n1') as string;
await s.run(farLeader, `INCR ${far}first`);
await s.pipeline('n1', `INCR ${near}first`, `INCR ${far}first`);

const WRITES: Readonly<Record<string, (key: string) => readonly string[]>> = {
  transactions: (key) => ['MULTI', `INCR ${key}`, 'EXEC'],
  scripts: (key) => [`EVAL redis.call('INCR',KEYS[1]) 1 ${key}`],
  counters: (key) => [`INCR ${key}`],
  collections: (key) => [`RPUSH ${key} x`],
};

for (const [kind, write] of Object.entries(WRITES)) {
  test(`pipelined ${kind} take effect in order in different replica groups`, async () => {
    const [first, second] = [`${far}${kind}`, `${near}${kind}`];
    world.network.setLink('n1', farLeader, { delayMsMin: 300 });
    // Both writes arrive while the first command is on its way, so they could leave together.
    const replies = s.startPipeline('n1', `INCR ${far}first`, ...write(first), ...write(second));
    while ((await s.run(observer, `EXISTS ${second}`)) === 0) await world.runFor(20);
    equal(
      await s.run(observer, `EXISTS ${first}`),
      1,
      'the second write has overtaken the first write',
    );
    await world.settle(replies);
    world.network.healAll();
  });
}

test('a command does not time out behind the commands of other replica groups', async () => {
  world.network.setQuality({ delayMsMin: 40 });
  const commands = Array.from({ length: 24 }, (_, at) => `INCR ${at % 2 ? near : far}long`);
  const replies = await s.pipeline('n1', ...commands);
  world.network.setQuality({});
  deepEqual(
    replies,
    commands.map((_, at) => 1 + Math.floor(at / 2)),
  );
});

test('reads of several replica groups, and writes of one group, share their batches', async () => {
  const countBatches = () => {
    return cluster.running().reduce((sum, node) => sum + node.metrics().log.batches, 0);
  };
  for (const commandAt of [
    (at: number) => `SINTERCARD 2${` ${at % 2 ? near : far}set`.repeat(2)}`,
    (at: number) => `RPUSH ${far}${at} x`,
  ]) {
    const before = countBatches();
    const replies = await s.pipeline('n1', ...Array.from({ length: 60 }, (_, at) => commandAt(at)));
    equal(replies.filter((reply) => typeof reply === 'number').length, 60);
    ok(countBatches() - before <= 15, `${countBatches() - before} batches`);
  }
});

test('MSETNX of one key does not overtake a command that waits for another group', async () => {
  const key = `${near}absent`;
  const replies = await s.pipeline('n1', `INCR ${far}absent`, `INCR ${key}`, `MSETNX ${key} 100`);
  deepEqual(replies, [1, 1, 0]);
});

test('the message of a script waits for the commit of its writes', async () => {
  const subscribers = cluster.names.map((name) => cluster.connect(name));
  for (const each of subscribers) await world.settle(each.send('SUBSCRIBE', 'news'));
  const countMessages = () => subscribers.flatMap(({ pushes }) => pushes).length;
  const script = "redis.call('INCR',KEYS[1]);redis.call('PUBLISH','news','x')";
  world.network.setQuality({ delayMsMin: 40 });
  const replies = s.startPipeline('n1', `EVAL ${script} 1 ${near}published`);
  // The check and the commit take a round trip each.
  await world.runFor(150);
  equal(countMessages(), 0);
  await world.settle(replies);
  await world.runFor(200);
  world.network.setQuality({});
  equal(countMessages(), subscribers.length);
});

const countCommits = () => {
  return cluster.running().reduce((sum, node) => sum + node.metrics().log.acrossGroups.commits, 0);
};

test('a pipeline that changes groups shares its commits', async () => {
  const before = countCommits();
  const keys = Array.from({ length: 100 }, (_, at) => `user:${at}`);
  const replies = await s.pipeline('n1', ...keys.map((key) => `HSET ${key} name ${key}`));
  deepEqual(
    replies,
    keys.map(() => 1),
  );
  const commits = countCommits() - before;
  ok(commits >= 1 && commits <= 3, `${commits} commits`);
  deepEqual(await s.pipeline('n4', ...keys.map((key) => `HGET ${key} name`)), keys);
});

test('the pipelines of all nodes share a hot counter and a long list', async () => {
  const rounds = Array.from({ length: 60 }, (_, at) => at);
  const elementOf = (name: string, at: number) => `${name}:${at}`.padEnd(200, '.');
  const pipelines = cluster.names.map((name) => {
    const commands = rounds.flatMap((at) => [
      `INCR ${near}hot`,
      `RPUSH ${far}hot ${elementOf(name, at)}`,
    ]);
    return s.startPipeline(name, ...commands);
  });
  const replies = (await world.settle(Promise.all(pipelines))).flat() as number[];
  const expected = replies.map((_, at) => 1 + Math.floor(at / 2));
  deepEqual(
    replies.toSorted((a, b) => a - b),
    expected,
  );
  const list = (await s.run('n2', `LRANGE ${far}hot 0 -1`)) as string[];
  for (const name of cluster.names) {
    const own = list.filter((element) => element.startsWith(name));
    deepEqual(
      own,
      rounds.map((at) => elementOf(name, at)),
    );
  }
  equal(await s.run('n3', `GET ${near}hot`), '300');
});
