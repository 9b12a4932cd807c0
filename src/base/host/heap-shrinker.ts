// Returns the unused memory of a thread's heap to the system when the thread has become idle. Such
// a collection compacts the heap twice, which pauses the thread for 100 to 200 ms, and discards
// optimized code, so the next ten thousand requests take about twice the CPU time. V8's memory
// reducer would compact every 100 seconds under any steady load, so the shrinker replaces the
// reducer. A process that has started without the flags of bin/start-settings.js keeps the reducer.

import { randomInt } from 'node:crypto';
import { getHeapSpaceStatistics, getHeapStatistics } from 'node:v8';
import { sumOf } from '../lists/sums.ts';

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
/**
 * A heap with more old objects than this, such as search indexes, is not compacted, because the
 * pause grows with them. An incremental marking still returns its empty pages.
 */
const COMPACTED_BYTES_MAX = 96 * MIB;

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

  shrink(): void {
    if (measureOldBytes() > COMPACTED_BYTES_MAX) startMarking();
    else globalThis.gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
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

function measureOldBytes(): number {
  const spaces = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith('new_'));
  return sumOf(spaces, (space) => space.space_used_size);
}
