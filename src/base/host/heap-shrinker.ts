// Returns the unused memory of a thread's heap to the system when the thread has become idle. Such
// a collection compacts the heap, which pauses the thread for about 100 ms, and discards optimized
// code, so the next ten thousand requests take about twice the CPU time. V8's memory reducer would
// run it every 100 seconds under any steady load, so the shrinker replaces the reducer.

import { randomInt } from 'node:crypto';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const MIB = 1024 * 1024;

const PERIOD_MS = 10_000;
/**
 * A period with more reads and writes than this is busy. Gossip alone causes about half as many.
 */
const IDLE_OPERATIONS_MAX = 1_000;
/** Idle periods before the heap shrinks; random, so that replicas rarely pause together. */
const IDLE_PERIODS = { min: 12, max: 18 };
/** The heap is shrunk again only after it has grown by at least this many bytes. */
const GROWTH_BYTES_MIN = 12 * MIB;
/**
 * V8 starts incremental marking when buffers have grown by more than 64 MiB since the last full
 * collection.
 */
const MARKING_TRIGGER_BYTES = 66 * MIB;
/** The longest delay that the flags of the memory reducer accept: 24 days. */
const REDUCER_DELAY_MS = 2 ** 31 - 1;

/** Disables V8's memory reducer for all threads, each of which then needs a HeapShrinker. */
export function disableMemoryReducer(): void {
  // `--no-memory-reducer` would take effect only when a process starts.
  setFlagsFromString(`--memory-reducer-delay-ms=${REDUCER_DELAY_MS}`);
  setFlagsFromString(`--gc-memory-reducer-start-delay-ms=${REDUCER_DELAY_MS}`);
}

/**
 * Starts incremental marking by allocating a large buffer, whose pages are never touched and so
 * take no memory. Node.js has no API for this, and gc() would stop all requests for the whole
 * collection.
 */
export function startMarking(): void {
  Buffer.allocUnsafeSlow(MARKING_TRIGGER_BYTES);
}

export class HeapShrinker {
  #operations = 0;
  /**
   * Idle periods until the heap may shrink. It starts low, because a thread that has never been
   * busy has no optimized code to lose.
   */
  #idlePeriodsLeft = 2;
  /** The lowest size of the heap and its buffers since the heap was shrunk. */
  #shrunkBytes = 0;

  static start(): HeapShrinker {
    const shrinker = new HeapShrinker();
    setInterval(() => shrinker.#endPeriod(), PERIOD_MS).unref();
    return shrinker;
  }

  /** Counts a read or a write of a socket or a file. */
  noteOperation(): void {
    this.#operations += 1;
  }

  /** Starts an incremental collection that also shrinks the heap. */
  shrink(): void {
    // V8 chooses the kind of a collection when its marking starts.
    setFlagsFromString('--optimize-for-size');
    startMarking();
    setFlagsFromString('--no-optimize-for-size');
    this.#shrunkBytes = Number.POSITIVE_INFINITY;
    this.#postpone();
  }

  #endPeriod(): void {
    if (this.#operations > IDLE_OPERATIONS_MAX) this.#postpone();
    else this.#idlePeriodsLeft -= 1;
    this.#operations = 0;
    const { total_heap_size: heapBytes, external_memory: bufferBytes } = getHeapStatistics();
    const bytes = heapBytes + bufferBytes;
    this.#shrunkBytes = Math.min(this.#shrunkBytes, bytes);
    if (this.#idlePeriodsLeft <= 0 && bytes >= this.#shrunkBytes + GROWTH_BYTES_MIN) this.shrink();
  }

  #postpone(): void {
    this.#idlePeriodsLeft = randomInt(IDLE_PERIODS.min, IDLE_PERIODS.max + 1);
  }
}
