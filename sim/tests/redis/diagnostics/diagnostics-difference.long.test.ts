// Sends the same commands to redis-server and to a simulated cluster, and compares the results of
// MONITOR, SLOWLOG, INFO, OBJECT and WATCH. Where the two must differ, the test states both
// results; docs/reference/redis.md lists these differences.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { connect } from 'node:net';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import { splitInlineWords } from '../../../../src/base/inline-words.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { monitorLine } from '../../../../src/redis/commands/logged-words.ts';
import { COMMAND_INDEX } from '../../../../src/server/resp/command-table.ts';
import { TestRedisServer } from '../../../../test/differential/test-redis-server.ts';
import { requires } from '../../../../test/support/tools.ts';
import { RedisClient, ReplyError, type Value } from '../../../cluster/redis-client.ts';
import { RedisCluster } from '../../../cluster/redis-cluster.ts';
import type { SimSocket } from '../../../cluster/sim-socket.ts';
import { SimWorld } from '../../../world/sim-host.ts';

/** The common interface of redis-server and the simulated Kvorum cluster. */
interface Server {
  /** Opens a connection. The `node` argument applies only to Kvorum. */
  connect(node?: string): RedisClient;
  /**
   * Sends one command line, quoted as for redis-cli. An error reply is reduced to its first word.
   */
  sendLine(client: RedisClient, line: string): Promise<Value>;
  pass(ms: number): Promise<void>;
}

const KEYSPACES = [
  DEFAULT_KEYSPACE,
  { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'second' },
];
const LONG = 'x'.repeat(200);
const MANY_KEYS = Array.from({ length: 40 }, (_, index) => `{k}${index}`).join(' ');
const SCRIPT =
  `"redis.call('set', KEYS[1], 'x') redis.pcall('incr', KEYS[1]) ` +
  `return redis.call('get', '{k}no')"`;

/** Sample traffic with every kind of command that the diagnostics treat specially. */
const TRAFFIC = [
  ...[
    'CLIENT SETNAME app',
    'PING',
    'SET k v',
    'set k v EX 100',
    'SetEx k 100 v',
    'GET k',
    'get no',
  ],
  ...[
    `SET k ${LONG}`,
    `MGET ${MANY_KEYS}`,
    'SET "\\xff\\xa0 \\"\\\\\\r\\n\\t\\a" "\\xc3\\xa0"',
    'ECHO ""',
  ],
  ...[
    'INCR k',
    'NOSUCH a',
    'GET',
    'CLIENT NOSUCH',
    'SET k v NOSUCH',
    'SELECT 1',
    'GET k',
    'SELECT 0',
  ],
  ...['MULTI', 'SET k v', 'INCR k', 'GET {k}no', 'DEL k', 'PUBLISH c m', 'EXEC', 'EXEC'],
  ...['MULTI', 'SET k discarded', 'DISCARD', 'WATCH k', 'SET k v', 'MULTI', 'GET k', 'EXEC'],
  ...[
    `EVAL ${SCRIPT} 1 k`,
    'MULTI',
    `EVAL ${SCRIPT} 1 k`,
    'EXEC',
    `EVAL "redis.call('publish','c','m')" 0`,
  ],
  ...[
    'AUTH secret',
    'ACL SETUSER u on nopass ~k +get +reset',
    'HELLO 2 AUTH default secret SETNAME b',
  ],
  ...[
    'ACL WHOAMI',
    'CONFIG GET maxmemory',
    'AUTH u secret',
    'GET other',
    'SET k v',
    'GET k',
    'RESET',
  ],
];

/** Commands that each run once on existing keys and once on missing keys. */
const KEY_COMMANDS = [
  ...['GET k', 'MGET k {k}2', 'EXISTS k', 'TYPE k', 'TTL k', 'PTTL k', 'EXPIRETIME k', 'STRLEN k'],
  ...['GETRANGE k 0 1', 'TOUCH k', 'GETSET k 1', 'GETDEL k', 'GETEX k', 'GETEX k EX 100', 'DUMP k'],
  ...['GETEX k PERSIST', 'SET k 1', 'SET k 1 GET', 'SET k 1 NX', 'SET k 1 XX', 'SET k 1 KEEPTTL'],
  ...['SETNX k 1', 'MSET k 1', 'MSETNX k 1 {k}2 1', 'DEL k', 'UNLINK k', 'INCR k', 'INCRBY k 0'],
  ...['INCRBYFLOAT k 0', 'APPEND k ""', 'SETRANGE k 0 ""', 'SETRANGE k 0 1', 'EXPIRE k 100'],
  ...[
    'EXPIRE k 100 XX',
    'EXPIRE k 0',
    'PERSIST k',
    'RENAME k {k}2',
    'RENAME k k',
    'RENAMENX k {k}2',
  ],
  ...['COPY k {k}3', 'COPY {k}2 k', 'GETBIT k 0', 'SETBIT k 0 0', 'SETBIT k 0 1'],
  ...[
    'BITCOUNT k',
    'BITPOS k 1',
    'BITOP OR {k}3 k {k}2',
    'BITOP NOT k {k}2',
    'BITFIELD k GET u8 0',
  ],
  ...['BITFIELD k INCRBY u8 0 0', 'BITFIELD_RO k GET u8 0', 'LCS k {k}2', 'OBJECT ENCODING k'],
  ...['MEMORY USAGE k', 'SCAN 0', 'KEYS *', 'DBSIZE', 'FLUSHDB', 'FLUSHALL'],
];

/**
 * INFO fields that Kvorum omits because they describe Redis internals such as forks, replication
 * and the allocator.
 */
const ABSENT_FIELDS = [
  /^(atomicvar_api|gcc_version|multiplexing_api|monotonic_clock|lru_clock|(configured_)?hz)$/,
  /^(redis_git_\w+|redis_build_id|process_supervised|executable|config_file|io_thread\w+)$/,
  /^(client_recent_\w+|clients_in_timeout_table|cluster_connections|reply_buffer_\w+)$/,
  /^(allocator|rss_overhead|mem|used_memory_(overhead|startup|dataset|lua|vm))(_|$)/,
  /^used_memory_(scripts|functions)|^number_of_|defrag|fork|cow|^(rdb|aof|current)_/,
  /repl|^sync_|^slave_|^migrate_|^expired?_(stale|time|cycle)|eviction|^tracking_total_/,
  /^(dump_payload_sanitizations|total_(reads|writes)_processed|used_cpu_\w+_main_thread)$/,
];

describe('diagnostics compared with redis-server', requires('redis7'), () => {
  const world = new SimWorld(1);
  let process: TestRedisServer;
  let cluster: RedisCluster;
  let clients: RedisClient[] = [];

  const send = async (client: RedisClient, line: string) => {
    const reply = await client.send(...(splitInlineWords(Buffer.from(line, 'latin1')) ?? []));
    return reply instanceof ReplyError ? `-${reply.word}` : reply;
  };
  const opened = (client: RedisClient) => clients[clients.push(client) - 1] as RedisClient;
  const redis: Server = {
    connect() {
      const client = new RedisClient(world, 'redis', ({ onData }) => {
        const socket = connect(process.port, '127.0.0.1').on('data', onData);
        const toServer = (bytes: Buffer | null) => (bytes ? socket.write(bytes) : socket.destroy());
        return { toServer } as unknown as SimSocket;
      });
      return opened(client);
    },
    sendLine: send,
    pass: sleep,
  };
  const kvorum: Server = {
    connect: (node = 'n1') => opened(cluster.connect(node)),
    sendLine: (client, line) => world.settle(send(client, line)),
    pass: (ms) => world.runFor(ms),
  };

  async function sendLines(server: Server, client: RedisClient, lines: readonly string[]) {
    const replies: Value[] = [];
    for (const line of lines) replies.push(await server.sendLine(client, line));
    return replies;
  }

  /**
   * Runs `run` against Kvorum and Redis, each with keys and statistics cleared, and returns both
   * results.
   */
  async function onBoth<Result>(run: (server: Server, client: RedisClient) => Promise<Result>) {
    const results: Result[] = [];
    for (const server of [kvorum, redis]) {
      const client = server.connect();
      const threshold = 'CONFIG SET slowlog-log-slower-than 10000';
      await sendLines(server, client, ['FLUSHALL', threshold, 'SLOWLOG RESET', 'CONFIG RESETSTAT']);
      results.push(await run(server, client));
      for (const each of clients) each.close();
      clients = [];
    }
    return results as [ours: Result, theirs: Result];
  }

  async function info(server: Server, client: RedisClient, section: string) {
    const lines = String(await server.sendLine(client, `INFO ${section}`)).matchAll(
      /^(.+?):(.*)\r$/gm,
    );
    return Object.fromEntries([...lines].map(([, name, value]) => [name as string, value]));
  }

  before(async () => {
    process = await TestRedisServer.start();
    // A purge of tombstones aborts the transactions that watch a missing key of its slot.
    const options = { keyspaces: KEYSPACES, purgePauseMs: 3_600_000 };
    cluster = await RedisCluster.started(world, 3, options);
  });
  after(() => process.stop());

  it('MONITOR shows the same lines', async () => {
    const [ours, theirs] = await onBoth(async (server, client) => {
      const monitor = server.connect();
      await server.sendLine(monitor, 'MONITOR');
      await sendLines(server, client, TRAFFIC);
      const replies = await sendLines(server, monitor, ['RESET']);
      const lines = monitor.pushes.map(([line]) => {
        return String(line)
          .replace(/^\d+\.\d{6} (\[\d+) \S+:\d+\]/, '$1 client]')
          .replace(/^[\d.]+ /, '');
      });
      await server.sendLine(client, 'ECHO unseen');
      await server.sendLine(monitor, 'PING');
      return { lines, replies, afterReset: monitor.pushes.length - lines.length };
    });
    ok(theirs.lines.includes('[0 lua] "incr" "k"'));
    deepEqual(ours, theirs);
  });

  it('MONITOR shows a retried transaction once and truncates large values', async () => {
    const [monitor, one, other] = [kvorum.connect(), kvorum.connect(), kvorum.connect('n2')];
    await kvorum.sendLine(monitor, 'MONITOR');
    const increment = (client: RedisClient) =>
      send(client, `EVAL "redis.call('incr',KEYS[1])" 1 n`);
    await world.settle(
      Promise.all([...Array(20).keys()].flatMap(() => [one, other].map(increment))),
    );
    await kvorum.pass(10);
    equal(monitor.pushes.filter(([line]) => String(line).includes('lua] "incr"')).length, 20);
    const args = [Buffer.alloc(257 * 1024, 'x'), Buffer.from('y')];
    const large = monitorLine({ args, command: COMMAND_INDEX.named('echo')! }, '0 lua', 0);
    match(large, /xx\.\.\. \(1024 more bytes\)" "\.\.\. \(1 more arguments\)"$/);
    equal(
      await kvorum.sendLine(monitor, 'GET n'),
      '40',
      'unlike Redis, Kvorum accepts GET on a MONITOR connection',
    );
    monitor.close();
  });

  it('SLOWLOG has the same entries', async () => {
    const [ours, theirs] = await onBoth(async (server, client) => {
      await server.sendLine(client, 'CONFIG SET slowlog-log-slower-than 0');
      await sendLines(server, client, TRAFFIC);
      const entries = (await server.sendLine(client, 'SLOWLOG GET -1')) as Value[][];
      const newest = entries[0]?.[0] as number;
      const shown = entries.map(([id, , , words]) => [newest - (id as number), words]);
      const name = entries.find(([, , , words]) => String(words) === 'PING')?.[5];
      await server.sendLine(client, 'CONFIG SET slowlog-max-len 2');
      const length = await server.sendLine(client, 'SLOWLOG LEN');
      await server.sendLine(client, 'CONFIG SET slowlog-max-len 128');
      return { shown, name, length };
    });
    ok(theirs.shown.length > 40);
    ok(!JSON.stringify(ours).includes('secret'));
    deepEqual(ours, theirs);
  });

  it('SLOWLOG records slow unpipelined SETs and a slow EXEC, but no password', async () => {
    const client = kvorum.connect();
    await sendLines(kvorum, client, ['CONFIG SET slowlog-log-slower-than 10000', 'SLOWLOG RESET']);
    const lines = ['SET a 1', 'set b 2 EX 100', 'SET c 3', 'EXEC'];
    for (const line of lines) {
      if (line === 'EXEC') await sendLines(kvorum, client, ['MULTI', 'SET d 4']);
      for (const name of ['n2', 'n3']) world.node(name).pause();
      const reply = send(client, line);
      await world.runFor(100);
      for (const name of ['n2', 'n3']) world.node(name).resume();
      await world.settle(reply);
    }
    const logged = async (count: number) => {
      const entries = (await kvorum.sendLine(client, `SLOWLOG GET ${count}`)) as string[][][];
      return entries.map((entry) => entry[3]?.join(' ')).reverse();
    };
    deepEqual(await logged(-1), lines);
    await sendLines(kvorum, client, [
      'CONFIG SET slowlog-log-slower-than 0',
      'CONFIG SET requirepass x',
    ]);
    deepEqual(await logged(1), ['CONFIG SET requirepass (redacted)']);
  });

  it('INFO counts the same calls and errors', async () => {
    const [ours, theirs] = await onBoth(async (server, client) => {
      await sendLines(server, client, TRAFFIC);
      const fields = Object.entries(await info(server, client, 'everything'));
      const counted =
        /^(cmdstat|errorstat|latency_percentiles)_|^total_(commands|error)|^keyspace_/;
      const withoutTimes = fields.flatMap(([name, value]) => {
        return counted.test(name)
          ? [[name, value?.replace(/(usec\w*|p[\d.]+)=[\d.]+/g, '$1')]]
          : [];
      });
      return Object.fromEntries(withoutTimes);
    });
    equal(theirs.errorstat_NOPERM, 'count=2');
    deepEqual(ours, theirs);
  });

  it('INFO has the same sections and fields, except for Redis internals', async () => {
    const [ours, theirs] = await onBoth(async (server, client) => {
      await server.sendLine(server.connect(), 'SUBSCRIBE a b');
      await server.sendLine(server.connect(), 'PSUBSCRIBE c*');
      await sendLines(server, client, ['SET k 1', 'SET {k}2 1 EX 100']);
      const texts = await sendLines(server, client, ['INFO', 'INFO all', 'INFO CPU stats nosuch']);
      const sections = texts.map((text) => String(text).match(/^# (?!Kvorum)\w+/gm));
      return { sections, fields: await info(server, client, 'default') };
    });
    deepEqual(ours.sections, theirs.sections);
    const shape = (value = '') => value.replace(/\d+(\.\d+)?/g, '0').replace(/0[BKMG]$/, '0B');
    const OWN_VALUES = ['redis_version', 'redis_mode', 'os', 'run_id', 'master_replid'];
    for (const [name, value] of Object.entries(theirs.fields)) {
      // Skip the per-node fields, because another node may be the leader of the keys.
      if (name === 'db0' || OWN_VALUES.includes(name)) continue;
      if (!(name in ours.fields) && ABSENT_FIELDS.some((each) => each.test(name))) continue;
      equal(shape(ours.fields[name]), shape(value), name);
      if (name.startsWith('pubsub')) equal(ours.fields[name], value, name);
    }
  });

  it('INFO shows the rate of commands', async () => {
    const client = kvorum.connect();
    for (let sent = 0; sent < 30; sent++) {
      void client.send('PING');
      await world.runFor(100);
    }
    equal((await info(kvorum, client, 'stats')).instantaneous_ops_per_sec, '10');
    await world.runFor(2_500);
    equal((await info(kvorum, client, 'stats')).instantaneous_ops_per_sec, '0');
  });

  /** Returns the result of `observe` for each of the KEY_COMMANDS, on both servers. */
  function forKeyCommands<Result>(
    observe: (server: Server, client: RedisClient, line: string) => Promise<Result>,
  ) {
    return onBoth(async (server, client) => {
      const results: Record<string, Result> = {};
      for (const state of ['MSET k 1 {k}2 2', 'DEL k {k}2']) {
        for (const line of KEY_COMMANDS) {
          await sendLines(server, client, ['DEL {k}3', state]);
          results[`${state}; ${line}`] = await observe(server, client, line);
        }
      }
      return results;
    });
  }

  it('each command counts the same keyspace hits and misses', async () => {
    const [ours, theirs] = await forKeyCommands(async (server, client, line) => {
      await sendLines(server, client, ['CONFIG RESETSTAT', line]);
      const { keyspace_hits: hits, keyspace_misses: misses } = await info(server, client, 'stats');
      return `${hits} ${misses}`;
    });
    deepEqual(ours, theirs);
  });

  const execResult = async (server: Server, client: RedisClient) => {
    const reply = (await sendLines(server, client, ['MULTI', 'SET {k}done 1', 'EXEC'])).at(-1);
    return reply === null ? 'aborted' : String(reply);
  };

  it('each command aborts the same transactions', async () => {
    const [ours, theirs] = await forKeyCommands(async (server, client, line) => {
      await server.sendLine(client, 'WATCH k');
      await server.sendLine(server.connect('n2'), line);
      return await execResult(server, client);
    });
    // In Kvorum these commands write even though nothing changes, so they also abort the
    // transaction.
    const alsoAborted = [
      ...['MSET k 1 {k}2 2; SETBIT k 0 0', 'MSET k 1 {k}2 2; BITFIELD k INCRBY u8 0 0'],
      ...['DEL k {k}2; FLUSHDB', 'DEL k {k}2; FLUSHALL'],
    ];
    for (const name of alsoAborted) theirs[name] = 'aborted';
    deepEqual(ours, theirs);
  });

  it('WATCH treats expiry, deleted keys and other databases as Redis does', async () => {
    const cases = [
      'SET k 1 PX 200; WATCH k; wait',
      'SET k 1 PX 1; wait; WATCH k',
      'SET k 1 PX 1; wait; WATCH k; DEL k',
      'WATCH k; SET k 1 PX 1; wait',
      'WATCH k; SET k 1; DEL k',
      'SET k 1; DEL k; WATCH k; SET k 1; DEL k',
      'SET k 1; DEL k; WATCH k; SET {k}other 1; DEL {k}other',
      'SET k 1; WATCH k; DEL k; SET k 1',
      'SET k 1; WATCH k; INCR k; DECR k',
      'WATCH k; SET k 1; WATCH k',
      'WATCH k; SET k 1; UNWATCH',
      'WATCH k; SET k 1; MULTI; DISCARD',
      'WATCH k; SET k 1; RESET',
      'WATCH k; SET k 1; EXEC',
      'SET k 1; WATCH k; SELECT 1; SET k 2; FLUSHDB; SELECT 0',
      'WATCH k; SELECT 1',
    ];
    const [ours, theirs] = await onBoth(async (server) => {
      const results: Record<string, string> = {};
      for (const steps of cases) {
        const client = server.connect();
        for (const line of ['FLUSHALL', ...steps.split('; ')]) {
          await (line === 'wait'
            ? server.pass(steps.includes('200') ? 250 : 5)
            : server.sendLine(client, line));
        }
        results[steps] = await execResult(server, client);
      }
      return results;
    });
    // A Kvorum transaction is limited to one keyspace.
    deepEqual(ours, { ...theirs, 'WATCH k; SELECT 1': '-ERR' });
  });

  it('OBJECT derives the encoding from the value, not from its history as in Redis', async () => {
    const writes = [
      ...['SET k 12345', 'SET k -1', 'SET k 012', 'SET k 1.5', 'SET k ""', 'INCRBY k 12345'],
      ...['SET k 9223372036854775807', 'SET k 9223372036854775808', `SET k ${'x'.repeat(44)}`],
      ...[`SET k ${'x'.repeat(45)}`, 'SETRANGE k 0 ab', 'SETBIT k 1 1', 'SET k 1', 'PING'],
    ];
    const [ours, theirs] = await onBoth(async (server, client) => {
      const results: Record<string, string> = {};
      for (const line of writes) {
        const queries = ['ENCODING', 'REFCOUNT', 'FREQ'].map((each) => `OBJECT ${each} k`);
        results[line] = (await sendLines(server, client, ['DEL k', line, ...queries]))
          .slice(2)
          .join();
      }
      return results;
    });
    const byContent = { 'SETRANGE k 0 ab': 'embstr,1,-ERR', 'SETBIT k 1 1': 'embstr,1,-ERR' };
    deepEqual(ours, { ...theirs, ...byContent, 'SET k 1': 'int,1,-ERR' });
    const client = kvorum.connect();
    await kvorum.sendLine(client, 'SET k 1');
    await kvorum.pass(3_000);
    equal(await kvorum.sendLine(client, 'OBJECT IDLETIME k'), 0);
  });
});
