// Tests that the scripts shipped by BullMQ, Redlock and rate limiters behave on our Lua engine as
// they do on redis-server. The libraries' commands are recorded and replayed on two redis-servers:
// the first runs the scripts itself, and the second receives only the commands that our engine
// calls. This covers scripts even if they use data types that Kvorum does not support.

import { deepEqual, ok } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { sha1Of } from '../../src/redis/commands/scripts/script-cache.ts';
import { type ScriptValue, toBuffer } from '../../src/redis/commands/scripts/script-values.ts';
import { evaluate, PLAIN_HOST, toResp } from '../differential/test-redis-comparison.ts';
import { replyEnd, TestRedisServer } from '../differential/test-redis-server.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { requires } from '../support/tools.ts';

type Words = readonly string[];

/** Commands that are not replayed, because they change connection state or block. */
const NOT_REPLAYED = /^(hello|client|info|quit|multi|exec|bz.*|xread)$/i;
/** A time to live in milliseconds depends on the moment of the replay, so it is rounded. */
const TTL_STEP_MS = 600_000;
/**
 * Forces the listpack encoding, because the order of HGETALL otherwise depends on each server's
 * random seed.
 */
const ORDERED_HASHES = ['--hash-max-listpack-value', '100000'];
const DUMP_COMMANDS: Readonly<Record<string, Words>> = {
  string: ['GET'],
  hash: ['HGETALL'],
  list: ['LRANGE', '0', '-1'],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', '0', '-1', 'WITHSCORES'],
  stream: ['XRANGE', '-', '+'],
};

test('the scripts of libraries behave as on redis-server', requires('redis7'), async (t) => {
  const start = async () => {
    const server = await TestRedisServer.start(undefined, ORDERED_HASHES);
    t.after(() => server.stop());
    return server;
  };
  const [reference, backend] = [await start(), await start()];
  const commands = await record(t, reference.port);
  await send(reference, ['FLUSHALL']);
  const sources = new Map<string, string>();
  let runs = 0;
  for (const words of commands.filter(([name = '']) => !NOT_REPLAYED.test(name))) {
    const [name = '', first = '', second = '', ...rest] = words;
    const loaded = /^eval$/i.test(name) ? first : /^script$/i.test(name) ? second : undefined;
    if (loaded !== undefined) sources.set(sha1Of(toBuffer(loaded)), loaded);
    if (!/^eval/i.test(name)) {
      await Promise.all([send(reference, words), send(backend, words)]);
      continue;
    }
    const source = loaded ?? sources.get(first);
    // Skip a call of an unknown script: the library received NOSCRIPT and sent the script's source
    // in its next command.
    if (source === undefined) continue;
    const script = {
      source,
      keys: rest.slice(0, Number(second)),
      args: rest.slice(Number(second)),
    };
    const expected = await send(reference, ['EVAL', source, second, ...rest]);
    const actual = parse(toResp(await runOnEngine(script, backend)));
    deepEqual(normalize(actual), normalize(expected), source.slice(0, 300));
    deepEqual(await dump(backend), await dump(reference), source.slice(0, 300));
    runs++;
  }
  t.diagnostic(`${runs} runs of ${sources.size} scripts`);
  ok(sources.size >= 30 && runs >= 100, `only ${runs} runs of ${sources.size} scripts`);
});

/** Runs the workload through a proxy, and returns the commands of all its connections. */
async function record(t: TestContext, redisPort: number): Promise<Words[]> {
  const commands: Words[] = [];
  const proxy = createServer((client) => {
    const upstream = connect(redisPort, '127.0.0.1');
    let pending = Buffer.alloc(0);
    client.on('data', (chunk: Buffer) => {
      pending = Buffer.concat([pending, chunk]);
      for (let end = replyEnd(pending, 0); end !== undefined; end = replyEnd(pending, 0)) {
        commands.push(parse(pending.toString('latin1', 0, end)) as Words);
        pending = pending.subarray(end);
      }
    });
    client.on('error', () => upstream.destroy());
    upstream.on('error', () => client.destroy());
    client.pipe(upstream).pipe(client);
  }).listen(0, '127.0.0.1');
  t.after(() => proxy.close());
  await once(proxy, 'listening');
  const args = ['script-workload.js', String((proxy.address() as AddressInfo).port)];
  await promisify(execFile)(process.execPath, args, { cwd: installLibraries(t), timeout: 120_000 });
  return commands;
}

/** Restarts the script after each command, as the server does when a command has to wait. */
async function runOnEngine(
  script: Parameters<typeof evaluate>[0],
  backend: TestRedisServer,
): Promise<ScriptValue> {
  const replies: ScriptValue[] = [];
  for (;;) {
    let count = 0;
    const call = (words: Words) => {
      if (count === replies.length) throw words;
      return replies[count++] as ScriptValue;
    };
    try {
      return evaluate(script, { ...PLAIN_HOST, call });
    } catch (thrown) {
      if (!Array.isArray(thrown)) throw thrown;
      replies.push(await send(backend, thrown));
    }
  }
}

async function send(server: TestRedisServer, words: Words): Promise<ScriptValue> {
  return parse((await server.send(words.map(toBuffer))).toString('latin1'));
}

/** Parses one RESP2 value into the form that a script sees. */
function parse(resp: string): ScriptValue {
  let at = 0;
  const next = (): ScriptValue => {
    const [type, end] = [resp[at], resp.indexOf('\r\n', at)];
    const text = resp.slice(at + 1, end);
    const count = Number(text);
    at = end + 2;
    if (type === '+' || type === '-') return { kind: type === '+' ? 'simple' : 'error', text };
    if (type === ':') return count;
    if (count < 0) return false;
    if (type === '*') return Array.from({ length: count }, next);
    at += count + 2;
    return resp.slice(end + 2, at - 2);
  };
  return next();
}

/**
 * Removes the details that may legitimately differ: the key order in JSON objects, and values from
 * the server's clock.
 */
function normalize(value: ScriptValue): unknown {
  if (Array.isArray(value)) return value.map(normalize);
  const isTtl = typeof value === 'number' && value > TTL_STEP_MS && value < 100 * TTL_STEP_MS;
  if (isTtl) return Math.round(value / TTL_STEP_MS) * TTL_STEP_MS;
  if (typeof value !== 'string') return value;
  return value.startsWith('{"') ? JSON.parse(value) : value.replace(/^\d{13}-\d+$/, 'stream id');
}

async function dump(server: TestRedisServer): Promise<Record<string, unknown>> {
  const contents: Record<string, unknown> = {};
  for (const key of (await send(server, ['KEYS', '*'])) as Words) {
    const { text: type } = (await send(server, ['TYPE', key])) as { text: string };
    const [command = '', ...options] = DUMP_COMMANDS[type] as Words;
    const value = normalize(await send(server, [command, key, ...options]));
    if (!Array.isArray(value) || (type !== 'hash' && type !== 'set')) contents[key] = value;
    else if (type === 'set') contents[key] = new Set(value);
    else contents[key] = new Map(value.flatMap((v, at) => (at % 2 ? [] : [[v, value[at + 1]]])));
  }
  return contents;
}
