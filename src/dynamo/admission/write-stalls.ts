// Holds the writes that the storage engine has no room for, and retries them in order when a
// memtable has been flushed. A burst that outpaces the disk therefore slows its clients down
// instead of failing. A stalled write has changed nothing and holds no lock, so it is equivalent to
// a request that the network has delayed.
//
// The wait is bounded in time and in bytes. The limit on bytes matters on a slow replica, because
// coordinators do not wait for more than W replicas and keep sending. They store hints for the
// writes that it rejects.
//
// Such a replica also gets batches, whose items it must write one by one while the engine rejects
// writes. A write in progress takes thirty times the memory of a small item, so batches wait
// here as a whole while many writes are in progress.

import { hasCode, KvorumError } from '../../base/errors.ts';
import type { Clock } from '../../base/host/host.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Engine } from '../../parts/storage/engine.ts';

export interface WriteStallsDependencies {
  readonly clock: Clock;
  readonly engine: Pick<Engine, 'condition' | 'isStalled'>;
  /** The deadline of a request in milliseconds. */
  readonly requestMs: number;
}

/**
 * The fraction of a request's timeout for which a stalled write may wait. The rest is reserved for
 * replicas and fallbacks.
 */
const WAIT_SHARE = 0.8;
/**
 * Maximum total size of stalled writes: above the size of the large values that the Redis
 * connections of three nodes keep in flight.
 */
export const STALLED_BYTES_MAX = 32 * 1024 * 1024;
/** Memory of a stalled request in addition to its value. */
const REQUEST_BYTES = 1_024;
/**
 * Interval between checks for room in the storage engine. A flush takes at least ten times as long.
 */
const POLL_MS = 2;

/** Number of items in progress beyond which further batches wait. */
export const ITEMS_IN_PROGRESS_MAX = 2_048;
const NO_ROOM = new KvorumError(
  'OVERLOADED',
  'the node receives writes faster than it can store them',
  'Retry after a short wait.',
);

interface StalledWrite extends PromiseWithResolvers<unknown> {
  readonly write: () => unknown;
  readonly bytes: number;
  /** The monotonic time of the last attempt. */
  readonly untilMs: number;
}

export class WriteStalls {
  /** Number of writes and batches that were rejected because no room became free. */
  refused = 0;
  readonly #dependencies: WriteStallsDependencies;
  /** The stalled writes, oldest first. */
  readonly #queue: StalledWrite[] = [];
  /**
   * The stalled batches, oldest first. They are retried after single writes, which may be their own
   * items.
   */
  readonly #batches: StalledWrite[] = [];
  #bytes = 0;
  #itemsInProgress = 0;
  #isPolling = false;

  constructor(dependencies: WriteStallsDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Calls `write`, and calls it again if the engine has rejected it with OVERLOADED. Throws or
   * rejects with the error of the last attempt. `bytes` is the size of the data that it carries.
   */
  run<T>(bytes: number, write: () => MaybePromise<T>): MaybePromise<T> {
    try {
      const result = write();
      if (!(result instanceof Promise)) return result;
      return result.catch((error) => this.#stall(error, bytes, write));
    } catch (error) {
      return this.#stall(error, bytes, write);
    }
  }

  /** Whether a batch that arrives must use stallBatch(). */
  get holdsBatches(): boolean {
    return (this.#batches.length > 0 || !this.#hasRoomForBatch) && this.#mayRetry(NO_ROOM);
  }

  get #hasRoomForBatch(): boolean {
    return this.#queue.length === 0 && this.#itemsInProgress < ITEMS_IN_PROGRESS_MAX;
  }

  /** Calls `write` when there is room for a batch. Throws or rejects with OVERLOADED. */
  stallBatch<T>(bytes: number, write: () => MaybePromise<T>): Promise<T> {
    return this.#stall(NO_ROOM, bytes, write, this.#batches);
  }

  /** Counts the items of a batch that are written one by one, until `written` settles. */
  countItems(count: number, written: Promise<unknown>): void {
    this.#itemsInProgress += count;
    const end = () => {
      this.#itemsInProgress -= count;
    };
    written.then(end, end);
  }

  #stall<T>(
    error: unknown,
    carriedBytes: number,
    write: () => MaybePromise<T>,
    queue = this.#queue,
  ): Promise<T> {
    if (!this.#mayRetry(error) || this.#bytes >= STALLED_BYTES_MAX) throw this.#count(error);
    const { clock, requestMs } = this.#dependencies;
    const bytes = REQUEST_BYTES + carriedBytes;
    const untilMs = clock.monotonicMs() + WAIT_SHARE * requestMs;
    const stalled = { ...Promise.withResolvers<unknown>(), write, bytes, untilMs };
    queue.push(stalled);
    this.#bytes += bytes;
    this.#pollLater();
    return stalled.promise as Promise<T>;
  }

  /**
   * Whether a write that failed with this error may wait and retry. It may not if the disk is full
   * or has failed, because no flush will finish.
   */
  #mayRetry(error: unknown): boolean {
    return hasCode(error, 'OVERLOADED') && this.#dependencies.engine.condition().state === 'open';
  }

  #count(error: unknown): unknown {
    if (this.#mayRetry(error)) this.refused += 1;
    return error;
  }

  #pollLater(): void {
    if (this.#isPolling || this.#queue.length + this.#batches.length === 0) return;
    this.#isPolling = true;
    this.#dependencies.clock.after(POLL_MS, () => {
      this.#retryAll();
      this.#startBatches();
      this.#isPolling = false;
      this.#pollLater();
    });
  }

  #retryAll(): void {
    const { clock, engine } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const isLast = nowMs >= first.untilMs;
      if (engine.isStalled && !isLast) return;
      this.#queue.shift();
      this.#bytes -= first.bytes;
      void this.#retry(first, isLast);
    }
  }

  #startBatches(): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    for (let first = this.#batches[0]; first !== undefined; first = this.#batches[0]) {
      if (!this.#hasRoomForBatch && nowMs < first.untilMs) return;
      this.#batches.shift();
      this.#bytes -= first.bytes;
      if (this.#hasRoomForBatch) void this.#retry(first, true);
      else first.reject(this.#count(NO_ROOM));
    }
  }

  async #retry(stalled: StalledWrite, isLast: boolean): Promise<void> {
    try {
      stalled.resolve(await stalled.write());
    } catch (error) {
      if (isLast || !this.#mayRetry(error)) return stalled.reject(this.#count(error));
      this.#queue.unshift(stalled);
      this.#bytes += stalled.bytes;
      this.#pollLater();
    }
  }
}
