// The user `careless` takes what it can of each shared limit, and the user `other` must still be
// served. The clients of `careless` use all nodes.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { READERS_MAX } from '../../../../src/cluster/node/feed/consumers.ts';
import type { RedisClient, Value, Word } from '../../../cluster/redis-client.ts';
import { KeyspaceScenario } from '../../../scenarios/test-keyspace-scenario.ts';

const CONNECTIONS_MAX = 44;
const KIB = 1024;
const server = { limits: { connectionsMax: CONNECTIONS_MAX } };
const scenario = await KeyspaceScenario.start(3, { server });
const { cluster, world } = scenario;

function isError(reply: Value): boolean {
  return typeof reply === 'object' && reply !== null && 'text' in reply;
}

function logIn(user: string, node = 'n1'): Promise<RedisClient> {
  return scenario.connect(node, `AUTH ${user} any`);
}

async function closeAll(clients: readonly RedisClient[]): Promise<void> {
  for (const client of clients) client.close();
  await world.runFor(100);
}

let serial = 0;

/** Sends commands with each size of text until they are refused, and returns the last error. */
async function exhaust(
  client: RedisClient,
  sizes: readonly number[],
  commandOf: (uniqueText: string) => readonly Word[],
): Promise<string> {
  let reply: Value = null;
  for (const size of sizes) {
    do reply = await scenario.send(client, ...commandOf(`${serial++}`.padEnd(size, 'x')));
    while (!isError(reply));
  }
  return JSON.stringify(reply);
}

test('a single user gets all connections', async () => {
  const clients: RedisClient[] = [];
  while (clients.length < CONNECTIONS_MAX) clients.push(await logIn('default'));
  for (const client of clients) equal(await scenario.send(client, 'PING'), 'PONG');
  await closeAll(clients);
  for (const user of ['careless', 'other']) {
    await scenario.send('n1', ...`ACL SETUSER ${user} on nopass ~* &* +@all`.split(' '));
  }
});

test('connections', async () => {
  const clients: RedisClient[] = [];
  const replies: string[] = [];
  while (clients.length < CONNECTIONS_MAX + 5) {
    const client = cluster.connect('n1');
    clients.push(client);
    replies.push(JSON.stringify(await scenario.send(client, 'AUTH', 'careless', 'any')));
    await world.runFor(10);
  }
  equal(replies.filter((reply) => reply === '"OK"').length, 40);
  match(replies.at(-1) as string, /max number of clients reached: this user has taken its share/);
  for (let count = 0; count < 3; count++) clients.push(await logIn('other'));
  for (const client of clients.slice(-3)) equal(await scenario.send(client, 'PING'), 'PONG');
  await closeAll(clients);
});

test('queued commands and watched keys', async () => {
  const { transactionMemory: memory } = cluster.server('n1')?.info ?? {};
  ok(memory !== undefined);
  const unused = memory.bytesMax - 1024 * KIB;
  memory.take(unused);
  const [queuing, watching] = [await logIn('careless'), await logIn('careless')];
  await scenario.send(queuing, 'MULTI');
  match(await exhaust(queuing, [64 * KIB], (text) => ['SET', 'k', text]), /too much memory/);
  match(await exhaust(watching, [4 * KIB, 1], (text) => ['WATCH', text]), /OVERLOADED/);
  const other = await scenario.connect('n1', 'AUTH other any', 'WATCH k', 'MULTI');
  await scenario.send(other, 'SET', 'k', 'v'.repeat(64 * KIB));
  deepEqual(await scenario.send(other, 'EXEC'), ['OK']);
  await scenario.send(queuing, 'DISCARD');
  equal(await scenario.send(watching, 'WATCH', 'k'), 'OK');
  await closeAll([queuing, watching, other]);
  memory.take(-unused);
  equal(memory.bytes, 0);
});

test('the script cache', async () => {
  const script = { sha: '', luaFrom: 0, flags: [], isLoaded: true, isSlow: false, overrunCount: 0 };
  const text = Buffer.alloc(63 * KIB * KIB);
  for (const name of cluster.names) {
    cluster.server(name)?.info.scripts.known.add({ ...script, text, user: 'earlier' });
  }
  for (const name of cluster.names) {
    const client = await logIn('careless', name);
    const error = await exhaust(client, [64 * KIB, KIB], (id) => ['SCRIPT', 'LOAD', `--${id}`]);
    match(error, /script cache is full/);
  }
  const loaded = `return 7 --${'x'.repeat(64 * KIB)}`;
  const sha = (await scenario.send(await logIn('other', 'n2'), 'SCRIPT', 'LOAD', loaded)) as string;
  for (const name of cluster.names) {
    equal(cluster.server(name)?.info.scripts.known.find(sha)?.isLoaded, true);
  }
  await scenario.send('n1', 'SCRIPT', 'FLUSH');
  ok(!isError(await scenario.send(await logIn('careless'), 'SCRIPT', 'LOAD', loaded)));
});

test('index definitions and their aliases', async () => {
  const create = (name: string) => ['FT.CREATE', name, 'PREFIX', 1, 'p:', 'SCHEMA', 'f', 'TAG'];
  const careless = await logIn('careless');
  equal(await scenario.send(careless, ...create('first')), 'OK');
  match(await exhaust(careless, [30 * KIB, 4 * KIB], create), /its share of the room/);
  const alias = (name: string) => ['FT.ALIASADD', name, 'first'];
  match(await exhaust(await logIn('careless', 'n2'), [KIB], alias), /its share of the room/);
  equal(await scenario.send(await logIn('other'), ...create('o'.repeat(16 * KIB))), 'OK');
  equal(await scenario.send(careless, 'FT.DROPINDEX', 'first'), 'OK');
  await scenario.send('n1', 'FLUSHALL');
});

test('consumers of the change feed', async () => {
  const { consumers } = scenario.node().feed;
  const register = (user: string, hasSeveralUsers = true) => {
    const registration = { name: `${serial++}`, user, database: 0, hasSeveralUsers };
    return world.settle(consumers.register(registration));
  };
  for (let count = 0; count < READERS_MAX - 24; count++) await register('careless');
  await rejects(register('careless'), /its share of the 256 consumers/);
  for (let count = 0; count < 20; count++) await register('other');
  await register('careless', false);
});

test('patterns, which many small connections have subscribed to', async () => {
  const subscribe = async (user: string, count: number) => {
    const client = await logIn(user, 'n3');
    const patterns = Array.from({ length: count }, () => `*<${serial++}>*`);
    await scenario.send(client, 'PSUBSCRIBE', ...patterns);
    return client;
  };
  const other = [await subscribe('other', 400)];
  const careless: RedisClient[] = [];
  for (let count = 0; count < 18; count++) careless.push(await subscribe('careless', 100));
  other.push(await subscribe('other', 100));
  await world.runFor(100);
  const countOpen = (clients: RedisClient[]) => clients.filter((each) => !each.isClosed).length;
  equal(countOpen(other), 2);
  equal(await scenario.send('n3', 'PUBLISH', `<${serial - 1}>`, 'news'), 1);
  ok(countOpen(careless) >= 15);
});
