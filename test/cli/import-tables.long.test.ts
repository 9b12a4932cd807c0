// Imports and restores load an empty keyspace as tables, with the same result as through commands.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, beforeEach, test } from 'node:test';
import { BatchWriter } from '../../src/cluster/keyspace/bulk-load/load-batch.ts';
import type { LoadResponse } from '../../src/server/api/loads.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { seedsFrom } from '../support/inputs/test-repeats.ts';
import { requires } from '../support/tools.ts';
import { ImporterProcess, PROMPT_SOURCE } from '../support/transfer/test-importer.ts';
import {
  assertHasKeys,
  countKeyWrites,
  withoutProgress,
  writeExport,
} from '../support/transfer/test-loads.ts';
import { assertSameKeys, FeedCopy } from '../support/transfer/test-moved-data.ts';
import {
  FAR_EXPIRY_MS,
  generateLines,
  SIBLINGS_MAX,
} from '../support/transfer/test-random-keys.ts';
import { listServer, TestSource } from '../support/transfer/test-source-server.ts';
import { until } from '../support/until.ts';

const KEYSPACES = {
  default: '',
  siblings: 'conflict-rule = "siblings"',
  small: 'conflict-rule = "siblings"\nsiblings-max = 3\nobject-max = "1mb"',
  expiring: 'ttl = "1h"',
  locks: 'consistency = "linearizable"',
};
const CONFIGURATION = Object.entries(KEYSPACES)
  .map(([name, options], at) => `[[keyspaces]]\nnumber = ${at}\nname = "${name}"\n${options}\n`)
  .join('');
const NAMES = Object.keys(KEYSPACES);
/** A keyspace with this key is not empty, so an import uses commands. */
const OCCUPANT = 'occupant';
const PARTIAL = 6;
const LONG_COMMAND = { timeoutMs: 300_000 };

let cluster: RunningCluster;
let first: RunningNode;
let connections: RespConnection[];
let redis: RespConnection;

before(async () => {
  cluster = await startCluster({ nodes: 3, configuration: CONFIGURATION });
  first = cluster.nodes[0] as RunningNode;
  connections = await Promise.all(cluster.nodes.map((_, index) => cluster.connect(index)));
  redis = connections[0] as RespConnection;
});

beforeEach(async () => equal(await redis.send('FLUSHALL'), 'OK'));

after(async () => {
  await Promise.all(connections.map((connection) => connection.close()));
  await cluster.stop();
});

const path = (name: string) => join(cluster.directory, name);

/** The log omits repeated lines, so a command whose loads are counted needs a user of its own. */
async function createUser(name: string, rules = '~* +@all') {
  equal(await redis.send('ACL', 'SETUSER', name, 'on', '>x', ...rules.split(' ')), 'OK');
  const isLoad = (line: string) => line.includes(`"user":"${name}"`) && line.includes('/loads"');
  return {
    url: first.url.replace('//', `//${name}:x@`),
    countLoads: () => first.log.split('\n').filter(isLoad).length,
  };
}

async function kvorum(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runKvorum([...args, '--url', first.url], LONG_COMMAND);
  equal(code, 0, stderr);
  return stdout;
}

/** Returns all that the command tells the user, and the number of commands that wrote keys. */
async function runImport(file: string, url = first.url) {
  const writesBefore = await countKeyWrites(connections);
  const args = ['import', file, '--json', '--report', path('report'), '--url', url];
  const { code, stdout, stderr } = await runKvorum(args, LONG_COMMAND);
  ok(code === 0 || code === PARTIAL, stderr);
  const { seconds, ...counts } = JSON.parse(stdout);
  const report = (await readFile(path('report'), 'utf8')).split('\n').sort();
  const commands = (await countKeyWrites(connections)) - writesBefore;
  return { told: { code, counts, report }, stderr: withoutProgress(stderr), commands };
}

async function sendToAllKeyspaces(...words: string[]): Promise<unknown[]> {
  const replies = [];
  for (const name of NAMES.toReversed()) {
    await redis.send('SELECT', name);
    replies.push(await redis.sendWords(words));
  }
  return replies;
}

/** Returns the lines of an export by key and piece, without the times that depend on the clock. */
async function exportKeys(): Promise<Map<string, unknown>> {
  const normalize = (name: string, value: unknown) => {
    if (name === 'seenAt') return undefined;
    return name === 'expiresAt' && Number(value) < FAR_EXPIRY_MS ? 'the default' : value;
  };
  const lines = (await kvorum('export')).trimEnd().split('\n');
  const entries = lines.map((line) => JSON.parse(line, normalize));
  return new Map(
    entries.map((each) => [JSON.stringify([each.keyspace, each.key, each.piece]), each]),
  );
}

async function readEncodings(): Promise<Map<string, unknown>> {
  const keys = (await redis.send('KEYS', '*')) as Buffer[];
  const rows = keys.map(async (key) => {
    return [key.toString('latin1'), String(await redis.send('OBJECT', 'ENCODING', key))] as const;
  });
  return new Map(await Promise.all(rows));
}

/** A digest of all ones stands for replicas that differ. */
async function assertEqualReplicas(): Promise<void> {
  for (const name of NAMES) {
    const response = await fetch(`${first.httpUrl}/v1/keyspaces/${name}/digests`);
    const digests = new BigInt64Array(await response.arrayBuffer());
    equal(digests.indexOf(-1n), -1, `the replicas of ${name} are equal`);
  }
}

/** A linearizable keyspace refuses loads until the deletes of the previous test are purged. */
async function untilLocksAcceptLoads(): Promise<void> {
  const url = `${first.httpUrl}/v1/keyspaces/locks/loads`;
  const { time } = await until('the keyspace "locks" accepts a load', async () => {
    return ((await (await fetch(url, { method: 'POST' })).json()) as LoadResponse).load;
  });
  equal((await fetch(`${url}/${time}`, { method: 'DELETE' })).status, 200);
}

for (const seed of seedsFrom(1, 1)) {
  test(`tables and commands give the same keys and reports, seed ${seed}`, async (t) => {
    const parts = NAMES.map((keyspace, at) => {
      const hasLargeCollections = keyspace === 'default' || keyspace === 'locks';
      return generateLines({ seed: 100 * seed + at, keyspace, count: 80, hasLargeCollections });
    });
    const lines = (await Promise.all(parts)).flat();
    await writeFile(path('random.jsonl'), lines);
    const client = await connect({ nodes: [first.url] });
    t.after(() => client.close());
    const feed = new FeedCopy(client, `copy-${seed}`);
    await feed.follow();
    await kvorum('backup', path(`backup-${seed}`));

    await untilLocksAcceptLoads();
    const tables = await runImport(path('random.jsonl'));
    equal(tables.stderr, '');
    const overLimit = tables.told.report.filter((line) => line.includes('-max of its keyspace'));
    ok(tables.commands <= SIBLINGS_MAX * overLimit.length, 'only these keys need commands');
    const { written, expired, leftOut } = tables.told.counts;
    ok(written > 200 && expired > 0 && Object.keys(leftOut).length >= 2, 'all outcomes occur');
    await assertEqualReplicas();
    const loaded = await exportKeys();
    const sizes = await sendToAllKeyspaces('DBSIZE');
    const encodings = await readEncodings();
    await feed.follow();
    equal(feed.keys.size, encodings.size);
    await kvorum('backup', path(`backup-${seed}`));

    await redis.send('FLUSHALL');
    await sendToAllKeyspaces('SET', OCCUPANT, '1');
    const commands = await runImport(path('random.jsonl'));
    await sendToAllKeyspaces('DEL', OCCUPANT);
    ok(commands.commands >= written);
    deepEqual(tables.told, commands.told);
    assertSameKeys(loaded, await exportKeys());
    assertSameKeys(encodings, await readEncodings());
    deepEqual(sizes, await sendToAllKeyspaces('DBSIZE'));

    await redis.send('FLUSHALL');
    const { url, countLoads } = await createUser(`restorer-${seed}`);
    const restore = ['restore', path(`backup-${seed}`), '--keys-only', '--url', url];
    const { code, stderr } = await runKvorum(restore, LONG_COMMAND);
    deepEqual([code, countLoads()], [0, NAMES.length], stderr);
    await assertEqualReplicas();
    assertSameKeys(await exportKeys(), loaded);
  });
}

/** Runs an import, and lets a client write after its load has begun and before it has its keys. */
async function importBesideClient(flags: readonly string[]) {
  const { url, countLoads } = await createUser(`importer${flags.join('')}`);
  const args = [PROGRAM, 'import', ...flags, '--json', '--url', url];
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'ignore'] });
  await until('the load has begun', () => countLoads() > 0);
  // The node logs a request when it arrives, and answers a later request later.
  await (await fetch(`${first.httpUrl}/v1/keyspaces/default/loads`, { method: 'POST' })).text();
  await redis.send('MSET', 'written', 'own', 'deleted', 'own', 'new', 'own', 'same', 'imported');
  await redis.send('HSET', 'hash', 'own', 'field');
  await redis.send('DEL', 'deleted');
  const strings = ['written', 'deleted', 'same', 'other'].map((key) => ({
    key,
    value: 'imported',
  }));
  const items = Array.from({ length: 6_000 }, (_, index) => [`field${index}`, 'imported']);
  const entries = [...strings, { key: 'hash', type: 'hash', items }];
  child.stdin.end(JSON.stringify(entries.map((entry) => ({ keyspace: 'default', ...entry }))));
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, 'close')]);
  const values = (await redis.send('MGET', 'written', 'deleted', 'other', 'new')) as unknown[];
  deepEqual(values.map(String), ['own', 'null', 'imported', 'own']);
  equal(await redis.send('HLEN', 'hash'), 1);
  const { written, same, kept } = JSON.parse(output);
  return { code, written, same, kept };
}

test('clients keep what they write and delete during an import', async () => {
  deepEqual(await importBesideClient([]), { code: PARTIAL, written: 1, same: 1, kept: 3 });
  await redis.send('FLUSHALL');
  deepEqual(await importBesideClient(['--overwrite']), { code: 0, written: 5, same: 0, kept: 0 });
});

test('a repeated import and a check accept the default expiry of strings', async (t) => {
  const entries = [
    ...['unchanged', 'extended'].map((key) => ({ key, value: 'text' })),
    { key: 'list', type: 'list', items: ['item'] },
  ];
  const inKeyspace = entries.map((entry) => ({ keyspace: 'expiring', ...entry }));
  await writeFile(path('expiring.jsonl'), JSON.stringify(inKeyspace));
  const importAgain = async () => {
    const { code, counts } = (await runImport(path('expiring.jsonl'))).told;
    return { code, written: counts.written, same: counts.same, kept: counts.kept };
  };
  const check = () => runKvorum(['import', path('expiring.jsonl'), '--check', '--url', first.url]);
  deepEqual(await importAgain(), { code: 0, written: 3, same: 0, kept: 0 });
  deepEqual(await importAgain(), { code: 0, written: 0, same: 3, kept: 0 });
  equal((await check()).code, 0);
  await redis.send('SELECT', 'expiring');
  t.after(() => redis.send('SELECT', 'default'));
  await redis.send('EXPIRE', 'extended', 7_200);
  await redis.send('EXPIRE', 'list', 60);
  deepEqual(await importAgain(), { code: PARTIAL, written: 0, same: 1, kept: 2 });
  const { code, stdout } = await check();
  deepEqual(
    [code, stdout.match(/unchanged|extended|list/g)?.sort()],
    [PARTIAL, ['extended', 'list']],
  );
});

test('a user needs no further rights, and loads only what it may write', async () => {
  const list = Array.from({ length: 6_000 }, (_, index) => String(index));
  const entries = [
    { key: 'app:string', value: 'text' },
    { key: 'app:list', type: 'list', items: list },
  ];
  await writeFile(path('app.jsonl'), JSON.stringify(entries));
  const importAs = async (name: string, rules: string) => {
    await redis.send('FLUSHALL');
    const result = await runImport(path('app.jsonl'), (await createUser(name, rules)).url);
    deepEqual([result.told.counts.written, await redis.send('LLEN', 'app:list')], [2, list.length]);
    return result;
  };
  const writer = await importAs('writer', '~* +@all -@admin');
  const tenant = await importAs('tenant', '~app:* ~kvorum-import:* +@all -@admin');
  equal(writer.stderr, '');
  match(tenant.stderr, /^Writing key by key.*: the user may not RESTORE all keys/);
  equal(tenant.commands, writer.commands + 1, 'the writer loads the string, but not the pages');

  const post = (user: string, path: string, body?: Buffer) => {
    const headers = { authorization: `Basic ${btoa(`${user}:x`)}` };
    const url = `${first.httpUrl}/v1/keyspaces/0/${path}`;
    return fetch(url, { method: 'POST', headers, ...(body && { body }) });
  };
  const { load } = (await (await post('writer', 'loads')).json()) as { load: { time: number } };
  const batches = `loads/${load.time}/batches`;
  const batch = new BatchWriter();
  batch.addStrings(Buffer.from('other'), [{ value: Buffer.from('text'), expiresAt: 0 }]);
  equal((await post('tenant', batches, batch.take())).status, 403);
  const chunk = { token: 1, isFirst: true, isLast: true, pages: [], value: undefined };
  batch.addChunk({ ...chunk, key: Buffer.from('other') });
  equal((await post('writer', batches, batch.take())).status, 403);
  equal((await post('writer', batches, Buffer.from('no batch'))).status, 400);
  equal(await redis.send('CONFIG', 'SET', 'maxmemory', '1'), 'OK');
  try {
    batch.addStrings(Buffer.from('other'), [{ value: Buffer.from('text'), expiresAt: 0 }]);
    equal((await post('writer', batches, batch.take())).status, 507);
  } finally {
    await redis.send('CONFIG', 'SET', 'maxmemory', '0');
  }
  equal(await redis.send('EXISTS', 'other'), 0);
});

test('keys that may reach a size limit are written with commands', async (t) => {
  await writeExport(path('limit.jsonl'), new BulkKeys({ count: 60, valueBytes: 1e5, seed: 1 }));
  equal(await redis.send('CONFIG', 'SET', 'maxmemory', '10mb'), 'OK');
  t.after(() => redis.send('CONFIG', 'SET', 'maxmemory', '0'));
  const { commands, stderr } = await runImport(path('limit.jsonl'));
  match(stderr, /: the keys may reach the size limit\.$/m);
  ok(commands >= 60);
});

test(
  'the first copy of --follow is loaded, with near expiries postponed',
  requires('valkey9'),
  async (t) => {
    const source = await TestSource.start('valkey9', ...PROMPT_SOURCE);
    t.after(() => source.stop());
    const fields = Array.from({ length: 6_000 }, (_, index) => [`field${index}`, index]).flat();
    await source.run('HSET', 'large', ...fields);
    await source.runAll([
      'SET near 1 EX 1000',
      'SET soon 1 EX 1100',
      'SET far 1 EX 9000',
      'HSET small near 1 far 2 never 3',
      'HEXPIRE small 1000 FIELDS 1 near',
      'HEXPIRE small 9000 FIELDS 1 far',
      'HEXPIRE large 1000 FIELDS 1 field1',
      'HEXPIRE large 9000 FIELDS 1 field2',
      'EXPIRE large 1000',
    ]);
    const writesBefore = await countKeyWrites(connections);
    const importer = new ImporterProcess(
      [source.url, '--url', first.url],
      '--expiry-margin',
      '1000s',
    );
    t.after(() => importer.kill());
    await importer.untilPhase('following');
    equal(await countKeyWrites(connections), writesBefore);
    const isPostponed = async (line: string) => {
      return Number(String(await redis.sendWords(line.split(' ')))) > 1e9;
    };
    const near = [
      'TTL near',
      'TTL large',
      'HTTL small FIELDS 1 near',
      'HTTL large FIELDS 1 field1',
    ];
    const far = ['TTL far', 'HTTL small FIELDS 1 far', 'HTTL large FIELDS 1 field2'];
    for (const line of near) equal(await isPostponed(line), true, line);
    for (const line of far) equal(await isPostponed(line), false, line);
    await importer.cutOver();
    deepEqual(await listServer(redis, ['0']), await listServer(source.connection, ['0']));
  },
);

/** Kills a command as soon as its first batch is stored. */
async function interrupt(...words: string[]): Promise<void> {
  await mkdir(path('temporary'), { recursive: true });
  const env = { ...process.env, TMPDIR: path('temporary') };
  const args = [PROGRAM, ...words, '--url', first.url];
  const child = spawn(process.execPath, args, { env, stdio: 'ignore' });
  await until('a batch is stored', async () => Number(await redis.send('DBSIZE')) > 0);
  child.kill('SIGKILL');
  await once(child, 'close');
  deepEqual(await readdir(path('temporary')), []);
}

test('the same command finishes a killed restore, and an import with a node down', async () => {
  const keys = new BulkKeys({ count: 2_000, valueBytes: 50_000, seed: 1 });
  await writeExport(path('large.jsonl'), keys);
  await kvorum('import', path('large.jsonl'));
  await kvorum('backup', path('large'));
  await redis.send('FLUSHALL');
  await interrupt('restore', path('large'), '--keys-only');
  const restored = await kvorum('restore', path('large'), '--keys-only', '--json');
  const [{ left, written: added }] = JSON.parse(restored).keyspaces;
  ok(left > 0 && left + added === keys.count, restored);
  await assertHasKeys(redis, keys);
  const again = await runKvorum(['restore', path('large'), '--keys-only', '--url', first.url]);
  match(again.stderr, /the keyspace "default" has keys/);

  await redis.send('FLUSHALL');
  await connections.pop()?.close();
  await cluster.kill(2);
  await first.sees(2);
  await interrupt('import', path('large.jsonl'));
  const { told, commands } = await runImport(path('large.jsonl'));
  const { same, written } = told.counts;
  deepEqual([told.code, same + written], [0, keys.count]);
  ok(same > 0 && commands < keys.count, `${same} keys were there, and the last slots are loaded`);
  // Each key has two copies, so it survives the loss of another node.
  await cluster.restart(2);
  await cluster.kill(1);
  await assertHasKeys(redis, keys);
});
