// A real Redis or Valkey server as the source of an import, and the oracle for what it holds.

import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { COLLECTION_TYPES } from '../../../src/base/data-types.ts';
import { joinAddress } from '../../../src/base/ids.ts';
import { isEntry, isUnsupportedKey } from '../../../src/tools/admin/entries/entry.ts';
import { stagedParts } from '../../../src/tools/admin/entries/staged-collections.ts';
import type { StagingArea } from '../../../src/tools/admin/entries/staging-area.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { TestRedisServer } from '../../differential/test-redis-server.ts';
import { freePorts } from '../free-ports.ts';
import { until } from '../until.ts';
import { describeOnServer, describeParts } from './test-collection-lines.ts';

export const SOURCE_TOOLS = ['redis7', 'redis8', 'valkey9'] as const;
export type SourceTool = (typeof SOURCE_TOOLS)[number];

type Word = string | Buffer | number;
/** Maps `database:key` to `content@expiry`, or to the reason why Kvorum cannot store the key. */
export type Listing = Record<string, string>;

const TYPE_NAMES: Readonly<Record<string, string>> = {
  array: 'array',
  vectorset: 'value of a module',
};

export class TestSource {
  readonly directory: string;
  readonly connection: RespConnection;
  readonly #server: TestRedisServer;

  static async start(tool: SourceTool, ...flags: readonly string[]): Promise<TestSource> {
    const directory = await mkdtemp(join(tmpdir(), 'kvorum-source-'));
    const server = await TestRedisServer.start(directory, flags, tool);
    const address = joinAddress('127.0.0.1', server.port);
    const connection = await RespConnection.open(address, { timeoutMs: 60_000 });
    return new TestSource(directory, server, connection);
  }

  private constructor(directory: string, server: TestRedisServer, connection: RespConnection) {
    this.directory = directory;
    this.#server = server;
    this.connection = connection;
  }

  get port(): number {
    return this.#server.port;
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  /** Runs a command and fails the test on an error reply. */
  async run(...words: readonly Word[]): Promise<RespValue> {
    const reply = await this.connection.send(...words);
    if (reply instanceof ReplyError) assert.fail(`${words[0]}: ${reply.text}`);
    return reply;
  }

  /** Runs commands whose words are separated by spaces. */
  async runAll(lines: readonly string[]): Promise<void> {
    await Promise.all(lines.map((line) => this.run(...line.split(' '))));
  }

  async rewriteLog(): Promise<void> {
    await this.run('BGREWRITEAOF');
    await until('the log is rewritten', async () => {
      const info = String(await this.run('INFO', 'persistence'));
      return /aof_rewrite_in_progress:0/.test(info) && /aof_rewrite_scheduled:0/.test(info);
    });
  }

  async list(): Promise<Listing> {
    const info = String(await this.run('INFO', 'keyspace'));
    const databases = [...info.matchAll(/^db(\d+):/gm)].map(([, number = '']) => number);
    return listServer(this.connection, databases);
  }

  async stop(): Promise<void> {
    await this.connection.close();
    await this.#server.stop();
    await rm(this.directory, { recursive: true });
  }
}

/** Lists the keys of a Redis server or a Kvorum node, and leaves database 0 selected. */
export async function listServer(
  connection: RespConnection,
  databases: readonly string[],
): Promise<Listing> {
  const listing: Listing = {};
  for (const database of databases) {
    await connection.send('SELECT', database);
    const describe = async (key: Buffer) => {
      const replies = ['TYPE', 'GET', 'PEXPIRETIME'].map((name) => connection.send(name, key));
      const [type, value, expiresAt] = await Promise.all(replies);
      const isCollection = (COLLECTION_TYPES as readonly unknown[]).includes(type);
      const content = isCollection
        ? await describeOnServer(connection, key, String(type))
        : Buffer.isBuffer(value) && value.toString('latin1');
      listing[`${database}:${key.toString('latin1')}`] =
        typeof content === 'string'
          ? `${content}@${Math.max(0, Number(expiresAt))}`
          : (TYPE_NAMES[String(type)] ?? String(type));
    };
    await Promise.all(((await connection.send('KEYS', '*')) as Buffer[]).map(describe));
  }
  await connection.send('SELECT', 0);
  return listing;
}

export function listStaged(staging: StagingArea): Listing {
  const listing: Listing = {};
  for (const found of staging.all({ hasValues: true })) {
    const name = `${found.keyspace}:${found.key.toString('latin1')}`;
    if (isUnsupportedKey(found)) listing[name] = found.misfit;
    else if (isEntry(found)) {
      listing[name] = found.values
        .map(({ value, expiresAt }) => `${value.toString('latin1')}@${expiresAt}`)
        .join();
    } else
      listing[name] =
        `${describeParts(found.type, stagedParts(staging, found))}@${found.expiresAt}`;
  }
  return listing;
}

/** Starts a cluster of two primaries. `split` is the first slot of the second primary. */
export async function startSourceCluster(
  tool: SourceTool,
  split = 8_192,
): Promise<readonly [TestSource, TestSource]> {
  const start = async (first: number, last: number) => {
    const bus = await freePorts(1);
    const flags = ['--cluster-enabled', 'yes', '--cluster-port', String(bus)];
    if (tool === 'valkey9') flags.push('--cluster-databases', '16');
    const node = await TestSource.start(tool, ...flags, '--cluster-allow-replica-migration', 'no');
    if (first <= last) await node.run('CLUSTER', 'ADDSLOTSRANGE', first, last);
    return { node, bus };
  };
  const [low, high] = [await start(0, split - 1), await start(split, 16_383)];
  const isReady = async () => {
    // CLUSTER MEET is repeated, because a server abandons a handshake that takes too long.
    await low.node.run('CLUSTER', 'MEET', '127.0.0.1', high.node.port, high.bus);
    const states = await Promise.all([low, high].map(({ node }) => node.run('CLUSTER', 'INFO')));
    return states.every((state) => String(state).includes('cluster_state:ok'));
  };
  await until('the cluster is ready', isReady, { everyMs: 250 });
  return [low.node, high.node];
}

export const LIBRARY =
  "#!lua name=greetings\nredis.register_function('hi', function() return 7 end)";
const EXPIRES_AT = 4_102_444_800_123;
/**
 * Enough members to exceed the servers' compact encodings, because each encoding has its own RDB
 * type.
 */
const MANY = Array.from({ length: 600 }, (_, n) => `member-${n}-${'x'.repeat(n % 90)}`);
const PAIRS = MANY.map((member, n) => `${n}.5 ${member}`).join(' ');

const EVERYWHERE = [
  ...['-7', '-1234', '123456789', '12345678901234', '007'].map((n) => `SET number${n} ${n}`),
  `SET compressed ${'abcabcabcabd'.repeat(900)}`,
  `SET ${'long'.repeat(300)} ${MANY.join()}`,
  `SET expiring Grüße PXAT ${EXPIRES_AT}`,
  'PFADD estimate a b c',
  'RPUSH list a 1 -4000 30000 -8000000 2000000000 9223372036854775807',
  `RPUSH large-list ${MANY.join(' ')} ${'x'.repeat(20_000)}`,
  'SADD numbers 1 70000 -5000000000',
  'SADD set a b',
  `SADD large-set ${MANY.join(' ')}`,
  'ZADD sorted 1.5 a -inf b',
  `ZADD large-sorted ${PAIRS}`,
  'HSET hash field value',
  `PEXPIREAT hash ${EXPIRES_AT}`,
  `HSET large-hash ${PAIRS}`,
  'XADD stream 1-1 field value',
  'XADD stream 2-1 field value',
  'XGROUP CREATE stream group 0',
  'XREADGROUP GROUP group consumer STREAMS stream >',
  'XGROUP CREATECONSUMER stream group idle',
  'XGROUP CREATE empty-stream group $ MKSTREAM',
  ...MANY.slice(0, 150).map(
    (member, n) => `XADD large-stream ${n + 1}-${n} f${n % 2} ${member} n -${n}`,
  ),
  'XADD large-stream 18446744073709551615-7 last one',
  'XDEL large-stream 3-2',
  'SELECT 9',
  `SET expiring ninth PXAT ${EXPIRES_AT + 1}`,
  'SET lasting value',
  'SELECT 0',
];
const FIELD_EXPIRY = [
  'HSETEX expiring-fields EX 100000 FIELDS 1 a b',
  `HSET large-expiring-fields ${PAIRS}`,
  'HEXPIRE large-expiring-fields 100000 FIELDS 2 0.5 7.5',
  `HPEXPIREAT large-expiring-fields ${EXPIRES_AT} FIELDS 1 9.5`,
];
const ONLY_IN: Readonly<Record<SourceTool, readonly string[]>> = {
  redis7: [],
  redis8: [
    ...FIELD_EXPIRY,
    'XNACK stream group FAIL IDS 1 1-1',
    'XADD idempotent IDMP producer message * field value',
    `ARSET array 0 short 1 3.5 ${'long'.repeat(20)}`,
    'ARINSERT array-with-cursor x y',
    'VADD vectors VALUES 2 1 2 element',
  ],
  valkey9: FIELD_EXPIRY,
};

/** Writes every type in every encoding that the server has, unusual strings, and a function. */
export async function fillWithEveryType(source: TestSource, tool: SourceTool): Promise<void> {
  await source.runAll([...EVERYWHERE, ...ONLY_IN[tool]]);
  await source.run('SET', '', '');
  await source.run('SET', Buffer.from([255, 0, 13, 10]), Buffer.from([254, 13, 10]));
  await source.run('FUNCTION', 'LOAD', LIBRARY);
}
