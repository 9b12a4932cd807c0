// Tells the entries that a node writes into its data directory from other files. `--data` may name
// a directory that also serves other purposes, or the wrong directory.

import { open, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { KvorumError } from '../../base/errors.ts';
import { LOCK_FILE_NAME, LOCK_NAME_PREFIX } from '../../base/host/disk/node-disk.ts';
import { diskError } from '../../base/host/disk/node-disk-file.ts';
import type { Disk } from '../../base/host/host.ts';
import { parseIndexFileName } from '../../cluster/node/search/index-file.ts';
import { temporaryNameOf } from '../../parts/storage/files/whole-file.ts';
import { isNodeFile, isStoredData } from '../../parts/storage/open-engine.ts';
import { parseProcessDirectory } from '../config/process-config.ts';
import { SAVED_USERS_NAME } from '../config/saved-users.ts';
import { ABORT_REPORTS_NAME } from './abort-reports.ts';
import { BACKUP_HISTORY_NAME } from './backup-history-file.ts';
import { DEFAULT_PORTS_NAME } from './default-ports-file.ts';
import { POD_NAME } from './pod-file.ts';
import { READ_PATH_NAME } from './read-path-file.ts';
import { RETIRED_SECRETS_NAME } from './retired-secrets-file.ts';

/** Maps the name of each text file to the way in which the file begins. */
const TEXT_SIGNATURES = new Map([
  [SAVED_USERS_NAME, /^\{"format":/],
  [BACKUP_HISTORY_NAME, /^\[[{\]]/],
  [DEFAULT_PORTS_NAME, /^\s*(open|closed)/],
  [POD_NAME, /^[0-9a-f-]+\s*$/],
  [READ_PATH_NAME, /^\{"way":/],
  [RETIRED_SECRETS_NAME, /^[0-9a-f]+$/],
]);
const BINARY_SIGNATURE = /^KV[A-Z]{2}/;
/** A crash can leave a file empty, or filled with zeros. */
const UNWRITTEN = /^\0*$/;
const SIGNATURE_BYTES = 16;

/** Whether a node writes a file or a subdirectory under this name. */
export function isNodeEntry(name: string): boolean {
  if (findSignature(name) !== undefined || name === ABORT_REPORTS_NAME) return true;
  return name.startsWith(LOCK_NAME_PREFIX) || parseProcessDirectory(name) !== undefined;
}

/** Whether a node cannot start unless it may open this entry. */
export function isNeededNodeEntry(name: string): boolean {
  if (name === ABORT_REPORTS_NAME) return false;
  return isNodeEntry(name) && (name === LOCK_FILE_NAME || !name.startsWith(LOCK_NAME_PREFIX));
}

/**
 * Rejects with FOREIGN_DIRECTORY if the first start in a directory would overwrite a file that no
 * node has written, such as an ACL file named `users`. Rejects with IO_ERROR too.
 */
export async function refuseForeignFiles(directory: string, disk: Disk): Promise<void> {
  const names = await disk.list();
  // The storage engine verifies the owner of such a directory.
  if (names.some(isStoredData)) return;
  for (const name of names) {
    const signature = findSignature(name);
    if (signature === undefined) continue;
    const path = join(directory, name);
    const start = await readStart(path).catch((error) => {
      throw diskError(name, error);
    });
    if (signature.test(start) || UNWRITTEN.test(start)) continue;
    const why = `the node would overwrite ${path}, which no node has written`;
    const fix = 'Give the node its own directory with --data, or move that file away.';
    throw new KvorumError('FOREIGN_DIRECTORY', why, fix);
  }
}

/**
 * Returns when a directory was first used or copied. The lock file tells that, because nodes never
 * change it, and a copy cannot keep its birth time. Where the file system records none, the time of
 * the last status change counts. It is never earlier, so it lets no copy pass.
 */
export async function readCreationTime(directory: string): Promise<number | undefined> {
  const stats = await stat(join(directory, LOCK_FILE_NAME)).catch(() => undefined);
  return stats && (stats.birthtimeMs || stats.ctimeMs);
}

function findSignature(name: string): RegExp | undefined {
  for (const [own, signature] of TEXT_SIGNATURES) {
    if (name === own || name === temporaryNameOf(own)) return signature;
  }
  return isNodeFile(name) || parseIndexFileName(name) ? BINARY_SIGNATURE : undefined;
}

async function readStart(path: string): Promise<string> {
  await using file = await open(path, 'r');
  const { buffer, bytesRead } = await file.read(Buffer.alloc(SIGNATURE_BYTES));
  return buffer.toString('latin1', 0, bytesRead);
}
