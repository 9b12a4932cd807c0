// A recognized cluster client gets each key from one node, and other clients get all keys.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { slotOf } from '../../src/ring/slot.ts';
import type { RedisClient } from './redis-client.ts';
import { RedisScenario } from './test-scenario.ts';

const s = await RedisScenario.begin();
const { cluster, world } = s;
const KEYS = Array.from({ length: 200 }, (_, index) => `key${index}`).sort();
await s.send('n1', 'MSET', ...KEYS.flatMap((key) => [key, 1]));
await world.runFor(100);

function listOwnKeys(name: string): string[] {
  const { owners, self } = cluster.node(name)!.cluster.status();
  return KEYS.filter((key) => {
    const slot = slotOf(Buffer.from(key));
    return owners.some(({ from, owner, to }) => owner === self && from <= slot && slot <= to);
  });
}

function read(client: RedisClient, keys: readonly string[]) {
  return world.settle(client.sendTogether(keys.map((key) => ['GET', key])));
}

/** Scans with the first client, and from the second page on with the second client. */
async function scan(first: RedisClient, second = first): Promise<string[]> {
  const keys: string[] = [];
  let cursor = '0';
  do {
    const reply = await s.send(cursor === '0' ? first : second, 'SCAN', cursor, 'COUNT', 30);
    const [next, page] = reply as [string, string[]];
    keys.push(...page);
    cursor = next;
  } while (cursor !== '0');
  return keys.sort();
}

async function expectKeys(client: RedisClient, keys: readonly string[]): Promise<void> {
  equal(await s.send(client, 'DBSIZE'), keys.length);
  deepEqual(((await s.send(client, 'KEYS', '*')) as string[]).sort(), keys);
  deepEqual(await scan(client), keys);
}

test('a recognized cluster client gets each key from one node', async () => {
  deepEqual(cluster.names.flatMap(listOwnKeys).sort(), KEYS);
  for (const name of cluster.names) {
    await expectKeys(await s.connect(name, 'CLUSTER SLOTS'), listOwnKeys(name));
    const client = await s.connect(name, 'DBSIZE');
    await read(client, listOwnKeys(name));
    await expectKeys(client, listOwnKeys(name));
  }
});

test('tools that ask one node get all keys', async () => {
  for (const commands of [[], ['CLUSTER NODES'], ['READONLY'], ['READONLY', 'CLUSTER SLOTS']]) {
    await expectKeys(await s.connect('n1', ...commands), KEYS);
  }
});

test('a client that reads the keys which it lists is not taken for a cluster client', async () => {
  const scanner = await s.connect('n1', 'KEYS *');
  await read(scanner, listOwnKeys('n1'));
  await expectKeys(scanner, KEYS);

  const pooled = await s.connect('n1');
  await read(pooled, listOwnKeys('n1'));
  ok(Number(await s.send(pooled, 'DBSIZE')) < KEYS.length, 'the second connection is mistaken');
  deepEqual(await scan(scanner, pooled), KEYS);
  await read(pooled, listOwnKeys('n2'));
  await expectKeys(pooled, KEYS);
});

test('a connection that reads the keys which another has listed gets all keys', async () => {
  const own = new Set(listOwnKeys('n1'));
  const listed = ((await s.send('n1', 'KEYS', '*')) as string[]).filter((key) => own.has(key));
  for (const keys of [listed, listed.toReversed()]) {
    const pooled = await s.connect('n1');
    await read(pooled, keys);
    await expectKeys(pooled, KEYS);
  }
});
