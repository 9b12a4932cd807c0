// Guards the data directory of `kvorum dev`. Only one `kvorum dev` uses it at a time, even while
// all of its nodes are killed. The directory of a node is erased only under its lock, and only if a
// development cluster has written all of it.

import { lstat, readdir, rm } from 'node:fs/promises';
import { basename, join, resolve } from 'node:path';
import { hasCode, KvorumError } from '../../../base/errors.ts';
import { type FileLock, tryLockTemporaryFile } from '../../../base/host/disk/file-lock.ts';
import { LOCK_NAME_PREFIX, openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { diskError } from '../../../base/host/disk/node-disk-file.ts';
import { decodeTopology } from '../../../cluster/topology/topology-codec.ts';
import { readIdentity } from '../../../parts/storage/open-engine.ts';
import { DEV_CLUSTER_NAME, nodeIdOf } from '../../config/member-list.ts';
import { processDirectory } from '../../config/process-config.ts';
import { isNodeEntry, refuseForeignFiles } from '../../daemon/directory-entries.ts';
import { listStoredProcesses } from '../../daemon/processes/process-directories.ts';
import { isSetAsideFolder } from '../../daemon/set-aside.ts';
import { type DevNode, listNodeNumbers } from './dev-layout.ts';

const LOCK_NAME = '.kvorum-dev.lock';
/** A crash of a node or a file manager leaves these entries behind. */
const LEFTOVER = /^(request-spool|process-\d+\.removed|\.DS_Store|Thumbs\.db)$/;
const LOCKED_FIX =
  'Nothing was erased. Stop that process, or give this cluster its own directory with --data.';
const FOREIGN_FIX = 'Nothing was erased. Give another directory with --data, or move that away.';

/**
 * Locks the directory, and erases the directories of all nodes except `kept`. Rejects with
 * DIRECTORY_LOCKED or FOREIGN_DIRECTORY before it erases anything, and with IO_ERROR.
 */
export async function claimDevDirectory(data: string, kept: readonly DevNode[]): Promise<FileLock> {
  const lock = await lockDevDirectory(data);
  try {
    const all = listNodeNumbers(data).map((number) => join(data, `n${number}`));
    const staying = all.filter((path) => kept.some(({ directory }) => directory === path));
    const surplus = all.filter((path) => !staying.includes(path));
    await withNodeLocks(staying, async () => {
      for (const directory of staying) await refuseOtherOwner(directory);
      await eraseNodes(surplus);
    });
    return lock;
  } catch (error) {
    lock.release();
    throw error;
  }
}

/** Erases the directories of stopped nodes. Rejects like claimDevDirectory(). */
export async function eraseNodes(directories: readonly string[]): Promise<void> {
  try {
    for (const directory of directories) await refuseOtherEntries(directory);
    await withNodeLocks(directories, async () => {
      for (const directory of directories) await refuseOtherOwner(directory);
      for (const directory of directories) await removeData(directory);
    });
    // Windows and NFS cannot remove a directory while its lock file is open.
    for (const directory of directories) await rm(directory, { recursive: true });
  } catch (error) {
    throw error instanceof KvorumError ? error : diskError(directories.join(', '), error);
  }
}

async function lockDevDirectory(data: string): Promise<FileLock> {
  let lock: FileLock | undefined;
  try {
    await openNodeDisk(data);
    lock = await tryLockTemporaryFile(resolve(data, LOCK_NAME));
  } catch (error) {
    const fix = 'Give a directory that you may read and write with --data.';
    throw new KvorumError('IO_ERROR', `cannot write to ${data}`, fix, error);
  }
  if (lock !== undefined) return lock;
  throw new KvorumError('DIRECTORY_LOCKED', `${data} is in use by another kvorum dev`, LOCKED_FIX);
}

/** Runs `action` while no process of these nodes can run. */
async function withNodeLocks(directories: readonly string[], action: () => Promise<void>) {
  await using locks = new AsyncDisposableStack();
  try {
    for (const directory of directories) {
      for (const number of [1, ...(await listStoredProcesses(directory))]) {
        const disk = await openNodeDisk(processDirectory(directory, number));
        locks.use(await disk.lock());
      }
    }
    await action();
  } catch (error) {
    if (!hasCode(error, 'DIRECTORY_LOCKED')) throw error;
    throw new KvorumError('DIRECTORY_LOCKED', error.message, LOCKED_FIX);
  }
}

async function refuseOtherEntries(directory: string): Promise<void> {
  const other = (await readdir(directory)).find((name) => {
    return !isNodeEntry(name) && !isSetAsideFolder(name) && !LEFTOVER.test(name);
  });
  if (other !== undefined) {
    const why = `kvorum dev would erase ${join(directory, other)}, which no node has written`;
    throw new KvorumError('FOREIGN_DIRECTORY', why, FOREIGN_FIX);
  }
  await refuseForeignFiles(directory, await openNodeDisk(directory));
}

async function refuseOtherOwner(directory: string): Promise<void> {
  const name = basename(directory);
  const identity = await readIdentity(await openNodeDisk(directory)).catch((error) => {
    if (hasCode(error, 'IO_ERROR')) throw error;
    // --fresh is the remedy for a directory that is damaged, or has the format of another release.
    return undefined;
  });
  if (identity === undefined || identity.nodeId === nodeIdOf(DEV_CLUSTER_NAME, name)) return;
  // A node that has joined may have another id, but then the founders show the cluster's name.
  const members = identity.topology ? decodeTopology(identity.topology).members : [];
  const isDevCluster = members.some((each) => each.id === nodeIdOf(DEV_CLUSTER_NAME, each.name));
  const ownName = members.find(({ id }) => id === identity.nodeId)?.name ?? name;
  if (isDevCluster && ownName === name) return;
  const why = `${directory} has the data of a node that kvorum dev has not created there`;
  throw new KvorumError('FOREIGN_DIRECTORY', why, FOREIGN_FIX);
}

/** Removes all files except the locks, and follows no symbolic link. */
async function removeData(path: string): Promise<void> {
  if ((await lstat(path)).isSymbolicLink()) return;
  for (const entry of await readdir(path, { withFileTypes: true })) {
    if (entry.isDirectory()) await removeData(join(path, entry.name));
    else if (!entry.name.startsWith(LOCK_NAME_PREFIX)) await rm(join(path, entry.name));
  }
}
