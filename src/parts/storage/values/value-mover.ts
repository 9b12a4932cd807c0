// Moves live values out of the value files being evacuated, as compaction processes the pointers to
// them. Expired values are replaced with the stubs that the expiry filter produces. A value that
// cannot be read stays in place and keeps its pointer. Reading that value then fails with
// CORRUPTION, but all other values in the file are preserved. A pointer of an earlier table format
// gets the prefix of its value.

import type { Disk } from '../../../base/host/host.ts';
import { EntrySpan } from '../entry-span.ts';
import { ExpiryStripper, NO_EXPIRY } from '../expiry-filter.ts';
import { isCorruption } from '../storage-errors.ts';
import { POINTER, type TableEntry, VALUE } from '../table-entry.ts';
import { LargeValueReader } from './large-value-reader.ts';
import type { ValueFile } from './value-file.ts';
import {
  decodePointer,
  metadataOfPointer,
  PointerFields,
  toPointerEntry,
  type ValueMetadata,
  type ValuePointer,
} from './value-pointer.ts';
import { type ValueFileOptions, ValueFileWriter } from './value-writer.ts';

/**
 * A job reads values for their prefixes only until it has examined this much, and leaves the rest
 * to later jobs. A few tables can point to all data of a node, and writes stall behind a long job.
 */
export const EXAMINED_BYTES_MAX = 64 * 1024 * 1024;

/** A request to move values, as plain data that can be sent to another thread. */
export interface ValueMoves extends ValueFileOptions {
  /** Numbers of the value files to evacuate. */
  readonly from: readonly number[];
  /** The stub of an expired value is stored inline in the table if it is shorter than this. */
  readonly largeValueBytes: number;
}

/** The result of moving values, as plain data that can be sent to another thread. */
export interface MovedValues {
  /** Numbers of the new files, ascending. */
  readonly files: readonly number[];
  /** Total length of the moved values as they are stored. */
  readonly bytesMoved: number;
  /** Total size of the new files. */
  readonly bytesWritten: number;
  /** Numbers of the files that contain an unreadable value. */
  readonly unreadable: readonly number[];
}

export class ValueMover {
  readonly #from: ReadonlySet<number>;
  readonly #writer: ValueFileWriter;
  readonly #stripper: ExpiryStripper;
  readonly #largeValueBytes: number;
  readonly #sources: LargeValueReader;
  readonly #unreadable = new Set<number>();
  readonly #pointer = new PointerFields();
  #bytesMoved = 0;
  #bytesExamined = 0;

  constructor(disk: Disk, moves: ValueMoves, stripper = new ExpiryStripper(NO_EXPIRY, 0)) {
    this.#stripper = stripper;
    this.#largeValueBytes = moves.largeValueBytes;
    this.#sources = new LargeValueReader(disk);
    this.#from = new Set(moves.from);
    this.#writer = new ValueFileWriter(disk, moves);
  }

  /** Total length of the values that were read so far, to move or to strip them. */
  get bytesRead(): number {
    return this.#bytesMoved + this.#bytesExamined;
  }

  /** Whether the value of this entry must be moved, stripped or examined. */
  needsRewrite({ kind, value }: EntrySpan): boolean {
    if (kind !== POINTER) return false;
    const pointer = this.#pointer.read(value);
    return this.#needsValue(pointer) || this.#from.has(pointer.file);
  }

  /**
   * Moves or strips the value of `entry` and returns the new entry. If the value cannot be read,
   * the entry keeps pointing to it. Rejects with DISK_FULL or IO_ERROR.
   */
  move(entry: TableEntry): Promise<TableEntry> {
    const pointer = decodePointer(entry.value);
    const metadata = metadataOfPointer(entry.value);
    if (this.#needsValue(metadata)) return this.#examine(entry, pointer);
    return this.#relocate(entry, pointer, metadata);
  }

  #needsValue({ expiresAt, prefix }: ValueMetadata | PointerFields): boolean {
    if (expiresAt <= this.#stripper.horizonMs) return true;
    return prefix === undefined && this.#bytesExamined < EXAMINED_BYTES_MAX;
  }

  async #relocate(
    entry: TableEntry,
    pointer: ValuePointer,
    metadata: ValueMetadata,
  ): Promise<TableEntry> {
    const content = await this.#read(pointer, (file) => file.readContent(pointer));
    if (content === undefined) return entry;
    this.#bytesMoved += pointer.pieceBytes;
    return toPointerEntry(
      entry,
      await this.#writer.putContent(content, pointer.valueBytes),
      metadata,
    );
  }

  /** Strips the value if it has expired, and renews the metadata of its pointer. */
  async #examine(entry: TableEntry, pointer: ValuePointer): Promise<TableEntry> {
    const value = await this.#read(pointer, (file) => file.read(pointer));
    // Drops the expiry from the pointer, so that the unreadable value triggers no further
    // compactions.
    if (value === undefined) return toPointerEntry(entry, pointer);
    this.#bytesExamined += pointer.pieceBytes;
    const whole = new EntrySpan().of({ ...entry, kind: VALUE, value });
    const hasExpired = this.#stripper.strip(whole);
    const metadata = this.#stripper.metadataOf(whole);
    if (hasExpired) {
      const stripped = whole.view();
      if (stripped.value.length < this.#largeValueBytes) return stripped;
      return toPointerEntry(entry, await this.#writer.put(stripped.value), metadata);
    }
    // The pointer was written in an earlier format, and the value has not expired.
    const dated = toPointerEntry(entry, pointer, metadata);
    return this.#from.has(pointer.file) ? this.#relocate(dated, pointer, metadata) : dated;
  }

  /**
   * Syncs the new files; the caller must still sync the directory. Rejects with DISK_FULL or
   * IO_ERROR.
   */
  async finish(): Promise<MovedValues> {
    await this.#sources.close();
    await this.#writer.finish();
    const { numbers, bytesWritten } = this.#writer;
    const unreadable = [...this.#unreadable];
    return { files: numbers, bytesMoved: this.#bytesMoved, bytesWritten, unreadable };
  }

  /** Removes the new files on a best-effort basis. */
  async remove(): Promise<void> {
    await this.#sources.close();
    await this.#writer.remove();
  }

  /**
   * Reads a value, retrying once because the fault may be transient. Returns undefined if the value
   * is corrupt.
   */
  async #read(
    pointer: ValuePointer,
    read: (file: ValueFile) => Buffer | Promise<Buffer>,
    isRepeated = false,
  ): Promise<Buffer | undefined> {
    try {
      return await read(await this.#sources.open(pointer.file));
    } catch (error) {
      if (!isCorruption(error)) throw error;
      if (!isRepeated) return this.#read(pointer, read, true);
      this.#unreadable.add(pointer.file);
      return undefined;
    }
  }
}
