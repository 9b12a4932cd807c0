// Exclusive locks between processes.
//
// The kernel must release a lock however its process ends, so the mere existence of a file is not
// enough. Node.js has no flock, but its SQLite takes a real fcntl lock on a database during an
// exclusive transaction. A lock file is an empty database that serves only for this purpose. Its
// holder must not open it in any other way, because closing any descriptor releases the lock.

import { randomInt } from 'node:crypto';
import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { errnoOf } from './node-disk-file.ts';

const SQLITE_BUSY = 5;
const SQLITE_CORRUPT = 11;
const SQLITE_NOTADB = 26;
/**
 * The journal is in memory, because a file would need disk space and a node must start on a full
 * disk.
 */
const TAKE_LOCK = 'PRAGMA journal_mode = MEMORY; PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE';
/** SQLite locks in several steps, so two processes that begin together may both fail at first. */
const ATTEMPTS = 5;
const PAUSE_MS_MAX = 40;

/** The holder must keep a reference, because the garbage collector would release the lock. */
export interface FileLock {
  isHeld(): boolean;
  release(): void;
}

/**
 * Creates the lock file if it is missing, and locks it. Resolves with undefined if it is locked
 * already, by any process. Rejects with an error of the file system or of SQLite.
 */
export async function tryLockFile(path: string, mode = 0o600): Promise<FileLock | undefined> {
  for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
    if (attempt > 1) await sleep(randomInt(PAUSE_MS_MAX));
    createIfMissing(path, mode);
    const inode = readInode(path);
    const database = lockDatabase(path);
    if (database === undefined) continue;
    // The previous holder may have deleted the file, and a lock on a deleted file excludes nobody.
    if (inode !== undefined && inode === readInode(path)) return wrapLock(database);
    database.close();
  }
  return undefined;
}

/** Like tryLockFile(), but the file is deleted at the release, or when the process exits. */
export async function tryLockTemporaryFile(path: string): Promise<FileLock | undefined> {
  const isNew = !existsSync(path);
  const lock = await tryLockFile(path).catch((error) => {
    if (isNew) removeIfPossible(path);
    throw error;
  });
  if (lock === undefined) return undefined;
  const release = () => {
    process.off('exit', release);
    if (lock.isHeld()) removeIfPossible(path);
    lock.release();
  };
  process.on('exit', release);
  return { ...lock, release };
}

/** Whether tryLockFile() has failed because the file has other content. */
export function isDamagedLockError(error: unknown): boolean {
  const code = sqliteCodeOf(error);
  return code === SQLITE_CORRUPT || code === SQLITE_NOTADB;
}

function wrapLock(database: DatabaseSync): FileLock {
  return {
    isHeld: () => database.isOpen,
    release() {
      if (database.isOpen) database.close();
    },
  };
}

function removeIfPossible(path: string): void {
  try {
    rmSync(path, { force: true });
  } catch {
    // A lock file that stays is harmless, because the next holder reuses it.
  }
}

function lockDatabase(path: string): DatabaseSync | undefined {
  // An import would also load SQLite on the job thread, which does not need it.
  const sqlite = process.getBuiltinModule('node:sqlite');
  const database = new sqlite.DatabaseSync(path);
  try {
    database.exec(TAKE_LOCK);
    return database;
  } catch (error) {
    database.close();
    if (sqliteCodeOf(error) === SQLITE_BUSY) return undefined;
    throw error;
  }
}

function sqliteCodeOf(error: unknown): unknown {
  return error instanceof Error && 'errcode' in error ? error.errcode : undefined;
}

function readInode(path: string): bigint | undefined {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino;
}

/** SQLite would make the file readable by all. An existing file is not opened. */
function createIfMissing(path: string, mode: number): void {
  try {
    writeFileSync(path, '', { flag: 'wx', mode });
  } catch (error) {
    if (errnoOf(error) !== 'EEXIST') throw error;
  }
}
