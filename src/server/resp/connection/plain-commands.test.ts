// Tests fast-path GETs and SETs through a whole connection, with the socket, event-loop ticks and
// store confirmations under the test's control.

import { deepEqual, equal, match } from 'node:assert/strict';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { testServer } from '../../../../test/support/server/test-connection.ts';
import {
  TestPlainRequests,
  TestStore,
  withKeyOrder,
} from '../../../../test/support/server/test-store.ts';
import { KvorumError } from '../../../base/errors.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { SharedBudget } from '../../../base/shared-budget.ts';
import type { PreparedReplies } from '../../../dynamo/protocol/request.ts';
import { runnerOf } from '../../../redis/routing/script-server-commands.ts';
import { AdmissionQueue } from '../../../redis/server-state/admission-queue.ts';
import type { RespLimits } from '../../../redis/sessions/limits.ts';
import { SpoolSpace } from '../../read-ahead/spool-space.ts';
import { findCommand } from '../command-table.ts';
import { CommandNameCache } from '../protocol/resp-parser.ts';
import { Connection } from './connection.ts';
import { ReceiptEncoder } from './kv-replies.ts';
import { runCommand } from './run-command.ts';

const BUDGET_BYTES = 1024 * 1024;

/** A client whose input arrives under the test's control. */
class Conversation {
  readonly store = new TestStore();
  readonly plain = new TestPlainRequests(this.store);
  readonly server = testServer([]);
  readonly connection: Connection;
  readonly socket: Duplex;
  /** The output of the connection, one string per socket write. */
  writes: string[] = [];
  isReady = true;
  readonly pipelineMemory = new SharedBudget(BUDGET_BYTES);
  #flushes: Connection[] = [];

  constructor(limits: Partial<RespLimits> = {}) {
    this.store.plain = this.plain;
    this.store.transactions.setRunner(runnerOf(this.server, this.store));
    this.server.redirect = 'forward';
    this.server.limits = { ...this.server.limits, ...limits };
    this.socket = new Duplex({
      read: () => {},
      write: (chunk, _encoding, done) => {
        this.writes.push(chunk.toString('latin1'));
        done();
      },
    });
    Object.assign(this.socket, { setTimeout() {} });
    // The clock is frozen, so that no time slice ends before the test ends the tick.
    const clock = { ...this.server.clock, monotonicMs: () => 0 };
    this.connection = new Connection(1, this.socket as Socket, {
      store: this.store,
      server: this.server,
      commands: { find: findCommand, run: runCommand },
      takesPlain: true,
      log: silentLog,
      clock,
      names: new CommandNameCache(),
      receipts: new ReceiptEncoder(this.store),
      foundByName: new WeakMap(),
      hashSeed: 1,
      drops: {
        protocolErrors: 0,
        halfCommands: 0,
        slowReaders: 0,
        longPipelines: 0,
        withoutLogin: 0,
      },
      spools: new SpoolSpace(this.server.limits),
      admissionQueue: new AdmissionQueue(this.store, clock),
      commandMemory: new SharedBudget(BUDGET_BYTES),
      replyMemory: new SharedBudget(BUDGET_BYTES),
      pipelineMemory: this.pipelineMemory,
      isReady: () => this.isReady,
      flushLater: (connection) => this.#flushes.push(connection),
      onClosed: () => {},
    });
  }

  get sent(): string {
    return this.writes.join('');
  }

  receive(bytes: string | Buffer): this {
    this.socket.emit('data', Buffer.from(bytes as string, 'latin1'));
    return this;
  }

  /** Ends the current event-loop tick. */
  async endTick(): Promise<void> {
    for (const connection of this.#flushes.splice(0)) connection.flush();
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Confirms or corrects the pending reply at this index. */
  async reply(index = 0, outcome?: Parameters<PreparedReplies['correct']>[1]): Promise<void> {
    const [reply] = this.plain.unanswered.splice(index, 1);
    await reply?.(outcome);
  }

  /**
   * Closes the client's side, resolves all pending replies, and waits for the connection to end.
   */
  async finish(): Promise<this> {
    this.socket.emit('end');
    while (!this.socket.writableEnded) {
      while (this.plain.unanswered.length > 0) await this.reply();
      await this.endTick();
    }
    return this;
  }
}

function command(...words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((each) => `$${each.length}\r\n${each}\r\n`).join('')}`;
}

describe('a pipeline on the fast path', () => {
  const key = fc.constantFrom('a', 'b', 'key:1');
  const value = fc.oneof(
    { arbitrary: fc.constantFrom('', '1', '22', 'x'.repeat(50)), weight: 19 },
    { arbitrary: fc.constant('y'.repeat(17_000)), weight: 1 },
  );
  const amounts = ['1', '100', '0', '-1', '01', 'x', '', '9'.repeat(13), '9'.repeat(20)];
  const amount = fc.constantFrom(...amounts);
  const fastPathCommand = fc.oneof(
    fc.tuple(fc.constantFrom('GET', 'get', 'Get', 'KV.GET', 'kv.get'), key),
    fc.tuple(fc.constantFrom('SET', 'set', 'KV.PUT'), key, value),
    fc.tuple(fc.constantFrom('DEL', 'del', 'UNLINK', 'DEX', 'UNLINX'), key),
    fc.tuple(
      fc.constantFrom('SET', 'KV.PUT'),
      ...[key, value, fc.constantFrom('EX', 'px', 'TTL', 'EXAT')],
      amount,
    ),
    fc.tuple(fc.constantFrom('SETEX', 'setex', 'PSETEX'), key, amount, value),
  );
  const regularCommand = fc.oneof(
    fc.tuple(fc.constantFrom('DEL', 'STRLEN', 'EXISTS', 'PEXPIRETIME'), key),
    fc.tuple(fc.constant('SET'), key, value, fc.constantFrom('NX', 'XX', 'GET', 'nonsense')),
    fc.tuple(fc.constant('MGET'), key, key),
    fc.tuple(fc.constantFrom('KV.GET', 'KV\x0eGET'), key, fc.constantFrom('R', 'nonsense'), key),
    fc.tuple(fc.constant('KV\x0eGET'), key),
    fc
      .constantFrom(
        ...['PING', 'DBSIZE', 'MULTI', 'EXEC', 'HELLO 3', 'HELLO 2', 'SELECT 1', 'SELECT 0'],
        ...['SELECT 9', 'CLIENT REPLY OFF', 'CLIENT REPLY ON', 'CLIENT REPLY SKIP', 'GET', 'SET a'],
        ...['nosuch', 'WAIT 0 0', 'CONFIG RESETSTAT', 'GET a b'],
      )
      .map((line) => line.split(' ')),
  );
  const pipeline = fc.array(
    fc.oneof({ arbitrary: fastPathCommand, weight: 4 }, { arbitrary: regularCommand, weight: 1 }),
    { maxLength: 40 },
  );

  /**
   * Runs a pipeline. `choices` decide the chunking, the events between chunks, and the outcome of
   * fast-path requests.
   */
  async function repliesOf(
    bytes: Buffer,
    choices: readonly number[],
    { takes, token }: { takes: 'all' | 'some' | 'none'; token: number | undefined },
  ): Promise<Conversation> {
    const client = new Conversation({ inFlightMax: 8 });
    client.store.token = token;
    if (choices.length % 2 === 0) withKeyOrder(client.store);
    let next = 0;
    const choose = (below: number) => (choices[next++ % choices.length] as number) % below;
    client.plain.takes = () => takes === 'all' || (takes === 'some' && choose(5) > 0);
    client.plain.isWrong = () => choose(3) === 0;
    client.plain.isFinal = () => choose(3) === 0;
    for (let at = 0; at < bytes.length;) {
      const end = at + 1 + choose(choose(3) === 0 ? 40 : 5_000);
      client.receive(bytes.subarray(at, end));
      at = end;
      for (let count = choose(4); count > 0; count--) {
        const { length } = client.plain.unanswered;
        if (length > 0) await client.reply(choose(length));
        if (choose(2) === 0) await client.endTick();
      }
    }
    return await client.finish();
  }

  it('replies as the regular path does, in any confirmation order', async () => {
    const choices = fc.array(fc.nat(10_000), { minLength: 1, maxLength: 50 });
    await fc.assert(
      fc.property(
        pipeline,
        choices,
        fc.constantFrom('all', 'some'),
        fc.constantFrom(undefined, 3_682_442_581_901_313),
        async (lines, some, takes, token) => {
          const bytes = Buffer.from(lines.map((words) => command(...words)).join(''), 'latin1');
          const other = await repliesOf(bytes, [10_000], { takes: 'none', token });
          const plain = await repliesOf(bytes, some, { takes, token });
          equal(plain.sent, other.sent);
          const { session } = plain.connection;
          equal(session.commandCount, other.connection.session.commandCount);
          equal(session.lastCommand, other.connection.session.lastCommand);
          // Some commands are counted on arrival and others on reply, so a reset makes the counts
          // differ.
          if (lines.some((words) => words[1] === 'RESETSTAT')) return;
          deepEqual(countsOf(plain), countsOf(other));
        },
      ),
      { numRuns: 100 },
    );
  });

  function countsOf({ server }: Conversation): unknown {
    const { byCommand, errors, ...counters } = server.counters;
    const calls = [...byCommand]
      .map(([name, { timed, timedMs, histogram, ...counts }]) => [name, counts])
      .sort();
    return { ...counters, errors: [...errors].sort(), calls };
  }
});

describe('fast-path replies', () => {
  const three = command('SET', 'a', '1') + command('GET', 'a') + command('GET', 'b');

  it('are sent in order and in one write, as far as they are confirmed', async () => {
    const client = new Conversation().receive(command('PING') + three + command('SET', 'c', '1'));
    await client.reply(2);
    await client.reply(1);
    await client.endTick();
    deepEqual(client.writes, ['+PONG\r\n']);
    await client.reply(0);
    await client.endTick();
    deepEqual(client.writes, ['+PONG\r\n', '+OK\r\n$1\r\n1\r\n$-1\r\n']);
    client.receive(command('PING'));
    await client.reply(0);
    await client.endTick();
    equal(client.writes[2], '+OK\r\n+PONG\r\n');
  });

  it('are sent at the end of the tick if no other node is contacted', async () => {
    const client = new Conversation({ inFlightMax: 8 });
    client.plain.isFinal = () => true;
    client.receive(command('GET', 'b').repeat(12));
    deepEqual(client.writes, []);
    await client.endTick();
    await client.endTick();
    deepEqual(client.writes, ['$-1\r\n'.repeat(12)]);
  });

  it('match the regular path if the store corrects them', async () => {
    const client = new Conversation().receive(three + command('SET', 'c', '2'));
    const tooFew = { needed: 2, got: 1 };
    await client.reply(1, { kind: 'no-answer', ...tooFew });
    await client.reply(2, { kind: 'failed', error: new Error('a bug') });
    await client.reply(0, { kind: 'indeterminate', ...tooFew });
    await client.reply(0, { kind: 'failed', error: new KvorumError('DISK_FULL', 'Full', 'Wait') });
    await client.endTick();
    const patterns = [/^-ERR indeterminate/, /^-CLUSTERDOWN/, /^-MISCONF/, /^-ERR internal error$/];
    const lines = client.sent.split('\r\n');
    for (const [at, pattern] of patterns.entries()) match(lines[at] as string, pattern);
    equal(client.server.counters.errorReplies, 4);
    equal(client.server.counters.byCommand.get('set')?.failed, 2);
    equal(client.connection.session.lastReceipt, undefined);
  });

  it('may be large, and pause the connection if there are many', async () => {
    const limits = { outputBytesMax: 16 * 64 * 1024 };
    const client = new Conversation(limits);
    const value = 'v'.repeat(40_000);
    client.receive(command('SET', 'large', value));
    await client.reply();
    await client.endTick();
    client.receive(command('GET', 'large').repeat(5));
    equal(client.plain.unanswered.length, 2);
    while (client.plain.unanswered.length > 0) {
      await client.reply();
      await client.endTick();
    }
    equal(client.sent, `+OK\r\n${`$40000\r\n${value}\r\n`.repeat(5)}`);
  });

  it('are awaited before the connection closes, but not if it is broken', async () => {
    const client = new Conversation().receive(three);
    client.connection.end();
    await client.endTick();
    equal(client.socket.writableEnded, false);
    equal((await client.finish()).sent, '+OK\r\n$1\r\n1\r\n$-1\r\n');
    const broken = new Conversation().receive(three);
    broken.socket.destroy();
    await broken.endTick();
    while (broken.plain.unanswered.length > 0) await broken.reply();
    await broken.endTick();
    equal(broken.sent, '');
  });

  it('do not wait for a regular command between them, which keeps its position', async () => {
    const sets = command('SET', 'a', '1') + command('SET', 'b', '2');
    const client = new Conversation().receive(sets + command('EXISTS', 'c') + sets);
    equal(client.plain.unanswered.length, 5);
    equal((await client.finish()).sent, '+OK\r\n+OK\r\n:0\r\n+OK\r\n+OK\r\n');
  });

  it('delay only the commands on their own key, with order = "key"', async () => {
    const client = new Conversation();
    withKeyOrder(client.store);
    client.receive(command('GET', 'a') + command('GET', 'b'));
    client.receive(command('APPEND', 'a', 'x') + command('GET', 'a') + command('SET', 'c', '1'));
    await client.reply(1);
    await client.endTick();
    equal(client.plain.unanswered.length, 2, 'the first GET and the SET');
    equal(client.store.valueOf(client.connection.session.keyspace, Buffer.from('a')), undefined);
    equal((await client.finish()).sent, '$-1\r\n$-1\r\n:1\r\n$1\r\nx\r\n+OK\r\n');
  });

  it('precede a QUIT, after which nothing is executed', async () => {
    const client = new Conversation();
    client.receive(command('SET', 'a', '1') + command('QUIT') + command('SET', 'b', '2'));
    equal((await client.finish()).sent, '+OK\r\n+OK\r\n');
    equal(client.store.valueOf(client.connection.session.keyspace, Buffer.from('b')), undefined);
  });

  it('leave a receipt for WAIT', async () => {
    const client = new Conversation().receive(three);
    client.receive(command('WAIT', '2', '100'));
    equal((await client.finish()).sent, '+OK\r\n$1\r\n1\r\n$-1\r\n:2\r\n');
  });
});

describe('the memory of pipelines', () => {
  it('makes only large values wait while other connections have spent it', async () => {
    const client = new Conversation();
    const large = 'v'.repeat(200_000);
    client.receive(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${large.length}\r\n${large}\r\n`);
    await client.reply();
    await client.endTick();
    const getEight = (key: string) =>
      client.receive(`*2\r\n$3\r\nGET\r\n$1\r\n${key}\r\n`.repeat(8));
    client.pipelineMemory.add(BUDGET_BYTES);
    getEight('s');
    equal(client.plain.unanswered.length, 8);
    getEight('k');
    equal(client.plain.unanswered.length, 8 + 1);
    await client.finish();
    equal(client.sent, `+OK\r\n${'$-1\r\n'.repeat(8)}${`$200000\r\n${large}\r\n`.repeat(8)}`);
    equal(client.pipelineMemory.bytes, BUDGET_BYTES, 'the connection has released its share');
  });
});
