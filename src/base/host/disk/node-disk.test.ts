import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, type FileHandle, mkdtemp, open, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { diskContract } from '../../../../test/support/host/disk.contract.ts';
import { hasCode } from '../../errors.ts';
import { openNodeDisk, spaceOf } from './node-disk.ts';
import { diskError } from './node-disk-file.ts';

const NO_MEMBERS = 65_534;

async function withDirectory(body: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-disk-'));
  await body(directory).finally(() => rm(directory, { recursive: true, force: true }));
}

diskContract('node disk', (body) =>
  withDirectory(async (directory) => body(await openNodeDisk(join(directory, 'data', 'n1')))),
);

test('an existing directory opens unchanged; a file in its place is an IO_ERROR', () =>
  withDirectory(async (directory) => {
    await writeFile(join(directory, 'kept'), 'x');
    deepEqual(await (await openNodeDisk(directory)).list(), ['kept']);
    await rejects(openNodeDisk(join(directory, 'kept')), (error) => hasCode(error, 'IO_ERROR'));
  }));

test('a durable write that could not open its descriptor may be repeated', () =>
  withDirectory(async (directory) => {
    const file = await (await openNodeDisk(directory)).create('log');
    await rename(join(directory, 'log'), join(directory, 'away'));
    await rejects(file.writeThrough(Buffer.from('batch'), 0), { code: 'IO_ERROR' });
    await rename(join(directory, 'away'), join(directory, 'log'));
    await file.writeThrough(Buffer.from('batch'), 0);
    equal(String(await file.read(0, 10)), 'batch');
    await file.close();
  }));

test('a file is closed after a failure to get its size, or to open it for a durable write', (t) =>
  withDirectory(async (directory) => {
    const disk = await openNodeDisk(directory);
    await using sample = await open(directory);
    const stat = t.mock.method(Object.getPrototypeOf(sample) as FileHandle, 'stat');
    const file = await disk.create('log');
    await rm(join(directory, 'log'));
    await Promise.allSettled([file.writeThrough(Buffer.from('batch'), 0), file.close()]);
    const fault = Object.assign(new Error('a fault'), { code: 'EIO' });
    stat.mock.mockImplementationOnce(() => Promise.reject<never>(fault));
    await rejects(disk.create('table'), { code: 'IO_ERROR' });
    const descriptors = stat.mock.calls.map((call) => (call.this as FileHandle).fd);
    deepEqual(descriptors, [-1, -1]);
  }));

test('an unwritable directory is an IO_ERROR that explains the fix', () =>
  withDirectory(async (directory) => {
    await chmod(directory, 0o555);
    // Root may write anywhere, so this test drops its privileges for this one call.
    const isRoot = process.geteuid?.() === 0;
    if (isRoot) process.seteuid?.(NO_MEMBERS);
    try {
      await rejects(openNodeDisk(join(directory, 'data')), (error) => {
        ok(hasCode(error, 'IO_ERROR') && error.fix.includes('write access'));
        return true;
      });
    } finally {
      if (isRoot) process.seteuid?.(0);
    }
  }));

test('a file name that contains a path is a bug and cannot escape the directory', () =>
  withDirectory(async (directory) => {
    const disk = await openNodeDisk(directory);
    for (const name of ['../a', 'a/b', '', '.', 'lock.db']) {
      await rejects(disk.create(name), /assertion failed/);
    }
  }));

test('a lock held by another process names its pid, and ends with that process', () =>
  withDirectory(async (directory) => {
    const module = JSON.stringify(new URL('./node-disk.ts', import.meta.url).href);
    const script = `
      const { openNodeDisk } = await import(${module});
      const disk = await openNodeDisk(${JSON.stringify(directory)});
      globalThis.lock = await disk.lock();
      process.stdout.write('locked');
      setInterval(() => undefined, 1000);`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', script], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    await once(child.stdout, 'data');
    const disk = await openNodeDisk(directory);
    await rejects(disk.lock(), (error) => {
      ok(hasCode(error, 'DIRECTORY_LOCKED'));
      ok(error.message.includes(`process ${child.pid}`), error.message);
      return true;
    });
    child.kill('SIGKILL');
    await once(child, 'exit');
    await (await disk.lock()).release();
  }));

test('errno determines the error code', () => {
  const cases = [
    ['ENOSPC', 'DISK_FULL'],
    ['EDQUOT', 'DISK_FULL'],
    ['EIO', 'IO_ERROR'],
    ['EMFILE', 'IO_ERROR'],
  ] as const;
  for (const [errno, code] of cases) {
    const cause = Object.assign(new Error('failed'), { code: errno });
    const error = diskError('a.log', cause);
    equal(error.code, code);
    equal(error.cause, cause);
    ok(error.message.includes('a.log') && error.message.includes(errno));
  }
});

const NO_INODES = { files: 0, ffree: 0 };

test('free inodes are reported if the file system counts them', () => {
  equal(
    spaceOf({ blocks: 9, bavail: 9, bsize: 512, frsize: 512, files: 64, ffree: 0 }).freeInodes,
    0,
  );
});

test('space is counted in file system blocks, not in the optimal read size', () => {
  const virtiofs = { blocks: 1_000, bavail: 250, bsize: 1_048_576, frsize: 4_096, ...NO_INODES };
  deepEqual(spaceOf(virtiofs), { freeBytes: 1_024_000, totalBytes: 4_096_000 });
});
