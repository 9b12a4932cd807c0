// The subdirectories of a data directory in which the further processes of a machine keep their
// data. They are the only record of which processes a machine has run: a process has a subdirectory
// before it joins the cluster, and until after it has left.

import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { diskError, errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { parseProcessDirectory, processDirectory } from '../../config/process-config.ts';
import { isSetAsideFolder } from '../set-aside.ts';

/** A subdirectory gets this suffix before it is deleted, so that no process opens half of it. */
const REMOVED_SUFFIX = '.removed';
/** The node itself reports a data directory that it cannot use. */
const UNUSABLE_DIRECTORY = ['ENOENT', 'ENOTDIR', 'EACCES'];

/** Returns the numbers of the processes that have a subdirectory. Rejects with IO_ERROR. */
export async function listStoredProcesses(dataDirectory: string): Promise<number[]> {
  const names = await listEntries(dataDirectory);
  return names.flatMap((name) => parseProcessDirectory(name) ?? []).sort((a, b) => a - b);
}

/** Deletes the subdirectory of a process that has left, except for data that it had set aside. */
export async function removeProcessDirectory(dataDirectory: string, number: number): Promise<void> {
  const directory = processDirectory(dataDirectory, number);
  for (const name of (await readdir(directory)).filter(isSetAsideFolder)) {
    const kept = name.replace(/\d/, (digit) => `process-${number}-${digit}`);
    await rename(join(directory, name), join(dataDirectory, kept));
  }
  const removed = `${directory}${REMOVED_SUFFIX}`;
  await rm(removed, { recursive: true, force: true });
  await rename(directory, removed);
  await (await openNodeDisk(dataDirectory)).syncDirectory();
  await rm(removed, { recursive: true });
}

/** Finishes the deletions that a crash has interrupted. Rejects with IO_ERROR. */
export async function finishRemovals(dataDirectory: string): Promise<void> {
  for (const name of await listEntries(dataDirectory)) {
    if (!name.endsWith(REMOVED_SUFFIX)) continue;
    if (parseProcessDirectory(name.slice(0, -REMOVED_SUFFIX.length)) === undefined) continue;
    await rm(join(dataDirectory, name), { recursive: true, force: true }).catch((error) => {
      throw diskError(name, error);
    });
  }
}

async function listEntries(directory: string): Promise<string[]> {
  try {
    return await readdir(directory);
  } catch (error) {
    if (UNUSABLE_DIRECTORY.includes(errnoOf(error) ?? '')) return [];
    throw diskError(directory, error);
  }
}
