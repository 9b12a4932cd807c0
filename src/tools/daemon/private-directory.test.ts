import { deepEqual } from 'node:assert/strict';
import { chmod, mkdir, mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { makePrivate } from './private-directory.ts';

const NODE_FILES = [
  'backup-history',
  'identity',
  'lock.db',
  'log-0000000001.kvlog',
  'manifest.new',
  'users',
];

async function temporaryDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-private-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

/** Creates a directory with the world-readable permissions of earlier releases. */
async function readableDirectory(t: TestContext, names: readonly string[]): Promise<string> {
  const directory = await temporaryDirectory(t);
  await chmod(directory, 0o755);
  for (const name of names) {
    await writeFile(join(directory, name), '');
    await chmod(join(directory, name), 0o644);
  }
  return directory;
}

async function readModes(directory: string): Promise<Record<string, string>> {
  const modes: Record<string, string> = {};
  for (const name of ['.', ...(await readdir(directory))]) {
    modes[name] = ((await stat(join(directory, name))).mode & 0o777).toString(8);
  }
  return modes;
}

test('a new data directory and its files are private, whatever the umask', async (t) => {
  const umask = process.umask(0);
  t.after(() => void process.umask(umask));
  const directory = join(await temporaryDirectory(t), 'n1');
  const disk = await openNodeDisk(directory);
  const lock = await disk.lock();
  await (await disk.create('identity')).close();
  const modes = await readModes(directory);
  await lock.release();
  deepEqual(modes, { '.': '700', identity: '600', 'lock.db': '600', 'lock.pid': '600' });
});

test('the directory of an earlier release becomes private', async (t) => {
  const directory = await readableDirectory(t, NODE_FILES);
  await mkdir(join(directory, 'lost+found'), { mode: 0o700 });
  const warn = t.mock.fn();
  await makePrivate(directory, { warn });
  const files = Object.fromEntries(NODE_FILES.map((name) => [name, '600']));
  deepEqual(await readModes(directory), { '.': '700', 'lost+found': '700', ...files });
  deepEqual(warn.mock.calls, []);
});

test('in a directory with other files, only those of the node are changed', async (t) => {
  const directory = await readableDirectory(t, ['identity', 'notes.txt']);
  await makePrivate(directory, { warn: t.mock.fn() });
  deepEqual(await readModes(directory), { '.': '755', identity: '600', 'notes.txt': '644' });
});

test('the group of a setgid directory keeps its access, and others lose theirs', async (t) => {
  const umask = process.umask(0);
  t.after(() => void process.umask(umask));
  const directory = await readableDirectory(t, ['identity']);
  await chmod(directory, 0o2775);
  await (await (await openNodeDisk(directory)).create('users')).close();
  await makePrivate(directory, { warn: t.mock.fn() });
  deepEqual(await readModes(directory), { '.': '770', identity: '640', users: '660' });
});
