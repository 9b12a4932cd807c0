// Tests that CLIENT LIST and CLIENT KILL treat the cluster as one server.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { RedisClient, ReplyError } from '../../../cluster/redis-client.ts';
import { RedisScenario } from '../../../scenarios/test-scenario.ts';

const s = await RedisScenario.begin();
const admin = await s.connect('n1', 'CLIENT SETNAME admin');
const run = (line: string, client = admin) => s.send(client, ...line.split(' '));

/** Returns the sorted names of the connections that CLIENT LIST shows. */
async function listed(filters = '', client = admin): Promise<string> {
  const lines = (await run(`CLIENT LIST ${filters}`.trim(), client)) as string;
  const names = Array.from(lines.matchAll(/ name=(\S*)/g), ([, name]) => name);
  return names.sort().join(' ');
}

/** Closes all connections but that of the administrator, and opens one on each node. */
async function connectAll(): Promise<[near: RedisClient, old: RedisClient, sub: RedisClient]> {
  await run('CLIENT KILL SKIPME yes');
  const library = ['CLIENT SETINFO LIB-NAME lib', 'CLIENT SETINFO LIB-VER 7'];
  const old = await s.connect('n2', 'CLIENT SETNAME old', 'AUTH ann any', 'SELECT 1', ...library);
  await s.world.runFor(2_000);
  const near = await s.connect('n1', 'CLIENT SETNAME near', 'MULTI');
  const sub = await s.connect('n3', 'CLIENT SETNAME sub', 'CLIENT CAPA redirect', 'SUBSCRIBE news');
  return [near, old, sub];
}

await run('ACL SETUSER ann on nopass ~* &* +@all db=1');

test('each filter and its inverse select connections on all nodes', async () => {
  const [, old] = await connectAll();
  const [, id, address] = /^id=(\d+) addr=(\S+)/.exec(`${await run('CLIENT INFO', old)}`) ?? [];
  const all = ['admin', 'near', 'old', 'sub'];
  equal(await listed(), all.join(' '));
  for (const [filter, names] of [
    [`ID 5 ${id} 6`, 'old'],
    ['TYPE pubsub', 'sub'],
    ['TYPE primary', ''],
    ['USER ann', 'old'],
    [`ADDR ${address}`, 'old'],
    ['LADDR n1:7000', 'admin near'],
    ['IP client', 'admin near old sub'],
    ['NAME sub', 'sub'],
    ['FLAGS x', 'near'],
    ['FLAGS Px', ''],
    ['LIB-NAME lib', 'old'],
    ['LIB-VER 7', 'old'],
    ['DB 1', 'old'],
    ['CAPA r', 'sub'],
  ] as const) {
    equal(await listed(filter), names, filter);
    const others = all.filter((name) => !names.includes(name));
    equal(await listed(`NOT-${filter}`), others.join(' '), filter);
  }
  equal(await listed('MAXAGE 2'), 'admin old');
  equal(await listed(`ID ${id} 5 MAXAGE 2 TYPE normal`), 'old');
  await s.world.runFor(3_000);
  await run('PING', old);
  equal(await listed('IDLE 3'), 'near sub');
  equal(await listed('SKIPME yes'), 'near old sub');
  for (const filter of ['NOT-IDLE 1', 'IDLE 0', 'FLAGS Q', 'CAPA x', 'DB -1', 'ID 1 2 x', 'NAME']) {
    match(((await run(`CLIENT KILL TYPE normal ${filter}`)) as ReplyError).text, /^ERR/, filter);
  }
  equal(await listed(), all.join(' '));
});

test('CLIENT KILL closes the matching connections of all nodes', async () => {
  const [near, old, sub] = await connectAll();
  const [, address] = / addr=(\S+)/.exec(`${await run('CLIENT INFO', old)}`) ?? [];
  const kill = ['CLIENT', 'KILL', `${address}`];
  const [first, second] = await s.world.settle(admin.sendTogether([kill, kill]));
  deepEqual([first, (second as ReplyError).text], ['OK', 'ERR No such client']);
  equal(await run('CLIENT KILL NOT-NAME near'), 1);
  await s.world.runFor(10);
  deepEqual([near.isClosed, old.isClosed, sub.isClosed], [false, true, true]);
  const leaver = await s.connect('n2', 'CLIENT SETNAME near');
  equal(await run('CLIENT KILL NAME near SKIPME no', leaver), 2);
  equal(await listed(), 'admin');
});

test('a user who is confined to a keyspace reaches only the connections in it', async () => {
  const [, old] = await connectAll();
  await s.connect('n3', 'CLIENT SETNAME peer', 'SELECT 1');
  equal(await listed('', old), 'old peer');
  equal(await run('CLIENT KILL USER default', old), 1);
  equal(await listed(), 'admin near old sub');
});

test('a cluster client gets the connections of one node, except by id or user', async () => {
  await connectAll();
  const router = await s.connect('n3', 'CLIENT SETNAME router', 'CLUSTER SLOTS');
  equal(await listed('', router), 'router sub');
  equal(await run('CLIENT KILL TYPE normal', router), 0);
  equal(await run('CLIENT KILL USER ann', router), 1);
});

test('a node that is silent is left out after a second', async () => {
  await connectAll();
  s.world.network.isolate('n2');
  const fromMs = s.world.nowMs;
  equal(await listed(), 'admin near sub');
  ok(s.world.nowMs - fromMs < 1_500);
  equal(await run('CLIENT KILL SKIPME yes'), 2);
});
