// Commands that read, modify and write strings, while many clients race: on the leader, and
// without a majority.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import { ReplyError, type Value } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const CLIENT_COUNT = 6;
const MAXIMA: Keyspace = {
  ...DEFAULT_KEYSPACE,
  number: 1 as KeyspaceNumber,
  name: 'maxima',
  conflictRule: 'merge',
  merge: { name: 'max', module: undefined, limitMs: 100 },
};

const world = new SimWorld(1);
/** With R = 1, every command on a string runs without a majority. */
const WEAK = { ...DEFAULT_KEYSPACE, number: 2 as KeyspaceNumber, name: 'weak', r: 1 };
const WEAK_MAXIMA = { ...MAXIMA, number: 3 as KeyspaceNumber, name: 'weak-maxima', r: 1 };
const keyspaces = [DEFAULT_KEYSPACE, MAXIMA, WEAK, WEAK_MAXIMA];
const cluster = await RedisCluster.started(world, 5, { storage: {}, keyspaces });
const [survivor, ...victims] = cluster.holders('0/{c}') as [string, ...string[]];
const entries = cluster.names.filter((name) => !victims.includes(name));

/** Sends the commands at the same time, each on its own connection, through several nodes. */
async function race(database: number, commands: readonly string[]): Promise<Value[]> {
  const replies = commands.map(async (command, at) => {
    const client = cluster.connect(entries[at % entries.length] as string);
    await client.send('SELECT', database);
    const reply = await client.send(...command.split(' '));
    client.close();
    ok(!(reply instanceof ReplyError), `${command}: ${JSON.stringify(reply)}`);
    return reply;
  });
  return await world.settle(Promise.all(replies));
}

async function run(database: number, command: string): Promise<string> {
  return String((await race(database, [command]))[0]);
}

function forEachClient(commandOf: (client: number) => string): string[] {
  return Array.from({ length: CLIENT_COUNT }, (_, client) => commandOf(client));
}

/** Gives the key the siblings 10 and 3, of which the smaller is the newer. */
async function writeSiblings(keyspace: KeyspaceNumber, name: string): Promise<void> {
  for (const text of ['10', '3']) {
    const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
    const request = { keyspace, key: Buffer.from(name), change, context: [] };
    equal((await world.settle(cluster.node(survivor)!.write(request))).kind, 'ok');
  }
}

async function checkRaces(
  key: string,
  { number: plain }: Keyspace,
  { number: maxima }: Keyspace,
): Promise<void> {
  await run(plain, `SET ${key} free PXAT 4102444800000`);
  const swaps = (
    await race(
      plain,
      forEachClient((at) => `SET ${key} ${at} IFEQ free KEEPTTL`),
    )
  ).map(String);
  deepEqual(
    swaps.filter((reply) => reply !== 'null'),
    ['OK'],
  );
  equal(await run(plain, `RENAME ${key} ${key}2`), 'OK');
  equal(await run(plain, `COPY ${key}2 ${key}`), '1');
  equal(await run(plain, `GET ${key}`), String(swaps.indexOf('OK')));
  equal(await run(plain, `PEXPIRETIME ${key}`), '4102444800000');

  await run(plain, `SETBIT ${key}bits 0 0`);
  await race(
    plain,
    forEachClient((at) => `SETBIT ${key}bit${at} ${at} 1`),
  );
  await race(
    plain,
    forEachClient((at) => `BITOP OR ${key}bits ${key}bits ${key}bit${at}`),
  );
  equal(await run(plain, `BITCOUNT ${key}bits`), String(CLIENT_COUNT));

  await writeSiblings(maxima, key);
  const sums = await race(
    maxima,
    forEachClient(() => `INCR ${key}`),
  );
  deepEqual(sums.sort(), [11, 12, 13, 14, 15, 16]);
  equal(await run(maxima, `SET ${key} 2 IFEQ 16 GET`), '16');
  equal(await run(maxima, `GET ${key}`), '2');
}

test('on the leader, each of the racing commands takes effect once', () =>
  checkRaces('{c}led', DEFAULT_KEYSPACE, MAXIMA));

test('a transaction never sees half of a RENAME within a slot', async () => {
  await run(0, 'SET {c}left v');
  const mover = cluster.connect(survivor);
  const observer = cluster.connect(survivor);
  const moves = forEachClient((at) =>
    at % 2 === 0 ? 'RENAME {c}left {c}right' : 'RENAME {c}right {c}left',
  );
  let isMoving = true;
  const moving = mover.sendTogether(moves.map((move) => move.split(' ')));
  void moving.then(() => (isMoving = false));
  const count = "return redis.call('EXISTS', KEYS[1], KEYS[2])";
  while (isMoving)
    equal(await world.settle(observer.send('EVAL', count, 2, '{c}left', '{c}right')), 1);
  deepEqual(new Set((await moving).map(String)), new Set(['OK']));
});

test('without a majority, each of the racing commands takes effect once', async () => {
  for (const name of victims) cluster.crash(name);
  await world.runFor(10_000);
  await checkRaces('{c}direct', WEAK, WEAK_MAXIMA);
});
