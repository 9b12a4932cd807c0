// Blocking commands whose keys are in several replica groups: see key-watchers.ts.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { partitionStateOf } from '../../../../../src/cluster/topology/partitions.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { ReplyError } from '../../../../cluster/redis-client.ts';
import { QueueScenario, type Waiter } from '../../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start(6);
const { cluster, world } = s;
ok(cluster.holders('0/a').some((name) => !cluster.holders('0/b').includes(name)));
await s.pipeline('n1', 'LPOP a', 'LPOP b');

function countWork() {
  const logs = cluster.running().map((node) => node.metrics().log);
  return {
    batches: logs.reduce((sum, log) => sum + log.batches, 0),
    commits: logs.reduce((sum, log) => sum + log.acrossGroups.commits, 0),
    transactions: logs.reduce((sum, log) => sum + log.acrossGroups.committed, 0),
  };
}

async function blockAll(count: number, command: string): Promise<Waiter[]> {
  const waiters: Waiter[] = [];
  for (let at = 0; at < count; at++) waiters.push(await s.block(`n${1 + (at % 6)}`, command));
  return waiters;
}

test('each blocking command is woken by a key of another group', async () => {
  const groups = ['XGROUP CREATE a g $ MKSTREAM', 'XGROUP CREATE b g $ MKSTREAM'];
  const cases: [command: string, write: string, reply: string, setup?: string[]][] = [
    ['BLPOP a b b 0', 'RPUSH b x', 'b,x'],
    ['BLMOVE a b LEFT LEFT 0', 'RPUSH a x', 'x'],
    ['BLMPOP 0 2 a b LEFT COUNT 5', 'RPUSH b x y', 'b,x,y'],
    ['BZPOPMIN a b 0', 'ZADD b 1 x', 'b,x,1'],
    ['XREAD BLOCK 0 STREAMS a b $ $', 'XADD b 2 f v', 'b,2-0,f,v', ['XADD b 1 f v']],
    ['XREADGROUP GROUP g c BLOCK 0 STREAMS a b > >', 'XADD b 1 f v', 'b,1-0,f,v', groups],
    ['BLPOP a b 0', 'LMOVE {a}from b LEFT LEFT', 'b,x', ['RPUSH {a}from x']],
  ];
  for (const [command, write, reply, setup = []] of cases) {
    await s.pipeline('n1', ...setup);
    const waiter = await s.block('n2', command);
    const before = countWork();
    await world.runFor(1_500);
    equal(countWork().transactions, before.transactions, `${command} is idle`);
    await s.run('n3', write);
    equal(String(await s.repliesOf([waiter])), reply, command);
    await s.run('n1', 'DEL a b');
  }
});

test('a consumer claims an idle entry, and learns that its stream is gone', async () => {
  await s.pipeline('n1', 'XGROUP CREATE a g $ MKSTREAM', 'XGROUP CREATE b g $ MKSTREAM');
  await s.pipeline('n1', 'XADD b 1 f v', 'XREADGROUP GROUP g lazy STREAMS b >');
  const claiming = await blockAll(1, 'XREADGROUP GROUP g c BLOCK 0 CLAIM 900 STREAMS a b > >');
  match(String(await s.repliesOf(claiming)), /^b,1-0,f,v/);
  const waiters = await blockAll(7, 'XREADGROUP GROUP g c BLOCK 0 STREAMS a b > >');
  await s.run('n1', 'DEL b');
  for (const reply of await s.repliesOf(waiters)) match((reply as ReplyError).text, /^NOGROUP/);
  await s.run('n1', 'DEL a');
});

test('each job costs one transaction, and goes to the longest of 100 waiters', async () => {
  const countIdleBatches = async () => {
    await world.runFor(2_000);
    const { batches } = countWork();
    await world.runFor(3_000);
    return countWork().batches - batches;
  };
  const waiters = await blockAll(100, 'BRPOP a b 0');
  const idleBatches = await countIdleBatches();
  ok(idleBatches <= 8, `${idleBatches} batches, instead of one review a second in each group`);
  const before = countWork();
  const startMs = world.nowMs;
  for (const [job, waiter] of waiters.splice(0, 20).entries()) {
    const key = job % 3 === 0 ? 'a' : 'b';
    await s.run('n1', `LPUSH ${key} ${job}`);
    deepEqual(await s.repliesOf([waiter]), [[key, `${job}`]]);
  }
  equal(countWork().transactions - before.transactions, 20);
  ok(world.nowMs - startMs < 2_000, 'no watcher keeps its place until that expires');

  await s.run('n1', `LPUSH b ${[...waiters.keys()].join(' ')}`);
  equal(new Set((await s.repliesOf(waiters)).map(String)).size, 80);
  const commits = countWork().commits - before.commits - 20;
  ok(commits <= 12, `a burst has taken ${commits} commits`);
});

test('a worker on 300 queues in all groups takes two transactions for a job', async () => {
  const queues = Array.from({ length: 300 }, (_, index) => `queue${index}`);
  for (const queue of ['queue299', 'queue0']) {
    const { transactions } = countWork();
    const worker = await s.block('n2', `BRPOP ${queues.join(' ')} 0`);
    await world.runFor(500);
    await s.run('n3', `LPUSH ${queue} job`);
    deepEqual(await s.repliesOf([worker]), [[queue, 'job']]);
    equal(countWork().transactions - transactions, 2);
  }
  await world.runFor(2_000);
  const { batches } = countWork();
  await world.runFor(3_000);
  equal(countWork().batches, batches, 'no watcher is left');
});

test('a waiter on one key does not overtake an earlier waiter on two groups', async () => {
  const waiters = [await s.block('n1', 'BLPOP a b 0'), await s.block('n2', 'BLPOP b 0')];
  await s.run('n3', 'RPUSH b first second');
  equal(String(await s.repliesOf(waiters)), 'b,first,b,second');
});

test('no later command takes the element of a blocked client', async () => {
  const rivals = [
    ['LPOP a'],
    ['DEL a'],
    ['BLPOP a 0.05'],
    ['LMOVE a b LEFT LEFT'],
    ['MULTI', 'RPUSH a y', 'DEL a b', 'EXEC'],
  ];
  for (const command of ['BLPOP a b 0', 'BLMOVE a b LEFT LEFT 0']) {
    for (const rival of rivals) {
      const waiter = await s.block('n2', command);
      const startMs = world.nowMs;
      await s.pipeline('n3', 'RPUSH a x', ...rival);
      ok(world.nowMs - startMs < 500, 'the reservation ends when the client is served');
      match(String(await s.repliesOf([waiter])), /^(a,)?x$/, `${command} and ${rival}`);
      await s.run('n3', 'DEL a b');
    }
  }
});

test('a coordinated pipeline does not pop what it has pushed for a blocked client', async () => {
  const pipeline = ['RPUSH a x', 'LPOP b', 'LPOP a', 'LPOP b', 'LLEN a', 'LPOP b'];
  const client = cluster.connect('n3');
  for (const command of ['BLPOP a 0', 'BLPOP a b 0']) {
    const waiter = await s.block('n2', command);
    const { commits } = countWork();
    const replies = client.sendTogether(pipeline.map((each) => each.split(' ')));
    deepEqual(await world.settle(replies), [1, null, null, null, 0, null]);
    deepEqual(await s.repliesOf([waiter]), [['a', 'x']]);
    ok(countWork().commits > commits, 'the pipeline is coordinated');
  }
  client.close();
});

test('the readers of all nodes get an entry that is removed at once', async () => {
  for (const removal of ['DEL b', 'XDEL b 1', 'XADD b MAXLEN 1 2 f w']) {
    const readers = await blockAll(7, 'XREAD BLOCK 0 STREAMS a b $ $');
    await s.pipeline('n3', 'XADD b 1 f v', removal);
    for (const reply of await s.repliesOf(readers)) equal(String(reply), 'b,1-0,f,v');
    await s.run('n3', 'DEL b');
  }
});

test('pushes do not wait for the workers that they wake', async (t) => {
  // A random delay may split the wake-ups of one node.
  world.network.setQuality({ delayMsMean: 0 });
  t.after(() => world.network.setQuality({}));
  const workers = await blockAll(18, 'BRPOP a b 0');
  const { commits } = countWork();
  await s.pipeline('n1', ...workers.map((_, job) => `LPUSH b ${job}`));
  equal(new Set((await s.repliesOf(workers)).map(String)).size, workers.length);
  ok(countWork().commits - commits <= 8, 'the workers of a node share a commit');
});

test('steady pushes do not hold up a command until all workers have a job', async () => {
  const workerCount = 120;
  for (const push of [['LPUSH b job'], ['MULTI', 'LPUSH b job', 'INCR {a}jobs', 'EXEC']]) {
    let servedCount = 0;
    const workers = Array.from({ length: workerCount }, async (_, index) => {
      await s.startPipeline(`n${1 + (index % 6)}`, 'BRPOP a b 0');
      servedCount += 1;
    });
    await world.runFor(200);
    const pushes = workers.map(async (_, index) => {
      await world.sleep(2 * index);
      await s.startPipeline('n1', ...push);
    });
    await world.runFor(10);
    equal(await s.run('n2', 'LLEN b'), 0);
    ok(servedCount < 0.75 * workerCount, `${push}: LLEN has waited for ${servedCount} jobs`);
    await world.settle(Promise.all([...pushes, ...workers]));
  }
});

test('a key is not reserved for long if the other group of its worker is silent', async () => {
  const holders = cluster.holders('0/a');
  const silent = cluster.names.filter((name) => !holders.includes(name));
  const other = Array.from({ length: 100 }, (_, index) => `other${index}`).find((key) => {
    return cluster.holders(`0/${key}`).filter((name) => silent.includes(name)).length >= 2;
  });
  const worker = await s.block(holders[0]!, `BLMOVE a ${other} LEFT LEFT 0`);
  for (const name of silent) world.node(name).pause();
  deepEqual(await s.pipeline(holders[1]!, 'RPUSH a x', 'LPOP a'), [1, 'x']);
  worker.client.close();
  for (const name of silent) world.node(name).resume();
  await world.runFor(5_000);
});

test('elements in both groups at once are not both popped for one waiter', async () => {
  const waiters = await blockAll(1, 'BLPOP a b 0');
  await s.pipeline('n3', 'MULTI', 'RPUSH a x', 'RPUSH b y', 'EXEC');
  deepEqual(await s.repliesOf(waiters), [['a', 'x']]);
  await world.runFor(1_000);
  equal(await s.run('n1', 'LPOP b'), 'y');
});

test('an element that races with a timeout is delivered or stays', async () => {
  const outcomes = new Set<string>();
  for (let delayMs = 60; delayMs < 120; delayMs += 2) {
    const waiters = await blockAll(1, 'BLPOP a b 0.2');
    await world.runFor(delayMs);
    await s.run('n3', 'RPUSH b x');
    const [reply] = await s.repliesOf(waiters);
    await world.runFor(100);
    outcomes.add(`${reply} ${await s.run('n3', 'LPOP b')}`);
  }
  deepEqual(outcomes, new Set(['b,x null', 'null x']));
});

test('waiters keep their order while their keyspace is gathered and spread', async () => {
  const waiters: Waiter[] = [];
  for (const partition of ['none', 'slots'] as const) {
    waiters.push(...(await blockAll(2, 'BLPOP a b 0')));
    await world.settle(cluster.node('n1')!.members.setPartition('default', partition));
    const isMoving = () =>
      partitionStateOf(cluster.topology, DEFAULT_KEYSPACE.number).endsWith('ing');
    await world.runUntil(() => !isMoving(), 60_000);
    await world.runFor(2_000);
    for (const waiter of waiters.splice(0, partition === 'none' ? 1 : 3)) {
      await s.run('n3', 'RPUSH b x');
      deepEqual(await s.repliesOf([waiter]), [['b', 'x']]);
    }
  }
});

test('a waiter survives the loss of any replica, and fails without a majority', async () => {
  const holders = cluster.holders('0/b');
  const outsider = cluster.names.find((name) => !holders.includes(name))!;
  for (const name of holders) {
    const waiter = await s.block(outsider, 'BLPOP a b 0');
    await s.restart(name);
    await s.run(outsider, 'RPUSH b x');
    deepEqual(await s.repliesOf([waiter]), [['b', 'x']]);
  }
  const waiter = await s.block(outsider, 'BLPOP a b 0');
  for (const name of holders.slice(1)) cluster.crash(name);
  await world.runFor(10_000);
  match(((await s.repliesOf([waiter]))[0] as ReplyError).text, /^(NOREPLICAS|TRYAGAIN)/);
});
