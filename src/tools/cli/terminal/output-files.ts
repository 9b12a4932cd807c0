// Guards the files that a command writes at the user's request: exports, cursors and reports. Such
// a file has one writer at a time, and is never a file of a node or of a backup. The lock is a
// hidden file beside it, because the file itself may be replaced by a rename.

import { readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { badOption } from '../../../base/errors.ts';
import { type FileLock, tryLockTemporaryFile } from '../../../base/host/disk/file-lock.ts';
import { LOCK_FILE_NAME } from '../../../base/host/disk/node-disk.ts';
import { isStoredData } from '../../../parts/storage/open-engine.ts';
import { isBackupFile, isManifestFile } from '../../admin/backup/backup-directory.ts';
import { isNodeEntry } from '../../daemon/directory-entries.ts';

/**
 * Runs `write` as the only writer of these files. Devices and pipes need no guard. Rejects with
 * BAD_OPTION if a file is in use, or belongs to a node or a backup.
 */
export async function withOutputFiles<Result>(
  paths: readonly (string | undefined)[],
  write: () => Promise<Result>,
): Promise<Result> {
  using locks = new DisposableStack();
  for (const path of paths) if (path) locks.adopt(await claimFile(path), (lock) => lock?.release());
  return await write();
}

async function claimFile(path: string): Promise<FileLock | undefined> {
  const existing = await stat(path).catch(() => undefined);
  if (existing?.isFile() === false) return undefined;
  const target = await realpath(path).catch(() => resolve(path));
  const owner = await findOwner(target);
  if (owner !== undefined) {
    const fix = 'Nothing was written. Name a file in another directory.';
    throw badOption(`${path} is reserved for ${owner} in ${dirname(target)}`, fix);
  }
  let lock: FileLock | undefined;
  try {
    lock = await tryLockTemporaryFile(join(dirname(target), `.${basename(target)}.kvorum-lock`));
  } catch {
    // The file may be writable although its directory is not. If not, the write reports the cause.
    return undefined;
  }
  if (lock !== undefined) return lock;
  const fix = 'The file was not changed. Stop that command, or name another file.';
  throw badOption(`${path} is in use by another kvorum export or import`, fix);
}

async function findOwner(path: string): Promise<string | undefined> {
  const name = basename(path);
  const siblings = await readdir(dirname(path)).catch((): string[] => []);
  // The name of a manifest alone proves nothing, because backup-2026.json may be an export.
  const hasBackups = siblings.some((each) => isBackupFile(each) && !isManifestFile(each));
  if (hasBackups && (isBackupFile(name) || name === LOCK_FILE_NAME)) return 'the backups';
  const hasNode = siblings.includes(LOCK_FILE_NAME) && siblings.some(isStoredData);
  return hasNode && isNodeEntry(name) ? 'the node' : undefined;
}
