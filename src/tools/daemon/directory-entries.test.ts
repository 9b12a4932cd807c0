import { equal, ok } from 'node:assert/strict';
import { mkdtemp, rm, stat, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { requires } from '../../../test/support/tools.ts';
import { LOCK_FILE_NAME } from '../../base/host/disk/node-disk.ts';
import { readCreationTime } from './directory-entries.ts';

/** The file system of /proc records no birth times. */
const FILE_WITHOUT_BIRTH = '/proc/version';

test('a directory has a creation time without birth times', requires('linux'), async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-entries-'));
  t.after(() => rm(directory, { recursive: true }));
  equal(await readCreationTime(directory), undefined);
  await symlink(FILE_WITHOUT_BIRTH, join(directory, LOCK_FILE_NAME));
  const createdMs = await readCreationTime(directory);
  ok(createdMs !== undefined && createdMs > 0);
  ok(createdMs <= (await stat(FILE_WITHOUT_BIRTH)).ctimeMs);
});
