// Writes the large values of a flush or a compaction into value files. A file is created for the
// first value, and another one whenever the current one is full. Like the tables that point to
// them, the files are valid only after finish() has resolved and the caller has synced the
// directory.

import { assert } from '../../base/assert.ts';
import { ByteWriter } from '../../base/bytes.ts';
import type { Disk, DiskFile } from '../../host/host.ts';
import { type Place, writeContent, writePiece } from '../sstable/piece.ts';
import { appendInSteps } from '../whole-file.ts';
import { encodeFooter, valuesName } from './value-file.ts';
import { LENGTH_BYTES, type ValuePointer } from './value-pointer.ts';

export interface ValueFileOptions {
  /** Returns a file number that was never used in the directory. */
  readonly takeNumber: () => number;
  /** Whether a file of this size is followed by a new file; by default there is only one. */
  readonly isFull?: (bytes: number) => boolean;
}

interface OpenFile {
  readonly file: DiskFile;
  readonly writer: ValueWriter;
}

export class ValueFileWriter {
  readonly #disk: Disk;
  readonly #options: ValueFileOptions;
  readonly #numbers: number[] = [];
  #open: OpenFile | undefined;
  #bytesWritten = 0;

  constructor(disk: Disk, options: ValueFileOptions) {
    this.#disk = disk;
    this.#options = options;
  }

  /** Numbers of the files so far, ascending. */
  get numbers(): readonly number[] {
    return this.#numbers;
  }

  /** Total size of the finished files. */
  get bytesWritten(): number {
    return this.#bytesWritten;
  }

  /**
   * Copies `value`. Wait for the promise before the next call. Rejects with DISK_FULL or IO_ERROR.
   */
  put(value: Buffer): Promise<ValuePointer> {
    return this.#put((writer) => writer.add(value));
  }

  /**
   * Like put(), for a value of `valueBytes` whose piece readContent() returned from another file.
   */
  putContent(content: Buffer, valueBytes: number): Promise<ValuePointer> {
    return this.#put((writer) => writer.addContent(content, valueBytes));
  }

  /**
   * Ends and syncs the current file; the caller must still sync the directory. Rejects with
   * DISK_FULL or IO_ERROR.
   */
  async finish(): Promise<void> {
    if (this.#open === undefined) return;
    this.#bytesWritten += await this.#open.writer.finish();
    const { file } = this.#open;
    this.#open = undefined;
    await file.close();
  }

  /** Removes the files as far as possible. */
  async remove(): Promise<void> {
    const ignore = (): undefined => undefined;
    await this.#open?.file.close().catch(ignore);
    // No table refers to a file that cannot be removed here, so recovery removes it.
    for (const number of this.#numbers) {
      await this.#disk.remove(valuesName(number)).catch(ignore);
    }
  }

  async #put(add: (writer: ValueWriter) => ValuePointer): Promise<ValuePointer> {
    const { isFull } = this.#options;
    if (this.#open !== undefined && isFull?.(this.#open.writer.bytes)) await this.finish();
    const { writer } = this.#open ?? (await this.#beginFile());
    const pointer = add(writer);
    await writer.maybeWrite();
    return pointer;
  }

  async #beginFile(): Promise<OpenFile> {
    const number = this.#options.takeNumber();
    this.#numbers.push(number);
    const file = await this.#disk.create(valuesName(number));
    this.#open = { file, writer: new ValueWriter(file, number) };
    return this.#open;
  }
}

/** Large enough that a write costs little compared with building its bytes. */
const WRITE_BYTES = 256 * 1024;

/**
 * Writes one value file; the bytes are drawn in value-file.ts. A value is compressed if that saves
 * an eighth. This is done only once for the lifetime of the file, and on the thread of the
 * background job.
 */
export class ValueWriter {
  readonly #file: DiskFile;
  readonly #number: number;
  /** Bytes that are built but not yet written to the file. */
  readonly #out = new ByteWriter();
  #written = 0;
  #records = 0;
  #isWriting = false;

  /** `file` must be new and empty. The caller closes it. */
  constructor(file: DiskFile, number: number) {
    this.#file = file;
    this.#number = number;
  }

  /** Size of the file so far. */
  get bytes(): number {
    return this.#written + this.#out.length;
  }

  /** Copies `value`. Wait for maybeWrite() before the next call. */
  add(value: Buffer): ValuePointer {
    return this.#add(value.length, (place) => writePiece(this.#out, value, place, true));
  }

  /**
   * Like add(), for a value of `valueBytes` whose piece readContent() returned from another file.
   */
  addContent(content: Buffer, valueBytes: number): ValuePointer {
    return this.#add(valueBytes, (place) => writeContent(this.#out, content, place));
  }

  /** Writes the collected bytes if they are worth a write. Rejects with DISK_FULL or IO_ERROR. */
  async maybeWrite(): Promise<void> {
    if (this.#out.length >= WRITE_BYTES) await this.#write();
  }

  /** Ends and syncs the file, and resolves with its size. Rejects with DISK_FULL or IO_ERROR. */
  async finish(): Promise<number> {
    const footer = { recordsBytes: this.bytes, records: this.#records };
    this.#out.raw(encodeFooter(footer, this.#number));
    await this.#write();
    await this.#file.sync();
    return this.#written;
  }

  #add(valueBytes: number, write: (place: Place) => void): ValuePointer {
    assert(!this.#isWriting, 'add() waits for the promise of maybeWrite()');
    const start = this.#out.length;
    const offset = this.bytes + LENGTH_BYTES;
    this.#out.u32(0);
    write({ number: this.#number, offset });
    const pieceBytes = this.#out.length - start - LENGTH_BYTES;
    this.#out.patchU32(start, pieceBytes);
    this.#records += 1;
    return { file: this.#number, offset, pieceBytes, valueBytes };
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    await appendInSteps(this.#file, this.#out.view());
    this.#written += this.#out.length;
    this.#out.clear();
    this.#isWriting = false;
  }
}
