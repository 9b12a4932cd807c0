// Tests `kvorum backup --every` and `kvorum restore --at` with real processes, and what a crash
// between any two steps leaves in a backup directory.

import { deepEqual, equal, fail, match, ok, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { listBackupFiles, manifestName } from '../../src/tools/admin/backup/backup-directory.ts';
import type { BackupPin } from '../../src/tools/admin/backup/backup-pins.ts';
import { type BackupReport, BackupSeries } from '../../src/tools/admin/backup/backup-run.ts';
import type { StoreWriter } from '../../src/tools/admin/backup/backup-store.ts';
import { checkFiles } from '../../src/tools/admin/backup/check-backup.ts';
import { ClusterCopies } from '../../src/tools/admin/backup/cluster-copies.ts';
import { DirectoryStore } from '../../src/tools/admin/backup/directory-store.ts';
import { readManifests } from '../../src/tools/admin/backup/manifest-file.ts';
import { Progress } from '../../src/tools/admin/progress.ts';
import { selectAndPinBackup } from '../../src/tools/admin/restore/select-backup.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';

const ACCOUNTS = Array.from({ length: 40 }, (_, index) => `account:${index}`);
const BALANCE = 100;
/** The pause between transfers is much shorter than a backup, so every backup meets transfers. */
const PAUSE_MS = 20;
const TRANSFER = `
  redis.call('DECRBY', KEYS[1], 7)
  redis.call('INCRBY', KEYS[2], 7)
  return redis.call('RPUSH', KEYS[3], string.rep('.', 200))`;

/** Starts `kvorum backup --every`. */
function startBackups(t: TestContext, directory: string, { httpUrl }: RunningNode) {
  const args = [PROGRAM, 'backup', directory, '--every', '1s', '--json', '--url', httpUrl];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const kill = async () => {
    child.kill('SIGKILL');
    await closed;
  };
  t.after(kill);
  /** Returns the first point that begins after this call. */
  const nextPoint = async (): Promise<BackupReport> => {
    for (const nowMs = Date.now(); ;) {
      const { done, value } = await lines.next();
      ok(!done, 'the command has ended');
      const report: BackupReport = JSON.parse(value);
      if (Date.parse(report.begunAt) > nowMs) return report;
    }
  };
  return { kill, nextPoint };
}

test('--at brings back the transfers from before a FLUSHDB', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [first, second] = cluster.nodes as [RunningNode, RunningNode];
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const kvorum = async (...args: string[]) => {
    const { code, stdout, stderr } = await runKvorum([...args, '--url', first.httpUrl]);
    equal(code, 0, stderr);
    return stdout;
  };

  const directory = join(cluster.directory, 'points');
  equal(await redis.send('MSET', ...ACCOUNTS.flatMap((key) => [key, BALANCE])), 'OK');
  let isRunning = true;
  t.after(() => (isRunning = false));
  let acknowledged = 0;
  const transferring = (async () => {
    for (let round = 0; isRunning; round++) {
      const keys = [round, round * round + 1].map((at) => ACCOUNTS[at % ACCOUNTS.length]!);
      const reply = await redis.send('EVAL', TRANSFER, 3, ...keys, 'journal');
      if (typeof reply === 'number') acknowledged = reply;
      await sleep(PAUSE_MS);
    }
  })();
  const killed = startBackups(t, directory, second);
  await killed.nextPoint();
  await killed.kill();
  const backups = startBackups(t, directory, second);
  await backups.nextPoint();
  await cluster.kill(1);
  await backups.nextPoint();
  await cluster.restart(1);
  const expected = acknowledged;
  const point = await backups.nextPoint();
  deepEqual(point.warnings, []);
  isRunning = false;
  await transferring;
  equal(await redis.send('FLUSHDB'), 'OK');
  equal((await backups.nextPoint()).keyspaces[0]?.keys, 0);
  equal((await metricsOf(first))('kvorum_restore_point_interval_seconds'), 1);

  const checkTotal = async () => {
    const balances = (await redis.send('MGET', ...ACCOUNTS)) as Buffer[];
    equal(
      balances.reduce((sum, each) => sum + Number(each), 0),
      ACCOUNTS.length * BALANCE,
    );
    const journal = (await redis.send('LRANGE', 'journal', 0, -1)) as Buffer[];
    ok(expected > 0 && journal.length >= expected, `${journal.length} of ${expected} transfers`);
  };
  const at = new Date(Date.parse(`${point.snapshotAt}`) + 1).toISOString();
  const beside = await kvorum('restore', directory, '--at', at, '--into', 'before');
  ok(beside.startsWith(`backup ${point.number} has the state of ${point.snapshotAt}`), beside);
  equal(await redis.send('DBSIZE'), 0);
  equal(await redis.send('SELECT', /defined as number (\d+)/.exec(beside)?.[1] ?? ''), 'OK');
  await checkTotal();
  await backups.kill();
  await redis.send('SELECT', 0);
  await kvorum('restore', directory, '--at', at);
  await checkTotal();
  match(
    (await runKvorum(['restore', directory, '--at', '1d ago'])).stderr,
    /no backup from before .*oldest/s,
  );
});

test('a series of backups', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [first] = cluster.nodes as [RunningNode];
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const store = new DirectoryStore(join(cluster.directory, 'thinned'));
  const copies = await ClusterCopies.open({ url: first.httpUrl, timeout: '60s' });
  const lock = await store.lock();
  t.after(() => lock.release());
  // A crash can stop a removal after any file.
  const writer: StoreWriter = {
    ...lock,
    async remove(names) {
      for (const name of names) {
        await lock.remove([name]);
        const { manifestNames } = await listBackupFiles(store);
        for await (const manifest of readManifests(store, manifestNames, ({ error }) =>
          fail(error),
        ))
          await checkFiles(store, manifest);
      }
    },
  };
  const progress = new Progress('backup', { isForTerminals: true });
  const series = new BackupSeries({
    store,
    writer,
    progress,
    wantsSnapshot: true,
    everyMs: 1_000,
    retention: { keep: 2 },
  });
  t.after(() => series.close());
  let keyCount = 0;
  const addKey = async () => {
    equal(await redis.send('SET', `{a}${keyCount++}`, 'value'), 'OK');
    return await series.backUp(copies);
  };

  await t.test('every backup is intact at each step of thinning and compaction', async () => {
    const [oldest] = (await addKey()).files;
    while ((await readdir(store.location)).includes(`${oldest?.name}`)) {
      equal((await addKey()).fetched.keys, 1);
      ok(keyCount < 100, 'the first file is never removed');
    }
  });

  await t.test('no delta builds on a missing file', async () => {
    const { files } = await addKey();
    await series.close();
    await rm(join(store.location, `${files.at(-2)?.name}`));
    writer.remove = lock.remove;
    const { damage, fetched } = await series.backUp(copies);
    deepEqual([damage.length, fetched.keys], [1, keyCount]);
  });

  await t.test('no delta follows the removal of its consumer', async () => {
    const { consumer } = await addKey();
    ok((await fetch(`${first.httpUrl}/v1/consumers/${consumer?.name}`, { method: 'DELETE' })).ok);
    equal((await addKey()).fetched.keys, keyCount);
    equal((await addKey()).fetched.keys, 1);
  });

  await t.test('a backup that is pinned just before its removal keeps its files', async (t) => {
    const doomed = await addKey();
    let pin: BackupPin | undefined;
    t.mock.method(writer, 'remove', async (names: readonly string[]) => {
      if (names.includes(manifestName(doomed.number))) pin = await store.pin(doomed.number);
      await lock.remove(names);
    });
    const [oldest] = doomed.files;
    while ((await addKey()).files.some(({ name }) => name === oldest?.name)) ok(keyCount < 100);
    await addKey();
    await checkFiles(store, doomed);
    await pin?.release();
    await addKey();
    await rejects(checkFiles(store, doomed), /it is missing/);
  });

  await t.test('a restore chooses again if its backup is removed before the pin', async (t) => {
    const { number } = await addKey();
    const pinLate = async () => {
      await addKey();
      await addKey();
      return await new DirectoryStore(store.location).pin(number);
    };
    t.mock.method(store, 'pin', pinLate, { times: 1 });
    const { manifest, pin } = await selectAndPinBackup(store, {}, fail);
    deepEqual([manifest.number, await lock.listPinned()], [number + 2, [number + 2]]);
    await pin?.release();
  });
});
