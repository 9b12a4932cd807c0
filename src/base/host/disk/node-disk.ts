// The real disk: one directory of the file system, without subdirectories.
//
// fsync of a file does not make its name durable. So the directory is synced separately
// (syncDirectory), and so are the parents of a directory that was created.
//
// Files and directories are created private to their owner: they hold values and password hashes.
// The exception is a setgid directory, which an operator or Kubernetes' fsGroup has given to a
// group: its files grant that group what the directory grants it.

import { readFileSync, type StatsFs, truncateSync } from 'node:fs';
import {
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  statfs,
  writeFile,
} from 'node:fs/promises';
import { totalmem } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { assert } from '../../assert.ts';
import { KvorumError } from '../../errors.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace } from '../host.ts';
import { DIRECT_READS_LIMIT_MIN, readOpenFileLimit } from '../open-file-limit.ts';
import { openAioContext } from './direct-reads.ts';
import { type FileLock, isDamagedLockError, tryLockFile } from './file-lock.ts';
import { identifyFileSystem } from './file-system-id.ts';
import { type DiskReads, diskError, errnoOf, InlineReads, NodeDiskFile } from './node-disk-file.ts';
import { openPageCache } from './page-cache.ts';
import { ReadQueue } from './read-queue.ts';
import { RecentMisses } from './recent-misses.ts';

/** Errors of file systems and platforms that cannot sync a directory. */
const DIRECTORY_SYNC_UNSUPPORTED = new Set(['EPERM', 'EINVAL', 'EISDIR', 'ENOTSUP']);
/** The I/O counters of the thread that reads this file. */
const THREAD_IO = '/proc/thread-self/io';

export const PRIVATE_DIRECTORY_MODE = 0o700;
const PRIVATE_FILE_MODE = 0o600;
const SETGID = 0o2000;
const GROUP = 0o070;
const GROUP_READ_WRITE = 0o060;

/** Returns the group's permissions if the directory is deliberately shared with it, or else 0. */
export async function readSharedGroupMode(directory: string): Promise<number> {
  const { mode } = await stat(directory);
  return (mode & SETGID) === 0 ? 0 : mode & GROUP;
}

async function readFileMode(directory: string): Promise<number> {
  const groupMode = await withDiskErrors(directory, () => readSharedGroupMode(directory));
  return PRIVATE_FILE_MODE | (groupMode & GROUP_READ_WRITE);
}

/** Opens the disk, creating `directory` if it is missing. Rejects with IO_ERROR or DISK_FULL. */
export async function openNodeDisk(directory: string): Promise<Disk> {
  const path = resolve(directory);
  await withDiskErrors(path, async () => {
    const firstMade = await mkdir(path, { recursive: true, mode: PRIVATE_DIRECTORY_MODE });
    if (firstMade === undefined) return;
    for (let made = path; ; made = dirname(made)) {
      await syncDirectoryAt(dirname(made));
      if (made === resolve(firstMade)) return;
    }
  });
  return openExistingNodeDisk(path);
}

/** Opens the disk of a running node, whose directory must not be created again if it is gone. */
export async function openExistingNodeDisk(directory: string): Promise<Disk> {
  const path = resolve(directory);
  return new NodeDisk(path, await readFileMode(path));
}

/**
 * Computes the disk space. Block counts are in units of `frsize`. `bsize` is the optimal read size:
 * the same on most file systems, but 256 times as much on virtiofs.
 */
export function spaceOf(stats: Omit<StatsFs, 'bfree' | 'type'>): DiskSpace {
  const { bavail, blocks, ffree, files, frsize } = stats;
  const space = { freeBytes: bavail * frsize, totalBytes: blocks * frsize };
  // A file system that allocates inodes on demand, such as btrfs, reports none.
  return files > 0 ? { ...space, freeInodes: ffree } : space;
}

/**
 * Returns how much this thread has read from devices, or the whole process if the system does not
 * report threads. Per thread is better, because compactions read all the time on another thread.
 */
function deviceReads(): number {
  try {
    const [, bytes] = /^read_bytes: (\d+)$/m.exec(readFileSync(THREAD_IO, 'latin1')) ?? [];
    if (bytes !== undefined) return Number(bytes);
  } catch {
    // Only Linux has per-thread I/O counters. Other systems fall back to the counter of the
    // process.
  }
  return process.resourceUsage().fsRead;
}

class NodeDisk implements Disk {
  readonly #directory: string;
  readonly #fileMode: number;
  readonly #inlineReads = new InlineReads(deviceReads);
  /** The shared state of reads. The first open file shows what the file system supports. */
  #reads: DiskReads | undefined;
  #fileSystemId: string | undefined;

  constructor(directory: string, fileMode: number) {
    this.#fileMode = fileMode;
    this.#directory = directory;
  }

  create(name: string): Promise<DiskFile> {
    return this.#openWith(name, 'wx+');
  }

  open(name: string): Promise<DiskFile> {
    return this.#openWith(name, 'r+');
  }

  async list(): Promise<string[]> {
    const entries = await withDiskErrors(this.#directory, () =>
      readdir(this.#directory, { withFileTypes: true }),
    );
    return entries
      .filter((entry) => entry.isFile() && !entry.name.startsWith(LOCK_NAME_PREFIX))
      .map((entry) => entry.name)
      .sort();
  }

  rename(from: string, to: string): Promise<void> {
    return withDiskErrors(from, () => rename(this.#path(from), this.#path(to)));
  }

  remove(name: string): Promise<void> {
    return withDiskErrors(name, () => rm(this.#path(name)));
  }

  syncDirectory(): Promise<void> {
    return withDiskErrors(this.#directory, () => syncDirectoryAt(this.#directory));
  }

  space(): Promise<DiskSpace> {
    return withDiskErrors(this.#directory, async () => {
      this.#fileSystemId ??= await identifyFileSystem(this.#directory);
      return { ...spaceOf(await statfs(this.#directory)), fileSystemId: this.#fileSystemId };
    });
  }

  isKeepingUp(limitMs: number): boolean {
    return this.#reads?.queue.isKeepingUp(limitMs) ?? false;
  }

  lock(): Promise<DiskLock> {
    return lockDirectory(this.#directory);
  }

  #openWith(name: string, flags: string): Promise<DiskFile> {
    return withDiskErrors(name, async () => {
      const path = this.#path(name);
      const handle = await open(path, flags, this.#fileMode);
      const { size } = await handle.stat().catch(async (error) => {
        await handle.close();
        throw error;
      });
      this.#reads ??= this.#createReads(handle.fd);
      return new NodeDiskFile({ name, path, handle, size, reads: this.#reads });
    });
  }

  #createReads(fd: number): DiskReads {
    const opened = openPageCache();
    const pageCache = opened?.supports(fd) ? opened : undefined;
    const mayBatch = pageCache?.knowsPages(fd) && readOpenFileLimit() >= DIRECT_READS_LIMIT_MIN;
    const memoryBytes = Math.min(process.constrainedMemory() || totalmem(), totalmem());
    return {
      pageCache,
      inline: this.#inlineReads,
      queue: new ReadQueue({ hasPageCache: pageCache !== undefined, openAioContext }),
      misses: mayBatch ? new RecentMisses(memoryBytes) : undefined,
      cautiousReads: 0,
    };
  }

  #path(name: string): string {
    assertPlainName(name);
    return join(this.#directory, name);
  }
}

/** File names never come from users, so an invalid one is a bug. */
function assertPlainName(name: string): void {
  assert(/^[\w-][\w.-]*$/.test(name), `a file name has only plain characters: "${name}"`);
  assert(!name.startsWith(LOCK_NAME_PREFIX), `"${name}" is reserved for the directory lock`);
}

async function syncDirectoryAt(path: string): Promise<void> {
  try {
    const handle = await open(path, 'r');
    await handle.sync().finally(() => handle.close());
  } catch (error) {
    if (!DIRECTORY_SYNC_UNSUPPORTED.has(errnoOf(error) ?? '')) throw error;
  }
}

/** Runs `operation`, and converts its errors to KvorumErrors that name the file. */
async function withDiskErrors<T>(name: string, operation: () => Promise<T>): Promise<T> {
  try {
    return await operation();
  } catch (error) {
    throw diskError(name, error);
  }
}

/** Prefix of the lock's files, which the disk neither lists nor opens. */
export const LOCK_NAME_PREFIX = 'lock.';
export const LOCK_FILE_NAME = 'lock.db';

/**
 * Locks a data directory against other processes. Rejects with DIRECTORY_LOCKED if it is locked
 * already, by any process. lock.pid is only for the error message of the second process.
 */
async function lockDirectory(directory: string): Promise<DiskLock> {
  const pidFile = join(directory, 'lock.pid');
  const mode = await readFileMode(directory);
  const path = join(directory, LOCK_FILE_NAME);
  const lock = await withDiskErrors(LOCK_FILE_NAME, () => repairAndLock(path, mode));
  if (lock === undefined) throw await lockedError(directory, pidFile);
  const ignoreError = () => undefined;
  await writeFile(pidFile, `${process.pid}\n`, { mode }).catch(ignoreError);
  const release = async () => {
    if (!lock.isHeld()) return;
    await rm(pidFile, { force: true }).catch(ignoreError);
    lock.release();
  };
  return { release, [Symbol.asyncDispose]: release };
}

async function repairAndLock(path: string, mode: number): Promise<FileLock | undefined> {
  try {
    return await tryLockFile(path, mode);
  } catch (error) {
    if (!isDamagedLockError(error)) throw error;
    // The file has no data. It is emptied in place, because a lock belongs to its inode.
    truncateSync(path);
    return await tryLockFile(path, mode);
  }
}

async function lockedError(directory: string, pidFile: string): Promise<KvorumError> {
  const pid = await readFile(pidFile, 'utf8').then(
    (text) => text.trim(),
    () => '',
  );
  const holder = pid === '' ? 'another process' : `process ${pid}`;
  const fix = 'Stop the other node, or give this node its own data directory (--data).';
  return new KvorumError('DIRECTORY_LOCKED', `${directory} is in use by ${holder}`, fix);
}
