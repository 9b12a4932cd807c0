// Checks the commands that depend on an old value or use several keys, in a cluster with nodes of
// two releases. A release may send such a command to the leader in one form while keyspace events
// are off, and in another while they are on.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { Redis } from 'ioredis';
import type { RespValue } from '../../src/tools/client/reply-parser.ts';
import { PROGRAM, type RunningNode } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

interface Keyspace {
  readonly database: number;
  readonly name: string;
}

export const LINEARIZABLE: Keyspace = { database: 3, name: 'locks' };
/** This file is the first to use these keyspaces, so it can choose their leaders. */
const LED_BY_OLD: Keyspace = { database: 10, name: 'led-by-old' };
export const LED_BY_NEW: Keyspace = { database: 11, name: 'led-by-new' };
export const MIXED_KEYSPACES = [LED_BY_OLD, LED_BY_NEW]
  .map(({ database, name }) => `[[keyspaces]]\nnumber = ${database}\nname = "${name}"\n`)
  .join('');

/** A script that takes more than 16 MiB counts as slow, however fast the machine is. */
const SLOW_SCRIPT = `
  local old = redis.call('GET', KEYS[1])
  local padded = old .. string.rep(' ', 17 * 1024 * 1024)
  return redis.call('APPEND', KEYS[1], string.sub(padded, 1, #old))`;

/** A command, its reply, and its keyspace events. `@` stands for the prefix of the keys. */
type Step = readonly [command: string | readonly string[], reply: unknown, ...events: string[]];

const STEPS: readonly Step[] = [
  ['APPEND @{t}text ab', 2, 'append'],
  ['SETRANGE @{t}text 1 cd', 3, 'setrange'],
  [['EVAL', SLOW_SCRIPT, '1', '@{t}text'], 6, 'append'],
  ['SET @{t}text wrong IFEQ acd', null],
  ['SET @{t}text new IFEQ acdacd', 'OK', 'set'],
  ['SET @{t}text newer XX GET', 'new', 'set'],
  ['EXPIREAT @{t}text 4000000000', 1, 'expire'],
  ['RENAME @{t}text @{t}moved', 'OK', 'rename_from', 'rename_to'],
  ['EXPIRETIME @{t}moved', 4_000_000_000],
  ['COPY @{t}moved @{t}copy', 1, 'copy_to'],
  ['GETDEL @{t}copy', 'newer', 'del'],
  ['BITFIELD @bits SET u8 0 60 INCRBY u8 0 5', [0, 65], 'setbit'],
  ['SETBIT @bits 6 1', 0, 'setbit'],
  ['INCR @number', 1, 'incrby'],
  ['INCRBYFLOAT @number 0.5', '1.5', 'incrbyfloat'],
  ['PFADD @visitors a b', 1, 'pfadd'],
  ['PFADD @visitors a', 0],
  ['PFCOUNT @visitors', 2],
  ['HSET @hash f v', 1, 'hset'],
  ['HGETALL @hash', ['f', 'v']],
  ['MSET @a 1 @b 2', 'OK', 'set', 'set'],
  ['MGET @a @{t}text @b @bits @{t}moved @hash', ['1', null, '2', 'C', 'newer', null]],
  ['EXISTS @a @{t}text @a @hash', 3],
  ['TTL @a', -1],
  ['TTL @{t}text', -2],
];

let runs = 0;

/** Runs all commands through each node and on each leader, with and without keyspace events. */
export async function checkMixedCommands(nodes: readonly RunningNode[]): Promise<void> {
  await electLeader(
    nodes.find(({ program }) => program !== PROGRAM),
    LED_BY_OLD,
  );
  await electLeader(
    nodes.find(({ program }) => program === PROGRAM),
    LED_BY_NEW,
  );
  const operator = await (nodes[0] as RunningNode).connect();
  for (const events of ['KA', '']) {
    equal(await operator.send('CONFIG', 'SET', 'notify-keyspace-events', events), 'OK');
    for (const keyspace of [LED_BY_OLD, LED_BY_NEW, LINEARIZABLE]) {
      await Promise.all(nodes.map((node) => checkSteps(node, keyspace, events !== '')));
      await Promise.all(nodes.map((node) => checkHttpWrites(node, keyspace)));
    }
  }
  await operator.close();
  for (const node of nodes) await checkUnusualTransactions(node);
}

/** An old leader gets the replies of a trial run, and fetches an oversized message. */
async function checkUnusualTransactions(node: RunningNode): Promise<void> {
  const key = `mixed:${runs++}`;
  const connection = await node.connect();
  await connection.send('SELECT', LED_BY_OLD.database);
  const keyless = "return redis.call('INCR', ARGV[1] .. table.concat(redis.call('TIME')))";
  equal(await connection.send('EVAL', keyless, 0, key), 1);
  const word = 'x'.repeat(11 * 1024 * 1024);
  const oversized = "return redis.call('INCRBY', KEYS[1], #ARGV)";
  const replies = await Promise.all([
    connection.send('INCR', key),
    connection.send('EVAL', oversized, 1, key, word, word),
    connection.send('INCR', key),
  ]);
  deepEqual(replies, [1, 3, 4]);
  await connection.close();
}

/** Makes the node the leader of an unused database, by sending it the first logged command. */
async function electLeader(node: RunningNode | undefined, { database }: Keyspace): Promise<void> {
  ok(node, 'the cluster has nodes of both releases');
  const countGroups = async () => (await metricsOf(node))('kvorum_groups_led');
  const before = await countGroups();
  const connection = await node.connect();
  await connection.send('SELECT', database);
  equal(await connection.send('INCR', 'first'), 1);
  await connection.close();
  ok((await countGroups()) > before, `${node.name} leads database ${database}`);
}

/** Sends the steps in one pipeline, so that their order is checked too. */
async function checkSteps(node: RunningNode, { database }: Keyspace, hasEvents: boolean) {
  const prefix = `mixed:${runs++}:`;
  const where = { node: node.name, database, hasEvents };
  const connection = await node.connect();
  const subscriber = new Redis(node.port, '127.0.0.1');
  const events: string[] = [];
  subscriber.on('pmessage', (_pattern, _channel, event) => events.push(event));
  try {
    await subscriber.psubscribe(`__keyspace@${database}__:${prefix}*`);
    await connection.send('SELECT', database);
    const checks = STEPS.map(async ([command, expected]) => {
      const words = typeof command === 'string' ? command.split(' ') : command;
      const reply = textOf(
        await connection.send(...words.map((word) => word.replace('@', prefix))),
      );
      deepEqual({ ...where, command, reply }, { ...where, command, reply: expected });
    });
    await Promise.all(checks);
    const expected = hasEvents ? STEPS.flatMap(([, , ...names]) => names) : [];
    await until('all keyspace events arrive', () => events.length >= expected.length);
    deepEqual({ ...where, events: events.sort() }, { ...where, events: expected.sort() });
  } finally {
    subscriber.disconnect();
    await connection.close();
  }
}

async function checkHttpWrites({ httpUrl }: RunningNode, { name }: Keyspace): Promise<void> {
  const url = `${httpUrl}/v1/keyspaces/${name}/keys/mixed:${runs++}`;
  const put = (body: string, headers = {}) => fetch(url, { method: 'PUT', body, headers });
  ok((await put('first', { 'if-none-match': '*' })).ok);
  equal((await put('wrong', { 'if-none-match': '*' })).status, 412);
  const first = await fetch(url);
  equal(await first.text(), 'first');
  const ifUnchanged = { 'if-match': first.headers.get('etag') ?? '' };
  ok((await put('second', ifUnchanged)).ok);
  equal((await put('wrong', ifUnchanged)).status, 412);
  equal(await (await fetch(url)).text(), 'second');
  ok((await put('third')).ok);
  ok((await fetch(url, { method: 'DELETE' })).ok);
  equal((await fetch(url)).status, 404);
}

export function textOf(reply: RespValue): unknown {
  if (Array.isArray(reply)) return reply.map(textOf);
  return Buffer.isBuffer(reply) ? reply.toString() : reply;
}
