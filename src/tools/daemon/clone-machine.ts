// Turns the copied data directory of a stopped machine, with all its processes, into that of an
// independent cluster (node/identity/clone.ts).

import { lchown, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { badOption } from '../../base/errors.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import type { Disk } from '../../base/host/host.ts';
import { silentLog } from '../../base/host/node-log.ts';
import type { Address } from '../../base/ids.ts';
import { isFirstProcess, machineOf, processNumberOf } from '../../base/process-names.ts';
import { type CloneOptions, type ClonePlan, planClone } from '../../cluster/node/identity/clone.ts';
import type { Addresses } from '../../cluster/topology/topology.ts';
import { isStoredData } from '../../parts/storage/open-engine.ts';
import { processDirectory, shiftPort } from '../config/process-config.ts';
import { BACKUP_HISTORY_NAME } from './backup-history-file.ts';
import { isNodeEntry } from './directory-entries.ts';
import { listStoredProcesses } from './processes/process-directories.ts';

export type ClonedDirectory = Omit<ClonePlan, 'apply'> & { readonly directory: string };

/**
 * Converts the directories of these machines. Changes nothing if it rejects with BAD_OPTION or
 * DIRECTORY_LOCKED.
 */
export async function cloneMachines(
  directories: readonly string[],
  { machines, isForced }: Omit<CloneOptions, 'locateProcess'>,
): Promise<ClonedDirectory[]> {
  const locateProcess = (name: string) => {
    const machine = machines.find((each) => each.name === machineOf(name));
    return machine && shiftPorts(machine, processNumberOf(name));
  };
  await using cleanUp = new AsyncDisposableStack();
  const plans: (ClonePlan & { directory: string; disk: Disk })[] = [];
  for (const directory of await listProcessDirectories(directories)) {
    const disk = await openNodeDisk(directory);
    const lock = await disk.lock();
    cleanUp.defer(() => restoreOwner(directory, disk));
    cleanUp.use(lock);
    const plan = await planClone({ disk, log: silentLog }, { machines, isForced, locateProcess });
    if (plan !== undefined) plans.push({ ...plan, directory, disk });
  }
  for (const { apply, disk } of plans) {
    await apply();
    // The backups of the original are not those of the clone.
    if ((await disk.list()).includes(BACKUP_HISTORY_NAME)) await disk.remove(BACKUP_HISTORY_NAME);
  }
  const firstProcesses = plans.filter(({ name = '' }) => isFirstProcess({ name }));
  return firstProcesses.map(({ directory, leftOut, name, uuid }) => {
    return { directory, name, uuid, leftOut };
  });
}

/**
 * Returns the data directories of all processes. Rejects with BAD_OPTION for a path without data,
 * before a directory or a lock is created there.
 */
async function listProcessDirectories(directories: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const directory of directories) {
    const isDirectory = (await stat(directory).catch(() => undefined))?.isDirectory();
    if (!isDirectory || !(await (await openNodeDisk(directory)).list()).some(isStoredData)) {
      const fix = 'Name the copy of the data directory of a node (--data).';
      throw badOption(`${directory} has no data of a node`, fix);
    }
    const numbers = [1, ...(await listStoredProcesses(directory))];
    found.push(...numbers.map((number) => processDirectory(directory, number)));
  }
  return found;
}

function shiftPorts(machine: Addresses, processNumber: number): Addresses {
  const shift = (address: Address) => shiftPort(address, processNumber);
  return {
    clientAddress: shift(machine.clientAddress),
    httpAddress: shift(machine.httpAddress),
    peerAddress: shift(machine.peerAddress),
  };
}

/** Gives the files that root has written to the directory's owner, so the service can open them. */
async function restoreOwner(directory: string, disk: Disk): Promise<void> {
  if (process.getuid?.() !== 0) return;
  const { uid, gid } = await stat(directory);
  if (uid === 0) return;
  const names = (await disk.list()).filter(isNodeEntry);
  for (const name of names) await lchown(join(directory, name), uid, gid);
}
