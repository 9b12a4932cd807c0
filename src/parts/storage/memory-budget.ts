// The memory budget of a node (`--memory`). Every component whose size grows with the data reports
// its usage here, and so do the heaps of the threads. The block cache gets the remainder:
//
//   ┌─────── memtables ───────┬ heap ┬ jobs ┬ tables ┬ other indexes ┬ hot pages ┬ block cache ┐
//   └─────────────────────────┴──────┴──────┴────────┴───────────────┴───────────┴─◄ shrinks ──┘
//
// Search indexes may need more than the block cache has, so the memtables shrink for them too.
// They also shrink for the filters and indexes of tables, without which a lookup needs more reads.
//
// The budget never rejects an allocation, because each component limits its own size. Only the list
// of tables cannot, with the filters and indexes of those that have an earlier format. So the
// budget logs a warning when they leave no room for the cache.

import type { Log } from '../../base/host/host.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { BlockCache } from './sstable/block-cache.ts';

const MIB = 1024 * 1024;

/** Fraction of the budget for the memtables and the heap. The rest is for the block cache. */
export const MEMTABLES_SHARE = 2 / 3;

/** Search indexes may use this fraction. It leaves the memtables at least a sixth of the budget. */
const SEARCH_SHARE = 1 / 3;
/**
 * The memtables shrink in steps of this fraction of the budget, because each step replaces their
 * memory. Between the steps, the caches shrink.
 */
const MEMTABLES_STEP_SHARE = 1 / 16;
const MEMTABLES_STEPS_MAX = Math.floor(SEARCH_SHARE / MEMTABLES_STEP_SHARE);
/** The memtables keep five eighths of their size, which costs a twentieth more compaction. */
const METADATA_STEPS_MAX = 4;
/** The size of a cache that holds one byte of metadata, with its garbage and the fewest blocks. */
const CACHE_PER_METADATA = 1.2;

/**
 * Fraction of the budget that each index outside the engine may use. Four such indexes leave a
 * twelfth of the budget for the list of tables and the block cache.
 */
const INDEX_SHARE = 1 / 16;
/** The cache always gets this fraction, because every lookup needs filters and indexes. */
const CACHE_SHARE_MIN = 1 / 32;

/**
 * Jobs are charged at most this fraction of the budget beyond SMALL_BUDGET_BYTES. Otherwise a small
 * node would have no block cache.
 */
const JOBS_SHARE_MAX = 1 / 4;
const SMALL_BUDGET_BYTES = 64 * MIB;

/** The hot pages of collections always get this fraction of the budget. */
const HOT_PAGES_SHARE_MIN = 1 / 64;
/** Hot pages and the block cache share the free memory beyond this size equally. */
const SMALL_CACHE_BYTES = 32 * MIB;
/** Maximum size of the hot pages. They are heap objects, which prolong full garbage collections. */
const HOT_PAGES_BYTES_MAX = 256 * MIB;

export class MemoryBudget {
  /** Called when the search indexes change `memtablesBytesMax`. */
  onMemtablesLimit: (() => void) | undefined;
  readonly totalBytes: number;
  readonly #cache: BlockCache;
  readonly #usage = new Map<string, number>();
  #usedBytes = 0;
  /** The steps by which the memtables have shrunk for search indexes, and for metadata. */
  #searchSteps = 0;
  #metadataSteps = 0;
  /** The size of a cache that holds the metadata of the tables. */
  #cacheBytesNeeded = 0;
  #hasWarned = false;

  constructor(totalBytes: number, cache: BlockCache) {
    this.totalBytes = totalBytes;
    this.#cache = cache;
  }

  /** The maximum size of each in-memory index that is kept outside the engine. */
  get indexBytesMax(): number {
    return Math.floor(this.totalBytes * INDEX_SHARE);
  }

  /** The maximum size of all search indexes together. */
  get searchBytesMax(): number {
    return Math.floor(this.totalBytes * SEARCH_SHARE);
  }

  /** The limit that search indexes and metadata impose on all memtables together, or Infinity. */
  get memtablesBytesMax(): number {
    const steps = Math.min(this.#searchSteps + this.#metadataSteps, MEMTABLES_STEPS_MAX);
    if (steps === 0) return Number.POSITIVE_INFINITY;
    const share = MEMTABLES_SHARE - steps * MEMTABLES_STEP_SHARE;
    return this.totalBytes * share - (this.#usage.get('heap') ?? 0);
  }

  /** The maximum size of the part `page-cache`. It shrinks when other parts grow. */
  get hotPagesBytesMax(): number {
    const freeBytes = this.totalBytes - this.#usedBytes + (this.#usage.get('page-cache') ?? 0);
    const keptBytes = Math.max(SMALL_CACHE_BYTES, this.#cacheBytesNeeded);
    const sharedBytes = Math.min((freeBytes - keptBytes) / 2, HOT_PAGES_BYTES_MAX);
    return Math.floor(Math.max(this.totalBytes * HOT_PAGES_SHARE_MIN, sharedBytes));
  }

  /**
   * Records how much memory the component `part` has allocated. Its name is used as a metric label.
   */
  setUsage(part: string, bytes: number): void {
    this.#usedBytes += bytes - (this.#usage.get(part) ?? 0);
    this.#usage.set(part, bytes);
    const freeBytes = this.totalBytes - this.#usedBytes;
    this.#cache.limitTo(Math.max(freeBytes, CACHE_SHARE_MIN * this.totalBytes));
  }

  /** Records the size of the search indexes, and resizes the memtables to make room for them. */
  setSearchUsage(bytes: number): void {
    // The part that shrinks is recorded first, or the budget would seem exceeded in between.
    if (bytes < (this.#usage.get('search') ?? 0)) this.setUsage('search', bytes);
    const stepBytes = this.totalBytes * MEMTABLES_STEP_SHARE;
    const steps = Math.min(bytes, this.searchBytesMax) / stepBytes;
    // Growing back half a step late keeps an index near a boundary from resizing them repeatedly.
    if (steps >= this.#searchSteps + 1 || steps < this.#searchSteps - 0.5) {
      this.#searchSteps = Math.floor(steps);
      this.onMemtablesLimit?.();
    }
    this.setUsage('search', bytes);
  }

  /**
   * Records the size of the filters and indexes that lookups need, and lowers `memtablesBytesMax`
   * if the cache has no room for them. The cache grows when the memtables have shrunk.
   */
  setMetadataNeed(bytes: number): void {
    if (!this.#cache.isDivided && this.#metadataSteps === 0) return;
    this.#cacheBytesNeeded = CACHE_PER_METADATA * bytes;
    // Hot keys and hot pages come and go, so they count with their limits.
    const hotBytes = this.totalBytes * (INDEX_SHARE + HOT_PAGES_SHARE_MIN);
    const fixedBytes = sumOf(['jobs', 'tables'], (part) => this.#usage.get(part) ?? 0);
    const roomBytes = this.totalBytes * (1 - MEMTABLES_SHARE) - hotBytes - fixedBytes;
    const stepBytes = this.totalBytes * MEMTABLES_STEP_SHARE;
    const steps = (this.#cacheBytesNeeded - Math.max(0, roomBytes)) / stepBytes;
    if (steps > this.#metadataSteps || steps < this.#metadataSteps - 1.5) {
      this.#metadataSteps = Math.max(0, Math.min(Math.ceil(steps), METADATA_STEPS_MAX));
      this.#cache.extraBytes = this.#metadataSteps * stepBytes;
    }
  }

  /** Counts the heap and the buffers of the job thread against the budget. */
  reserveForJobs(bytes: number): void {
    const bytesMax = Math.floor(JOBS_SHARE_MAX * (this.totalBytes - SMALL_BUDGET_BYTES));
    this.setUsage('jobs', Math.max(0, Math.min(bytes, bytesMax)));
  }

  /** Logs a warning the first time that the components exceed the budget. */
  warnIfExceeded(log: Log): void {
    if (this.#hasWarned || this.#usedBytes <= this.totalBytes) return;
    this.#hasWarned = true;
    log.warn('memory-too-small', {
      why: `memtables, tables and indexes need ${this.#usedBytes} bytes, leaving no block cache`,
      fix: `Raise --memory (currently ${this.totalBytes} bytes) or add nodes.`,
    });
  }

  /** Returns the allocated bytes of each component, including the block cache. */
  usage(): Record<string, number> {
    return { ...Object.fromEntries(this.#usage), 'block-cache': this.#cache.allocatedBytes };
  }
}
