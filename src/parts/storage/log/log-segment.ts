// The segment file that the commit log appends to. Crash safety depends on this order of syncs:
//
//   1. A file with a header is created under the name of the segment, and both are made durable.
//   2. Only then are batches written. Each is synced and acknowledged before the next is written.
//
// As a result, a file with an incomplete header contains no acknowledged data, and a power failure
// cannot remove a file that contains an acknowledged batch.
//
// A preallocated segment is filled with zeros where batches will be written. Overwriting existing
// bytes does not change the file's metadata, which halves the disk cost of a write.

import { hasCode, messageOf } from '../../../base/errors.ts';
import type { Disk, DiskFile, Host } from '../../../base/host/host.ts';
import { SerialQueue } from '../../../base/serial-queue.ts';
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES, segmentName } from './log-format.ts';

/**
 * Temporary file name of a segment under construction. Nothing refers to this file, so it can
 * always be removed.
 */
export const UNFINISHED_NAME = 'log.new';
const COPY_BYTES = 4 * 1024 * 1024;

export class LogSegment {
  readonly number: number;
  readonly #file: DiskFile;
  /**
   * Invariant: all bytes before this offset are durable. They are followed by at most one in-flight
   * batch, or by zeros.
   */
  #size: number;
  /** Size of the batch whose write has begun, but has not succeeded. */
  #pendingBytes = 0;
  /** Number and total size of the batches written since the segment was opened. */
  #batches = 0;
  #batchBytes = 0;

  constructor(number: number, file: DiskFile, size: number) {
    this.number = number;
    this.#file = file;
    this.#size = size;
  }

  /**
   * Creates a segment and resolves when it is durable. On failure, tries to remove the file before
   * rejecting.
   */
  static async create(disk: Disk, number: number): Promise<LogSegment> {
    const file = await disk.create(segmentName(number));
    try {
      await file.append(encodeSegmentHeader(number));
      await file.sync();
      await disk.syncDirectory();
    } catch (error) {
      await file.close();
      await disk.remove(segmentName(number));
      throw error;
    }
    return new LogSegment(number, file, SEGMENT_HEADER_BYTES);
  }

  /** Opens a segment whose first `size` bytes are durable and which has only zeros after them. */
  static async open(disk: Disk, number: number, size: number): Promise<LogSegment> {
    return new LogSegment(number, await disk.open(segmentName(number)), size);
  }

  /**
   * Makes the first `size` bytes of a segment durable and removes the rest. The bytes are copied
   * into a new file that replaces the segment, because after a failed sync the page cache may show
   * bytes that are not on disk and that no later sync would write. The file is synced in place only
   * if the disk is too full for a copy.
   */
  static async secure(disk: Disk, number: number, size: number): Promise<LogSegment> {
    const name = segmentName(number);
    try {
      await copyFile(disk, name, size);
      await disk.rename(UNFINISHED_NAME, name);
      await disk.syncDirectory();
      return LogSegment.open(disk, number, size);
    } catch (error) {
      if (!hasCode(error, 'DISK_FULL')) throw error;
      await removeUnfinishedSegment(disk);
    }
    const file = await disk.open(name);
    await file.truncate(size);
    await file.sync();
    await disk.syncDirectory();
    return new LogSegment(number, file, size);
  }

  get size(): number {
    return this.#size;
  }

  /** Size of the file. The bytes after `size` are preallocated for batches. */
  get fileBytes(): number {
    return this.#file.size();
  }

  /**
   * Resolves when the batch is durable, after which the caller must call noteWritten(). After
   * a refusal (DiskFile.writeThrough) the same batch may be written again.
   */
  write(batch: Buffer): Promise<void> {
    this.#pendingBytes = batch.length;
    return this.#file.writeThrough(batch, this.#size);
  }

  noteWritten(): void {
    this.#size += this.#pendingBytes;
    this.#batches += 1;
    this.#batchBytes += this.#pendingBytes;
    this.#pendingBytes = 0;
  }

  /**
   * Whether a batch may have been partially written. That batch must be rewritten before any other
   * batch.
   */
  get isTorn(): boolean {
    return this.#pendingBytes > 0;
  }

  /** Mean size of the batches written since the segment was opened. */
  get batchBytesMean(): number {
    return this.#batchBytes / this.#batches;
  }

  /** Removes the unused preallocated bytes and closes the file. */
  async finish(): Promise<void> {
    try {
      if (this.fileBytes > this.#size) await this.#file.truncate(this.#size);
    } finally {
      await this.#file.close();
    }
  }

  /** Closes the file without changing it. */
  close(): Promise<void> {
    return this.#file.close();
  }
}

async function copyFile(disk: Disk, name: string, size: number): Promise<void> {
  await removeUnfinishedSegment(disk);
  const from = await disk.open(name);
  const to = await disk.create(UNFINISHED_NAME).catch(async (error) => {
    await from.close();
    throw error;
  });
  try {
    for (let at = 0; at < size; at += COPY_BYTES) {
      await to.append(await from.read(at, Math.min(COPY_BYTES, size - at)));
    }
    await to.sync();
  } finally {
    await from.close().finally(() => to.close());
  }
}

export async function removeUnfinishedSegment(disk: Disk): Promise<void> {
  if ((await disk.list()).includes(UNFINISHED_NAME)) await disk.remove(UNFINISHED_NAME);
}

/**
 * Number of zero bytes written per step. A step takes the disk about half a millisecond, and may
 * delay a log batch by that long.
 */
const STEP_BYTES = 256 * 1024;
const ZEROS = Buffer.alloc(STEP_BYTES);

/**
 * Preallocates the next commit log segment while the current segment is in use. Batches then
 * overwrite zeros in a file that already has a header, so even the first batch of a segment costs
 * only the write of its own bytes.
 *
 *   1. Zeros are written step by step under a temporary name. This may take any time.
 *   2. The header with the next segment number is written and synced.
 *   3. The file gets the name of that segment, and the directory is synced. It is ready for use.
 *
 * A crash leaves either a temporary file, which recovery removes, or a segment without batches,
 * which recovery recognizes. If a segment is needed before step 2, it is created immediately
 * without zeros, and the file being prepared becomes the following segment. If preallocation fails,
 * segments are likewise created on demand.
 */
export class SegmentPreallocator {
  readonly #host: Pick<Host, 'disk' | 'log'>;
  #nextNumber: number;
  #ready: LogSegment | undefined;
  /** The preallocation that is running, if any; never rejects. */
  #preallocation: Promise<void> | undefined;
  /** Serializes the operations that use the next segment number. */
  readonly #numbering = new SerialQueue();
  /** Whether a failed attempt may have left a file under the name of the next segment. */
  #mayHaveLeftover = false;
  #isClosed = false;

  constructor(host: Pick<Host, 'disk' | 'log'>, nextNumber: number) {
    this.#host = host;
    this.#nextNumber = nextNumber;
  }

  get isReady(): boolean {
    return this.#ready !== undefined;
  }

  /** Starts to preallocate a segment of `bytes`, unless one is ready or in preparation. */
  preallocate(bytes: number): void {
    if (this.#isClosed || this.isReady) return;
    this.#preallocation ??= this.#preallocate(bytes).finally(() => {
      this.#preallocation = undefined;
    });
  }

  /**
   * Returns the preallocated segment, or creates one. Rejects with the errors of
   * LogSegment.create().
   */
  take(): Promise<LogSegment> {
    return this.#numbering.run(async () => {
      const ready = this.#ready;
      this.#ready = undefined;
      const segment = ready ?? (await this.#create());
      this.#nextNumber += 1;
      return segment;
    });
  }

  /** Removes the preallocated segment if it was not used. Failing to remove it is harmless. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#preallocation;
    const ready = this.#ready;
    if (ready === undefined) return;
    await ready.close();
    await this.#host.disk.remove(segmentName(ready.number)).catch(ignore);
  }

  async #create(): Promise<LogSegment> {
    const { disk } = this.#host;
    const name = segmentName(this.#nextNumber);
    if (this.#mayHaveLeftover && (await disk.list()).includes(name)) await disk.remove(name);
    this.#mayHaveLeftover = true;
    const segment = await LogSegment.create(disk, this.#nextNumber);
    this.#mayHaveLeftover = false;
    return segment;
  }

  async #preallocate(bytes: number): Promise<void> {
    const { disk, log } = this.#host;
    try {
      await removeUnfinishedSegment(disk);
      await this.#writeZeros(bytes);
      if (!this.#isClosed) await this.#numbering.run(() => this.#publishSegment());
    } catch (error) {
      log.warn('segment-not-made-ready', { why: messageOf(error) });
    }
    if (!this.isReady) await removeUnfinishedSegment(disk).catch(ignore);
  }

  async #writeZeros(bytes: number): Promise<void> {
    const file = await this.#host.disk.create(UNFINISHED_NAME);
    try {
      for (let left = bytes; left > 0 && !this.#isClosed; left -= STEP_BYTES) {
        await file.append(ZEROS.subarray(0, left));
        await file.sync();
      }
    } finally {
      await file.close();
    }
  }

  async #publishSegment(): Promise<void> {
    const { disk } = this.#host;
    const number = this.#nextNumber;
    await writeHeader(disk, number);
    await disk.rename(UNFINISHED_NAME, segmentName(number));
    try {
      await disk.syncDirectory();
      this.#ready = await LogSegment.open(disk, number, SEGMENT_HEADER_BYTES);
    } catch (error) {
      // Removes the file so that a segment with this number can still be created later.
      this.#mayHaveLeftover = true;
      await disk.remove(segmentName(number));
      throw error;
    }
  }
}

async function writeHeader(disk: Disk, number: number): Promise<void> {
  const file = await disk.open(UNFINISHED_NAME);
  try {
    await file.writeThrough(encodeSegmentHeader(number), 0);
  } finally {
    await file.close();
  }
}

/** Ignores a failed removal: the next preallocation or recovery removes the file. */
function ignore(): undefined {
  return undefined;
}
