// Defines the format of value files and reads them. A large value is read from the position in its
// pointer, and its checksum is verified. A failed check raises CORRUPTION; it never yields a
// different value or "not found". Values are not kept in the block cache, because one large value
// would displace many blocks that each save a read too, and because frequently read values are
// usually in the operating system's page cache.

import { crc32 } from '../../../base/checksum.ts';
import type { Disk, DiskFile } from '../../../base/host/host.ts';
import type { ByteLimitedQueue } from '../../../base/lists/byte-limited-queue.ts';
import { type ImmutableFile, OpenFiles } from '../files/open-files.ts';
import { contentOf, openPiece } from '../files/piece.ts';
import { checkFormat, corruptionAt } from '../storage-errors.ts';
import { LENGTH_BYTES, type ValuePointer } from './value-pointer.ts';

const VERIFY_BYTES = 256 * 1024;
/**
 * Maximum size for which a non-blocking read is attempted. Larger values are rarely entirely in the
 * page cache, so no memory is allocated for the attempt.
 */
const SYNC_READ_BYTES_MAX = 64 * 1024;
/** A value above this size is always read asynchronously, so that readers share one read. */
const LARGE_VALUE_BYTES = 256 * 1024;

/**
 * Opens a value file and checks its footer. Rejects with CORRUPTION, NEWER_FORMAT or IO_ERROR.
 * Given a disk, the file has a descriptor of its own.
 */
export async function openValueFile(source: Disk | OpenFiles, number: number): Promise<ValueFile> {
  const files = source instanceof OpenFiles ? source : new OpenFiles(source, 1);
  const file = files.file(valuesName(number));
  try {
    const { recordsBytes } = await file.use((each) => readFooter(each, number));
    return new ValueFile(file, number, recordsBytes + FOOTER_BYTES);
  } catch (error) {
    await file.close();
    throw error;
  }
}

async function readFooter(file: DiskFile, number: number): Promise<ValueFooter> {
  const size = file.size();
  const footer = await file.read(Math.max(0, size - FOOTER_BYTES), FOOTER_BYTES);
  return decodeFooter(footer, number, size);
}

export class ValueFile {
  readonly number: number;
  /** Size of the file. */
  readonly bytes: number;
  readonly #file: ImmutableFile;
  /** Reads in flight, by offset of the piece. */
  readonly #loading = new Map<number, Promise<Buffer>>();

  /** Reads nothing. A value has a checksum of its own, so reading it does not need the footer. */
  constructor(file: ImmutableFile, number: number, bytes: number) {
    this.number = number;
    this.bytes = bytes;
    this.#file = file;
  }

  /** Total length of all records, without the footer. */
  get recordsBytes(): number {
    return this.bytes - FOOTER_BYTES;
  }

  /**
   * Returns a value, synchronously if it is in the page cache. Concurrent reads of the same value
   * share one disk read. Throws or rejects with CORRUPTION or IO_ERROR.
   */
  read(pointer: ValuePointer, queue?: ByteLimitedQueue): Buffer | Promise<Buffer> {
    const loading = this.#loading.get(pointer.offset);
    if (loading !== undefined) return loading;
    if (pointer.valueBytes > LARGE_VALUE_BYTES) return this.#readLater(pointer, queue);
    return this.#readNow(pointer) ?? this.#readLater(pointer, undefined);
  }

  /**
   * Returns the verified, still encoded form of a value without its checksum, for copying into
   * another file. Rejects with the same errors as read().
   */
  async readContent({ offset, pieceBytes }: ValuePointer): Promise<Buffer> {
    const piece = await this.#file.read(offset, pieceBytes);
    return contentOf(piece, valuesName(this.number), { number: this.number, offset });
  }

  /**
   * Reads and verifies the whole file. Rejects with CORRUPTION or IO_ERROR. `onRead` receives the
   * length of each read and may delay the next read to limit the rate.
   */
  async verify(onRead: (bytes: number) => void | Promise<void> = () => undefined): Promise<void> {
    const { recordsBytes, records } = await this.#file.use((file) => readFooter(file, this.number));
    let found = 0;
    for (let at = 0, wanted = VERIFY_BYTES; at < recordsBytes;) {
      const length = Math.min(wanted, recordsBytes - at);
      const bytes = await this.#file.read(at, length);
      await onRead(bytes.length);
      if (bytes.length < length) throw this.#corruptionAt(at, 'the file has been truncated');
      const whole = this.#check(bytes, at);
      found += whole.records;
      at += whole.bytes;
      wanted = whole.bytes > 0 ? VERIFY_BYTES : this.#lengthAt(bytes, at);
    }
    await onRead(FOOTER_BYTES);
    if (found !== records)
      throw this.#corruptionAt(0, `found ${found} values instead of ${records}`);
  }

  /** Waits for reads that are in flight, then closes the file. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#loading.values());
    await this.#file.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #readNow(pointer: ValuePointer): Buffer | undefined {
    const { offset, pieceBytes } = pointer;
    if (pieceBytes > SYNC_READ_BYTES_MAX) return undefined;
    const piece = Buffer.allocUnsafeSlow(pieceBytes);
    const read = this.#file.readNow(piece, offset);
    return read === undefined ? undefined : this.#decodeValue(piece.subarray(0, read), pointer);
  }

  #readLater(pointer: ValuePointer, queue: ByteLimitedQueue | undefined): Promise<Buffer> {
    const { offset, pieceBytes, valueBytes } = pointer;
    const read = () => {
      return this.#readPiece(offset, pieceBytes).then((piece) => this.#decodeValue(piece, pointer));
    };
    const reading = (queue?.run(valueBytes, read) ?? read()).finally(() =>
      this.#loading.delete(offset),
    );
    this.#loading.set(offset, reading);
    return reading;
  }

  /** Small pieces share the bounded queue of the disk with the blocks of tables. */
  #readPiece(offset: number, length: number): Promise<Buffer> {
    if (length > SYNC_READ_BYTES_MAX) return this.#file.read(offset, length);
    return new Promise((resolve, reject) => {
      this.#file.readLater(offset, length, (read) => {
        if (read instanceof Error) reject(read);
        else resolve(Buffer.from(read));
      });
    });
  }

  #decodeValue(piece: Buffer, { offset, valueBytes }: ValuePointer): Buffer {
    const value = this.#open(piece, offset);
    if (value.length === valueBytes) return value;
    throw this.#corruptionAt(
      offset,
      `the value has ${value.length} bytes instead of ${valueBytes}`,
    );
  }

  /**
   * Checks all records that are completely in `bytes`, and returns their number and total length.
   */
  #check(bytes: Buffer, at: number): { readonly records: number; readonly bytes: number } {
    let end = 0;
    let records = 0;
    for (;;) {
      const start = end + LENGTH_BYTES;
      if (start > bytes.length) break;
      const pieceEnd = start + bytes.readUInt32BE(end);
      if (pieceEnd > bytes.length) break;
      this.#open(bytes.subarray(start, pieceEnd), at + start);
      end = pieceEnd;
      records += 1;
    }
    return { records, bytes: end };
  }

  /** Returns the length of the record at `at`. `bytes` holds only the beginning of that record. */
  #lengthAt(bytes: Buffer, at: number): number {
    const length = bytes.length < LENGTH_BYTES ? 0 : LENGTH_BYTES + bytes.readUInt32BE(0);
    if (length > bytes.length && at + length <= this.recordsBytes) return length;
    throw this.#corruptionAt(at, 'a value extends past the end of the file');
  }

  #open(piece: Buffer, offset: number): Buffer {
    return openPiece(piece, valuesName(this.number), { number: this.number, offset });
  }

  #corruptionAt(offset: number, what: string): Error {
    return corruptionAt(valuesName(this.number), offset, what);
  }
}

// The on-disk format of a value file, for example values-0000000001.kvvalues. A value file is
// written once, together with the flushed or compacted tables that point to its values (Lu et al.:
// "WiscKey: Separating Keys from Values in SSD-Conscious Storage", FAST 2016).
//
//   file     record* · footer                                without gaps
//   record   length of the piece u32 · piece                 The piece is the value (piece.ts).
//   footer   length of the records u64 · number of records u32 · file number u32 · format u32 ·
//            crc32 u32 · magic u32                                                     28 bytes
//
// Pointers contain the length of their piece, so the lengths in the file are needed only for
// reading it sequentially. Every future format must keep the footer's length and the meaning of its
// last 16 bytes. The footer's checksum covers the 20 bytes before it.
//
// Example: file 2 with the values "a large value" and "another":
//
//   record   00000012 · 00 61206c617267652076616c7565 · 66b53086
//   record   0000000c · 00 616e6f74686572 · e24228e3
//   footer   0000000000000026 00000002 00000002 00000001 3f7f44d5 4b565646

export const VALUES_FORMAT = 1;
export const FOOTER_BYTES = 28;
/** The magic number of a value file: the ASCII bytes "KVVF". */
const MAGIC = 0x4b565646;

export interface ValueFooter {
  readonly recordsBytes: number;
  readonly records: number;
}

export function valuesName(number: number): string {
  return `values-${String(number).padStart(10, '0')}.kvvalues`;
}

/** Returns the number in a value file's name, or undefined if the file is not a value file. */
export function valuesNumberOf(name: string): number | undefined {
  const match = /^values-(\d{10})\.kvvalues$/.exec(name);
  return match === null ? undefined : Number(match[1]);
}

export function encodeFooter({ recordsBytes, records }: ValueFooter, number: number): Buffer {
  const footer = Buffer.alloc(FOOTER_BYTES);
  footer.writeUIntBE(recordsBytes, 2, 6);
  footer.writeUInt32BE(records, 8);
  footer.writeUInt32BE(number, 12);
  footer.writeUInt32BE(VALUES_FORMAT, 16);
  footer.writeUInt32BE(crc32(footer.subarray(0, 20)), 20);
  footer.writeUInt32BE(MAGIC, 24);
  return footer;
}

/**
 * Checks and decodes the footer of a file of `fileBytes`. Throws CORRUPTION, NEWER_FORMAT or
 * OLDER_FORMAT.
 */
export function decodeFooter(footer: Buffer, number: number, fileBytes: number): ValueFooter {
  const file = valuesName(number);
  const offset = fileBytes - FOOTER_BYTES;
  if (offset < 0 || footer.length !== FOOTER_BYTES) {
    throw corruptionAt(file, 0, `${fileBytes} bytes is too short for a value file`);
  }
  const wrong = (what: string) => corruptionAt(file, offset, what);
  if (footer.readUInt32BE(24) !== MAGIC) throw wrong('the footer has the wrong magic number');
  if (footer.readUInt32BE(20) !== crc32(footer.subarray(0, 20))) {
    throw wrong('the checksum of the footer is wrong');
  }
  const format = footer.readUInt32BE(16);
  checkFormat(file, format, VALUES_FORMAT);
  const found = footer.readUInt32BE(12);
  if (found !== number) throw wrong(`the footer belongs to value file ${found}`);
  const recordsBytes = footer.readUIntBE(2, 6);
  if (recordsBytes !== offset) throw wrong('the length in the footer does not match the file size');
  return { recordsBytes, records: footer.readUInt32BE(8) };
}
