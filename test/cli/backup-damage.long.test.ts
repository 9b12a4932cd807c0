// Tests backups and restores in a directory whose files were changed, cut, removed or added.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { mkdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { type Manifest, manifestName } from '../../src/tools/admin/backup/backup-directory.ts';
import { BackupSeries } from '../../src/tools/admin/backup/backup-run.ts';
import { ClusterCopies } from '../../src/tools/admin/backup/cluster-copies.ts';
import { DirectoryStore } from '../../src/tools/admin/backup/directory-store.ts';
import { Progress } from '../../src/tools/admin/progress.ts';
import { DamagedBackups } from '../support/backup-damage.contract.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';

test('damage to a backup directory', async (t) => {
  const fixture = await startCluster({ nodes: 1, owner: t });
  const { httpUrl } = fixture.nodes[0] as RunningNode;
  const redis = await fixture.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const store = new DirectoryStore(join(fixture.directory, 'backups'));
  const pathOf = (name: string) => join(store.location, name);
  const write = async (name: string, bytes: Buffer | string) => {
    await mkdir(dirname(pathOf(name)), { recursive: true });
    await writeFile(pathOf(name), bytes);
  };
  const remove = (name: string) => rm(pathOf(name));
  const cluster = await ClusterCopies.open({ url: httpUrl, timeout: '60s' });
  const backups = await DamagedBackups.create({ store, cluster, redis, write, remove });
  const run = (command: string, ...args: string[]) => {
    return runKvorum([command, store.location, ...args, '--url', httpUrl]);
  };
  const expectExactBackup = async () => {
    const contents = await backups.readContents();
    const report = await backups.backUp();
    await backups.expectRestore({ manifest: await backups.check({}), contents });
    return report;
  };

  await t.test('after damage to any one file, each point is exact or refused', async () => {
    await backups.checkProperty(isThorough ? 10 : 1, [
      { kind: 'digit', name: 'backup-0007.json', position: 150 },
      { kind: 'truncate', name: 'backup-0003.json', position: 100 },
      { kind: 'remove', name: 'backup-0007.json', position: 0 },
      { kind: 'bit', name: 'slots-000001.kvslots', position: 10_000 },
      { kind: 'add', name: 'notes.new', position: 0 },
    ]);
  });

  await t.test('canary: a restore without the check brings back a changed value', async () => {
    await backups.apply({ kind: 'bit', name: 'slots-000001.kvslots', position: 10_000 });
    await rejects(backups.expectRestore(backups.points[0]!), { code: 'ERR_ASSERTION' });
  });

  await t.test('--replace never falls back to an older backup', async () => {
    await backups.apply({ kind: 'remove', name: 'backup-0007.json', position: 0 });
    const contents = await backups.changeKeys();
    const { code, stderr } = await run('restore', '--replace');
    match(stderr, /backup-0007\.json: it is missing.*--backup 6/s);
    deepEqual([code, await backups.readContents()], [1, contents]);
    const list = await run('restore', '--list', '--json');
    match(list.stderr, /warning: backup 7 cannot be restored/);
    equal(JSON.parse(list.stdout).length, 6);
  });

  await t.test("a damaged lock is repaired, and the user's files keep their mode", async () => {
    await write('lock.db', 'This is not a database.');
    await write('plan.txt', 'Test a restore.');
    const { mode } = await stat(pathOf('plan.txt'));
    const { code, stderr } = await run('backup');
    equal(code, 0, stderr);
    equal((await stat(pathOf('plan.txt'))).mode, mode);
  });

  await t.test('a damaged file of an interrupted backup is not reused', async () => {
    equal(await redis.send('SET', 'order', 'unpaid'), 'OK');
    const before = await backups.listNames();
    await backups.backUp();
    for (const name of (await backups.listNames()).filter((each) => !before.includes(each))) {
      const text = await readFile(pathOf(name), 'latin1');
      await write(name, Buffer.from(text.replace('unpaid', 'repaid'), 'latin1'));
      if (!name.startsWith('slots-')) await remove(name);
    }
    await expectExactBackup();
  });

  await t.test('a changed file with its former size and time is not reused', async () => {
    const path = pathOf(`${(await backups.check({})).files[0]?.name}`);
    await utimes(path, 1, 1);
    deepEqual((await backups.backUp()).damage, []);
    await writeFile(path, (await readFile(path)).fill(0, 20, 40));
    await utimes(path, 1, 1);
    equal((await expectExactBackup()).damage.length, 1);
  });

  await t.test('damage to manifests without a checksum does not pass into a backup', async () => {
    await backups.apply({ kind: 'remove', name: 'latest-0007.new', position: 0 });
    const writeLegacy = ({ lastFileNumber, previousAtMs, sha256, ...legacy }: Manifest) => {
      return write(manifestName(legacy.number), JSON.stringify(legacy));
    };
    await writeLegacy({ ...(await backups.check({ backup: '2' })), clusterUuid: 'changed' });
    const latest = await backups.check({});
    await writeLegacy({ ...latest, files: latest.files.slice(1) });
    match((await expectExactBackup()).warnings.join(), /backup 2 cannot.*backup 7 cannot/);
  });

  await t.test(
    'a running job keeps the files of a damaged manifest until it is gone',
    async (t) => {
      await backups.apply({ kind: 'add', name: 'Thumbs.db', position: 0 });
      const writer = await store.lock();
      t.after(() => writer.release());
      const progress = new Progress('backup', { isForTerminals: true });
      const retention = { keep: 4 };
      const series = new BackupSeries({ store, writer, progress, retention, wantsSnapshot: true });
      await series.backUp(cluster);
      await write('backup-0005.json', '{');
      match((await series.backUp(cluster)).warnings.join(), /backup 5 cannot be restored/);
      ok((await backups.listNames()).includes('slots-000005.kvslots'));
      await remove('backup-0005.json');
      deepEqual((await series.backUp(cluster)).warnings, []);
      ok(!(await backups.listNames()).includes('slots-000005.kvslots'));
    },
  );
});
