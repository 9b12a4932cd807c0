import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { testAccess } from '../../../../test/support/server/test-access.ts';
import { shown } from '../../../../test/support/server/test-connection.ts';
import { startTestServer } from '../../../../test/support/server/test-resp-server.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { splitInlineWords } from '../../../base/inline-words.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import type { RespServer } from '../resp-server.ts';
import type { HttpSessionOptions } from './http-session.ts';

const BYTES_MAX = 10_000;
const REPLIES_BYTES_MAX = 1_000_000;
const access = testAccess({ clock: nodeClock() });
const ADDRESSES = { remoteAddress: '127.0.0.1:50001', localAddress: '127.0.0.1:8001' };
let server: RespServer;

before(async () => {
  const limits = { outputBytesMax: BYTES_MAX, repliesBytesMax: REPLIES_BYTES_MAX };
  server = await startTestServer({ access, limits, redirect: 'moved' });
});
after(() => server.close());

function openSession(options: Partial<HttpSessionOptions> = {}) {
  return server.openHttpSession({ ...ADDRESSES, account: access.initialAccount, ...options });
}

function words(line: string): readonly Buffer[] {
  return splitInlineWords(Buffer.from(line)) ?? [];
}

async function run(lines: readonly string[]): Promise<unknown> {
  const session = openSession();
  const replies = await session.run(lines.map(words));
  session.end();
  return replies.map(shown);
}

test('replies come in command order, by the same rules as on a connection', async () => {
  const counts = Array.from({ length: 500 }, () => 'INCR count');
  deepEqual(
    await run(counts),
    counts.map((_, index) => index + 1),
  );
  deepEqual(await run(['SET a 1', 'GET a', 'GET', 'INCRBY a x', 'MGET a none']), [
    ...['+OK', '1', "-ERR wrong number of arguments for 'get' command"],
    ...['-ERR value is not an integer or out of range', ['1', null]],
  ]);
  deepEqual(await run(['MULTI', 'INCR a', 'GET a', 'EXEC']), [
    ...['+OK', '+QUEUED', '+QUEUED', [2, '2']],
  ]);
});

test('an unauthenticated session cannot run commands', async () => {
  const anonymous = openSession({ account: access.anonymous });
  deepEqual((await anonymous.run([[Buffer.from('DBSIZE')]])).map(shown), [
    '-NOAUTH Authentication required.',
  ]);
});

test('commands that need a connection are rejected', async () => {
  const lines = ['SUBSCRIBE news', 'MONITOR', 'CLIENT REPLY OFF', 'PSUBSCRIBE *', 'PING'];
  const replies = (await run(lines)) as string[];
  equal(replies.pop(), '+PONG');
  for (const reply of replies) match(reply, /^-ERR .* requires a Redis protocol connection$/);
});

test('replies may be of any size', async () => {
  const value = 'x'.repeat(BYTES_MAX - 100);
  const replies = await run([`SET long ${value}`, `MGET ${'long '.repeat(50)}`, 'GET long']);
  deepEqual(replies, ['+OK', Array(50).fill(value), value]);
});

test('commands are started only as fast as their replies are consumed', async () => {
  const session = openSession();
  let [started, replied] = [0, 0];
  function* commands() {
    for (; started < 5_000; started++) yield words(started % 2 === 0 ? 'PING' : 'GET none');
  }
  for await (const parts of session.stream(commands())) {
    ok(started - replied <= 2 * server.info.limits.inFlightMax, `${started} and ${replied}`);
    replied += parts.length;
  }
  session.end();
  equal(replied, 5_000);
});

test('while unsent replies exhaust their budget, only large reads are rejected', async () => {
  const value = 'x'.repeat(REPLIES_BYTES_MAX);
  await run([`SET large ${value}`]);
  const stalled = openSession();
  await stalled.stream([words('GET large')]).next();
  const [read, small, written] = (await run(['GET large', 'PING', 'GETEX large'])) as string[];
  match(read as string, /\[OVERLOADED\]$/);
  deepEqual([small, written], ['+PONG', value]);
  stalled.end();
  deepEqual(await run(['GET large']), [value]);
});

test('a subscriber receives messages until its session ends', async () => {
  const messages: string[] = [];
  const listener = openSession({
    onMessage: (message: readonly Reply[]) => messages.push(`${message}`),
  });
  await listener.run([[Buffer.from('SUBSCRIBE'), Buffer.from('news')]]);
  deepEqual(await run(['PUBLISH news one']), [1]);
  listener.end();
  deepEqual(await run(['PUBLISH news two']), [0]);
  deepEqual(messages, ['message,news,one']);
});

test('commands that have not started when the client leaves never run', async () => {
  const leaving = openSession();
  const lines = Array.from({ length: 1_000 }, () =>
    ['INCR', 'late'].map((word) => Buffer.from(word)),
  );
  const running = leaving.run(lines);
  leaving.end();
  await running;
  const [count] = (await run(['GET late'])) as [string | null];
  equal(Number(count) < lines.length, true, String(count));
});

test('a client that leaves while SUBSCRIBE is waiting is not subscribed afterwards', async () => {
  await run(['CLIENT PAUSE 300']);
  const listener = openSession({ onMessage: () => undefined });
  const joining = listener.run([[Buffer.from('SUBSCRIBE'), Buffer.from('paused')]]);
  listener.end();
  await joining;
  deepEqual(await run(['PUBSUB NUMSUB paused']), [['paused', 0]]);
});
