// Imports from real Redis 7, Redis 8 and Valkey 9 servers with every supported method, and compares
// the data key by key. Then exports a cluster and imports the export.
//
// The imports from Redis 8 go into three nodes. The other tests are about formats and options, and
// use three nodes only in the release suite. Only that suite combines every method with every
// server, because the tests in src/tools/admin/import/files/ read the files of every server.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { isDeepStrictEqual, promisify } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { parseRead } from '../../src/tools/client/kv-reply.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import {
  PROGRAM,
  type RunningCluster,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { requires, toolPath } from '../support/tools.ts';
import {
  fillWithEveryType,
  LIBRARY,
  type Listing,
  listServer,
  SOURCE_TOOLS,
  type SourceTool,
  startSourceCluster,
  TestSource,
} from '../support/transfer/test-source-server.ts';

const KEYS = isThorough ? 300 : 10;
const CLUSTER_KEYS = isThorough ? 200 : 20;
const EXPIRES_AT = 4_102_444_800_123;
const PARTIAL = 6;
const MIB = 1024 * 1024;

let cluster: RunningCluster;
let directory: string;
let connection: RespConnection;

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'kvorum-moving-'));
  await startTarget(isThorough ? 3 : 1);
});

after(async () => {
  await stopTarget();
  await rm(directory, { recursive: true });
});

async function startTarget(nodes: number): Promise<void> {
  cluster = await startCluster({ nodes });
  connection = await cluster.connect(nodes - 1);
}

async function stopTarget(): Promise<void> {
  await connection.close();
  await cluster.stop();
}

/** Gives the tests of the calling suite their own target with three nodes. */
function useThreeNodes(): void {
  let shared: { cluster: RunningCluster; connection: RespConnection };
  before(() => {
    shared = { cluster, connection };
    return startTarget(3);
  });
  after(async () => {
    await stopTarget();
    cluster = shared.cluster;
    connection = shared.connection;
  });
}

const path = (name: string) => join(directory, name);
const urlFlags = () => ['--url', cluster.nodes[0]?.url ?? ''];
const kvorum = (...args: string[]) => runKvorum([...args, ...urlFlags()]);
const listTarget = () => listServer(connection, ['0', '3', '9']);

/** Runs `kvorum import` and returns its exit code and the counts that are not 0. */
async function runImport(args: string[], stdin?: Buffer): Promise<Record<string, unknown>> {
  const { stdout, stderr, code } = await runKvorum(['import', '--json', ...args, ...urlFlags()], {
    stdin,
  });
  ok(code === 0 || code === PARTIAL, stderr);
  const { seconds, ...fields } = JSON.parse(stdout);
  const isSet = (value: unknown) => value !== 0 && JSON.stringify(value) !== '{}';
  return {
    code,
    ...Object.fromEntries(Object.entries(fields).filter(([, value]) => isSet(value))),
  };
}

async function clearTarget(): Promise<void> {
  equal(await connection.send('FLUSHALL'), 'OK');
  equal(await connection.send('FUNCTION', 'FLUSH'), 'OK');
}

/** Splits a listing into the keys that Kvorum can store, and the number of others by reason. */
function split(listing: Listing) {
  const stored: Listing = {};
  const others: Record<string, number> = {};
  for (const [name, content] of Object.entries(listing)) {
    if (/@\d+$/.test(content)) stored[name] = content;
    else others[content] = (others[content] ?? 0) + 1;
  }
  return { stored, others };
}

async function readSortedLines(file: string): Promise<string[]> {
  return (await readFile(file, 'utf8')).trimEnd().split('\n').toSorted();
}

for (const tool of SOURCE_TOOLS) {
  describe(`from ${tool}`, requires(tool), () => {
    let source: TestSource;
    if (tool === 'redis8') useThreeNodes();

    before(async () => {
      source = await TestSource.start(
        tool,
        '--appendonly',
        'yes',
        '--repl-diskless-sync-delay',
        '0',
      );
      await fillWithEveryType(source, tool);
      await source.runAll(Array.from({ length: KEYS }, (_, n) => `SET k${n} v${n}`));
      await source.rewriteLog();
      await source.runAll([
        ...['DEL k0', 'APPEND k1 more', 'INCR counter', 'EXPIRE k2 100000', 'PERSIST expiring'],
        ...['MULTI', 'RENAME k3 renamed', 'MOVE k4 3', 'EXEC', 'SUNIONSTORE k5 set', 'SADD k5 c'],
        ...['SET list string', 'SWAPDB 3 9'],
      ]);
      await source.run('SAVE');
    });
    after(() => source.stop());

    async function expectEverything(from: string, stdin?: Buffer): Promise<void> {
      await clearTarget();
      const { stored, others } = split(await source.list());
      const skipped = Object.values(others).reduce((sum, count) => sum + count, 0);
      deepEqual(await runImport([from, '--skip-unsupported'], stdin), {
        written: Object.keys(stored).length,
        functions: 1,
        ...(skipped === 0 ? { code: 0 } : { code: PARTIAL, skipped, leftOut: others }),
      });
      deepEqual(await listTarget(), stored);
      equal(await connection.send('FCALL', 'hi', 0), 7);
    }

    /** Registers a test for these servers, and in the release suite for every server. */
    function itFor(tools: readonly SourceTool[], name: string, body: () => Promise<void>): void {
      if (isThorough || tools.includes(tool)) it(name, body);
    }

    itFor(['redis7'], 'imports the RDB file', () =>
      expectEverything(join(source.directory, 'dump.rdb')),
    );
    itFor(['redis7'], 'imports the AOF directory', () =>
      expectEverything(join(source.directory, 'appendonlydir')),
    );
    itFor(['redis8', 'valkey9'], 'imports from the running server', () =>
      expectEverything(source.url),
    );

    itFor(['valkey9'], 'imports the output of redis-cli --rdb -', async () => {
      // Valkey sends an older RDB version to its CLI, and then fails on hash fields with an expiry.
      if (tool === 'valkey9') await source.run('DEL', 'expiring-fields', 'large-expiring-fields');
      const cli = join(dirname(toolPath(tool)), 'redis-cli');
      const args = ['-p', String(source.port), '--rdb', '-'];
      const { stdout } = await promisify(execFile)(cli, args, {
        encoding: 'buffer',
      });
      await expectEverything('-', stdout);
    });

    it('moves keys from a cluster with import and with MIGRATE', async (t) => {
      const [low, high] = await startSourceCluster(tool);
      t.after(() => Promise.all([low.stop(), high.stop()]));
      const databases = tool === 'valkey9' ? [3, 0] : [0];
      const ownerOf = (key: string) => (slotOf(Buffer.from(key)) < 8_192 ? low : high);
      for (const database of databases) {
        for (const node of [low, high]) await node.run('SELECT', database);
        const keys = Array.from({ length: CLUSTER_KEYS }, (_, n) => `k${n}`);
        const set = (key: string, n: number) => {
          return ownerOf(key).run('SET', key, `${database}.${n}`, 'PXAT', EXPIRES_AT + n);
        };
        await Promise.all(keys.map(set));
      }
      await high.run('FUNCTION', 'LOAD', LIBRARY);
      const expected = { ...(await low.list()), ...(await high.list()) };
      await clearTarget();
      if (tool === 'valkey9') {
        deepEqual(await runImport([`${low.url}/3`]), {
          code: 0,
          written: CLUSTER_KEYS,
          functions: 1,
        });
        ok(Object.keys(await listTarget()).every((name) => name.startsWith('3:')));
      }
      const same = tool === 'valkey9' ? { same: CLUSTER_KEYS } : {};
      deepEqual(await runImport([low.url]), {
        code: 0,
        written: CLUSTER_KEYS,
        functions: 1,
        ...same,
      });
      deepEqual(await listTarget(), expected);

      await ownerOf('moved').run('SET', 'moved', 'abc'.repeat(100));
      const { hostname, port } = new URL(cluster.nodes[0]?.url ?? '');
      equal(await ownerOf('moved').run('MIGRATE', hostname, port, 'moved', 0, 60_000), 'OK');
      equal(String(await connection.send('GET', 'moved')), 'abc'.repeat(100));
    });
  });
}

describe('an import with unsupported or incomplete data', requires('redis7'), () => {
  let source: TestSource;
  before(async () => {
    source = await TestSource.start('redis7', '--databases', '32');
    await clearTarget();
  });
  after(() => source.stop());

  it('lists unsupported keys, and writes nothing without --skip-unsupported', async () => {
    await source.runAll(['MSET a 1 b 2 c 3', `SET ${'k'.repeat(17_000)} v`]);
    const altered = await kvorum('keyspace', 'alter', 'siblings', '--object-max', '6mb');
    equal(altered.code, 0, altered.stderr);
    await source.runAll(['SELECT 20', 'SET far v', 'SELECT 1', `SETRANGE large ${8 * MIB} x`]);
    const { code, stderr } = await kvorum('import', source.url);
    equal(code, 2);
    match(stderr, /key of more than 16 KiB: 1 \(k+…\)/);
    equal(await connection.send('DBSIZE'), 0);
    deepEqual(await runImport([source.url, '--skip-unsupported']), {
      code: PARTIAL,
      written: 3,
      skipped: 3,
      leftOut: {
        'key of more than 16 KiB': 1,
        'key for keyspace 20, which does not exist': 1,
        'value over the object-max of its keyspace': 1,
      },
    });
  });

  it('keeps and lists keys that the source has deleted, unless --mirror is set', async () => {
    await source.runAll(['FLUSHALL', 'SELECT 0', 'MSET a 1 b new']);
    for (const words of ['SELECT 9', 'SET unrelated v', 'SELECT 0']) {
      await connection.send(...words.split(' '));
    }
    const { code, stdout } = await kvorum('import', source.url, '--overwrite');
    equal(code, 0);
    match(stdout, /Remaining: 1 key .*--mirror.*\n {2}keyspace default: 1 \(c\)/);
    match(
      (await kvorum('import', source.url, '--mirror', '--dry-run')).stdout,
      /Would be deleted: 1/,
    );
    deepEqual(await runImport([source.url, '--mirror']), { code: 0, written: 2, deleted: 1 });
    deepEqual(await listTarget(), { '0:a': '1@0', '0:b': 'new@0', '9:unrelated': 'v@0' });
  });

  it('imports the intact part of a truncated log, and rejects --mirror', async () => {
    await writeFile(path('cut.aof'), '*3\r\n$3\r\nSET\r\n$1\r\nd\r\n$1\r\n4\r\n*3\r\n$3\r\nSE');
    equal((await kvorum('import', path('cut.aof'), '--mirror')).code, 2);
    const leftOut = { 'truncated command or transaction': 1 };
    deepEqual(await runImport([path('cut.aof')]), { code: PARTIAL, written: 1, leftOut });
  });

  it('deletes nothing if the source may be incomplete or wrong', async () => {
    const before = await listTarget();
    await source.run('FLUSHALL');
    await writeFile(path('none.jsonl'), '\n');
    await writeFile(path('nothing.jsonl'), '');
    const refusals = [
      [[], '{"key":"a","value":"1"}\n', /the writer of a pipe/],
      [[], '*3\r\n$3\r\nSET\r\n$1\r\nd\r\n$1\r\n4\r\n', /the writer of a pipe/],
      [[path('none.jsonl'), '--keyspace', '0'], '', /has no key to import/],
      [[source.url, '--keyspace', '0'], '', /has no key to import/],
      [[path('nothing.jsonl'), '--keyspace', '0'], '', /nothing.jsonl is empty/],
    ] as const;
    for (const [args, stdin, message] of refusals) {
      const words = ['import', ...args, '--mirror', ...urlFlags()];
      const { code, stderr } = await runKvorum(words, { stdin });
      equal(code, 2);
      match(stderr, message);
    }
    deepEqual(await listTarget(), before);
    const { stdout } = await kvorum('import', `${source.url}/9`, '--mirror', '--dry-run');
    match(stdout, /Would be deleted: 1 /);
  });

  it('loads an export back into Redis', async () => {
    await source.run('FLUSHALL');
    const { stdout: stdin } = await kvorum('export', '--keyspace', '0');
    const unnamed = await runKvorum(['import', '--url', source.url], { stdin });
    equal(unnamed.code, 2);
    match(unnamed.stderr, /Redis server, which has no database "default".*HOST:PORT\/0/s);
    equal((await runKvorum(['import', '--url', `${source.url}/0`], { stdin })).code, 0);
    deepEqual(await source.list(), await listServer(connection, ['0']));
  });
});

it(
  'large collections go from Redis through an export back to Redis',
  requires('redis7'),
  async (t) => {
    const source = await TestSource.start('redis7');
    t.after(() => source.stop());
    await clearTarget();
    const fill = `for n = 1, 5100 do
    redis.call('SADD', 'set', n) redis.call('HSET', 'a}b', n, -n)
    redis.call('ZADD', 'zset', n / 7, n) redis.call('XADD', 'stream', n .. '-1', 'n', n)
  end
  for n = 1, 90 do redis.call('RPUSH', 'list', n .. string.rep('x', 100000)) end`;
    await source.run('EVAL', fill, 0);
    await source.runAll([
      ...[`PEXPIREAT zset ${EXPIRES_AT}`, 'XGROUP CREATE stream g 0', 'XDEL stream 5100-1'],
      'XREADGROUP GROUP g ann COUNT 20 STREAMS stream >',
    ]);
    const expected = await source.list();
    deepEqual(await runImport([source.url]), { code: 0, written: 5 });
    ok(isDeepStrictEqual(await listTarget(), expected));
    equal((await kvorum('export', path('collections.jsonl'))).code, 0);
    await connection.send('HSET', 'a}b', 1, 'changed');
    deepEqual(await runImport([path('collections.jsonl')]), { code: PARTIAL, same: 4, kept: 1 });
    await source.runAll(['FLUSHALL', 'SET list other']);
    const toRedis = ['--overwrite', '--url', `${source.url}/0`];
    const back = await runKvorum(['import', path('collections.jsonl'), ...toRedis]);
    equal(back.code, 0, back.stderr);
    ok(isDeepStrictEqual(await source.list(), expected));
    const [firstLine] = (await readSortedLines(path('collections.jsonl'))).filter((line) =>
      line.includes('"piece":1,'),
    );
    const { stderr } = await runKvorum(['import', ...urlFlags()], { stdin: firstLine });
    match(stderr, /ends before the last piece of/);
  },
);

describe('an export', () => {
  before(async () => {
    await clearTarget();
    const client = await cluster.connect(0, { protocol: 3 });
    await client.send('SELECT', 'siblings');
    const { context } = parseRead(await client.send('KV.GET', 'cart'));
    await client.send('KV.PUT', 'cart', 'milk', 'CONTEXT', context, 'PXAT', EXPIRES_AT);
    await client.send('KV.PUT', 'cart', 'bread', 'CONTEXT', context);
    await client.close();
    await connection.send('SET', 'text', 'Grüße', 'PXAT', EXPIRES_AT);
    await connection.send('SET', Buffer.from([255, 0]), Buffer.from([254]));
  });

  const lines = [
    '{"keyspace":"default","key":"text","value":"Grüße","expiresAt":4102444800123}',
    '{"keyspace":"default","key":{"base64":"/wA="},"value":{"base64":"/g=="}}',
    '{"keyspace":"siblings","key":"cart","value":"bread",' +
      '"siblings":[{"value":"milk","expiresAt":4102444800123}]}',
  ];

  it('has a line for each key, with siblings and expiry, and is private', async () => {
    await writeFile(path('keys.jsonl'), 'older', { mode: 0o644 });
    equal((await kvorum('export', path('keys.jsonl'))).code, 0);
    deepEqual(await readSortedLines(path('keys.jsonl')), lines);
    equal((await stat(path('keys.jsonl'))).mode & 0o777, 0o600);
    const { stdout } = await kvorum('export', '--keyspace', 'siblings');
    equal(stdout, `${lines[2]}\n`);
    equal((await kvorum('export', path('keys.gz'))).code, 0);
    const unpacked = gunzipSync(await readFile(path('keys.gz'))).toString();
    deepEqual(unpacked.trimEnd().split('\n').toSorted(), lines);
  });

  it('warns a user who is confined to keyspaces, or may not list indexes', async () => {
    doesNotMatch((await kvorum('export', '--no-snapshot')).stderr, /warning/);
    await connection.send(
      'ACL',
      'SETUSER',
      'tenant',
      ...'on >x db=0 ~* +@all -@admin -@search'.split(' '),
    );
    const url = `redis://tenant:x@${cluster.nodes[0]?.address}`;
    const confined = await runKvorum(['export', '--url', url]);
    match(confined.stderr, /may lack keyspaces other than default, because its user may not read/);
    match(confined.stderr, /may have search indexes, but listing them has failed/);
    equal(await connection.send('ACL', 'DELUSER', 'tenant'), 1);
  });

  it('is not mistaken for complete if it fails', async () => {
    equal((await kvorum('export', path('failed.jsonl'), '--keyspace', 'missing')).code, 2);
    deepEqual(
      (await readdir(directory)).filter((name) => /failed|\.part$/.test(name)),
      [],
    );
    const { stdout } = await kvorum('export', '--keyspace', 'missing');
    const { stderr } = await runKvorum(['import', ...urlFlags()], { stdin: lines[0] + stdout });
    match(stderr, /the export that wrote this file failed/);
    const child = spawn(process.execPath, [PROGRAM, 'export', ...urlFlags()]);
    child.stdout.destroy();
    deepEqual(await once(child, 'exit'), [141, null]);
  });

  it('restores the same data into an empty cluster', async () => {
    await connection.send('FLUSHALL');
    deepEqual(await runImport([], Buffer.from((await kvorum('export')).stdout)), { code: 0 });
    deepEqual(await runImport([path('keys.gz')]), { code: 0, written: 3 });
    deepEqual(await runImport([path('keys.jsonl')]), { code: 0, same: 3 });
    await kvorum('export', path('again.jsonl'));
    deepEqual(await readSortedLines(path('again.jsonl')), lines);
  });

  it('reports siblings that the target keyspace cannot keep', async () => {
    const leftOut = { 'siblings of a key whose keyspace keeps only the newest value': 1 };
    const expected = { code: PARTIAL, written: 2, skipped: 1, leftOut };
    deepEqual(await runImport([path('keys.jsonl'), '--keyspace', '3']), expected);
  });

  it('replaces existing keys only with --overwrite', async () => {
    await connection.send('SET', 'text', 'newer');
    const report = path('report.jsonl');
    const counts = await runImport([path('keys.jsonl'), '--report', report]);
    deepEqual(counts, { code: PARTIAL, same: 2, kept: 1 });
    equal(
      (await readSortedLines(report))[0],
      '{"keyspace":"default","key":"text","outcome":"kept"}',
    );
    equal((await stat(report)).mode & 0o777, 0o600);
    const nowhere = path('missing/report.jsonl');
    const { code, stderr } = await kvorum('import', path('keys.jsonl'), '--report', nowhere);
    deepEqual(
      [code, stderr.split('\n')[0]],
      [1, `error IO_ERROR: cannot write the report ${nowhere}`],
    );
    equal(String(await connection.send('GET', 'text')), 'newer');
    await runImport([path('keys.jsonl'), '--overwrite']);
    equal(String(await connection.send('GET', 'text')), 'Grüße');
  });

  it('brings back a deleted key only with --missing', async () => {
    await connection.send('DEL', 'text');
    const { code, stderr } = await kvorum('import', path('keys.jsonl'));
    match(stderr, /lacks the key text .*a client may have deleted.*--missing/s);
    deepEqual([code, await connection.send('GET', 'text')], [2, null]);
    deepEqual(await runImport([path('keys.jsonl'), '--missing']), { code: 0, written: 1, same: 2 });
  });

  it('adds new keys to a finished import, and notices that all its keys are deleted', async () => {
    const encode = (...keys: string[]) => {
      return Buffer.from(JSON.stringify(keys.map((key) => ({ key, value: 'imported' }))));
    };
    deepEqual(await runImport([], encode('a', 'b')), { code: 0, written: 2 });
    const stdin = encode('a', 'b', 'c');
    deepEqual(await runImport([], stdin), { code: 0, written: 1, same: 2 });
    await connection.send('DEL', 'a', 'b', 'c');
    for (const flags of [['--dry-run'], []]) {
      const { stderr } = await runKvorum(['import', ...flags, ...urlFlags()], { stdin });
      match(stderr, /an earlier import into keyspace \w+ has finished/);
    }
    equal(await connection.send('EXISTS', 'a', 'b', 'c'), 0);
  });

  it('is continued by the same command after a failure', async () => {
    deepEqual(await runImport([], Buffer.from('{"key":"earlier","value":"1"}')), {
      code: 0,
      written: 1,
    });
    const stdin = Buffer.from('[{"key":"x","value":"1"},{"key":"y","value":"1"}]');
    await connection.send('ACL', 'SETUSER', 'loader', 'on', '>x', '%R~*', '~x', '+@all');
    const url = `redis://loader:x@${cluster.nodes[0]?.address}`;
    const failed = await runKvorum(['import', '--url', url], { stdin });
    match(failed.stderr, /Repeat the command to continue/);
    await connection.send('ACL', 'DELUSER', 'loader');
    // The failure may have overtaken the permitted write.
    await connection.send('SET', 'x', '1');
    deepEqual(await runImport([], stdin), { code: 0, written: 1, same: 1 });
  });

  it("is rejected with the invalid line's number before anything is written", async () => {
    const faults = [
      ['{"key":"second"}', /input:2: the entry has no "value"/],
      ['{"key":"first","value":"2"}', /input:2: the key first is also in line 1/],
      [
        '{"keyspace":"default","key":"first","value":"2"}',
        /first is in the keyspaces 0 and default/,
      ],
    ] as const;
    for (const [line, message] of faults) {
      const stdin = `{"key":"first","value":"1"}\r\n${line}\r\n`;
      const { code, stderr } = await runKvorum(['import', ...urlFlags()], { stdin });
      equal(code, 2);
      match(stderr, message);
    }
    equal(await connection.send('GET', 'first'), null);
  });

  it('round-trips the longest key and a value that APPEND grew past 16 MiB', async () => {
    await connection.send('FLUSHALL');
    const key = Buffer.alloc(16 * 1024, 0xff);
    const value = Buffer.alloc(17 * MIB, 'binary \xff\0', 'latin1');
    equal(await connection.send('SET', key, value.subarray(0, 16 * MIB), 'PXAT', 2e15), 'OK');
    equal(await connection.send('APPEND', key, value.subarray(16 * MIB)), value.length);
    equal((await kvorum('export', path('large.jsonl'))).code, 0);
    await connection.send('DEL', key);
    deepEqual(await runImport([path('large.jsonl')]), { code: 0, written: 1 });
    ok(value.equals((await connection.send('GET', key)) as Buffer));
    equal(await connection.send('PEXPIRETIME', key), 2e15);
  });
});
