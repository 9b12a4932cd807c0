// The errors of the storage engine, one function each. An error's message says what failed and
// where, and its fix says what to do.

import { hasCode, KvorumError, messageOf } from '../../base/errors.ts';

/**
 * Returns the error for durable data that does not read back as it was written. Such data is never
 * truncated or deleted.
 */
export function corruption(file: string, what: string, cause?: unknown): KvorumError {
  const fix =
    'Nothing was changed. Keep the directory: docs/reference/errors.md says how to rebuild ' +
    'from other nodes if they hold copies, and otherwise from a backup.';
  return new KvorumError('CORRUPTION', `${file}: ${what}`, fix, cause);
}

/**
 * Whether a read failed because of corruption: a wrong checksum, or EIO for an unreadable sector.
 */
export function isCorruption(error: unknown): error is KvorumError {
  if (!(error instanceof KvorumError)) return false;
  const { cause, code } = error;
  return (
    code === 'CORRUPTION' || (cause instanceof Error && 'code' in cause && cause.code === 'EIO')
  );
}

/** For catch(): turns corruption into undefined, and throws any other error. */
export function ignoreCorruption(error: unknown): undefined {
  if (!isCorruption(error)) throw error;
}

/**
 * Resolves with the opened file, or with the CORRUPTION error that prevents opening it. A failed
 * disk read is retried once. Rejects with any other error.
 */
export async function openOrCorruption<File>(
  file: string,
  open: () => Promise<File>,
): Promise<File | KvorumError> {
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await open();
    } catch (error) {
      if (!isCorruption(error)) throw error;
      if (error.code === 'CORRUPTION') return error;
      if (!isFirst) return corruption(file, 'the disk cannot read it', error);
    }
  }
}

/** Returns the name of the file that a CORRUPTION or IO_ERROR refers to. */
export function fileOf({ message }: KvorumError): string {
  return message.slice(0, message.indexOf(':'));
}

export function corruptionAt(file: string, offset: number, what: string, cause?: unknown) {
  return corruption(file, `at offset ${offset}: ${what}`, cause);
}

/** Runs `decode` and converts BAD_BYTES into CORRUPTION at the given file offset. */
export function decodingAt<T>(file: string, offset: number, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
    throw corruptionAt(file, offset, messageOf(error), error);
  }
}

/** Throws NEWER_FORMAT or OLDER_FORMAT unless `found` is the format that this version reads. */
export function checkFormat(file: string, found: number, known: number): void {
  if (found === known) return;
  const message = `${file} has format ${found}; this version of Kvorum reads format ${known}`;
  if (found > known) {
    throw new KvorumError('NEWER_FORMAT', message, 'Start the version of Kvorum that wrote it.');
  }
  const fix =
    'Nothing was changed. Keep the directory and start the version of Kvorum that wrote it. ' +
    'See docs/reference/errors.md for the next steps.';
  throw new KvorumError('OLDER_FORMAT', message, fix);
}

export function foreignDirectory(what: string, found: string, expected: string): KvorumError {
  const message = `the data directory belongs to ${what} ${found}, not to ${expected}`;
  const fix =
    'Keep this directory. Use --data to specify the right directory, or a new directory for a ' +
    'new node.';
  return new KvorumError('FOREIGN_DIRECTORY', message, fix);
}

export function logPoisoned(cause: unknown): KvorumError {
  const message =
    'the commit log could not be written or synced: the disk may have lost data, so this node ' +
    'accepts no more writes';
  const fix =
    'Check the disk, then restart the node to recover the data that is actually on the disk.';
  return new KvorumError('LOG_POISONED', message, fix, cause);
}

export function diskFull(cause?: unknown): KvorumError {
  const message = "this node's disk is full: it serves reads but rejects all writes";
  const fix = 'Free disk space; the node accepts writes again within a second.';
  return new KvorumError('DISK_FULL', message, fix, cause);
}

/**
 * Returns the OVERLOADED error for a write. `sealedMax` is the number of full memtables that may
 * wait for the disk.
 */
export function overloaded(sealedMax: number): KvorumError {
  const message =
    `this node is temporarily rejecting writes: ${sealedMax} full memtables are waiting to ` +
    'be flushed';
  const fix = 'Nothing was written. Retry shortly, and reduce the write rate if this persists.';
  return new KvorumError('OVERLOADED', message, fix);
}

export function engineClosed(): KvorumError {
  return new KvorumError('CLOSED', 'the storage engine is closed', 'Open it again.');
}
