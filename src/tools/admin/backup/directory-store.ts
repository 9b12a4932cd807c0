// Stores backups in a local directory. A file is written under a temporary name, synced, and then
// renamed.

import { chmod, type FileHandle, open, readdir, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { badOption, hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { tryLockTemporaryFile } from '../../../base/host/disk/file-lock.ts';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { diskError, errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import type { Disk } from '../../../base/host/host.ts';
import { isBackupFile } from './backup-directory.ts';
import { type BackupPin, namePin, parsePinName } from './backup-pins.ts';
import {
  type BackupStore,
  corruptionError,
  type ListedFile,
  type PendingFile,
  readAhead,
  type StoreWriter,
} from './backup-store.ts';

const TEMPORARY = '.new';
/** Other errors, such as those of a network file system, do not come from a wrong argument. */
const PATH_ERRORS = new Set(['EACCES', 'ELOOP', 'ENAMETOOLONG', 'ENOENT', 'ENOTDIR', 'EPERM']);

export class DirectoryStore implements BackupStore {
  readonly location: string;
  readonly mayDecay = true;

  constructor(directory: string) {
    this.location = directory;
  }

  async *list(): AsyncGenerator<ListedFile> {
    const names = await readdir(this.location).catch((error) => {
      if (!PATH_ERRORS.has(errnoOf(error) ?? '')) throw diskError(this.location, error);
      throw badOption(`cannot read ${this.location}: ${messageOf(error)}`, 'Specify a directory.');
    });
    yield* readAhead(names, async (name) => ({ name, etag: await readTag(this.location, name) }));
  }

  sizeOf(name: string): Promise<number> {
    return this.#withFile(name, async (file) => (await file.stat()).size);
  }

  read(name: string, offset: number, length: number, memory?: Buffer): Promise<Buffer> {
    return this.#withFile(name, async (file) => {
      const bytes = memory?.subarray(0, length) ?? Buffer.allocUnsafe(length);
      const { bytesRead } = await file.read(bytes, 0, length, offset);
      if (bytesRead < length) throw new Error('it is truncated');
      return bytes;
    });
  }

  async lock(): Promise<StoreWriter> {
    const disk = await openNodeDisk(this.location);
    const lock = await disk.lock().catch((error: unknown) => {
      if (!hasCode(error, 'DIRECTORY_LOCKED')) throw error;
      const fix = 'Wait for the other backup, stop it if it has --every, or use another directory.';
      throw new KvorumError('DIRECTORY_LOCKED', messageOf(error), fix);
    });
    const remove = async (names: readonly string[]) => {
      for (const name of names) {
        // Someone else may have removed the file, or may have given its name to a folder.
        const stats = await stat(join(this.location, name)).catch((error) => {
          if (errnoOf(error) !== 'ENOENT') throw diskError(name, error);
        });
        if (stats?.isFile()) await disk.remove(name);
      }
      await disk.syncDirectory();
    };
    await remove((await disk.list()).filter(isUnfinished));
    return {
      create: (name) => createFile(disk, name, () => readTag(this.location, name)),
      remove,
      listPinned: () => listPinned(this.location, disk),
      release: () => lock.release(),
    };
  }

  async pin(backupNumber: number): Promise<BackupPin> {
    const path = resolve(this.location, namePin(backupNumber));
    const lock = await tryLockTemporaryFile(path);
    // A backup is examining the new file, and is going to remove it.
    if (lock === undefined) return await this.pin(backupNumber);
    // The backup job must be able to test a pin of root. The directory keeps other users out.
    await chmod(path, 0o666).catch(() => undefined);
    return { release: async () => lock.release() };
  }

  async #withFile<T>(name: string, read: (file: FileHandle) => Promise<T>): Promise<T> {
    try {
      await using file = await open(join(this.location, name), 'r');
      return await read(file);
    } catch (error) {
      throw corruptionError(name, errnoOf(error) === 'ENOENT' ? 'it is missing' : messageOf(error));
    }
  }
}

/** A pin counts as long as its file cannot be locked. */
async function listPinned(directory: string, disk: Disk): Promise<number[]> {
  const numbers: number[] = [];
  for (const name of await disk.list()) {
    const number = parsePinName(name);
    if (number === undefined) continue;
    const lock = await tryLockTemporaryFile(resolve(directory, name)).catch(() => undefined);
    if (lock === undefined) numbers.push(number);
    else lock.release();
  }
  return numbers;
}

function isUnfinished(name: string): boolean {
  return name.endsWith(TEMPORARY) && isBackupFile(name.slice(0, -TEMPORARY.length));
}

/** Returns undefined for a file that is gone or inaccessible. Reading it reports the reason. */
async function readTag(directory: string, name: string): Promise<string | undefined> {
  const stats = await stat(join(directory, name), { bigint: true }).catch(() => undefined);
  // Copying tools preserve the modification time, but cannot set the change time.
  return stats && `${stats.size}-${stats.mtimeNs}-${stats.ctimeNs}`;
}

async function createFile(
  disk: Disk,
  name: string,
  readOwnTag: () => Promise<string | undefined>,
): Promise<PendingFile> {
  const temporary = `${name}${TEMPORARY}`;
  const file = await disk.create(temporary);
  return {
    async append(bytes) {
      await file.append(bytes);
    },
    async commit() {
      await file.sync();
      await file.close();
      await disk.rename(temporary, name);
      await disk.syncDirectory();
      return await readOwnTag();
    },
    async abandon() {
      await file.close();
      await disk.remove(temporary);
    },
  };
}
