// The errors of the storage engine, one function each. An error's message says what failed and
// where, and its fix says what to do.

import { hasCode, KvorumError, messageOf } from '../base/errors.ts';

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
export function isDamage(error: unknown): error is KvorumError {
  if (!(error instanceof KvorumError)) return false;
  const { cause, code } = error;
  return (
    code === 'CORRUPTION' || (cause instanceof Error && 'code' in cause && cause.code === 'EIO')
  );
}

/**
 * Resolves with the opened file, or with the CORRUPTION error that prevents opening it. A failed
 * disk read is retried once. Rejects with any other error.
 */
export async function openedOrDamage<File>(
  file: string,
  open: () => Promise<File>,
): Promise<File | KvorumError> {
  for (let isFirst = true; ; isFirst = false) {
    try {
      return await open();
    } catch (error) {
      if (!isDamage(error)) throw error;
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
    'Nothing was changed. Keep the directory, and start the version of Kvorum that wrote it; ' +
    'docs/reference/errors.md says how to move on from there.';
  throw new KvorumError('OLDER_FORMAT', message, fix);
}

export function foreignDirectory(what: string, found: string, asked: string): KvorumError {
  const message = `the data directory belongs to ${what} ${found}, not to ${asked}`;
  const fix =
    'Keep this directory, and name the right one with --data, or a new one for a new node.';
  return new KvorumError('FOREIGN_DIRECTORY', message, fix);
}

export function logPoisoned(cause: unknown): KvorumError {
  const message =
    'the commit log could not be written or synced: the disk may have lost what it accepted, ' +
    'so this node takes no more writes';
  const fix = 'Check the disk, then restart the node; it reads what really is on the disk.';
  return new KvorumError('LOG_POISONED', message, fix, cause);
}

export function diskFull(cause?: unknown): KvorumError {
  const message = 'the disk of this node is full: it answers reads and takes no writes';
  const fix = 'Free space; the node notices within a second and takes writes again.';
  return new KvorumError('DISK_FULL', message, fix, cause);
}

/** `sealedMax` is the number of full memtables that may wait for the disk. */
export function overloaded(sealedMax: number): KvorumError {
  const message = `this node takes no write now: ${sealedMax} full memtables wait for its disk`;
  const fix = 'Nothing was written. Try again in a moment, and write slower if it lasts.';
  return new KvorumError('OVERLOADED', message, fix);
}

export function engineClosed(): KvorumError {
  return new KvorumError('CLOSED', 'the storage engine is closed', 'Open it again.');
}
