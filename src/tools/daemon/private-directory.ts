// Makes an existing data directory private to its owner. New files and directories are created
// private (host/disk/node-disk.ts), but files of earlier releases and directories created by an
// operator are usually world-readable. The group of a setgid directory keeps its permissions.
//
// `--data` may name a directory that also serves other purposes, such as a home directory. So only
// the files of the node are changed, and the directory only if it contains nothing else.

import { chmod, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '../../base/errors.ts';
import { readSharedGroupMode } from '../../base/host/disk/node-disk.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Log } from '../../base/host/host.ts';
import { isNodeEntry } from './directory-entries.ts';
import { isSetAsideFolder } from './set-aside.ts';

const GROUP_AND_OTHERS = 0o077;
/** The sticky bit, which marks a directory that several users share, such as /tmp. */
const STICKY = 0o1000;
/** File systems create this entry in the root of a volume. */
const VOLUME_ENTRY = 'lost+found';

/**
 * Restricts the data directory to its owner. Never rejects, because a file system without
 * permissions must not prevent a node from starting.
 */
export async function makePrivate(directory: string, log: Pick<Log, 'warn'>): Promise<void> {
  try {
    const entries = await readdir(directory);
    const names = entries.filter((name) => name !== VOLUME_ENTRY && !isSetAsideFolder(name));
    const own = names.filter(isNodeEntry);
    await restrictAccess(directory, own.length === names.length ? ['.', ...own] : own);
  } catch (error) {
    log.warn('data directory not made private', { directory, why: messageOf(error) });
  }
}

/**
 * Restricts the named entries of a directory, where `.` is the directory itself. Rejects with the
 * first failure, after it has tried all entries.
 */
export async function restrictAccess(directory: string, names: readonly string[]): Promise<void> {
  const forbidden = GROUP_AND_OTHERS & ~(await readSharedGroupMode(directory));
  let failure: unknown;
  for (const name of names) {
    await removePermissions(join(directory, name), forbidden).catch((error) => {
      failure ??= error;
    });
  }
  if (failure !== undefined) throw failure;
}

/** Leaves a directory alone that belongs to another user or to all users. */
async function removePermissions(path: string, forbidden: number): Promise<void> {
  try {
    const status = await stat(path);
    // The root of a Kubernetes volume belongs to root, and the node reaches it through its group.
    const isShared = status.uid !== process.geteuid?.() || (status.mode & STICKY) !== 0;
    if (status.isDirectory() && isShared) return;
    const mode = status.mode & 0o7777;
    if ((mode & forbidden) !== 0) await chmod(path, mode & ~forbidden);
  } catch (error) {
    // The storage engine is running, and may have deleted the file.
    if (errnoOf(error) !== 'ENOENT') throw error;
  }
}
