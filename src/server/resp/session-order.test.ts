// Tests commands that change the meaning of other commands on the same connection while those are
// still in flight.

import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import type { Clock } from '../../base/host/host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { splitInlineWords } from '../../base/inline-words.ts';
import type {
  GetOutcome,
  GetRequest,
  WriteOutcome,
  WriteRequest,
} from '../../dynamo/protocol/request.ts';
import type { Reply } from '../../redis/commands/replies/reply.ts';
import type { RespServer, RespServerOptions } from './resp-server.ts';

/** A store whose requests take several event-loop ticks. */
class SlowStore extends NodeStore {
  override async get(request: GetRequest): Promise<GetOutcome> {
    await new Promise((resolve) => setTimeout(resolve, 1));
    return await super.get(request);
  }

  override async write(request: WriteRequest): Promise<WriteOutcome> {
    await new Promise((resolve) => setTimeout(resolve, 5));
    return await super.write(request);
  }
}

/**
 * Sends all lines in one write and returns the replies, joined by spaces. The client leaves with
 * QUIT. If it closed its side, and a fake clock advanced before the server had read that end, the
 * client would seem to have timed out, and its writes would be dropped.
 */
async function talk(lines: string, options: Partial<RespServerOptions> = {}): Promise<string> {
  const server = await startTestServer({ store: new SlowStore(), ...options });
  const socket = connect(server.info.port, '127.0.0.1');
  socket.write(`${lines.replaceAll('; ', '\r\n')}\r\nQUIT\r\n`);
  const replies = (await text(socket)).trim().split('\r\n');
  await server.close();
  assert.equal(replies.pop(), '+OK');
  return replies.join(' ');
}

const SET = `EVAL "return redis.call('SET', KEYS[1], ARGV[1])" 1`;
const ROWS: readonly (readonly [title: string, lines: string, expected: string])[] = [
  [
    'a script uses the keyspace that was selected when it was sent',
    `${SET} k v; SELECT 1; GET k; SELECT 0; GET k`,
    '+OK +OK $-1 +OK $1 v',
  ],
  [
    'a write delayed by CLIENT PAUSE keeps its keyspace',
    'CLIENT PAUSE 30 WRITE; SET k v; SELECT 1; GET k; SELECT 0; GET k',
    '+OK +OK +OK $-1 +OK $1 v',
  ],
  [
    'a paused write does not become part of a later transaction',
    'CLIENT PAUSE 30 WRITE; SET k v; MULTI; GET k; EXEC',
    '+OK +OK +OK +QUEUED *1 $1 v',
  ],
  [
    'CLIENT PAUSE WRITE keeps the order within a transaction',
    'CLIENT PAUSE 30 WRITE; MULTI; SET k v; ECHO x; GET k; EXEC',
    '+OK +OK +QUEUED +QUEUED +QUEUED *3 +OK $1 x $1 v',
  ],
  [
    'a long skipped reply does not delay the next reply',
    `SET k v; CLIENT REPLY SKIP; MGET${' k'.repeat(8)}; PING`,
    '+OK +PONG',
  ],
  [
    'the commands behind a transaction use the keyspace that it has selected',
    'MULTI; SELECT 1; SET k v; EXEC; GET k; SELECT 0; GET k',
    '+OK +QUEUED +QUEUED *2 +OK +OK $1 v +OK $-1',
  ],
  ['RESET ends MULTI', 'MULTI; RESET; SET k v; GET k', '+OK +RESET +OK $1 v'],
  [
    'UNWATCH cancels a WATCH that is still reading its key',
    'WATCH k; UNWATCH; SET k 1; MULTI; SET k 2; EXEC',
    '+OK +OK +OK +OK +QUEUED *1 +OK',
  ],
];

for (const [title, lines, expected] of ROWS) {
  test(title, async () => assert.equal(await talk(lines), expected));
}

test('the last of several writes to a key wins, even if the first is slowest', async () => {
  class EverFasterStore extends NodeStore {
    #ms = 40;

    override async write(request: WriteRequest): Promise<WriteOutcome> {
      this.#ms /= 2;
      await new Promise((resolve) => setTimeout(resolve, this.#ms));
      return await super.write(request);
    }
  }
  const lines = 'SET k 1; SET k 2; SET k 3; GET k';
  assert.equal(await talk(lines, { store: new EverFasterStore() }), '+OK +OK +OK $1 3');
});

test('commands that wait for the node to start keep their order', async () => {
  let isReady = false;
  setTimeout(() => {
    isReady = true;
  }, 50);
  const lines = 'SET k v; SELECT 1; GET k; SELECT 0; MULTI; GET k; ECHO x; EXEC';
  const replies = await talk(lines, { isReady: () => isReady });
  assert.equal(replies, '+OK +OK $-1 +OK +OK +QUEUED +QUEUED *2 $1 v $1 x');
});

test('commands behind a long pause are executed after it', async () => {
  const real = nodeClock();
  let laterMs = 0;
  const clock: Clock = {
    ...real,
    monotonicMs: () => real.monotonicMs() + laterMs,
    after(ms, callback) {
      const isPause = ms === 10_000;
      const over = () => {
        if (isPause) laterMs += ms;
        callback();
      };
      return real.after(isPause ? 1 : ms, over);
    },
  };
  const limits = { loginMs: 20_000 };
  const replies = await talk('CLIENT PAUSE 10000 WRITE; SET k v; GET k', { clock, limits });
  assert.equal(replies, '+OK +OK $1 v');
});

/**
 * Returns options under which each write takes three seconds on a fake clock, and a write to the
 * key `lost` is not confirmed. No other time passes, so no time slice ends, and the whole pipeline
 * is read before a write finishes.
 */
function sluggish(): Partial<RespServerOptions> {
  let nowMs = 1;
  class SluggishStore extends SlowStore {
    override async write(request: WriteRequest): Promise<WriteOutcome> {
      const outcome = await super.write(request);
      nowMs += 3_000;
      return String(request.key) === 'lost' ? UNCONFIRMED : outcome;
    }
  }
  const clock = { ...nodeClock(), monotonicMs: () => nowMs };
  return { store: new SluggishStore(), clock };
}

const UNCONFIRMED = { kind: 'indeterminate', needed: 2, got: 1 } as WriteOutcome;
const SLUGGISH_ROWS: typeof ROWS = [
  [
    'a slow pipeline is executed completely',
    'SET k 1; SET k 2; SET k 3; SET k 4; GET k',
    '+OK +OK +OK +OK $1 4',
  ],
  [
    'a slow pipeline continues after a client error',
    'SET k a; SET k b; INCR k; GET k',
    '+OK +OK -ERR value is not an integer or out of range $1 b',
  ],
  [
    'only commands that waited long for an unavailable key are rejected',
    'SET lost 1; SET lost 2; SET lost 3; GET lost; SET k 1; SET k 2; SET k 3; GET k',
    'INDETERMINATE INDETERMINATE OVERLOADED OVERLOADED +OK +OK +OK $1 3',
  ],
  [
    'SELECT is not rejected after a long wait',
    'SET lost 1; SET lost 2; GET lost; SELECT 1',
    'INDETERMINATE INDETERMINATE OVERLOADED +OK',
  ],
  [
    'a transaction that waited too long is rejected as a whole and ends',
    'SET lost 1; SET lost 2; MULTI; SET k 1; EXEC; ECHO x',
    'INDETERMINATE INDETERMINATE +OK OVERLOADED ' +
      '-EXECABORT Transaction discarded because of previous errors. $1 x',
  ],
];

for (const [title, lines, expected] of SLUGGISH_ROWS) {
  test(title, async () => {
    const replies = await talk(lines, sluggish());
    assert.equal(replies.replaceAll(/-(?:ERR ind|TRYAGAIN).*?\[(\w+)\]/g, '$1'), expected);
  });
}

test('messages arrive neither before the reply to SUBSCRIBE nor inside a reply', async () => {
  const server = await startTestServer({ store: new SlowStore() });
  const listener = connect(server.info.port, '127.0.0.1');
  listener.write('HELLO 3\r\nSET k v\r\nSUBSCRIBE news\r\nPUBLISH news hello\r\nECHO end\r\n');
  let output = '';
  while (!output.endsWith('end\r\n')) output += (await once(listener, 'data'))[0];
  const [, afterSet] = output.replaceAll('\r\n', ' ').split('+OK ');
  assert.match(
    afterSet ?? '',
    /^>3 \$9 subscribe \$4 news :1 :1 >3 \$7 message .* hello \$3 end $/,
  );
  listener.destroy();

  const other = client(server);
  const socket = connect(server.info.port, '127.0.0.1');
  socket.write('MONITOR\r\n');
  await once(socket, 'data');
  socket.end(`MGET${' k'.repeat(8)}\r\n`);
  const received = text(socket);
  while (server.info.connectionCount() > 0) await other.sendRequest('GET k');
  assert.ok((await received).includes(`*8\r\n${'$1\r\nv\r\n'.repeat(8)}`));
  await server.close();
});

/** Opens a separate client session. */
function client(server: RespServer) {
  const httpSession = server.openHttpSession({
    account: server.info.access.initialAccount,
    ...{ remoteAddress: '127.0.0.1:1', localAddress: '127.0.0.1:2', onMessage: () => undefined },
  });
  const sendRequest = async (line: string): Promise<Reply | undefined> => {
    return (await httpSession.run([splitInlineWords(Buffer.from(line)) ?? []]))[0];
  };
  return { sendRequest, leave: () => httpSession.end() };
}

test('CLIENT PAUSE WRITE delays scripts and drops commands of departed clients', async () => {
  const server = await startTestServer();
  const [operator, writer, leaver] = [client(server), client(server), client(server)];
  await operator.sendRequest('CLIENT PAUSE 60000 WRITE');
  const written = writer.sendRequest(`${SET} k v`);
  void leaver.sendRequest('SET gone v');
  assert.equal(await operator.sendRequest('GET k'), null);
  leaver.leave();
  await operator.sendRequest('CLIENT UNPAUSE');
  await written;
  assert.deepEqual(await operator.sendRequest('GET k'), Buffer.from('v'));
  assert.equal(await operator.sendRequest('GET gone'), null);
  await operator.sendRequest('CLIENT PAUSE 60000');
  const listener = client(server);
  void listener.sendRequest('SUBSCRIBE news');
  listener.leave();
  await operator.sendRequest('CLIENT UNPAUSE');
  assert.deepEqual(await operator.sendRequest('PUBSUB NUMSUB news'), [Buffer.from('news'), 0]);
  await server.close();
});

test('a subscriber has the type pubsub in CLIENT LIST and CLIENT KILL', async () => {
  const lines = 'HELLO 3; SUBSCRIBE news; CLIENT LIST TYPE pubsub; CLIENT LIST TYPE normal';
  const replies = await talk(`${lines}; CLIENT KILL TYPE normal SKIPME no; PING`);
  assert.match(replies, /news :1 =\d+ txt:id=\d+ .* flags=P .* sub=1 [^\n]*\n =4 txt: :0 \+PONG$/s);
});
