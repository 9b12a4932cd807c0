// Backs up and exports a cluster of real nodes while BullMQ runs on it. Both copies must be states
// that the queue has had. sim/tests/tools/admin/backup/ tests the same under faults.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { metricsOf } from '../support/node-metrics.ts';

const QUEUE = 'bull:numbers';
/** The copies begin after this many jobs. */
const JOBS_MIN = 50;

test('backups and exports of a busy cluster', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [first, second] = cluster.nodes as [RunningNode, RunningNode];
  const redis = new Redis(first.url, { retryStrategy: () => null });
  t.after(() => redis.disconnect());
  let jobCount = 0;

  await t.test('every job of BullMQ is in exactly one state', async (t) => {
    const directory = join(cluster.directory, 'backup');
    const file = join(cluster.directory, 'export.jsonl');
    const queue = new LibraryRun(t, BULLMQ, join(installLibraries(t), 'jobs'));
    const stopWorkers = queue.startWorkers(second);
    const copy = async (...words: string[]) => {
      const { snapshotAt } = JSON.parse(await kvorum(first, ...words, '--json'));
      ok(Date.parse(snapshotAt) > 0);
    };
    await queue.runJobsDuring(first, async () => {
      await queue.untilDone(JOBS_MIN);
      await Promise.all([copy('backup', directory), copy('export', file)]);
      // The second backup reuses the unchanged slots of the first.
      await copy('backup', directory);
    });
    jobCount = queue.doneJobs().length;
    await stopWorkers();
    for (const node of cluster.nodes) equal((await metricsOf(node))('kvorum_snapshots'), 0);

    const [target] = (await startCluster({ nodes: 1, owner: t })).nodes as [RunningNode];
    const restored = new Redis(target.url, { retryStrategy: () => null });
    t.after(() => restored.disconnect());
    for (const words of [
      ['restore', directory, '--backup', '1'],
      ['restore', directory],
      ['import', file],
    ]) {
      await restored.flushdb();
      await kvorum(target, ...words);
      await checkJobs(restored);
    }
  });

  await t.test('an export has merged values, and no expired fields', async () => {
    await kvorum(first, 'keyspace', 'create', 'tags', '--merge', 'set-union');
    const url = `${first.httpUrl}/v1/keyspaces/tags/keys/post`;
    const headers = { 'x-kvorum-context': `${(await fetch(url)).headers.get('x-kvorum-context')}` };
    for (const body of ['["a"]', '["b"]']) await fetch(url, { method: 'PUT', body, headers });
    const { value, siblings } = JSON.parse(await kvorum(first, 'export', '--keyspace', 'tags'));
    deepEqual([JSON.parse(value), siblings], [['a', 'b'], undefined]);

    await redis.select(2);
    await redis.hset('hash', 'kept', 1, 'ended', 2);
    await redis.call('HPEXPIRE', 'hash', 1, 'FIELDS', 1, 'ended');
    deepEqual(JSON.parse(await kvorum(first, 'export', '--keyspace', '2')).items, [['kept', '1']]);
  });

  await t.test('--no-snapshot copies the current data', async () => {
    for (const command of ['backup', 'export']) {
      const path = join(cluster.directory, `current-${command}`);
      const report = JSON.parse(await kvorum(first, command, path, '--no-snapshot', '--json'));
      equal(report.snapshotAt, undefined);
      ok((report.fetched ?? report).keys > jobCount);
    }
  });

  await t.test('a user without @admin exports key by key, and is warned', async () => {
    await redis.acl('SETUSER', 'reader', 'on', '>secret', '~*', '+@all', '-@admin');
    const url = `redis://reader:secret@127.0.0.1:${first.port}/2`;
    const { code, stdout, stderr } = await runKvorum(['export', '--url', url]);
    equal(code, 0, stderr);
    equal(JSON.parse(stdout).key, 'hash');
    match(stderr, /warning: this export is not a snapshot.*no permission/);
  });

  await t.test(
    'a slow reader gets the snapshot, after a flush and the death of its node',
    async (t) => {
      await redis.select(3);
      const keys = Array.from({ length: 80 }, (_, index) => `key${index}`).sort();
      for (const key of keys) await redis.set(key, 'x'.repeat(100_000));
      const child = spawn(process.execPath, [PROGRAM, 'export', '--url', `${second.url}/3`]);
      t.after(() => child.kill('SIGKILL'));
      const closed = once(child, 'close');
      await once(child.stdout, 'readable');
      await redis.flushdb();
      await cluster.kill(1);
      const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
      deepEqual(await closed, [0, null], stderr);
      const lines = stdout.trimEnd().split('\n');
      deepEqual(lines.map((line) => JSON.parse(line).key).sort(), keys);
    },
  );
});

/** Runs a command that must succeed without a warning, and returns its output. */
async function kvorum({ url }: RunningNode, ...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runKvorum([...words, '--url', url]);
  ok(code === 0 && !stderr.includes('warning'), `${words[0]} ended with ${code}: ${stderr}`);
  return stdout;
}

async function checkJobs(redis: Redis): Promise<void> {
  const ids = Array.from(
    { length: Number(await redis.get(`${QUEUE}:id`)) },
    (_, at) => `${at + 1}`,
  );
  ok(ids.length >= JOBS_MIN);
  const waiting = await redis.lrange(`${QUEUE}:wait`, 0, -1);
  const active = await redis.lrange(`${QUEUE}:active`, 0, -1);
  const completed = await redis.zrangebyscore(`${QUEUE}:completed`, '-inf', '+inf');
  deepEqual([...waiting, ...active, ...completed].sort(), ids.toSorted());
  const jobs = await Promise.all(ids.map((id) => redis.hgetall(`${QUEUE}:${id}`)));
  ok(jobs.every(({ data }) => data !== undefined));
  deepEqual(ids.filter((_, at) => jobs[at]?.finishedOn).sort(), completed.sort());
}
