import assert from 'node:assert/strict';
import { afterEach, beforeEach, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { RespWriter } from '../replies/resp-writer.ts';
import { sha1Of } from './script-cache.ts';
import { Scripts } from './scripts.ts';

let client: TestConnection;
beforeEach(() => {
  client = new TestConnection(new NodeStore({ partition: 'slots' }));
});
afterEach(() => client.server.scripts.close());

async function sendRequest(...words: readonly string[]): Promise<unknown> {
  return shown(await client.runWords(words.map((word) => Buffer.from(word))));
}

it('a script can use many undeclared keys', async () => {
  const script = `
    local drawn = math.random(1e9)
    for i = 1, 50 do
      redis.call('INCRBY', '{a}' .. i, i)
      if math.random(1e9) == drawn then return 'the same number twice' end
    end
    redis.call('SET', '{a}drawn', drawn)
    return {drawn, redis.call('GET', '{a}drawn')}`;
  const [drawn, kept] = (await sendRequest('EVAL', script, '0')) as [number, string];
  assert.equal(String(drawn), kept);
  assert.equal(await sendRequest('GET', '{a}50'), '50');
});

it('keys in two slots of a partitioned keyspace are rejected, and nothing is written', async () => {
  assert.match(
    String(await sendRequest('EVAL', 'return 1', '2', 'a', 'b')),
    /^-CROSSSLOT .*Nothing was done/,
  );
  const late = "redis.call('SET', 'a', 1) pcall(redis.call, 'SET', 'b', 1) return 'unseen'";
  assert.match(String(await sendRequest('EVAL', late, '1', 'a')), /^-CROSSSLOT .*Nothing was done/);
  assert.equal(await sendRequest('EXISTS', 'a', 'b'), 0);
});

it('a script for Upstash runs, and the error for a missing command names it', async () => {
  assert.equal(await sendRequest('EVAL', '#!lua flags=allow-key-locking\nreturn 1', '0'), 1);
  const push = `local rcall = redis.call
    rcall("SET", KEYS[1], 1)
    return rcall("ARSET", KEYS[1], 1)`;
  const error =
    /^-ERR Unknown Redis .* script 'ARSET' \(Kvorum has no arrays: they are out of scope; .*\)/;
  assert.match(String(await sendRequest('EVAL', push, '1', 'a')), error);
  assert.match(
    String(await sendRequest('EVAL', push, '2', 'a', 'b')),
    error,
    'keys of several slots',
  );
});

it('a rejected script aborts the transaction that contains it', async () => {
  await sendRequest('SET', 'a', '0');
  await sendRequest('MULTI');
  await sendRequest('SET', 'a', '1');
  await sendRequest('EVAL', "redis.call('SET', 'a', 2) redis.call('SET', 'b', 2)", '1', 'a');
  await sendRequest('INCR', 'a');
  assert.match(String(await sendRequest('EXEC')), /^-EXECABORT .*CROSSSLOT/);
  assert.equal(await sendRequest('GET', 'a'), '0');
});

it('an endless script moves to a thread, and SCRIPT KILL discards its writes', async () => {
  const endless = "redis.call('SET', KEYS[1], 1) while true do pcall(error) end";
  const running = sendRequest('EVAL', endless, '1', 'a');
  while ((await sendRequest('SCRIPT', 'KILL')) !== '+OK')
    await new Promise((done) => setTimeout(done, 5));
  assert.match(String(await running), /^-ERR Script killed by user/);
  assert.equal(await sendRequest('GET', 'a'), null);
  assert.equal(await sendRequest('EVAL', 'return 1', '0'), 1);
});

it('SCRIPT KILL also ends the scripts that wait for a thread', async () => {
  const endless = 'while true do pcall(error) end';
  const running = Promise.all(Array.from({ length: 6 }, () => sendRequest('EVAL', endless, '0')));
  const { slow } = client.server.scripts;
  while (slow.busy < 6) await new Promise((done) => setTimeout(done, 5));
  assert.equal(await sendRequest('SCRIPT', 'KILL'), '+OK');
  for (const reply of await running) assert.match(String(reply), /^-ERR Script killed by user/);
});

it('a slow script calls commands, and returns the same as a fast script', async () => {
  const script = `
    local before = redis.call('INCR', KEYS[1])
    for i = 1, 2e6 do before = before + 0 end
    redis.call('SET', '{a}other', before)
    return {before, redis.call('INCR', KEYS[1]), redis.call('GET', '{a}other')}`;
  assert.deepEqual(await sendRequest('EVAL', script, '1', 'a'), [1, 2, '1']);
  assert.equal(await sendRequest('GET', 'a'), '2');
});

/** Runs a script and returns whether other clients were served meanwhile. */
async function yieldsToOthers(...words: readonly string[]): Promise<boolean> {
  let isFinished = false;
  const running = sendRequest('EVAL', ...words).finally(() => {
    isFinished = true;
  });
  await new Promise(setImmediate);
  const hasYielded = !isFinished;
  assert.equal(await running, 'done');
  return hasYielded;
}

it('slow commands in a script do not block other clients', async () => {
  let nowMs = 0;
  client.server.clock = {
    ...client.server.clock,
    monotonicMs: () => {
      nowMs += 100;
      return nowMs;
    },
  };
  const script = "for i = 1, 20 do redis.call('INCR', KEYS[1]) end return 'done'";
  assert.equal(await yieldsToOthers(script, '1', 'a'), true);
  assert.equal(await sendRequest('GET', 'a'), '20');
});

it('hashing large strings does not block other clients', async () => {
  const script = "local s = ('x'):rep(1e6) for i = 1, 80 do redis.sha1hex(s) end return 'done'";
  assert.equal(await yieldsToOthers(script, '0'), true);
});

it('large replies do not fill the memory', async () => {
  await sendRequest('SET', 'a', 'x'.repeat(1_000_000));
  const script = "for i = 1, 18 do redis.call('GET', KEYS[1]) end return 'done'";
  assert.equal(await yieldsToOthers(script, '1', 'a'), true);
});

it('many keys that a script has not declared do not block other clients', async () => {
  const script = "for i = 1, 340 do redis.call('INCR', '{a}' .. i) end return 'done'";
  assert.equal(await yieldsToOthers(script, '0'), true);
});

it('a script with many commands runs in time slices, and needs no thread', async (t) => {
  const { server } = client;
  // No time passes, so only the counted work ends a slice, and a busy machine hits no time limit.
  server.clock = { ...server.clock, monotonicMs: () => 0 };
  await server.scripts.close();
  Object.assign(server, { scripts: new Scripts(server.clock, silentLog) });
  const threadRuns = t.mock.method(server.scripts.slow, 'run');
  const script = `
    local function add(i) return redis.call('INCRBY', KEYS[1] .. i % ARGV[1], 1) end
    for i = 1, 45000 do add(i) end
    assert(redis.pcall('INCRBY', KEYS[1], 'x').err)
    redis.call('SET', KEYS[1], ARGV[1])
    redis.call('INCRBY', KEYS[1], 'x')`;
  // With many undeclared keys the script moves to the leader. Each run keeps its own arguments.
  const runs = [
    sendRequest('EVAL', script, '1', '{a}', '3'),
    sendRequest('EVAL', script, '1', '{b}', '500'),
  ];
  for (const reply of await Promise.all(runs)) {
    assert.match(String(reply), /^-ERR value is not an integer.* on @user_script:6\.$/);
  }
  const values = await Promise.all(
    ['{a}', '{a}2', '{b}', '{b}499'].map((key) => sendRequest('GET', key)),
  );
  assert.deepEqual(values, ['3', '15000', '500', '90']);
  assert.deepEqual([threadRuns.mock.callCount(), server.scripts.slow.busy], [0, 0]);
});

it('SCRIPT KILL stops an endless loop of commands, and discards its writes', async () => {
  const running = sendRequest('EVAL', "while true do redis.call('INCR', KEYS[1]) end", '1', 'a');
  while ((await sendRequest('SCRIPT', 'KILL')) !== '+OK') await new Promise(setImmediate);
  assert.match(String(await running), /^-ERR Script killed/);
  assert.equal(await sendRequest('GET', 'a'), null);
});

it('a long script does not block other clients, and reports its syntax error', async () => {
  const long = '-- '.padEnd(600_000, 'x');
  assert.equal(await yieldsToOthers(`${long}\nreturn 'done'`, '0'), true);
  assert.match(
    String(await sendRequest('EVAL', `${long}\nreturn (`, '0')),
    /^-ERR Error compiling .*:2:/,
  );
});

it('SCRIPT LOAD reports the syntax error of a long script, and does not keep it', async () => {
  const broken = `${'-- '.padEnd(600_000, 'x')}\nreturn (`;
  assert.match(String(await sendRequest('SCRIPT', 'LOAD', broken)), /^-ERR Error compiling .*:2:/);
  assert.equal(client.server.scripts.known.size, 0);
});

it('EVALSHA finds a script whose EVAL is still being compiled', async () => {
  const long = `${'-- '.padEnd(600_000, 'x')}\nreturn 1`;
  const first = sendRequest('EVAL', long, '1', 'a');
  assert.equal(await sendRequest('EVALSHA', sha1Of(Buffer.from(long)), '1', 'b'), 1);
  assert.equal(await first, 1);
});

it('a thread encodes a large reply in both protocols', async () => {
  const script = 'local t = {} for i = 1, 9e4 do t[i] = i end return {t, false}';
  const reply = await client.runWords(['EVAL', script, '0'].map((word) => Buffer.from(word)));
  assert.equal((reply as { kind: string }).kind, 'encoded');
  const expected = [Array.from({ length: 9e4 }, (_, at) => at + 1), null];
  for (const protocol of [2, 3] as const) {
    const bytes = RespWriter.encode(reply, protocol);
    assert.equal(Buffer.compare(bytes, RespWriter.encode(expected, protocol)), 0);
  }
});

it('a script that restarts reads the same clock again', async () => {
  for (const work of ['1', '5e6']) {
    const script = `
      local start = os.clock()
      redis.call('SET', '{a}start', tostring(start))
      redis.call('GET', '{a}undeclared')
      for i = 1, ARGV[1] do end
      local elapsed = os.clock() - start
      return {redis.call('GET', '{a}start') == tostring(start), elapsed >= 0 and elapsed < 60}`;
    assert.deepEqual(await sendRequest('EVAL', script, '0', work), [1, 1]);
  }
});

it('INFO counts the error of a command once, also if the script passes it on', async () => {
  await sendRequest('SET', 'a', 'text');
  await sendRequest('MULTI');
  await sendRequest('EVAL', "redis.call('INCR', 'a')", '1', 'a');
  await sendRequest('EVAL', "return redis.pcall('INCR', 'a')", '1', 'a');
  await sendRequest('EVAL', "return redis.error_reply('OWN error')", '1', 'a');
  await sendRequest('EXEC');
  assert.deepEqual(Object.fromEntries(client.server.counters.errors), { ERR: 2, OWN: 1 });
});

it('a pause of the process does not move a short script to a thread', async (t) => {
  const { server } = client;
  const threadRuns = t.mock.method(server.scripts.slow, 'run');
  let nowMs = 0;
  server.clock = { ...server.clock, monotonicMs: () => nowMs };
  t.mock.method(server.scripts.log, 'warn', () => (nowMs += 1_000));
  const script = "redis.call('INCR', 'a') redis.log(3, 'pause') return redis.call('INCR', 'a')";
  assert.equal(await sendRequest('EVAL', script, '1', 'a'), 2);
  assert.deepEqual([nowMs, threadRuns.mock.callCount()], [1_000, 0]);
});

it('slow scripts get different random numbers in each run', async () => {
  const script = 'for i = 1, 2e6 do end return math.random(1e9)';
  const drawn = [await sendRequest('EVAL', script, '0'), await sendRequest('EVAL', script, '0')];
  assert.notEqual(drawn[0], await sendRequest('EVAL', script, '0'));
  assert.notEqual(drawn[1], await sendRequest('EVAL', script, '0'));
});

it('a script that was slow once returns to the main thread', async (t) => {
  // No time passes, so only the counted work decides, and no time slice ends.
  client.server.clock = { ...client.server.clock, monotonicMs: () => 0 };
  const script = `
    for i = 1, ARGV[1] do end
    for i = 1, 50 do redis.call('INCR', KEYS[1]) end
    return 'done'`;
  assert.equal(await yieldsToOthers(script, '1', 'a', '5000000'), true);
  const threadRuns = t.mock.method(client.server.scripts.slow, 'run');
  const submissions = t.mock.method(client.store.transactions, 'submit');
  assert.equal(await sendRequest('EVAL', script, '1', 'a', '1'), 'done');
  assert.equal(threadRuns.mock.callCount(), 0);
  assert.equal(submissions.mock.callCount(), 1);
});

it('a script on collections that was slow once needs no thread afterwards', async (t) => {
  client.server.clock = { ...client.server.clock, monotonicMs: () => 0 };
  const threadRuns = t.mock.method(client.server.scripts.slow, 'run');
  const script = "for i = 1, ARGV[1] do end return redis.call('RPUSH', 'list', ARGV[1])";
  assert.equal(await sendRequest('EVAL', script, '1', 'list', '5000000'), 1);
  assert.ok(threadRuns.mock.callCount() > 0);
  // As on a node that is not the leader, where no run of the script ever ends.
  Object.assign(client.server.scripts.known.find(sha1Of(Buffer.from(script)))!, { isSlow: true });
  threadRuns.mock.resetCalls();
  assert.equal(await sendRequest('EVAL', script, '1', 'list', '1'), 2);
  assert.equal(threadRuns.mock.callCount(), 0);
});

it('a slow compiler does not move a script of ordinary size to a thread', async (t) => {
  const { server } = client;
  let nowMs = 0;
  server.clock = { ...server.clock, monotonicMs: () => (nowMs += 5) };
  await server.scripts.close();
  Object.assign(server, { scripts: new Scripts(server.clock, silentLog) });
  const threadChecks = t.mock.method(server.scripts.slow, 'check');
  const script = `if false then ${'x = x + 1 '.repeat(4_000)} end`;
  assert.equal(await sendRequest('SCRIPT', 'LOAD', script), sha1Of(Buffer.from(script)));
  assert.equal(threadChecks.mock.callCount(), 0);
});

it('messages are sent when the script commits', async () => {
  const received: unknown[] = [];
  const subscriber = { listening: undefined, push: (message: unknown) => received.push(message) };
  const patterns = { listening: undefined, push: () => undefined };
  client.server.channels.join(subscriber, 'channels', Buffer.from('news'));
  client.server.channels.join(patterns, 'patterns', Buffer.from('n*'));
  const refused =
    "redis.call('PUBLISH', 'news', 'no') redis.call('GET', 'a') redis.call('GET', 'b')";
  await sendRequest('EVAL', refused, '0');
  assert.equal(await sendRequest('EVAL', "return redis.call('PUBLISH', 'news', 'yes')", '0'), 2);
  assert.deepEqual(received, [['message', Buffer.from('news'), Buffer.from('yes')]]);
});

it('a user needs permission for each command and key in a script', async () => {
  await sendRequest('ACL', 'SETUSER', 'ann', 'on', '>secret', '~mine*', '+eval', '+get', '+auth');
  await sendRequest('AUTH', 'ann', 'secret');
  assert.equal(await sendRequest('EVAL', "return redis.call('GET', 'mine')", '0'), null);
  const cases = [
    ["return redis.call('SET', 'mine', 1)", /can't run this command/],
    ["return redis.call('GET', 'yours')", /can't access at least one of the keys/],
  ] as const;
  for (const [script, why] of cases)
    assert.match(String(await sendRequest('EVAL', script, '0')), why);
  assert.match(String(await sendRequest('EVAL', 'return 1', '1', 'yours')), /^-NOPERM/);
});

const OVERSIZED: Readonly<Record<string, readonly [body: string, error: RegExp]>> = {
  'a table that contains itself': ['local t = {} t[1] = t return t', /reached lua stack limit/],
  'a map that contains itself': ['local t = {} t.map = {a = t} return t', /lua stack limit/],
  'too many messages': ["for i = 0, 1e4 do redis.call('PUBLISH', 'c', i) end", /10000 messages/],
};

for (const [what, [body, expected]] of Object.entries(OVERSIZED)) {
  it(`a script that yields ${what} is rejected and writes nothing`, async () => {
    const reply = String(await sendRequest('EVAL', `redis.call('SET', 'a', 1) ${body}`, '1', 'a'));
    assert.match(reply, expected);
    assert.match(reply, /nothing was done \[VALUE_TOO_LARGE\]$/);
    assert.equal(await sendRequest('EVAL', "return redis.call('EXISTS', 'a')", '1', 'a'), 0);
  });
}

it('a reply may nest 1,000 tables', async () => {
  const reply = await sendRequest(
    'EVAL',
    'local t = 7 for i = 1, 1000 do t = {t} end return t',
    '0',
  );
  assert.equal(JSON.stringify(reply), `${'['.repeat(1_000)}7${']'.repeat(1_000)}`);
});
