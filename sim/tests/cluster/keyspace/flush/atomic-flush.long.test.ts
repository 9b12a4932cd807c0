// Tests that a flush at the start of a transaction is serializable with other transactions.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import type { ListRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { type Check, Checker } from '../../../../../src/log/leader/check/check.ts';
import type { RedisClient, ReplyError, Value } from '../../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../../cluster/redis-cluster.ts';
import { RedisScenario } from '../../../../scenarios/test-scenario.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const s = await RedisScenario.begin();
const clients = s.cluster.names.map((name) => s.cluster.connect(name));
const [first, second] = clients as [RedisClient, RedisClient];

/** Resolves with the reply to EXEC. */
async function transact(client: RedisClient, ...lines: string[]): Promise<Value | undefined> {
  const commands = ['MULTI', ...lines, 'EXEC'].map((line) => line.split(' '));
  return (await client.sendTogether(commands)).at(-1);
}

/** Delays each page of a listing until `wait` resolves, for the rest of the test. */
function delayListings(t: TestContext, wait: () => Promise<unknown>): void {
  for (const node of s.cluster.running()) {
    const listKeys = node.listKeys.bind(node);
    t.mock.method(node, 'listKeys', async (request: ListRequest) => {
      const page = await listKeys(request);
      await wait();
      return page;
    });
  }
}

async function allKeys(): Promise<string[]> {
  return ((await s.send(first, 'KEYS', '*')) as string[]).sort();
}

test('a flush in a transaction deletes strings and collections through any node', async () => {
  const pairs = Array.from({ length: 1_200 }, (_, n) => [`key${n}`, n]).flat();
  for (const client of clients) {
    await s.send(second, 'MSET', ...pairs.slice(0, client === first ? undefined : 10));
    await s.send(second, 'HSET', 'hash', ...pairs);
    const lines = ['FLUSHDB', 'HSET hash f v', 'DBSIZE', 'SET key1 new', 'HLEN hash'];
    deepEqual(await s.world.settle(transact(client, ...lines)), ['OK', 1, 1, 'OK', 1]);
    deepEqual(await allKeys(), ['hash', 'key1']);
  }
});

test('of concurrent transactions that flush, only the last leaves its key', async (t) => {
  await s.send(first, 'FLUSHDB');
  delayListings(t, () => new Promise<void>((done) => s.world.after(100, 'a page arrives', done)));
  const running = clients.map((client) => transact(client, 'FLUSHDB', `SET ${client.node} 1`));
  for (const reply of await s.world.settle(Promise.all(running))) deepEqual(reply, ['OK', 'OK']);
  equal((await allKeys()).length, 1);
});

test('a flush removes all or nothing of a concurrent transaction', async (t) => {
  await s.send(first, 'SET', 'old', 0);
  let other: Promise<Value | undefined> | undefined;
  delayListings(t, () => (other ??= transact(second, 'INCR old', 'INCR new')));
  deepEqual(await s.world.settle(transact(first, 'FLUSHDB', 'GET absent')), ['OK', null]);
  deepEqual(await other, [1, 1]);
  deepEqual(await allKeys(), []);
});

test('a flush does not miss the copy of a key that was read before its lock', async (t) => {
  await s.send(first, 'SET', 'old', 0);
  const { run } = Checker.prototype;
  const hasRun = Promise.withResolvers<void>();
  async function checkSlowly(this: Checker, check: Check) {
    hasRun.resolve();
    await new Promise<void>((done) => s.world.after(200, 'a slow check', done));
    return await run.call(this, check);
  }
  let copying: Promise<Value> | undefined;
  delayListings(t, () => {
    if (copying === undefined) t.mock.method(Checker.prototype, 'run', checkSlowly, { times: 1 });
    copying ??= second.send('COPY', 'old', 'copy');
    return hasRun.promise;
  });
  deepEqual(await s.world.settle(transact(first, 'FLUSHDB', 'GET absent')), ['OK', null]);
  equal(await s.world.settle(copying as Promise<Value>), 1);
  deepEqual(await allKeys(), []);
});

test('DBSIZE does not wait for its own locks in a linearizable keyspace', async () => {
  const keyspaces = [{ ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false }];
  const cluster = await RedisCluster.started(new SimWorld(1), 3, { keyspaces });
  const client = cluster.connect('n1');
  await cluster.world.settle(client.send('MSET', 'old', 0, 'other', 0));
  const lines = ['SET old 1', 'HSET new f v', 'DBSIZE', 'DEL other', 'KEYS oth*', 'SET last 1'];
  deepEqual(await cluster.world.settle(transact(client, ...lines)), ['OK', 1, 3, 1, [], 'OK']);
});

test('a flush aborts while other clients keep creating keys', async () => {
  await s.send(first, 'SET', 'kept', 1);
  let reply: Value | undefined;
  void transact(first, 'FLUSHDB', 'SET added 1').then((each) => {
    reply = each;
  });
  for (let n = 0; reply === undefined; n++) {
    void second.send('SET', `created${n}`, 1);
    await s.world.runFor(0.1);
  }
  match((reply as ReplyError).text, /^EXECABORT .*FLUSHDB cannot be atomic: other clients/);
  const keys = await allKeys();
  ok(keys.includes('kept') && !keys.includes('added'));
});

/** Runs a transaction that begins with a flush, and runs `other` after its last listing. */
async function flushBefore(t: TestContext, other: () => Promise<unknown>, ...lines: string[]) {
  await s.send(first, 'FLUSHDB');
  let running: Promise<unknown> | undefined;
  delayListings(t, () => (running ??= other()));
  return await s.world.settle(transact(first, 'FLUSHDB', ...lines));
}

for (const [name, ...lines] of [
  ['a script', "EVAL return(redis.call('GET','new')) 1 declared"],
  ['SORT', 'RPUSH list ew', 'SORT list BY nosort GET n*'],
  ['a script between two flushes', "EVAL return(redis.call('GET','new')) 1 declared", 'FLUSHDB'],
] as const) {
  test(`after a flush, ${name} does not see a key that another client has created`, async (t) => {
    const reply = await flushBefore(t, () => second.send('INCR', 'new'), ...lines);
    match(`${(reply as ReplyError).text ?? reply}`, /^EXECABORT .*FLUSHDB cannot be atomic/);
    deepEqual(await allKeys(), ['new']);
  });
}

test('a flush removes the writes of a client that has missed a later undeclared key', async (t) => {
  const other = () => transact(second, 'EXISTS undeclared', 'INCR missed');
  const script = "EVAL return(redis.call('INCR','undeclared')) 1 declared";
  deepEqual(await flushBefore(t, other, script), ['OK', 1]);
  deepEqual(await allKeys(), ['undeclared']);
});

test('a script flushes through any node', async () => {
  for (const client of clients) {
    await s.send(client, 'HSET', 'hash', 'field', 1);
    equal(await s.send(client, 'EVAL', "return redis.call('FLUSHDB')", 1, 'declared'), 'OK');
    deepEqual(await allKeys(), []);
  }
});
