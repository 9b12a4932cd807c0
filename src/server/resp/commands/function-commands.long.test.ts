import assert from 'node:assert/strict';
import { afterEach, beforeEach, it } from 'node:test';
import { TestRedisServer } from '../../../../test/differential/test-redis-server.ts';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { requires } from '../../../../test/support/tools.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import { Scripts } from '../../../redis/commands/scripts/scripts.ts';

const NEEDS = requires('redis7');

let client: TestConnection;
beforeEach(() => {
  client = new TestConnection(new NodeStore());
});
afterEach(() => client.server.scripts.close());

async function run(...words: readonly (string | Buffer)[]): Promise<unknown> {
  return shown(await client.runWords(words.map((word) => Buffer.from(word))));
}

function library(name: string, body: string, functionName = name): string {
  return `#!lua name=${name}\nredis.register_function('${functionName}', ${body})`;
}

async function namesOfLibraries(): Promise<readonly string[]> {
  const listed = (await run('FUNCTION', 'LIST')) as { entries: [string, string][] }[];
  return listed.map(({ entries }) => entries[0]?.[1] as string).sort();
}

it('each call starts with fresh variables, even when it is restarted for a key', async () => {
  const code = `#!lua name=a
    local calls, time = 0, nil
    redis.register_function('count', function(keys)
      calls = calls + 1
      time = time or redis.call('TIME')
      for i = 1, 5 do redis.call('SET', '{a}' .. i, calls) end
      return {calls, #time}
    end)`;
  assert.equal(await run('FUNCTION', 'LOAD', code), 'a');
  for (let times = 0; times < 2; times++)
    assert.deepEqual(await run('FCALL', 'count', '0'), [1, 2]);
  assert.equal(await run('GET', '{a}5'), '1');
});

it('a slow function moves to a thread, shows in STATS, and can be killed', async () => {
  const endless = "function(keys) redis.call('SET', keys[1], 1) while true do pcall(next) end end";
  await run('FUNCTION', 'LOAD', library('endless', endless));
  const running = run('FCALL', 'endless', '1', 'a', 'b');
  const runningScript = async () => {
    const stats = (await run('FUNCTION', 'STATS')) as { entries: [string, unknown][] };
    return stats.entries[0]?.[1] as { entries: [string, Reply][] } | null;
  };
  while ((await runningScript()) === null) await new Promise((done) => setTimeout(done, 5));
  const [name, command] = (await runningScript())?.entries ?? [];
  assert.deepEqual(name, ['name', 'endless']);
  assert.deepEqual(shown(command?.[1] ?? null), ['FCALL', 'endless', '1', 'a', 'b']);
  assert.equal(await run('FUNCTION', 'KILL'), '+OK');
  assert.match(String(await running), /^-ERR Script killed by user/);
  assert.equal(await run('GET', 'a'), null);
});

it('the time that a node takes to read a library does not decide whether it is valid', async () => {
  let nowMs = 0;
  const { clock, log } = client.server.scripts;
  const scripts = new Scripts({ ...clock, monotonicMs: () => (nowMs += 1_000) }, log);
  const code = `${library('a', 'function() end')} for i = 1, 1e5 do end`;
  const finding = scripts.libraries.find([code], 'a');
  assert.equal(scripts.slow.busy, 1, 'the library has moved to a thread');
  try {
    assert.equal((await finding)?.name, 'a');
    const endless = Buffer.from('#!lua name=b\nwhile true do end');
    await assert.rejects(scripts.libraries.read(endless), /FUNCTION LOAD timeout/);
  } finally {
    scripts.close();
  }
});

it('libraries that are loaded at the same time are checked against each other', async () => {
  const replies = await Promise.all([
    run('FUNCTION', 'LOAD', library('a', 'function() end', 'same')),
    run('FUNCTION', 'LOAD', library('b', 'function() end', 'same')),
    run('FUNCTION', 'LOAD', library('c', 'function() end')),
  ]);
  const refused = replies.filter((reply) => reply === '-ERR Function same already exists');
  assert.equal(refused.length, 1);
  assert.match((await namesOfLibraries()).join(), /^[ab],c$/);
});

it('the words of the first line may be quoted', async () => {
  assert.equal(await run('FUNCTION', 'LOAD', library('"a"', 'function() end', 'f')), 'a');
  assert.equal(await run('EVAL', '#!lua flags="no-writes" flags=\nreturn 1', '0'), 1);
});

it('the total size of all libraries is limited', async () => {
  const long = (name: string) => library(name, `function() return #'${'x'.repeat(135_000)}' end`);
  assert.equal(await run('FUNCTION', 'LOAD', long('a')), 'a');
  assert.equal(await run('FCALL', 'a', '0'), 135_000);
  assert.match(
    String(await run('FUNCTION', 'LOAD', long('b'))),
    /^-ERR the total size of all libraries /,
  );
  assert.equal(await run('FUNCTION', 'LOAD', 'REPLACE', long('a')), 'a');
  assert.deepEqual(await namesOfLibraries(), ['a']);
});

it('a user needs permission for each command and key of a function', async () => {
  await run(
    'FUNCTION',
    'LOAD',
    library('get', "function(k, a) return redis.call('GET', a[1]) end"),
  );
  await run('ACL', 'SETUSER', 'ann', 'on', '>secret', '~mine*', '+fcall', '+get', '+auth');
  await run('AUTH', 'ann', 'secret');
  assert.equal(await run('FCALL', 'get', '0', 'mine'), null);
  assert.match(
    String(await run('FCALL', 'get', '0', 'yours')),
    /can't access at least one of the /,
  );
  assert.match(String(await run('FCALL', 'get', '1', 'yours', 'mine')), /^-NOPERM/);
  assert.match(String(await run('FUNCTION', 'FLUSH')), /^-NOPERM/);
});

it('FUNCTION DUMP and RESTORE are compatible with redis-server', NEEDS, async (t) => {
  const redis = await TestRedisServer.start();
  t.after(() => redis.stop());
  const runOnRedis = (...words: readonly (string | Buffer)[]) => {
    return redis.send(words.map((word) => Buffer.from(word)));
  };
  // The code is long and repetitive, so Redis compresses it.
  const code = library('a', `function() return '${'long '.repeat(100)}' end`);
  await run('FUNCTION', 'LOAD', code);
  const ours = (await client.run('FUNCTION DUMP')) as Buffer;
  assert.equal(String(await runOnRedis('FUNCTION', 'RESTORE', ours)), '+OK\r\n');
  await runOnRedis('FUNCTION', 'LOAD', library('b', 'function() return 2 end'));
  const reply = await runOnRedis('FUNCTION', 'DUMP');
  const theirs = reply.subarray(reply.indexOf('\n') + 1, -2);
  assert.match(
    String(await run('FUNCTION', 'RESTORE', theirs)),
    /^-ERR Library 'a' already exists/,
  );
  assert.deepEqual(await namesOfLibraries(), ['a']);
  assert.equal(await run('FUNCTION', 'RESTORE', theirs, 'REPLACE'), '+OK');
  assert.deepEqual(await namesOfLibraries(), ['a', 'b']);
  await run('FUNCTION', 'LOAD', library('c', 'function() return 3 end'));
  assert.equal(await run('FUNCTION', 'RESTORE', theirs, 'FLUSH'), '+OK');
  assert.deepEqual(await namesOfLibraries(), ['a', 'b']);
  assert.equal(await run('FCALL', 'b', '0'), 2);
});
