// The memory budget of a node (`--memory`). Every part whose size grows with the data reports its
// usage here, and the block cache gets what is left:
//
//   ┌──────────── memtables ────────────┬ tables ┬ other indexes ┬──── block cache ────┐
//   └───────────────────────────────────┴────────┴───────────────┴──◄ shrinks ─────────┘
//
// The budget refuses nothing: each part bounds itself.

import type { BlockCache } from './sstable/block-cache.ts';

/** Four such indexes leave a twelfth of the budget for the filters of tables and for the cache. */
const INDEX_SHARE = 1 / 16;

export class MemoryBudget {
  readonly totalBytes: number;
  readonly #cache: BlockCache;
  readonly #usage = new Map<string, number>();
  #usedBytes = 0;

  constructor(totalBytes: number, cache: BlockCache) {
    this.totalBytes = totalBytes;
    this.#cache = cache;
  }

  /** The maximum size of each in-memory index that is kept outside the engine. */
  get indexBytesMax(): number {
    return Math.floor(this.totalBytes * INDEX_SHARE);
  }

  /** Records how much memory `part` has allocated. The name is a label of a metric. */
  setUsage(part: string, bytes: number): void {
    this.#usedBytes += bytes - this.usageOf(part);
    this.#usage.set(part, bytes);
    this.#cache.limitTo(this.totalBytes - this.#usedBytes);
  }

  usageOf(part: string): number {
    return this.#usage.get(part) ?? 0;
  }

  /** Bytes by part, including the block cache. */
  usage(): Record<string, number> {
    return { ...Object.fromEntries(this.#usage), 'block-cache': this.#cache.allocatedBytes };
  }
}
