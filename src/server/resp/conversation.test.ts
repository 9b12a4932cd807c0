// Pipelines in which one command is rejected or changes the meaning of later commands, sent both to
// the real server with all its commands and to redis-server.

import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { TestRedisServer } from '../../../test/differential/test-redis-server.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { isAvailable } from '../../../test/support/tools.ts';
import type { RespServer } from './resp-server.ts';

const END = 'CLIENT REPLY ON\r\nECHO the-end\r\n';
const END_REPLIES = '+OK\r\n$7\r\nthe-end\r\n';

let redis: TestRedisServer | undefined;
let kvorum: RespServer;

before(async () => {
  if (isAvailable('redis7')) redis = await TestRedisServer.start();
  kvorum = await startTestServer();
});

after(async () => {
  await kvorum.close();
  await redis?.stop();
});

/** Sends all lines in one write and returns the lines of the replies. */
async function replies(port: number, lines: readonly string[]): Promise<string[]> {
  const socket = connect(port, '127.0.0.1');
  socket.write(lines.map((line) => `${line}\r\n`).join('') + END, 'latin1');
  let received = '';
  socket.on('data', (chunk) => {
    received += chunk.toString('latin1');
    if (received.endsWith(END_REPLIES)) socket.destroy();
  });
  await once(socket, 'close');
  return received.slice(0, -END_REPLIES.length).split('\r\n').slice(0, -1);
}

describe('CLIENT REPLY, as in redis-server', () => {
  const conversations: readonly (readonly [lines: string, expected: string])[] = [
    ['CLIENT REPLY SKIP; CLIENT REPLY ON; PING', '+OK +PONG'],
    ['CLIENT REPLY SKIP; RESET; PING', '+PONG'],
    ['CLIENT REPLY OFF; RESET; PING', '+RESET +PONG'],
    ['CLIENT REPLY SKIP; CLIENT REPLY SKIP; PING; PING a', '$1 a'],
    ['CLIENT REPLY SKIP; CLIENT REPLY OFF; PING; CLIENT REPLY ON', '+OK'],
    ['CLIENT REPLY OFF; CLIENT REPLY SKIP; PING; PING; CLIENT REPLY ON', '+OK'],
    ['CLIENT REPLY SKIP; CLIENT REPLY maybe; PING', '+PONG'],
    ['CLIENT REPLY SKIP; nosuch; PING', '+PONG'],
    ['CLIENT REPLY SKIP; SET k v; CLIENT REPLY SKIP; GET k; GET k', '$1 v'],
    ['CLIENT REPLY SKIP; SUBSCRIBE a; RESET', '*3 $9 subscribe $1 a :1 +RESET'],
    [
      'CLIENT REPLY OFF; PSUBSCRIBE a*; PUNSUBSCRIBE; PING',
      '*3 $10 psubscribe $2 a* :1 *3 $12 punsubscribe $2 a* :0',
    ],
  ];
  for (const [lines, expected] of conversations) {
    it(lines, async () => {
      const commands = lines.split('; ');
      assert.equal((await replies(kvorum.info.port, commands)).join(' '), expected);
      if (redis === undefined) return;
      assert.equal((await replies(redis.port, commands)).join(' '), expected);
    });
  }
});

describe('a rejected SELECT', () => {
  const refused =
    /^-ERR .* was not executed because the earlier SELECT \S+ failed.* \[NO_SUCH_KEYSPACE\]$/;

  async function talk(...lines: string[]): Promise<string[]> {
    return await replies(kvorum.info.port, ['SELECT 0', 'SET k default', ...lines]).then((all) =>
      all.slice(2),
    );
  }

  for (const select of ['SELECT 99', 'SELECT -1', 'SELECT nosuch', 'SELECT 99999999999999999999']) {
    it(`${select}: blocks data access until the next SELECT`, async () => {
      const harmful = ['DEL k', 'FLUSHDB', 'FLUSHALL', 'GET k', 'DBSIZE', 'KV.GET k', 'INFO'];
      const [first, ...others] = await talk(select, ...harmful, 'SELECT 0', 'GET k');
      assert.match(first as string, /^-ERR /);
      for (const reply of others.slice(0, -3)) assert.match(reply, refused);
      assert.deepEqual(others.slice(-3), ['+OK', '$7', 'default']);
    });
  }

  it('does not block connection commands, and RESET clears it', async () => {
    const [, ...others] = await talk('SELECT 99', 'PING', 'CLIENT SETNAME me', 'AUTH default x');
    assert.deepEqual(others, ['+PONG', '+OK', '+OK']);
    const [, ...reset] = await talk('SELECT 99', 'RESET', 'GET k');
    assert.deepEqual(reset, ['+RESET', '$7', 'default']);
  });

  it('is not cleared by a SELECT inside a transaction', async () => {
    const all = await talk('SELECT 99', 'MULTI', 'SELECT 0', 'DEL k', 'EXEC', 'DEL k', 'SELECT 0');
    assert.match(all.at(-2) as string, refused);
    assert.deepEqual(await talk('GET k'), ['$7', 'default']);
  });

  it('shows a long or malformed name as one short line', async () => {
    const [, reply] = await talk(`SELECT "a\\r\\n+OK${'x'.repeat(1000)}"`, 'GET k');
    assert.match(
      reply as string,
      /^-ERR GET was not executed because the earlier SELECT a\\x0d\\x0a\+OKx{10,60} failed/,
    );
  });
});

it('INFO counts calls, rejected calls, and errors by their first word', async () => {
  const lines = ['CONFIG GET', 'SET a', 'GET a b', 'SWAPDB 0 x', 'MULTI', 'EXEC', 'INFO all'];
  const text = (await replies(kvorum.info.port, lines)).join('\n');
  assert.match(text, /cmdstat_set:calls=\d+,.*rejected_calls=[1-9]/);
  assert.match(text, /cmdstat_swapdb:calls=1,.*rejected_calls=0,failed_calls=1/);
  assert.match(text, /cmdstat_exec:calls=\d+,.*failed_calls=[1-9]/);
  assert.match(text, /errorstat_EXECABORT:count=[1-9]/);
  assert.match(text, /errorstat_ERR:count=[1-9]/);
});

describe('a transaction', () => {
  it('with a rejected command executes nothing, whatever follows', async () => {
    const all = await replies(kvorum.info.port, [
      'SET a 100',
      ...['MULTI', 'SET a 70', 'SELECT 1', 'MULTI', 'nosuch', 'AUTH x', 'KV.GET a', 'EXEC'],
      ...['GET a', 'CLIENT INFO'],
    ]);
    const [set, multi, ...inside] = all;
    assert.deepEqual([set, multi], ['+OK', '+OK']);
    const notInside = (name: string) =>
      `-ERR ${name} is not allowed between MULTI and EXEC: send it before MULTI`;
    const nested = '-ERR MULTI calls can not be nested';
    assert.deepEqual(inside.slice(0, 3), ['+QUEUED', '+QUEUED', nested]);
    assert.match(inside[3] as string, /^-ERR unknown command 'nosuch'/);
    assert.deepEqual(inside.slice(4, 6), ['AUTH', 'KV.GET'].map(notInside));
    const aborted = '-EXECABORT Transaction discarded because of previous errors.';
    assert.equal(inside[6], `${aborted} ${notInside('AUTH').slice(1)}`);
    assert.deepEqual(inside.slice(7, 9), ['$3', '100']);
    assert.match(inside[10] as string, / db=0 /);
  });

  it('names the unsupported command in the reply to EXEC too', async () => {
    const lines = ['MULTI', 'SELECT 1', 'VADD a b c', 'ARSET a b', 'EXEC', 'MULTI', 'EXEC'];
    const all = await replies(kvorum.info.port, lines);
    assert.match(all[4] as string, /^-EXECABORT .* 'VADD', .* \(Kvorum has no vector sets: they/);
    assert.equal(all[6], '*0');
  });

  it('with keys of several slots is executed', async () => {
    const lines = ['SET a 1', 'MULTI', 'SET a 2', 'SET b 2', 'EXEC', 'GET a'];
    const ours = await replies(kvorum.info.port, lines);
    assert.deepEqual(ours.slice(4), ['*2', '+OK', '+OK', '$1', '2']);
  });

  it('keeps the order of its commands, and RESET ends it, as in redis-server', async () => {
    const conversations = [
      ['SET a 1', 'MULTI', 'DEL a', 'DISCARD', 'MULTI', 'SET a 5', 'RESET', 'GET a'],
      ['SET a 1', 'GET a', 'MULTI', 'APPEND a 2', 'APPEND {a}b 3', 'MGET a {a}b', 'EXEC', 'GET a'],
      ['WATCH a', 'MULTI', 'SET a 3', 'EXEC', 'WATCH a', 'SET a 4', 'MULTI', 'EXEC', 'GET a'],
      ['HELLO 3', 'WATCH a', 'SET a 4', 'MULTI', 'PING', 'EXEC', 'MULTI', 'GET none', 'EXEC'],
      ['MULTI', 'CLIENT REPLY SKIP', 'SET a 4', 'EXEC', 'GET a'],
    ];
    for (const lines of conversations) {
      const ours = await replies(kvorum.info.port, ['DEL {a}b', ...lines]);
      if (redis === undefined) continue;
      const theirs = await replies(redis.port, ['DEL {a}b', ...lines]);
      assert.deepEqual(withoutHello(ours), withoutHello(theirs), lines.join('; '));
    }
  });

  it('that was not started cannot be ended, as in redis-server', async () => {
    const lines = ['EXEC', 'DISCARD', 'UNWATCH', 'MULTI x', 'EXEC'];
    const ours = await replies(kvorum.info.port, lines);
    assert.deepEqual(ours, [
      '-ERR EXEC without MULTI',
      '-ERR DISCARD without MULTI',
      '+OK',
      "-ERR wrong number of arguments for 'multi' command",
      '-ERR EXEC without MULTI',
    ]);
    if (redis !== undefined) assert.deepEqual(await replies(redis.port, lines), ours);
  });
});

/** Removes the reply to HELLO, because it contains the server's version and mode. */
function withoutHello(replies: readonly string[]): readonly string[] {
  const start = replies.findIndex((line) => line.startsWith('%'));
  const modulesAt = replies.indexOf('modules');
  // The description of each module ends with its empty list of arguments.
  const end = Math.max(modulesAt, replies.lastIndexOf('args'));
  return start < 0 ? replies : [...replies.slice(0, start), ...replies.slice(end + 2)];
}
