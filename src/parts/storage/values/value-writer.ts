// Writes the large values that a compaction moves into value files. A file is created for the first
// value, and another one whenever the current one is full. Like the tables that point to them, the
// files are valid only after finish() has resolved and the caller has synced the directory.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import type { Disk, DiskFile } from '../../../base/host/host.ts';
import { type PieceLocation, writeContent, writePiece } from '../files/piece.ts';
import { type AppendedFile, appendInSteps } from '../files/whole-file.ts';
import { encodeFooter, valuesName } from './value-file.ts';
import { LENGTH_BYTES, type ValuePointer } from './value-pointer.ts';

export interface ValueFileOptions {
  /**
   * First of the `numbersCount` file numbers reserved for new files, which are numbered in
   * ascending order.
   */
  readonly numbersFrom: number;
  readonly numbersCount: number;
  /** A new value file is begun when the current one has reached this size. */
  readonly fileBytesMax: number;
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

  /** The numbers of the files created so far, in ascending order. */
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
   * Like put(), but copies an already encoded piece that readContent() returned from another file.
   * `valueBytes` is the size of its value.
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

  /** Removes the files on a best-effort basis. */
  async remove(): Promise<void> {
    const ignore = (): undefined => undefined;
    await this.#open?.file.close().catch(ignore);
    // Errors are ignored, because no table refers to these files and recovery removes any that
    // remain.
    for (const number of this.#numbers) {
      await this.#disk.remove(valuesName(number)).catch(ignore);
    }
  }

  async #put(add: (writer: ValueWriter) => ValuePointer): Promise<ValuePointer> {
    const { fileBytesMax, numbersCount } = this.#options;
    // The size of stripped values is not known in advance, so the last file has no size limit.
    const isLast = this.#numbers.length === numbersCount;
    const isFull = this.#open !== undefined && this.#open.writer.bytes >= fileBytesMax;
    if (isFull && !isLast) await this.finish();
    const { writer } = this.#open ?? (await this.#beginFile());
    const pointer = add(writer);
    await writer.maybeWrite();
    return pointer;
  }

  async #beginFile(): Promise<OpenFile> {
    const { numbersCount, numbersFrom } = this.#options;
    assert(this.#numbers.length < numbersCount, 'enough file numbers are reserved for the values');
    const number = numbersFrom + this.#numbers.length;
    this.#numbers.push(number);
    const file = await this.#disk.create(valuesName(number));
    this.#open = { file, writer: new ValueWriter(file, number) };
    return this.#open;
  }
}

/** Size of one write, large enough that writing costs little compared with encoding the bytes. */
const WRITE_BYTES = 256 * 1024;

/**
 * Writes one value file; the format is described in value-file.ts. A value is compressed if that
 * saves at least an eighth. Compression happens only once per file, on the thread of the background
 * job.
 */
export class ValueWriter {
  readonly #file: AppendedFile;
  readonly #number: number;
  /** Bytes that are built but not yet written to the file. */
  readonly #out = new ByteWriter();
  #written = 0;
  #records = 0;
  #isWriting = false;

  /** `file` must be new and empty. The caller closes it. */
  constructor(file: AppendedFile, number: number) {
    this.#file = file;
    this.#number = number;
  }

  /** Size of the file so far. */
  get bytes(): number {
    return this.#written + this.#out.length;
  }

  /** Copies `value`. Wait for maybeWrite() before the next call. */
  add(value: Buffer): ValuePointer {
    return this.#add(value.length, (location) => writePiece(this.#out, value, location, true));
  }

  /**
   * Like add(), but copies an already encoded piece that readContent() returned from another file.
   * `valueBytes` is the size of its value.
   */
  addContent(content: Buffer, valueBytes: number): ValuePointer {
    return this.#add(valueBytes, (location) => writeContent(this.#out, content, location));
  }

  /**
   * Writes the buffered bytes once there are at least WRITE_BYTES. Rejects with DISK_FULL or
   * IO_ERROR.
   */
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

  #add(valueBytes: number, write: (location: PieceLocation) => void): ValuePointer {
    assert(!this.#isWriting, 'add() is only called after the promise of maybeWrite() has settled');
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
