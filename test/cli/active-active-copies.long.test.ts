// Copies keys into and out of an active-active keyspace with the commands of the manual.

import { deepEqual, equal, match } from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { ACTIVE_ACTIVE_RELEASE } from '../../src/base/release.ts';
import { manifestName } from '../../src/tools/admin/backup/backup-directory.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { call, readCollection, type Sample, writeSample } from '../support/sample-collections.ts';

/** All of them have pages in an ordinary keyspace. */
const SAMPLES = (['hash', 'set', 'zset', 'list', 'stream'] as const).map((type): Sample => {
  return { key: `key:${type}`, type, size: 400 };
});
const LATER = 4_102_444_800_000;
const REFUSED = /128 KiB of an active-active keyspace: 1 \(huge\)|expiring fields.*: 1 \(fields\)/g;

test('a keyspace is copied into an active-active keyspace', { timeout: 600_000 }, async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(0);
  t.after(() => redis.close());
  const run = (line: string) => {
    return runKvorum([...line.split(' '), '--url', node.httpUrl], { cwd: cluster.directory });
  };
  const kvorum = async (line: string) => {
    const { code, stderr, stdout } = await run(line);
    equal(code, 0, stdout + stderr);
  };
  const readKeys = async (keyspace: string) => {
    await call(redis, 'SELECT', keyspace);
    return [
      await call(redis, 'GET', 'key:string'),
      await call(redis, 'PEXPIRETIME', 'key:hash'),
      ...(await Promise.all(SAMPLES.map(({ key }) => readCollection(redis, key)))),
    ];
  };
  const expectRefusal = async (line: string) => {
    const { code, stderr } = await run(line);
    equal(code, 2, stderr);
    equal(stderr.replaceAll('\n', ' ').match(REFUSED)?.length, 2, stderr);
    await call(redis, 'SELECT', 'sessions');
    equal(await call(redis, 'DBSIZE'), 0);
  };
  /** The keys have a table of entries only if they have no pages. */
  const expectCopy = async (expected: unknown) => {
    deepEqual(await readKeys('sessions'), expected);
    equal(await call(redis, 'DBSIZE'), SAMPLES.length + 1);
    for (const key of ['key:hash', 'key:set', 'key:zset']) {
      match(String(await call(redis, 'KV.EXPLAIN', key)), /merged from 400 entries/);
    }
  };

  for (const sample of SAMPLES) await writeSample(redis, sample);
  await call(redis, 'SET', 'key:string', 41);
  await call(redis, 'PEXPIREAT', 'key:hash', LATER);
  await call(redis, 'HSET', 'huge', 'a', 'x'.repeat(70_000), 'b', 'x'.repeat(70_000));
  await call(redis, 'HSETEX', 'fields', 'PXAT', LATER, 'FIELDS', 1, 'a', 1);
  const original = await readKeys('default');
  await kvorum('keyspace create sessions --preset active-active');

  await t.test('by an export and an import', async () => {
    await kvorum('export --keyspace default keys.jsonl');
    await expectRefusal('import keys.jsonl --keyspace sessions');
    await run('import keys.jsonl --keyspace sessions --skip-unsupported');
    await expectCopy(original);
  });

  await t.test('by a restore, as tables and key by key', async () => {
    await call(redis, 'FLUSHDB');
    await kvorum('backup saved');
    const restore = 'restore saved --keyspace default --into sessions';
    await expectRefusal(restore);
    await kvorum(`${restore} --match key:*`);
    await expectCopy(original);
    await call(redis, 'HSET', 'key:hash', 'added', 1);
    await call(redis, 'DEL', 'key:set', 'key:zset');
    await kvorum(`${restore} --match key:* --replace`);
    await expectCopy(original);
  });

  await t.test('and back by a backup, which needs this release', async () => {
    await call(redis, 'INCR', 'key:string');
    await call(redis, 'ZINCRBY', 'key:zset', 0.5, 'added');
    const changed = await readKeys('sessions');
    await kvorum('backup saved');
    const manifest = await readFile(join(cluster.directory, 'saved', manifestName(2)), 'utf8');
    equal(JSON.parse(manifest).neededRelease, ACTIVE_ACTIVE_RELEASE);
    await kvorum('restore saved --keyspace sessions --into 5');
    deepEqual(await readKeys('5'), changed);
    equal(await call(redis, 'HSET', 'key:hash', 'added', 1), 1);
    equal(await call(redis, 'ZREM', 'key:zset', 'added'), 1);
    deepEqual(await readCollection(redis, 'key:zset'), original[4]);
  });
});
