// Everything that was read from the source of an import. A source is read completely before the
// first write, so that a corrupt or ambiguous source is rejected without changing the target.

import type { SourceItem } from './entry.ts';
import { excerpt, Omissions } from './omissions.ts';
import { SourceIndexes } from './source-indexes.ts';
import { StagingArea } from './staging-area.ts';

/**
 * Maximum total size of libraries. It only protects the memory of the import; a cluster accepts 256
 * KiB of functions.
 */
export const LIBRARY_BYTES_MAX = 16 * 1024 * 1024;
const FIRST_LINE_BYTES_MAX = 1_024;

export interface ReadingProgress {
  readonly keys: number;
  /** The bytes that were read from a file, or else the size of the staged keys. */
  readonly bytes: number;
  /** Undefined if the size of the source is unknown. */
  readonly share: number | undefined;
}

export class SourceContent {
  /** The name of the source in messages. */
  name = '';
  readonly keys = new StagingArea();
  readonly indexes = new SourceIndexes();
  /** Items other than keys that cannot be imported. */
  readonly omissions = new Omissions();
  /** Remarks for the user that do not change the exit code. */
  readonly notes = new Set<string>();
  /** Why the source may be missing keys of its server; undefined if it is complete. */
  gap: string | undefined;
  /** Whether the source came through a pipe, in a format without an end marker. */
  mayBeCutOff = false;
  /**
   * Describes the incomplete tail if the last append-only file ends inside a command or a
   * transaction, or a feed ends inside a change.
   */
  truncatedTail: string | undefined;
  /** The database that the URL of a live source names. */
  database: string | undefined;
  /** Whether expiries were read as times to live, which makes them inexact. */
  hasRelativeExpiries = false;
  /** The size of all files of the source, or the number of keys of a server; 0 if unknown. */
  readonly expected = { fileBytes: 0, keys: 0 };
  readonly #libraries = new Map<string, Buffer>();
  readonly #onProgress: (progress: ReadingProgress) => void;
  #libraryBytes = 0;
  #keysRead = 0;
  #fileBytesRead = 0;

  constructor(onProgress: (progress: ReadingProgress) => void = () => undefined) {
    this.#onProgress = onProgress;
  }

  /** Maps the name of each function library to its code. */
  get libraries(): ReadonlyMap<string, Buffer> {
    return this.#libraries;
  }

  add(found: SourceItem, line?: number): void {
    this.keys.put(found, line);
    this.countKey();
  }

  countKey(): void {
    this.#keysRead += 1;
    this.#reportProgress();
  }

  countFileBytes(bytes: number): void {
    this.#fileBytesRead += bytes;
    this.#reportProgress();
  }

  /** Adds or replaces a library. `code` is undefined if it was too long to read. */
  addLibrary(code: Buffer | undefined): void {
    const firstLine = code?.toString('latin1', 0, FIRST_LINE_BYTES_MAX) ?? '';
    const name = /^#![^\n]*?\sname=["']?(\w+)/i.exec(firstLine)?.[1];
    if (name !== undefined) this.deleteLibrary(name);
    if (code === undefined || this.#libraryBytes + code.length > LIBRARY_BYTES_MAX) {
      this.omissions.add('function library that is too large', name ?? 'name unknown');
    } else if (name === undefined) {
      this.omissions.add('function library without a name', excerpt(code));
    } else {
      this.#libraries.set(name, Buffer.from(code));
      this.#libraryBytes += code.length;
    }
  }

  deleteLibrary(name: string): void {
    this.#libraryBytes -= this.#libraries.get(name)?.length ?? 0;
    this.#libraries.delete(name);
  }

  deleteAllLibraries(): void {
    this.#libraries.clear();
    this.#libraryBytes = 0;
  }

  #reportProgress(): void {
    const { expected } = this;
    const keys = this.#keysRead;
    const bytes = this.#fileBytesRead || this.keys.addedBytes;
    const share = expected.keys > 0 ? keys / expected.keys : bytes / expected.fileBytes;
    this.#onProgress({
      keys,
      bytes,
      share: Number.isFinite(share) ? Math.min(1, share) : undefined,
    });
  }
}
