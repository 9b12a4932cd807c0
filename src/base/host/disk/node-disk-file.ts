// A real file, based on a FileHandle of node:fs.
//
// Appends and truncations run one after the other, in the order of their calls, so size() is always
// the offset of the next append. It includes an append when that has settled. If an append fails,
// size() includes the bytes that were written; the caller cuts them off or abandons the file.

import { constants, read, readSync, write } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { crc32 } from '../../checksum.ts';
import { KvorumError, messageOf } from '../../errors.ts';
import { SerialQueue } from '../../serial-queue.ts';
import { noteTraffic } from '../heap-governor.ts';
import type { DiskFile, ReadListener } from '../host.ts';
import { openDirect } from './direct-reads.ts';
import type { PageCache } from './page-cache.ts';
import type { QueuedFile, ReadQueue } from './read-queue.ts';
import type { RecentMisses } from './recent-misses.ts';

export interface OpenedFile {
  readonly name: string;
  readonly path: string;
  readonly handle: FileHandle;
  readonly size: number;
  readonly reads: DiskReads;
}

/** The state that all files of a disk share for their reads. */
export interface DiskReads {
  /** Undefined if the system or the file system cannot read without waiting. */
  readonly pageCache: PageCache | undefined;
  readonly inline: InlineReads;
  readonly queue: ReadQueue;
  /** Undefined if all reads go through the page cache. */
  readonly misses: RecentMisses | undefined;
  /**
   * Number of coming reads that first ask whether their bytes are in the page cache. An attempt to
   * read them would save that system call, but would fetch missing bytes into the page cache.
   */
  cautiousReads: number;
}

/** While misses are rarer than one in this many reads, they go through the page cache. */
const CAUTIOUS_READS = 256;

export class NodeDiskFile implements DiskFile, QueuedFile {
  readonly name: string;
  readonly #handle: FileHandle;
  readonly #reads: DiskReads;
  readonly #path: string;
  #size: number;
  /** The handle for durable writes, opened by the first writeThrough(). */
  #through: FileHandle | undefined;
  #openingThrough: Promise<FileHandle> | undefined;
  /** The handle for direct reads, opened after the first miss of the page cache. */
  #direct: FileHandle | undefined;
  #openingDirect: Promise<void> | undefined;
  #nameHash = 0;
  /** The offset of the bytes that readNow() has just not found in the page cache, or -1. */
  #missedOffset = -1;
  /** Serializes appends and truncations. */
  readonly #changes = new SerialQueue();

  constructor({ name, path, handle, size, reads }: OpenedFile) {
    this.name = name;
    this.#path = path;
    this.#handle = handle;
    this.#size = size;
    this.#reads = reads;
  }

  size(): number {
    return this.#size;
  }

  append(bytes: Buffer): Promise<void> {
    noteTraffic(bytes.length);
    return this.#serialize(async () => {
      for (let done = 0; done < bytes.length;) {
        const left = bytes.length - done;
        const { bytesWritten } = await this.#handle.write(bytes, done, left, this.#size);
        done += bytesWritten;
        this.#size += bytesWritten;
      }
    });
  }

  async read(offset: number, length: number, room?: Buffer): Promise<Buffer> {
    noteTraffic(length);
    const count = Math.max(0, Math.min(length, this.#size - offset));
    const fits = room !== undefined && count <= room.length;
    const bytes = fits ? room.subarray(0, count) : Buffer.allocUnsafeSlow(count);
    let done = 0;
    while (done < bytes.length) {
      const bytesRead = await this.#readInto(bytes, done, offset + done);
      if (bytesRead === 0) break;
      done += bytesRead;
    }
    return done === bytes.length ? bytes : bytes.subarray(0, done);
  }

  readNow(into: Buffer, offset: number): number | undefined {
    noteTraffic(into.length);
    const { inline, pageCache } = this.#reads;
    if (pageCache !== undefined) {
      if (into.length > SYNC_READ_BYTES_MAX) return undefined;
      const length = Math.max(0, Math.min(into.length, this.#size - offset));
      const target = length === into.length ? into : into.subarray(0, length);
      return this.#tryPageCache(target, offset) ? length : undefined;
    }
    const fromMs = performance.now();
    if (!inline.allows(fromMs, into.length)) return undefined;
    const length = this.readBlocking(into, offset);
    inline.recordRead(fromMs, performance.now());
    return length;
  }

  #tryPageCache(into: Buffer, offset: number): boolean {
    const reads = this.#reads;
    this.#missedOffset = -1;
    // An attempt that fails starts a read from the device, so it needs room in the queue.
    const asks = reads.cautiousReads > 0 || reads.queue.isFull;
    if (asks && !this.isCached(offset, into.length)) this.#missedOffset = offset;
    else if (this.readCached(into, offset)) {
      if (reads.cautiousReads > 0) reads.cautiousReads -= 1;
      return true;
    }
    if (reads.misses !== undefined) reads.cautiousReads = CAUTIOUS_READS;
    return false;
  }

  readBlocking(into: Buffer, offset: number): number {
    let done = 0;
    try {
      while (done < into.length) {
        const left = into.length - done;
        const bytesRead = readSync(this.#handle.fd, into, done, left, offset + done);
        if (bytesRead === 0) break;
        done += bytesRead;
      }
    } catch (error) {
      throw diskError(this.name, error);
    }
    return done;
  }

  readLater(offset: number, length: number, listener: ReadListener): void {
    this.#reads.queue.add(this, offset, length, listener);
  }

  isCached(offset: number, length: number): boolean {
    if (offset === this.#missedOffset) return false;
    return this.#reads.pageCache?.has(this.#handle.fd, offset, length) ?? false;
  }

  readCached(into: Buffer, offset: number): boolean {
    return this.#reads.pageCache?.read(this.#handle.fd, into, offset) ?? false;
  }

  takeDirectDescriptor(offset: number): number | undefined {
    const { misses } = this.#reads;
    if (misses === undefined) return undefined;
    this.#openingDirect ??= openDirect(this.#handle.fd).then((handle) => {
      this.#direct = handle;
      this.#nameHash = crc32(Buffer.from(this.name));
    });
    if (this.#direct === undefined || misses.note(this.#nameHash, offset)) return undefined;
    return this.#direct.fd;
  }

  prefetch(offset: number, length: number): void {
    this.#reads.pageCache?.prefetch(this.#handle.fd, offset, length);
  }

  sync(): Promise<void> {
    return this.#syncHandle(this.#handle);
  }

  async #syncHandle(handle: FileHandle): Promise<void> {
    try {
      await handle.datasync();
    } catch (error) {
      throw diskError(this.name, error);
    }
  }

  writeThrough(bytes: Buffer, offset: number): Promise<void> {
    if (this.#through === undefined) return this.#openAndWriteThrough(bytes, offset);
    const { fd } = this.#through;
    noteTraffic(bytes.length);
    return new Promise((resolve, reject) => {
      write(fd, bytes, 0, bytes.length, offset, (error, written) => {
        if (error !== null) return reject(diskError(this.name, error));
        const end = offset + written;
        this.#size = Math.max(this.#size, end);
        if (written < bytes.length) resolve(this.writeThrough(bytes.subarray(written), end));
        else resolve(HAS_DSYNC ? undefined : this.#syncHandle(this.#through as FileHandle));
      });
    });
  }

  async #openAndWriteThrough(bytes: Buffer, offset: number): Promise<void> {
    try {
      const flags = constants.O_RDWR | (HAS_DSYNC ? constants.O_DSYNC : 0);
      this.#openingThrough ??= open(this.#path, flags);
      this.#through = await this.#openingThrough;
    } catch (error) {
      // The next write tries again, because the process may have been short of descriptors.
      this.#openingThrough = undefined;
      throw diskError(this.name, error);
    }
    await this.writeThrough(bytes, offset);
  }

  truncate(length: number): Promise<void> {
    return this.#serialize(async () => {
      await this.#handle.truncate(length);
      this.#size = length;
    });
  }

  /** Closes every handle even if another fails, because collecting an open handle ends Node.js. */
  async close(): Promise<void> {
    try {
      await Promise.all([
        this.#openingDirect?.then(() => this.#direct?.close()),
        this.#openingThrough?.then((through) => through.close()),
      ]).finally(() => this.#handle.close());
    } catch (error) {
      throw diskError(this.name, error);
    }
  }

  /**
   * Fills the rest of `bytes` from `at` on. The callback interface is cheaper than
   * FileHandle.read().
   */
  #readInto(bytes: Buffer, at: number, position: number): Promise<number> {
    return new Promise((resolve, reject) => {
      const left = bytes.length - at;
      read(this.#handle.fd, bytes, at, left, position, (error, bytesRead) => {
        if (error === null) resolve(bytesRead);
        else reject(diskError(this.name, error));
      });
    });
  }

  #serialize(change: () => Promise<void>): Promise<void> {
    return this.#changes.run(change).catch((error: unknown) => {
      throw diskError(this.name, error);
    });
  }
}

/**
 * Converts an operating system error to DISK_FULL or IO_ERROR. An error without errno is a bug and
 * is rethrown unchanged.
 */
export function diskError(name: string, cause: unknown): KvorumError {
  if (cause instanceof KvorumError) return cause;
  const errno = errnoOf(cause);
  if (errno === undefined) throw cause;
  if (errno === 'ENOSPC' || errno === 'EDQUOT') {
    const fix = 'Free space on the disk or raise the quota; writes then resume automatically.';
    return new KvorumError('DISK_FULL', `no space left for ${name} (${errno})`, fix, cause);
  }
  const message = `${name}: ${messageOf(cause)} (${errno})`;
  return new KvorumError('IO_ERROR', message, fixOf(errno), cause);
}

/** Returns the operating system's name of an error, such as ENOENT. */
export function errnoOf(error: unknown): string | undefined {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return typeof code === 'string' ? code : undefined;
}

function fixOf(errno: string): string {
  switch (errno) {
    case 'EACCES':
    case 'EPERM':
    case 'EROFS':
      return 'Give the user that runs the node write access to its data directory.';
    case 'EMFILE':
    case 'ENFILE':
      return 'Raise the limit of open files (ulimit -n).';
    case 'EIO':
      return (
        'The disk is failing: replace it. docs/reference/errors.md explains how the data is ' +
        'recovered.'
      );
    default:
      return 'Check the data directory, its disk and the mount.';
  }
}

/**
 * On Linux a file opened with O_DSYNC combines write and fdatasync in one call, which saves a
 * trip through the thread pool: 30 of 180 µs. The kernel does the same work for both, for the bytes
 * of this write only. Other systems lack the flag or promise less (macOS leaves the bytes in the
 * cache of the drive), so fdatasync follows the write there.
 */
const HAS_DSYNC = process.platform === 'linux';

/**
 * Threshold for a slow read: longer than reading SYNC_READ_BYTES_MAX from memory, shorter than any
 * device access.
 */
const SLOW_READ_MS = 0.06;
const BACKOFF_FACTOR = 50;
/**
 * Maximum size of a synchronous read. For larger reads the cost of another thread does not matter.
 */
const SYNC_READ_BYTES_MAX = 64 * 1024;

/**
 * Decides whether a read may run synchronously on the event loop, on systems that cannot read
 * without waiting (page-cache.ts). If its bytes are in the page cache, such a read takes 2 µs, and
 * 5 to 10 µs through the thread pool. If it must wait for the device, it blocks all requests. The
 * two cannot be told apart beforehand, so the last read decides: after a slow read during which
 * this thread read from a device, reads use the thread pool for BACKOFF_FACTOR times as long as it
 * took.
 *
 * So waiting for the device takes at most 1/50 of the time of the event loop, one read at a time.
 * If the data of a node does not fit into the page cache, nearly all reads use the thread pool.
 */
export class InlineReads {
  readonly #deviceReads: () => number;
  #deviceReadsSeen: number;
  #backoffUntilMs = Number.NEGATIVE_INFINITY;

  /**
   * `deviceReads` returns how much this thread has read from devices so far, in any unit. It is
   * called only after slow reads, to distinguish a wait for the device from a wait for the CPU.
   */
  constructor(deviceReads: () => number) {
    this.#deviceReads = deviceReads;
    this.#deviceReadsSeen = deviceReads();
  }

  allows(nowMs: number, bytes: number): boolean {
    return nowMs >= this.#backoffUntilMs && bytes <= SYNC_READ_BYTES_MAX;
  }

  /** Records the duration of a synchronous read. */
  recordRead(fromMs: number, toMs: number): void {
    const tookMs = toMs - fromMs;
    if (tookMs <= SLOW_READ_MS) return;
    const deviceReads = this.#deviceReads();
    if (deviceReads !== this.#deviceReadsSeen)
      this.#backoffUntilMs = toMs + BACKOFF_FACTOR * tookMs;
    this.#deviceReadsSeen = deviceReads;
  }
}
