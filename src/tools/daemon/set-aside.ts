// The subdirectories in which a node keeps the data that it had stored before it rejoined its
// cluster (node/identity/rejoin.ts). Only an operator deletes them, and status warns until then.

import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { diskError } from '../../base/host/disk/node-disk-file.ts';
import type { OwnCondition } from '../../cluster/node/conditions/reported-conditions.ts';
import type { MoveFiles } from '../../cluster/node/identity/rejoin.ts';

const PREFIX = 'set-aside-';
/**
 * Name suffix of a subdirectory without keys, users or functions, which needs no operator
 * attention.
 */
const EMPTY_SUFFIX = '-empty';

export function nameSetAsideFolder(wallMs: number, hasData: boolean): string {
  const time = new Date(wallMs).toISOString().replace(/[-:.]/g, '');
  return `${PREFIX}${time}${hasData ? '' : EMPTY_SUFFIX}`;
}

export function isSetAsideFolder(name: string): boolean {
  return name.startsWith(PREFIX);
}

/**
 * Returns a function that moves files into a subdirectory. That function rejects with DISK_FULL or
 * IO_ERROR.
 */
export function fileMoverFor(directory: string): MoveFiles {
  return async (names, folder) => {
    const target = await openNodeDisk(join(directory, folder));
    const moved = new Set(await target.list());
    for (const name of names.filter((each) => !moved.has(each))) {
      await rename(join(directory, name), join(directory, folder, name)).catch((error) => {
        throw diskError(name, error);
      });
    }
    await target.syncDirectory();
    await (await openNodeDisk(directory)).syncDirectory();
  };
}

/**
 * Returns a function that lists a condition for each set-aside subdirectory with data that still
 * exists.
 */
export async function watchSetAside(
  directory: string,
  nodeName: string,
): Promise<() => OwnCondition[]> {
  const paths = (await readdir(directory))
    .filter((name) => isSetAsideFolder(name) && !name.endsWith(EMPTY_SUFFIX))
    .map((name) => join(directory, name));
  const describe = (path: string): OwnCondition => {
    const problem =
      `${nodeName} accepted writes before it found its cluster again, and the cluster does not ` +
      'have them';
    const advice =
      `they are kept in ${path}; recover them (docs/operating/troubleshoot.md), then move that ` +
      'directory away';
    return { kind: 'set-aside', name: nodeName, problem, advice };
  };
  return () => paths.filter((path) => existsSync(path)).map(describe);
}
