// Reads one log segment through a window of a few MiB, so that a log of any length is recovered in
// bounded memory. The next window is read while the batches of the current window are replayed. A
// batch is invalid if it is incomplete or its checksum is wrong; log-recovery.ts decides how to
// handle it.

import type { Disk, DiskFile } from '../../../base/host/host.ts';
import { corruption } from '../storage-errors.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchChecksum,
  checkSegmentHeader,
  SEGMENT_HEADER_BYTES,
  segmentName,
} from './log-format.ts';

/**
 * Size of the read window: large enough for sequential reads, and small compared with a memtable.
 */
const WINDOW_BYTES = 4 * 1024 * 1024;
const MAGIC_BYTES = Buffer.alloc(4);
MAGIC_BYTES.writeUInt32BE(BATCH_MAGIC);

/** Number of bytes between the progress reports of verifySegment(). */
const VERIFY_BYTES = 256 * 1024;

export interface DurablePart {
  readonly number: number;
  /** Length of the segment's durable prefix, which ends at a batch boundary. */
  readonly bytes: number;
}

/**
 * Verifies the first `bytes` of a segment. Rejects with CORRUPTION unless they consist of a header
 * and valid batches. `onRead` receives the number of bytes read and may delay the next read.
 */
export async function verifySegment(
  disk: Disk,
  { number, bytes }: DurablePart,
  onRead: (bytes: number) => Promise<void>,
): Promise<void> {
  const file = await disk.open(segmentName(number));
  try {
    const reader = new SegmentReader(file, number);
    checkSegmentHeader(await reader.header(), number);
    let reported = 0;
    for (let offset = SEGMENT_HEADER_BYTES; offset < bytes;) {
      const payload = reader.batchInMemory(offset) ?? (await reader.batchAt(offset));
      if (payload === undefined) throw corruption(file.name, `the batch at ${offset} is damaged`);
      offset = reader.endOfBatch(payload, offset);
      if (offset - reported < VERIFY_BYTES && offset < bytes) continue;
      await onRead(offset - reported);
      reported = offset;
    }
  } finally {
    await file.close();
  }
}

export class SegmentReader {
  readonly #file: DiskFile;
  readonly #number: number;
  readonly size: number;
  #window: Buffer = Buffer.alloc(0);
  #windowStart = 0;
  /**
   * The pending read of the next window; undefined if the current window contains an invalid batch.
   */
  #prefetch: { readonly start: number; readonly window: Promise<Buffer> } | undefined;

  constructor(file: DiskFile, number: number) {
    this.#file = file;
    this.#number = number;
    this.size = file.size();
  }

  get name(): string {
    return this.#file.name;
  }

  /** Reads the segment header. The result is shorter than a header if the file is. */
  header(): Promise<Buffer> {
    return this.#file.read(0, SEGMENT_HEADER_BYTES);
  }

  /**
   * Returns the payload of the batch at `offset` if the batch is valid and lies entirely within the
   * window.
   */
  batchInMemory(offset: number): Buffer | undefined {
    const window = this.#window;
    const at = offset - this.#windowStart;
    if (at < 0 || at + BATCH_HEADER_BYTES > window.length) return undefined;
    if (window.readUInt32BE(at) !== BATCH_MAGIC) return undefined;
    const end = at + BATCH_HEADER_BYTES + window.readUInt32BE(at + 8);
    if (end > window.length) return undefined;
    const batch = window.subarray(at, end);
    const isGood = batchChecksum(batch, this.#number, offset) === batch.readUInt32BE(4);
    return isGood ? batch.subarray(BATCH_HEADER_BYTES) : undefined;
  }

  /**
   * Reads the payload of the batch at `offset`. Resolves to undefined if there is no valid batch.
   */
  async batchAt(offset: number): Promise<Buffer | undefined> {
    if (!(await this.#loadWindow(offset, BATCH_HEADER_BYTES))) return undefined;
    const length = this.#window.readUInt32BE(offset - this.#windowStart + 8);
    if (!(await this.#loadWindow(offset, BATCH_HEADER_BYTES + length))) return undefined;
    return this.batchInMemory(offset);
  }

  endOfBatch(payload: Buffer, offset: number): number {
    return offset + BATCH_HEADER_BYTES + payload.length;
  }

  /** Finds the offset of the first valid batch that begins after `offset`. */
  async nextBatchAfter(offset: number): Promise<number | undefined> {
    let from = offset + 1;
    while (await this.#loadWindow(from, BATCH_HEADER_BYTES)) {
      const at = this.#window.indexOf(MAGIC_BYTES, from - this.#windowStart);
      if (at < 0) {
        from = this.#windowStart + this.#window.length - MAGIC_BYTES.length + 1;
        continue;
      }
      from = this.#windowStart + at;
      if ((await this.batchAt(from)) !== undefined) return from;
      from += 1;
    }
    return undefined;
  }

  /** Finds the offset, at or after `from`, from which the file contains only zeros. */
  async startOfZeros(from: number): Promise<number> {
    let start = from;
    for (let at = from; at < this.size; at += WINDOW_BYTES) {
      const window = await this.#file.read(at, WINDOW_BYTES);
      if (isZero(window)) continue;
      start = at + window.length;
      while (window[start - 1 - at] === 0) start -= 1;
    }
    return start;
  }

  /**
   * Loads the given byte range into the window. Resolves to false if the range extends past the end
   * of the file.
   */
  async #loadWindow(offset: number, length: number): Promise<boolean> {
    if (offset + length > this.size) return false;
    const windowEnd = this.#windowStart + this.#window.length;
    if (offset >= this.#windowStart && offset + length <= windowEnd) return true;
    const ahead = this.#prefetch?.start === offset ? await this.#prefetch.window : undefined;
    const isEnough = ahead !== undefined && ahead.length >= length;
    this.#window = isEnough ? ahead : await this.#file.read(offset, Math.max(length, WINDOW_BYTES));
    this.#windowStart = offset;
    this.#readAhead();
    return this.#window.length >= length;
  }

  /**
   * Starts reading the next window, which begins at the first batch that does not fit in the
   * current window.
   */
  #readAhead(): void {
    const window = this.#window;
    let end = 0;
    while (end + BATCH_HEADER_BYTES <= window.length) {
      if (window.readUInt32BE(end) !== BATCH_MAGIC) break;
      const next = end + BATCH_HEADER_BYTES + window.readUInt32BE(end + 8);
      if (next > window.length) break;
      end = next;
    }
    this.#prefetch = undefined;
    const start = this.#windowStart + end;
    if (end === 0 || start >= this.size) return;
    const next = this.#file.read(start, WINDOW_BYTES);
    // This window may never be used, so its failure must not count as an unhandled rejection.
    next.catch(() => undefined);
    this.#prefetch = { start, window: next };
  }
}

/**
 * Returns whether all bytes are zero, by checking that the first byte is zero and that each byte
 * equals its predecessor.
 */
function isZero(bytes: Buffer): boolean {
  return bytes[0] === 0 && bytes.subarray(1).equals(bytes.subarray(0, -1));
}
