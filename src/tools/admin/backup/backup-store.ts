// The place that holds the files of a cluster's backups: a directory, or a prefix in a bucket.
// Files never change, and a file appears under its name only when it is complete and durable.

import { KvorumError } from '../../../base/errors.ts';
import type { BackupPin } from './backup-pins.ts';

export interface ListedFile {
  readonly name: string;
  /** A tag that changes when the file is written, so that a known file need not be read. */
  readonly etag?: string | undefined;
}

/** Reading rejects with CORRUPTION if the file is missing or too short. */
export interface BackupStore {
  /** The path or URL, for messages. */
  readonly location: string;
  /** Whether the bytes of a file can change while its tag stays, as on a failing disk. */
  readonly mayDecay?: boolean;
  list(): AsyncIterable<ListedFile>;
  sizeOf(name: string): Promise<number>;
  /** The store may read into `memory`, which must have at least `length` bytes. */
  read(name: string, offset: number, length: number, memory?: Buffer): Promise<Buffer>;
  /**
   * Excludes other writers, and removes the unfinished files of an interrupted writer. Rejects with
   * DIRECTORY_LOCKED.
   */
  lock(): Promise<StoreWriter>;
  /** Protects a backup from removal. Rejects if this process may only read the store. */
  pin(backupNumber: number): Promise<BackupPin>;
}

export interface StoreWriter {
  create(name: string): Promise<PendingFile>;
  /** Removes the files. They are durably gone when this resolves. */
  remove(names: readonly string[]): Promise<void>;
  /** Returns the numbers of the pinned backups, and removes the pins of killed processes. */
  listPinned(): Promise<number[]>;
  release(): Promise<void>;
}

/** A file that is being written, and that readers do not see yet. */
export interface PendingFile {
  /** The caller may reuse `bytes` once the promise has settled. */
  append(bytes: Buffer): Promise<void>;
  /** Publishes the file, and returns its tag if the store has tags. */
  commit(): Promise<string | undefined>;
  abandon(): Promise<void>;
}

/** Number of files that are read at once, which hides the latency of remote storage. */
const CONCURRENT_READS = 8;

/** Calls `read` for several items at a time, and yields the results in the order of the items. */
export async function* readAhead<Item, Result>(
  items: Iterable<Item>,
  read: (item: Item) => Promise<Result>,
): AsyncGenerator<Result> {
  const pending: Promise<Result>[] = [];
  for (const item of items) {
    const result = read(item);
    // A failure is reported when its result is yielded.
    result.catch(() => undefined);
    if (pending.push(result) === CONCURRENT_READS) yield await (pending.shift() as Promise<Result>);
  }
  for (const result of pending) yield await result;
}

export function corruptionError(name: string, why: string): KvorumError {
  const fix = 'Take the file from another copy of the backup, or restore an earlier one: --list.';
  return new KvorumError('CORRUPTION', `${name}: ${why}`, fix);
}
