import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterEach, describe, test } from 'node:test';
import * as fc from 'fast-check';
import { expectInternalError } from '../../../test/support/internal-errors/internal-errors.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { TestGate } from '../../../test/support/server/test-store.ts';
import { KvorumError } from '../../base/errors.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import type { Address } from '../../base/ids.ts';
import { ServerLink } from '../../cluster/node/server-link.ts';
import type { Store } from '../../cluster/node/store.ts';
import type { Handler } from '../../redis/commands/command.ts';
import type { Found } from '../../redis/commands/command-index.ts';
import { OK, type Reply, simple } from '../../redis/commands/replies/reply.ts';
import { KEYLESS } from '../../redis/commands/trait-families.ts';
import { completeTraits, type RowTraits } from '../../redis/commands/traits.ts';
import { clientCall } from '../../redis/routing/client-keys.ts';
import { routeCommand } from '../../redis/routing/route-command.ts';
import type { ClientCall, ServerCommand } from '../../redis/server-state/client-call.ts';
import { COMMAND_INDEX } from './command-table.ts';
import type { RespServer, RespServerOptions } from './resp-server.ts';

const NO_STORE = {
  cluster: {
    ownersTag: () => '',
    ownersWithoutSelf: () => [],
    status: () => ({ members: [], owners: [], self: '' }),
  },
  wallMs: () => 0,
  transactions: { setRunner: () => undefined },
  gate: new TestGate(),
  plain: {},
  keyspaces: [],
} as unknown as Store;

/** Handlers of HOLD wait here until the test releases them, in any order. */
const held = new Map<string, (reply: Reply) => void>();
const data = new Map<string, Buffer>();

const word = (call: ClientCall, at: number) => (call.args[at] as Buffer).toString('latin1');

const ROWS: readonly (readonly [string, number, string, Handler<ClientCall>])[] = [
  ['ping', -1, 'loading', () => simple('PONG')],
  ['get', 2, 'readonly', (call) => data.get(word(call, 1)) ?? null],
  ['set', -3, 'write', setLater],
  ['hold', 2, 'write', (call) => new Promise((resolve) => held.set(word(call, 1), resolve))],
  ['dbsize', 1, '', async () => data.size],
  ['big', 2, 'readonly', () => Buffer.alloc(1024 * 1024, 'b')],
  ['popbig', 2, 'write', async () => PIECE],
  ['pieces', 2, 'readonly', pieces],
  ['quit', -1, '', quit],
  ['hello', 2, '', hello],
  ['reply', 2, '', replyMode],
  ['bug', 1, '', () => assert.fail('a bug in a handler')],
  [
    'full',
    2,
    'write',
    () => Promise.reject(new KvorumError('DISK_FULL', 'no space', 'Free some.')),
  ],
];

const PIECE = Buffer.alloc(1024 * 1024, 'p');
let piecesMade = 0;

async function pieces(call: ClientCall): Promise<Reply> {
  const count = Number(word(call, 1));
  let left = count;
  const next = async () => {
    piecesMade += 1;
    return left-- > 0 ? [PIECE] : undefined;
  };
  return { kind: 'streamed-array', count, next };
}

async function setLater(call: ClientCall): Promise<Reply> {
  await new Promise((resolve) => setImmediate(resolve));
  data.set(word(call, 1), Buffer.from(call.args[2] as Buffer));
  return OK;
}

function quit({ session }: ClientCall): Reply {
  session.isQuitting = true;
  return OK;
}

function hello(call: ClientCall): Reply {
  call.session.protocol = word(call, 1) === '3' ? 3 : 2;
  return { kind: 'map', entries: [['proto', call.session.protocol]] };
}

function replyMode(call: ClientCall): Reply {
  const mode = word(call, 1) as 'on' | 'off' | 'skip-next';
  call.session.replyMode = mode;
  return mode === 'on' ? OK : { kind: 'silence' };
}

const ON_KEY: RowTraits = { ...KEYLESS, order: 'unsequenced' };
const COMMANDS = new Map(
  ROWS.map(([name, arity, flags, run]): [string, ServerCommand] => {
    const first = flags === 'write' || flags === 'readonly' ? 1 : 0;
    const docs = { summary: '', since: '', group: '', complexity: '' };
    const keys = { first, last: first, step: first, access: [] };
    const family = first === 0 ? KEYLESS : ON_KEY;
    const traits = COMMAND_INDEX.named(name)?.traits ?? completeTraits(family);
    const info = { flags: [flags], categories: [], tips: [], syntax: '' };
    return [name, { name, arity, ...info, keys, traits, docs, run }];
  }),
);

const client = { ...(COMMANDS.get('ping') as ServerCommand), name: 'client' };

function find(args: readonly Buffer[]): Found<ServerCommand> {
  const name = (args[0] as Buffer).toString('latin1').toLowerCase();
  if (name === 'client') return { kind: 'unknown-subcommand', parent: client };
  const command = COMMANDS.get(name);
  return command === undefined ? { kind: 'unknown-command' } : { kind: 'command', command };
}

const open: { close(): unknown }[] = [];

afterEach(async () => {
  for (const each of open.splice(0).reverse()) await each.close();
  held.clear();
  data.clear();
});

async function start(options: Partial<RespServerOptions> = {}): Promise<RespServer> {
  const server = await startTestServer({
    commands: { find, run: (received) => routeCommand(clientCall(received)) },
    ...options,
    store: { ...(options.store ?? NO_STORE), servers: new ServerLink() },
  });
  open.push(server);
  return server;
}

class RawClient {
  readonly socket: Socket;
  #received = '';
  #isClosed = false;
  #wake = () => {};

  constructor(server: RespServer, port = server.info.port) {
    this.socket = connect({ port, host: '127.0.0.1', noDelay: true });
    this.socket.on('data', (chunk) => {
      this.#received += chunk.toString('latin1');
      this.#wake();
    });
    this.socket.on('error', () => {});
    this.socket.on('close', () => {
      this.#isClosed = true;
      this.#wake();
    });
    open.push({ close: () => this.socket.destroy() });
  }

  send(text: string): this {
    this.socket.write(text, 'latin1');
    return this;
  }

  async expect(text: string): Promise<void> {
    await this.#until(() => this.#received.length >= text.length);
    assert.equal(this.#received.slice(0, text.length), text);
    this.#received = this.#received.slice(text.length);
  }

  /** Waits until the received text matches `pattern`. */
  async expectMatch(pattern: RegExp): Promise<void> {
    await this.#until(() => pattern.test(this.#received));
    assert.match(this.#received, pattern);
    this.#received = '';
  }

  /** Waits until the server closes the connection, and checks everything that was received. */
  async expectClose(text: string): Promise<void> {
    await this.#until(() => false);
    assert.equal(this.#received, text);
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone() && !this.#isClosed) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

async function until(isTrue: () => boolean): Promise<void> {
  while (!isTrue()) await new Promise((resolve) => setImmediate(resolve));
}

function array(...words: string[]): string {
  return `*${words.length}\r\n${words.map((each) => `$${each.length}\r\n${each}\r\n`).join('')}`;
}

describe('RespServer replies', () => {
  /**
   * Each row is sent in one write and compared with everything received until the connection ends.
   */
  const rows: readonly (readonly [string, string, string])[] = [
    ['inline', 'PING\r\n\r\nping\n', '+PONG\r\n+PONG\r\n'],
    [
      'a pipeline reads its own write',
      'SET a 1\r\nGET a\r\nDBSIZE\r\n',
      '+OK\r\n$1\r\n1\r\n:1\r\n',
    ],
    ['replies come in order of arrival', 'SET a 1\r\nPING\r\nGET b\r\n', '+OK\r\n+PONG\r\n$-1\r\n'],
    [
      'replies use the current protocol',
      'GET x\r\nHELLO 3\r\nGET x\r\n',
      '$-1\r\n%1\r\n$5\r\nproto\r\n:3\r\n_\r\n',
    ],
    [
      'late replies use the protocol that was active for their command',
      'SET a 1\r\nGET a\r\nGET x\r\nHELLO 3\r\n',
      '+OK\r\n$1\r\n1\r\n$-1\r\n%1\r\n$5\r\nproto\r\n:3\r\n',
    ],
    [
      'nothing is sent while replies are off',
      'REPLY off\r\nSET a 1\r\nPING\r\nREPLY on\r\nPING\r\n',
      '+OK\r\n+PONG\r\n',
    ],
    ['a skipped reply is not sent', 'REPLY skip-next\r\nPING\r\nGET x\r\n', '$-1\r\n'],
    ['QUIT, and nothing after it', 'SET a 1\r\nQUIT\r\n', '+OK\r\n+OK\r\n'],
    [
      'an operating failure',
      'FULL a\r\n',
      '-MISCONF Errors writing to the disk. no space (Free some.) [DISK_FULL]\r\n',
    ],
    [
      'an unknown command',
      "foo a 'b c'\r\n",
      "-ERR unknown command 'foo', with args beginning with: 'a' 'b c' \r\n",
    ],
    [
      'a command of Redis that is missing',
      'ARSET a b\r\n',
      "-ERR unknown command 'ARSET', with args beginning with: 'a' 'b' " +
        '(Kvorum has no arrays: they are out of scope; see docs/reference/redis-exceptions.md)\r\n',
    ],
    [
      'a command of a module',
      'TS.GET a\r\n',
      "-ERR unknown command 'TS.GET', with args beginning with: 'a' " +
        '(Kvorum has no modules: they are out of scope; ' +
        'see docs/reference/redis-exceptions.md)\r\n',
    ],
    [
      'a command that has an alternative in Kvorum',
      'SHUTDOWN\r\n',
      "-ERR unknown command 'SHUTDOWN', with args beginning with: " +
        '(stop a node with SIGTERM; see docs/operating/install.md)\r\n',
    ],
    [
      'an unknown subcommand',
      'client foo\r\n',
      "-ERR unknown subcommand 'foo'. Try CLIENT HELP.\r\n",
    ],
    [
      'a wrong number of arguments',
      'GET\r\n',
      "-ERR wrong number of arguments for 'get' command\r\n",
    ],
    [
      'a protocol error after a valid command',
      'SET a 1\r\n*1\r\nfoo\r\nPING\r\n',
      "+OK\r\n-ERR Protocol error: expected '$', got 'f'\r\n",
    ],
    ['garbage', '*\0\xff\x16\x03\x01\r\n', '-ERR Protocol error: invalid multibulk length\r\n'],
  ];
  for (const [name, sent, expected] of rows) {
    test(name, async () => {
      const raw = new RawClient(await start());
      raw.send(sent).socket.end();
      await raw.expectClose(expected);
    });
  }

  test('a bug in a handler is logged, and fails only its command', async (t) => {
    expectInternalError(t, /a bug in a handler/);
    const raw = new RawClient(await start());
    raw.send('BUG\r\nPING\r\n').socket.end();
    await raw.expectClose('-ERR internal error\r\n+PONG\r\n');
  });

  test('replies stay in order although handlers finish out of order', async () => {
    const raw = new RawClient(await start());
    raw.send('HOLD a\r\nHOLD b\r\nPING\r\nHOLD c\r\nHOLD b\r\n');
    await until(() => held.size === 3);
    const release = (key: string) => {
      held.get(key)?.(key);
      held.delete(key);
    };
    release('c');
    release('b');
    await until(() => held.has('b'));
    release('a');
    await raw.expect('$1\r\na\r\n$1\r\nb\r\n+PONG\r\n$1\r\nc\r\n');
    release('b');
    await raw.expect('$1\r\nb\r\n');
  });

  test('10,000 pipelined commands, with at most inFlightMax at once', async () => {
    // With a real clock, the client would seem to have timed out if the process stalled.
    const server = await start({ clock: { ...nodeClock(), monotonicMs: () => 0 } });
    const raw = new RawClient(server);
    const numbers = Array.from({ length: 5_000 }, (_, i) => `k${i % 100}`);
    raw.send(numbers.map((key) => array('SET', key, key) + array('GET', key)).join(''));
    raw.socket.end();
    await raw.expectClose(numbers.map((key) => `+OK\r\n$${key.length}\r\n${key}\r\n`).join(''));
    assert.equal(server.info.counters.commands, 10_000);
  });

  test('stops reading at inFlightMax', async () => {
    // The clock stands still, because a connection that has used up its time slice also pauses, and
    // resumes only below half of the limit.
    const clock = { ...nodeClock(), monotonicMs: () => 0 };
    const server = await start({ clock, limits: { inFlightMax: 4 } });
    const raw = new RawClient(server).send('HOLD a\r\nHOLD b\r\nHOLD c\r\nHOLD d\r\nPING\r\n');
    await until(() => held.size === 4);
    assert.equal(server.info.counters.commands, 4);
    for (const key of 'abcd') held.get(key)?.(1);
    await raw.expect(':1\r\n:1\r\n:1\r\n:1\r\n+PONG\r\n');
  });

  test('replies LOADING until ready, except to loading commands; key commands wait', async () => {
    let isReady = false;
    const raw = new RawClient(await start({ isReady: () => isReady }));
    raw.send('PING\r\nDBSIZE\r\nGET a\r\n');
    await raw.expect('+PONG\r\n-LOADING Kvorum is starting\r\n');
    isReady = true;
    await raw.expect('$-1\r\n');
  });
});

describe('RespServer on an overloaded node', () => {
  /** Waits until earlier input has been read, by sending a PING on another connection. */
  async function waitForInputRead(server: RespServer): Promise<void> {
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
  }

  test('queues commands of any kind and replies to them in order', async () => {
    const gate = new TestGate();
    gate.isShut = true;
    const server = await start({ store: { ...NO_STORE, gate } });
    const raw = new RawClient(server).send('PING\r\nSET a 1\r\nGET a\r\nPING\r\n');
    await raw.expect('+PONG\r\n');
    await waitForInputRead(server);
    assert.ok(!data.has('a'));
    raw.send('GET a\r\n');
    await waitForInputRead(server);
    gate.open();
    await raw.expect('+OK\r\n$1\r\n1\r\n+PONG\r\n$1\r\n1\r\n');
  });

  const noWaitLimits = { waitMsMax: 0, silentWaitMsMax: 0 };

  test('rejects overdue commands and the commands that arrived with them', async () => {
    const gate = new TestGate();
    gate.isShut = true;
    const server = await start({ store: { ...NO_STORE, gate }, limits: noWaitLimits });
    const raw = new RawClient(server).send('SET a 1\r\nPING\r\nGET a\r\n');
    const rejection = (kind: string) =>
      `-TRYAGAIN The node cannot keep up. no ${kind} now (Later.) [OVERLOADED]\r\n`;
    await raw.expect(`${rejection('write')}+PONG\r\n${rejection('read')}`);
    gate.open();
    raw.send('SET a 2\r\n');
    await raw.expect('+OK\r\n');
  });

  test('has a shorter timeout for clients that keep sending', async () => {
    const gate = new TestGate();
    gate.isShut = true;
    const server = await start({ store: { ...NO_STORE, gate }, limits: { waitMsMax: 4 } });
    const silent = new RawClient(server).send('SET b 1\r\n');
    const busy = new RawClient(server).send('SET a 1\r\n');
    while (server.info.counters.errorReplies === 0) {
      busy.send('PING\r\n');
      await waitForInputRead(server);
    }
    await busy.expect('-TRYAGAIN The node cannot keep up. no write now (Later.) [OVERLOADED]\r\n');
    gate.open();
    await silent.expect('+OK\r\n');
  });

  test('does not send a rejection before the replies to in-flight commands', async () => {
    const gate = new TestGate();
    const server = await start({ store: { ...NO_STORE, gate }, limits: noWaitLimits });
    const raw = new RawClient(server).send('HOLD a\r\n');
    await until(() => held.size === 1);
    gate.isShut = true;
    raw.send('GET a\r\nGET b\r\nREPLY off\r\nGET a\r\nREPLY on\r\n');
    await waitForInputRead(server);
    held.get('a')?.(7);
    const rejection = '-TRYAGAIN The node cannot keep up. no read now (Later.) [OVERLOADED]\r\n';
    await raw.expect(`:7\r\n${rejection}${rejection}+OK\r\n`);
    assert.equal(server.info.counters.errorReplies, 3);
  });

  test('drops a queued command when its client disconnects', async () => {
    const gate = new TestGate();
    gate.isShut = true;
    const server = await start({ store: { ...NO_STORE, gate } });
    const raw = new RawClient(server).send('PING\r\nSET a 1\r\n');
    await raw.expect('+PONG\r\n');
    await until(() => server.info.admissionQueue.size === 1);
    raw.socket.resetAndDestroy();
    await until(() => server.info.connectionCount() === 0);
    assert.equal(server.info.admissionQueue.size, 0);
    gate.open();
    await waitForInputRead(server);
    assert.ok(!data.has('a'));
  });
});

describe('RespServer protects itself', () => {
  test('from a client that sends half a command and goes silent', async () => {
    const server = await start({ limits: { halfCommandMs: 60 } });
    const idle = new RawClient(server);
    const raw = new RawClient(server).send('PING\r\n*2\r\n$3\r\nGET\r\n$5\r\nhe');
    await raw.expectClose(
      '+PONG\r\n-ERR Protocol error: unfinished command (not completed within 60 ms)\r\n',
    );
    assert.equal(server.drops.halfCommands, 1);
    idle.send('PING\r\n');
    await idle.expect('+PONG\r\n');
  });

  test('from oversized commands, without closing the connection', async () => {
    const server = await start({ limits: { argumentsMax: 3, bulkBytesMax: 100_000 } });
    const raw = new RawClient(server).send(`${array('SET', 'a', 'b'.repeat(200_000))}PING\r\n`);
    const hint = 'it has 200000 bytes; compress it, or split it over several keys';
    await raw.expect(
      `-ERR value is larger than 100000 bytes (${hint}) [VALUE_TOO_LARGE]\r\n+PONG\r\n`,
    );
    raw.send(`${array('MGET', 'a', 'b', 'c')}PING\r\n`);
    const why = 'the command has 4 words, but the maximum is 3; send it in parts';
    await raw.expect(`-ERR ${why} [VALUE_TOO_LARGE]\r\n+PONG\r\n`);
  });

  test('from many concurrent large commands, by rejecting the last one', async () => {
    const server = await start({ limits: { receivedBytesMax: 1_000_000 } });
    const value = 'v'.repeat(700_000);
    const half = array('SET', 'a', value).slice(0, -10);
    const first = new RawClient(server).send(half);
    await until(() => server.info.counters.bytesIn >= half.length);
    const second = new RawClient(server).send(`${array('SET', 'b', value)}PING\r\n`);
    await second.expectMatch(
      /^-TRYAGAIN .* 1000000 bytes .*; nothing was executed.*\[OVERLOADED\]\r\n\+PONG\r\n$/,
    );
    first.send(array('SET', 'a', value).slice(-10));
    await first.expect('+OK\r\n');
    second.send(array('SET', 'b', value));
    await second.expect('+OK\r\n');
  });

  test('from a client that never reads', async () => {
    const server = await start({ limits: { halfCommandMs: 200 } });
    const raw = new RawClient(server);
    raw.socket.pause();
    raw.send(array('BIG', 'x').repeat(1_000));
    await until(() => server.drops.slowReaders === 1);
    // The server produced at most an eighth of the requested gigabyte.
    assert.ok(server.info.counters.bytesOut < 128 * 1024 * 1024);
    await until(() => server.info.connectionCount() === 0);
  });

  test('from a client that stops reading while many commands are in flight', async () => {
    const server = await start({ limits: { halfCommandMs: 200 } });
    // Small replies widen the connection's window.
    const raw = new RawClient(server).send(array('SET', 'a', '1').repeat(20));
    await raw.expect('+OK\r\n'.repeat(20));
    raw.socket.pause();
    raw.send(array('POPBIG', 'x').repeat(100));
    await until(() => server.drops.slowReaders === 1);
    const { bytesOut } = server.info.counters;
    assert.ok(bytesOut < 50 * PIECE.length, `${bytesOut} bytes were produced`);
  });

  test('from a client that never reads but keeps sending', async () => {
    const server = await start({ limits: { halfCommandMs: 200 } });
    const raw = new RawClient(server);
    raw.socket.pause();
    raw.send(array('BIG', 'x').repeat(100));
    for (let asked = 0; asked < 200 && server.drops.slowReaders === 0; asked++) {
      raw.send('PING\r\n');
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
    assert.equal(server.drops.slowReaders, 1);
  });

  test('from a pipeline beyond the limit, whose last reply is the reason', async () => {
    const logged: string[] = [];
    const log = { ...silentLog, warn: (event: string) => void logged.push(event) };
    const server = await start({ log, limits: { readAheadBytesMax: 1_000_000 } });
    const raw = new RawClient(server);
    raw.socket.pause();
    raw.send(array('BIG', 'x').repeat(75_000));
    await until(() => server.drops.longPipelines === 1);
    assert.deepEqual(logged, ['long-pipeline-closed']);
    assert.equal(server.spools.memory.bytes, 0);
    raw.socket.resume();
    await once(raw.socket, 'close');
    const reply = `$1048576\r\n${'b'.repeat(1024 * 1024)}\r\n`;
    await raw.expect(reply.repeat(server.info.counters.commands));
    await raw.expectMatch(/^-ERR the node cannot hold .* 1000000 bytes.* not executed.*\r\n$/);
  });

  test('from a pipeline without an end', async () => {
    const server = await start({ limits: { readAheadBytesMax: 1_000_000 } });
    const { socket } = new RawClient(server);
    socket.pause();
    const commands = array('BIG', 'x').repeat(10_000);
    while (!socket.destroyed) await new Promise((resolve) => socket.write(commands, resolve));
    assert.equal(server.drops.longPipelines, 1);
    assert.equal(server.drops.slowReaders, 0);
  });

  test('but not from a client that reads slowly', async () => {
    const server = await start();
    const raw = new RawClient(server);
    raw.socket.pause();
    raw.send(array('BIG', 'x').repeat(40));
    await until(() => server.info.counters.bytesOut > 0);
    raw.socket.resume();
    await raw.expect(`$1048576\r\n${'b'.repeat(1024 * 1024)}\r\n`.repeat(40));
  });

  test('from a client that requests a stream and does not read it', async () => {
    const server = await start({ limits: { halfCommandMs: 100 } });
    const raw = new RawClient(server);
    raw.socket.pause();
    raw.send(array('PIECES', '1000'));
    await until(() => server.drops.slowReaders === 1);
    assert.ok(piecesMade < 100, `${piecesMade} pieces were made`);
    const reader = new RawClient(await start()).send(array('PIECES', '20') + array('PING'));
    await reader.expect(`*20\r\n${`$1048576\r\n${PIECE}\r\n`.repeat(20)}+PONG\r\n`);
  });

  test('from too many clients', async () => {
    const server = await start({ limits: { connectionsMax: 1 } });
    const first = new RawClient(server).send('PING\r\n');
    await first.expect('+PONG\r\n');
    const second = new RawClient(server).send('PING\r\n');
    await second.expect('-ERR max number of clients reached\r\n');
    second.socket.end();
    first.socket.end();
    await first.expectClose('');
    await until(() => server.info.connectionCount() === 0);
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
    assert.equal(server.info.counters.connectionsRefused, 1);
  });

  test('from connections that never send a command, once the limit is reached', async () => {
    const server = await start({ limits: { connectionsMax: 3, loginMs: 0 } });
    const used = new RawClient(server).send('PING\r\n');
    await used.expect('+PONG\r\n');
    const [silent, trickling] = [new RawClient(server), new RawClient(server).send('PI')];
    await until(() => server.info.connectionCount() === 3);
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
    await Promise.all([silent.expectClose(''), trickling.expectClose('')]);
    await new RawClient(server).expect('-ERR max number of clients reached\r\n');
    await used.send('PING\r\n').expect('+PONG\r\n');
  });

  test('from any bytes at all', async () => {
    const server = await start({ limits: { halfCommandMs: 50 } });
    const part = fc.oneof(
      fc.constantFrom('*1\r\n', '*3\r\n', '$4\r\nPING\r\n', 'SET a 1\r\n', 'DBSIZE\r\n', '"'),
      fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes).toString('latin1')),
    );
    for (const parts of await fc.sample(fc.array(part, { maxLength: 20 }), { numRuns: 200 })) {
      const raw = new RawClient(server);
      for (const each of parts) raw.send(each);
      raw.socket.end();
    }
    await until(() => server.info.counters.connectionsAccepted === 200);
    await until(() => server.info.connectionCount() === 0);
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
  });

  test('from clients that disconnect in the middle of a command', async () => {
    const server = await start();
    for (let i = 0; i < 20; i++) {
      const raw = new RawClient(server).send('SET a 1\r\nHOLD a\r\nGET');
      raw.socket.once('connect', () => raw.socket.resetAndDestroy());
    }
    await new RawClient(server).send('PING\r\n').expect('+PONG\r\n');
    await until(() => server.info.connectionCount() === 1);
    for (const release of held.values()) release(1);
  });
});

describe('RespServer starts and stops', () => {
  test('a failure to listen is reported as PORT_IN_USE or BAD_OPTION', async () => {
    const { address } = await start();
    await assert.rejects(start({ address }), { code: 'PORT_IN_USE' });
    // No machine has an address in 100::/64, the discard-only prefix (RFC 6666).
    await assert.rejects(start({ address: '[100::1]:0' as Address }), { code: 'BAD_OPTION' });
  });

  test('close finishes the in-flight commands', async () => {
    const server = await start();
    const raw = new RawClient(server).send('HOLD a\r\n');
    await until(() => held.size === 1);
    const closed = server.close();
    raw.send('PING\r\n');
    held.get('a')?.(1);
    raw.socket.on('end', () => raw.socket.end());
    await raw.expectClose(':1\r\n');
    await closed;
  });

  test('close does not wait forever', async () => {
    const server = await start();
    const raw = new RawClient(server).send('HOLD a\r\n');
    await until(() => held.size === 1);
    await server.close();
    await raw.expectClose('');
  });

  test('close also ends a stuck connection that arrived at another port', async () => {
    const server = await start();
    const otherPort = createServer((socket) => server.accept(socket)).listen(0, '127.0.0.1');
    open.push(otherPort);
    await once(otherPort, 'listening');
    const { port } = otherPort.address() as AddressInfo;
    new RawClient(server, port).send('HOLD a\r\n');
    await until(() => held.size === 1);
    await server.close();
    assert.equal(server.info.connectionCount(), 0);
  });
});
