// What commands experience while transactions across groups have their keys.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test as nodeTest, type TestContext } from 'node:test';
import type { LockRequest } from '../../../../../src/dynamo/protocol/messages/commit-messages.ts';
import { decodeCommands } from '../../../../../src/dynamo/protocol/messages/log-commands.ts';
import type { Request } from '../../../../../src/dynamo/protocol/messages/messages.ts';
import { REQUEST_MS } from '../../../../cluster/cluster.ts';
import type { Value } from '../../../../cluster/redis-client.ts';
import {
  CommitScenario,
  expectSuccess,
  textOf,
} from '../../../../scenarios/test-commit-scenario.ts';

const SLOW_MS = 3 * REQUEST_MS;
/** A transaction with one of these words takes this long. */
const RUN_MS = { slow: SLOW_MS, lingering: 90, brief: 20 };

const s = await CommitScenario.begin({
  runMsOf: (bytes) => Object.entries(RUN_MS).find(([word]) => bytes.includes(word))?.[1] ?? 0,
});
const { a, b, cluster, world } = s;

/** Declares a test after which the shared cluster recovers. */
function test(name: string, body: (t: TestContext) => Promise<void>): void {
  nodeTest(name, async (t) => {
    t.after(async () => {
      s.isLost = () => false;
      await s.recover();
    });
    await body(t);
  });
}

function lockRequestsIn(request: Request): LockRequest[] {
  if (request.kind !== 'log-execute') return [];
  return decodeCommands(request.commands).flatMap(({ command }) => {
    return command.kind === 'commit' && command.request.kind === 'lock' ? [command.request] : [];
  });
}

/** Collects the requests for locks that reach the participant's leader. */
function recordLockRequests(): LockRequest[] {
  const requests: LockRequest[] = [];
  s.isLost = (request, _from, to) => {
    if (to === s.participant.leader) requests.push(...lockRequestsIn(request));
    return false;
  };
  return requests;
}

/** Keeps a key of the participant locked for SLOW_MS. */
async function lockKey(key: string): Promise<void> {
  void s.request(s.participant.third, [['COPY', `${a}slow${key}`, key]]);
  await world.runFor(100);
}

test('a transaction in one group does not starve while its keys are locked in turns', async () => {
  const keys = [0, 1, 2].map((index) => `${a}hot${index}`);
  let isDone = false;
  let count = 0;
  const loops = cluster.names.map(async (name, index) => {
    const key = keys[index % keys.length] as string;
    for (; !isDone && count < 100; count++) {
      expectSuccess(
        await s.request(name, [['MULTI'], ['INCR', key], ['INCR', `${b}${name}`], ['EXEC']]),
      );
    }
  });
  await world.runUntil(() => count >= 6);
  const increments = keys.map((key) => ['INCR', key]);
  expectSuccess(await world.settle(s.request('n1', [['MULTI'], ...increments, ['EXEC']])));
  isDone = true;
  await world.settle(Promise.all(loops));
  ok(count < 50, `${count} transactions went first`);
  const values = (await s.run('n1', 'MGET', ...keys)) as string[];
  equal(
    values.reduce((sum, value) => sum + Number(value), 0),
    count + keys.length,
  );
});

test('a blocked client does not starve while its keys are locked in turns', async () => {
  const keys = [0, 1, 2].map((index) => `${b}queue${index}`);
  const blocked = s.request('n1', [['BLPOP', ...keys, `${b}last`, 0]]);
  await world.runFor(100);
  let isDone = false;
  let count = 0;
  const loops = cluster.names.map(async (name, index) => {
    const key = keys[index % keys.length] as string;
    await world.sleep(7 * index);
    for (; !isDone && count < 100; count++) {
      expectSuccess(
        await s.request(name, [['MULTI'], ['LLEN', key], ['INCR', `${a}brief${name}`], ['EXEC']]),
      );
    }
  });
  await world.runUntil(() => count >= 6);
  await s.run('n1', 'RPUSH', `${b}last`, 'job');
  deepEqual(await world.settle(blocked), [`${b}last`, 'job']);
  isDone = true;
  await world.settle(Promise.all(loops));
  ok(count < 30, `${count} transactions went first`);
});

test('a blocked client whose key stays locked does not hold up its other keys', async () => {
  const blocked = s.request(s.home.follower, [['BLPOP', `${b}high`, `${b}low`, 0]]);
  await world.runFor(100);
  await lockKey(`${b}high`);
  await s.run('n1', 'RPUSH', `${b}low`, 'job');
  for (let count = 0; count < 15; count++) {
    const reading = s.request(s.coordinator, [['MULTI'], ['EXISTS', a, `${b}low`], ['EXEC']]);
    deepEqual(await world.settle(reading), [2]);
  }
  deepEqual(await world.settle(blocked), [`${b}low`, 'job']);
});

test('a pipeline that waits for a lock leaves its other keys free', async () => {
  await lockKey(`${b}stuck`);
  const keys = [`${b}stuck`, `${a}free1`, `${b}free2`, `${a}free3`, `${b}free4`];
  const client = cluster.connect(s.coordinator);
  const replies = client.sendTogether(keys.map((key) => ['RPUSH', key, 'pipeline']));
  await world.runFor(600);
  for (const key of keys.slice(1)) equal(await s.run('n1', 'RPUSH', key, 'other'), 1, key);
  deepEqual(await world.settle(replies), [1, 2, 2, 2, 2]);
  client.close();
});

test('a transaction does not wait for the locked key of another client', async () => {
  await lockKey(`${b}early`);
  await world.runFor(SLOW_MS / 2);
  await lockKey(`${b}late`);
  const move = (name: string) => s.request(s.coordinator, [['SMOVE', b + name, a + name, 'x']]);
  const late = move('late');
  const early = move('early');
  // Both transactions are refused, and come back while the node runs another batch.
  for (const endMs = world.nowMs + 500; world.nowMs < endMs;) await world.settle(move('lingering'));
  equal(await world.settle(early), 0);
  equal(await world.settle(Promise.race([late, world.sleep(100)])), undefined);
  equal(await world.settle(late), 0);
});

test('commands do not time out behind a transaction that waits for a lock', async () => {
  await lockKey(`${b}target`);
  const client = cluster.connect(s.home.follower);
  const replies: Promise<Value>[] = [client.send('SMOVE', `${b}target`, `${a}none`, 'x')];
  for (const pauseMs of [REQUEST_MS / 2, 1.2 * REQUEST_MS]) {
    await world.runFor(pauseMs);
    replies.push(client.send('RPUSH', `${a}later`, 'x'));
  }
  deepEqual(await world.settle(Promise.all(replies)), [0, 1, 2]);
  client.close();
});

test('a blocked client that leaves while it waits for a lock pops nothing', async () => {
  const client = cluster.connect(s.home.follower);
  void client.send('BLPOP', `${b}jobs`, `${a}jobs`, 0);
  await world.runFor(100);
  await lockKey(`${b}jobs`);
  await s.run(s.home.leader, 'RPUSH', `${a}jobs`, 'job');
  await world.runFor(600);
  client.close();
  equal(await s.run(s.home.leader, 'LPOP', `${a}jobs`), 'job');
  await world.runFor(400);
  const requests = recordLockRequests();
  await world.runFor(400);
  deepEqual(
    requests.flatMap(({ keys }) => keys),
    [],
  );
  ok(s.countOpen() > 0, 'the element is free before the other key is');
});

test('a blocked client that leaves just before it gets its lock pops nothing', async () => {
  const client = cluster.connect(s.home.follower);
  void client.send('BLPOP', `${b}tasks`, `${a}tasks`, 0);
  await world.runFor(100);
  const releaseMs = world.nowMs + SLOW_MS;
  await lockKey(`${b}tasks`);
  await s.run(s.home.leader, 'RPUSH', `${a}tasks`, 'task');
  await world.runFor(releaseMs - 10 - world.nowMs);
  client.close();
  await s.recover();
  equal(await s.run(s.home.leader, 'LPOP', `${a}tasks`), 'task');
});

test('a pipeline to a silent group times out as a whole', async () => {
  const client = cluster.connect(s.coordinator);
  const countFailures = () => cluster.node(s.coordinator)!.metrics().log.acrossGroups.failure;
  const before = countFailures();
  const replies = client.sendTogether(
    Array.from({ length: 4 }, () => ['SMOVE', `${a}none`, `${b}none`, 'x']),
  );
  await s.hold('lock');
  for (const reply of await world.settle(replies)) match(textOf(reply), /^NOREPLICAS/);
  ok(countFailures() - before <= 3, `${countFailures() - before} attempts have timed out`);
  client.close();
});

test('a node coordinates at most four large transactions at once', async () => {
  await lockKey(`${b}large`);
  const replies = Array.from({ length: 6 }, (_, index) => {
    // LCS makes a transaction large.
    return s.request(s.coordinator, [
      ['MULTI'],
      ['LCS', `${a}none${index}`, `${b}large`],
      ['EXEC'],
    ]);
  });
  await world.runFor(SLOW_MS / 2);
  const requests = recordLockRequests();
  await world.runFor(SLOW_MS / 4);
  const waiting = requests.filter(({ keys }) => keys.length > 0);
  equal(new Set(waiting.map(({ id }) => id)).size, 4);
  for (const reply of await world.settle(Promise.all(replies))) deepEqual(reply, ['']);
});

test('a leader is not asked again and again for the values that its answers omit', async () => {
  const keys = Array.from({ length: 15 }, (_, index) => `${b}wide${index}`);
  for (const key of keys) await s.run(s.participant.leader, 'SETRANGE', key, 2 ** 20, 'x');
  const requests = recordLockRequests();
  const reading = s.request(s.coordinator, [['MULTI'], ['EXISTS', a, ...keys], ['EXEC']]);
  deepEqual(await world.settle(reading), [1 + keys.length]);
  const count = requests.flatMap((request) => request.keys).length;
  ok(count >= keys.length && count <= 3 * keys.length, `${count} keys were requested`);
});
