// The block reads of one disk that have to wait for the device. The kernel does the waiting, for
// all started reads concurrently, and the queue collects them without blocking.
//
//   add ──► queued ──room in flight──┬─► direct ──────────────────────────► done
//                                    │     │ failed
//                                    └─► prefetched ──in the page cache───► done
//                                          └──the oldest──► thread pool ──► done
//
// The direct reads of a tick start together (direct-reads.ts). The other reads are fetched into the
// page cache (page-cache.ts). A read whose bytes are there already needs no room, and is collected
// at the end of the tick.
//
// One call of the thread pool waits: for any direct read, or else for the oldest read. Its end
// wakes the event loop, which then collects every read that has arrived meanwhile. So many reads
// share one call of the pool, and the pool stays free for the commit log. A timer collects them if
// that call is slow.
//
// Without access to the page cache, every read uses the thread pool.

import type { ReadListener } from '../host.ts';
import { type AioContext, DirectReads } from './direct-reads.ts';

/** The access to a file that the queue needs. */
export interface QueuedFile {
  /** Starts to fetch the bytes into the page cache. */
  prefetch(offset: number, length: number): void;
  /** Whether the bytes need no further read from the device. May wrongly return false. */
  isCached(offset: number, length: number): boolean;
  /** Fills `into` if all of its bytes are in the page cache. */
  readCached(into: Buffer, offset: number): boolean;
  /** Returns the descriptor for a direct read, or undefined to read through the page cache. */
  takeDirectDescriptor(offset: number): number | undefined;
  /** Reads on the thread pool. */
  read(offset: number, length: number): Promise<Buffer>;
}

interface QueuedRead {
  readonly file: QueuedFile;
  readonly offset: number;
  readonly length: number;
  readonly listener: ReadListener;
  /** The time at which the queue's watch has first seen the read in flight. */
  seenMs: number;
}

/** Enough to saturate an SSD. With more, starting a read may wait for the queue of the device. */
export const IN_FLIGHT_MAX = 64;
/** Half of the default thread pool. The second call is made only while the first call is slow. */
const POOL_CALLS_MAX = 2;
/** Without the page cache: enough to keep the pool busy, and little for a log write to wait for. */
const UNCACHED_POOL_CALLS_MAX = 16;
const SLOW_MS = 1;
/** The interval at which the queue looks for slow reads. */
export const WATCH_MS = 5;

export interface ReadQueueOptions {
  readonly hasPageCache: boolean;
  /** Called once, for the first direct read. Returns undefined if the system refuses. */
  readonly openAioContext?: (readsMax: number) => AioContext | undefined;
}

export class ReadQueue {
  readonly #hasPageCache: boolean;
  #openAioContext: ReadQueueOptions['openAioContext'];
  #direct: DirectReads<QueuedRead> | undefined;
  /** The reads that have not started. Those before `#queuedFrom` are already taken. */
  #queued: QueuedRead[] = [];
  #queuedFrom = 0;
  /** All reads that have started, oldest first. */
  #inFlight = new Set<QueuedRead>();
  /** The reads that the kernel is fetching into the page cache, oldest first. */
  #prefetched = new Set<QueuedRead>();
  #poolCalls = 0;
  #isDirectAwaited = false;
  #isTickEndAwaited = false;
  #timer: NodeJS.Timeout | undefined;
  #watch: NodeJS.Timeout | undefined;
  #watchedMs = 0;
  /** The time of the look before the last. Every read that had ended by then is collected. */
  #settledMs = 0;
  /** All collected reads use this memory, one after the other. */
  #scratch = Buffer.alloc(0);

  constructor({ hasPageCache, openAioContext }: ReadQueueOptions) {
    this.#hasPageCache = hasPageCache;
    this.#openAioContext = openAioContext;
  }

  /** Whether no further read from the device may start. */
  get isFull(): boolean {
    return this.#inFlight.size >= IN_FLIGHT_MAX;
  }

  /**
   * Implements Disk.isKeepingUp(). A busy event loop is no evidence against the disk, so a read is
   * slow only if it has outlasted two looks, between which the loop has polled.
   */
  isKeepingUp(limitMs: number): boolean {
    const [oldest] = this.#inFlight;
    if (oldest === undefined) return this.#queued.length > 0;
    return this.#settledMs - oldest.seenMs < limitMs;
  }

  /** Implements DiskFile.readLater(). */
  add(file: QueuedFile, offset: number, length: number, listener: ReadListener): void {
    const read = { file, offset, length, listener, seenMs: Number.POSITIVE_INFINITY };
    if (!this.#hasPageCache) this.#queued.push(read);
    else if (file.isCached(offset, length)) this.#awaitPages(read);
    else if (this.isFull || this.#queued.length > 0) this.#queued.push(read);
    else if (!this.#addDirect(read)) this.#prefetch(read);
    if (this.#isTickEndAwaited) return;
    this.#isTickEndAwaited = true;
    setImmediate(() => {
      this.#isTickEndAwaited = false;
      this.#advance(1);
    });
  }

  /** Completes the reads that have arrived, and starts further reads in their place. */
  #advance(poolCallsMax: number): void {
    if (this.#hasPageCache) {
      this.#direct?.collect(this.#endDirect);
      if (this.#prefetched.size > 0) for (const read of [...this.#prefetched]) this.#collect(read);
      while (!this.isFull && this.#queued.length > 0) {
        const read = this.#takeQueued();
        if (!this.#addDirect(read) && !this.#collect(read)) this.#prefetch(read);
      }
      this.#direct?.submit(this.#endDirect);
      this.#awaitArrivals(poolCallsMax);
    } else {
      while (this.#poolCalls < UNCACHED_POOL_CALLS_MAX && this.#queued.length > 0) {
        this.#callPool(this.#takeQueued());
      }
    }
    if (this.#inFlight.size > 0) this.#watch ??= setTimeout(this.#look, WATCH_MS).unref();
  }

  #awaitArrivals(poolCallsMax: number): void {
    const direct = this.#direct;
    const hasThread = this.#poolCalls < POOL_CALLS_MAX;
    if (direct?.startedCount && !this.#isDirectAwaited && hasThread) {
      this.#isDirectAwaited = true;
      this.#poolCalls += 1;
      direct.wait(this.#endDirectWait);
    }
    const [oldest] = this.#prefetched;
    if (oldest !== undefined && this.#poolCalls < poolCallsMax) {
      this.#prefetched.delete(oldest);
      this.#callPool(oldest);
    }
    if (this.#prefetched.size === 0 && (this.#isDirectAwaited || !direct?.startedCount)) return;
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#advance(POOL_CALLS_MAX);
    }, SLOW_MS);
  }

  readonly #look = (): void => {
    this.#watch = undefined;
    this.#settledMs = this.#watchedMs;
    this.#watchedMs = performance.now();
    // The discarded storage of an old set would keep ended reads alive until a full collection.
    this.#inFlight = new Set(this.#inFlight);
    this.#prefetched = new Set(this.#prefetched);
    for (const read of this.#inFlight) read.seenMs = Math.min(read.seenMs, this.#watchedMs);
    this.#advance(1);
  };

  /** Adds the read to the next batch, unless it has to go through the page cache. */
  #addDirect(read: QueuedRead): boolean {
    if (this.#openAioContext === undefined && !this.#direct?.accepts(read.length)) return false;
    const fd = read.file.takeDirectDescriptor(read.offset);
    if (fd === undefined) return false;
    const context = this.#openAioContext?.(IN_FLIGHT_MAX);
    this.#openAioContext = undefined;
    if (context !== undefined) this.#direct = new DirectReads(context, IN_FLIGHT_MAX);
    if (!this.#direct?.accepts(read.length)) return false;
    this.#direct.add(fd, read);
    this.#inFlight.add(read);
    return true;
  }

  readonly #endDirect = (read: QueuedRead, bytes: Buffer | undefined): void => {
    if (bytes === undefined) this.#prefetch(read);
    else this.#end(read, bytes);
  };

  readonly #endDirectWait = (): void => {
    this.#isDirectAwaited = false;
    this.#poolCalls -= 1;
    this.#advance(1);
  };

  #prefetch(read: QueuedRead): void {
    read.file.prefetch(read.offset, read.length);
    this.#awaitPages(read);
  }

  #awaitPages(read: QueuedRead): void {
    this.#prefetched.add(read);
    this.#inFlight.add(read);
  }

  /** Completes the read if its bytes are in the page cache. */
  #collect(read: QueuedRead): boolean {
    if (this.#scratch.length < read.length) this.#scratch = Buffer.allocUnsafeSlow(2 * read.length);
    const bytes = this.#scratch.subarray(0, read.length);
    if (!read.file.readCached(bytes, read.offset)) return false;
    this.#prefetched.delete(read);
    this.#end(read, bytes);
    return true;
  }

  /** The pool also completes a read that fails or is short, which the other ways never do. */
  #callPool(read: QueuedRead): void {
    const end = (result: Buffer | Error) => {
      this.#poolCalls -= 1;
      this.#end(read, result);
      this.#advance(1);
    };
    this.#poolCalls += 1;
    this.#inFlight.add(read);
    read.file.read(read.offset, read.length).then(end, end);
  }

  #end(read: QueuedRead, result: Buffer | Error): void {
    this.#inFlight.delete(read);
    read.listener(result);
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
