// The block reads of one disk that have to wait for the device. The kernel does the waiting: it
// fetches the bytes of all started reads into the page cache concurrently, and the queue collects
// them from there without blocking (page-cache.ts).
//
//   add ──► queued ──room in flight──► started ──in the page cache──► done
//                                         └──the oldest──► thread pool ──► done
//
// Only the oldest read is passed to the thread pool. Its completion wakes the event loop, which
// then collects every read that has arrived meanwhile. So many reads share one call of the pool,
// and the pool stays free for the commit log. A timer collects them if the oldest read is slow.
// A read whose bytes are in the page cache needs no room, and is collected at the end of the tick.
//
// Without access to the page cache, every read uses the thread pool.

import type { ReadListener } from '../host.ts';

/** The access to a file that the queue needs. */
export interface QueuedFile {
  /** Starts to fetch the bytes into the page cache. */
  prefetch(offset: number, length: number): void;
  /** Whether the bytes need no further read from the device. May wrongly return false. */
  isCached(offset: number, length: number): boolean;
  /** Fills `into` if all of its bytes are in the page cache. */
  readCached(into: Buffer, offset: number): boolean;
  /** Reads on the thread pool. */
  read(offset: number, length: number): Promise<Buffer>;
}

interface QueuedRead {
  readonly file: QueuedFile;
  readonly offset: number;
  readonly length: number;
  readonly listener: ReadListener;
}

/** Enough to saturate an SSD. With more, starting a read may wait for the queue of the device. */
export const IN_FLIGHT_MAX = 64;
/** Half of the default thread pool. The second call is made only while the first call is slow. */
const POOL_CALLS_MAX = 2;
/** Without the page cache: enough to keep the pool busy, and little for a log write to wait for. */
const UNCACHED_POOL_CALLS_MAX = 16;
const SLOW_MS = 1;

export class ReadQueue {
  readonly #hasPageCache: boolean;
  /** The reads that have not started. Those before `#queuedFrom` are already taken. */
  #queued: QueuedRead[] = [];
  #queuedFrom = 0;
  /** The reads that the kernel is fetching, oldest first. */
  readonly #started = new Set<QueuedRead>();
  #poolCalls = 0;
  #isTickEndAwaited = false;
  #timer: NodeJS.Timeout | undefined;
  /** All collected reads use this memory, one after the other. */
  #scratch = Buffer.alloc(0);

  constructor(hasPageCache: boolean) {
    this.#hasPageCache = hasPageCache;
  }

  /** Whether no further read from the device may start. */
  get isFull(): boolean {
    return this.#started.size + this.#poolCalls >= IN_FLIGHT_MAX;
  }

  /** Implements DiskFile.readLater(). */
  add(file: QueuedFile, offset: number, length: number, listener: ReadListener): void {
    const read = { file, offset, length, listener };
    if (this.#hasPageCache && !this.isFull && this.#queued.length === 0) this.#start(read);
    else if (this.#hasPageCache && file.isCached(offset, length)) this.#started.add(read);
    else this.#queued.push(read);
    if (this.#isTickEndAwaited) return;
    this.#isTickEndAwaited = true;
    setImmediate(() => {
      this.#isTickEndAwaited = false;
      this.#advance(1);
    });
  }

  /** Completes the reads that have arrived, and starts further reads in their place. */
  #advance(poolCallsMax: number): void {
    if (!this.#hasPageCache) {
      while (this.#poolCalls < UNCACHED_POOL_CALLS_MAX && this.#queued.length > 0) {
        this.#callPool(this.#takeQueued());
      }
      return;
    }
    for (const read of [...this.#started]) this.#collect(read);
    while (!this.isFull && this.#queued.length > 0) {
      const read = this.#takeQueued();
      if (!this.#collect(read)) this.#start(read);
    }
    const [oldest] = this.#started;
    if (oldest !== undefined && this.#poolCalls < poolCallsMax) {
      this.#started.delete(oldest);
      this.#callPool(oldest);
    }
    if (this.#started.size === 0) return;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#advance(POOL_CALLS_MAX);
    }, SLOW_MS);
  }

  #start(read: QueuedRead): void {
    read.file.prefetch(read.offset, read.length);
    this.#started.add(read);
  }

  /** Completes the read if its bytes are in the page cache. */
  #collect(read: QueuedRead): boolean {
    if (this.#scratch.length < read.length) this.#scratch = Buffer.allocUnsafeSlow(2 * read.length);
    const bytes = this.#scratch.subarray(0, read.length);
    if (!read.file.readCached(bytes, read.offset)) return false;
    this.#started.delete(read);
    read.listener(bytes);
    return true;
  }

  /** The pool also completes a read that fails or is short, which the page cache never does. */
  #callPool({ file, offset, length, listener }: QueuedRead): void {
    const end = (result: Buffer | Error) => {
      this.#poolCalls -= 1;
      listener(result);
      this.#advance(1);
    };
    this.#poolCalls += 1;
    file.read(offset, length).then(end, end);
  }

  #takeQueued(): QueuedRead {
    const read = this.#queued[this.#queuedFrom++] as QueuedRead;
    if (2 * this.#queuedFrom >= this.#queued.length) {
      this.#queued = this.#queued.slice(this.#queuedFrom);
      this.#queuedFrom = 0;
    }
    return read;
  }
}
