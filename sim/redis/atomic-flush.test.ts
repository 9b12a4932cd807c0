// Tests that a flush at the start of a transaction is serializable with other transactions.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, ReplyError, Value } from './redis-client.ts';
import { RedisScenario } from './test-scenario.ts';

const s = await RedisScenario.begin();
const clients = s.cluster.names.map((name) => s.cluster.connect(name));
const [first, second] = clients as [RedisClient, RedisClient];

/** Resolves with the reply to EXEC. */
async function transact(client: RedisClient, ...lines: string[]): Promise<Value | undefined> {
  const commands = ['MULTI', ...lines, 'EXEC'].map((line) => line.split(' '));
  return (await client.sendTogether(commands)).at(-1);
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

test('of concurrent transactions that flush, only the last leaves its key', async () => {
  await s.send(first, 'FLUSHDB');
  const running = clients.map((client) => transact(client, 'FLUSHDB', `SET ${client.node} 1`));
  for (const reply of await s.world.settle(Promise.all(running))) deepEqual(reply, ['OK', 'OK']);
  equal((await allKeys()).length, 1);
});

test('a flush removes all or nothing of a concurrent transaction', async () => {
  const outcomes = new Set<unknown>();
  // The other transaction starts later and later, until it comes after the flush.
  for (let delayMs = 0; delayMs < 100 && !outcomes.has('1'); delayMs += 0.5) {
    await s.world.settle(transact(first, 'DEL new', 'SET old 0'));
    const flushing = transact(first, 'FLUSHDB', 'GET other');
    await s.world.runFor(delayMs);
    await s.world.settle(Promise.all([flushing, transact(second, 'INCR old', 'INCR new')]));
    const [old, created] = (await s.send(first, 'MGET', 'old', 'new')) as Value[];
    equal(old, created, `after ${delayMs} ms`);
    outcomes.add(old);
  }
  deepEqual(outcomes, new Set([null, '1']));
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
