// Limits the memory of the entries that a leader keeps for followers that are behind. All groups of
// a node share the limit. A follower that needs older entries skips them (replicator.ts).

import type { MemoryBudget } from '../../storage/engine.ts';

const MIB = 1024 * 1024;
const MEMORY_SHARE = 1 / 8;
/** The lower limit lets a follower that lags for a moment keep up with bulk writes. */
const BYTES = { min: 8 * MIB, max: 64 * MIB };
/** The budget learns of changes in steps of this size. */
const REPORTED_STEP_BYTES = MIB;

type Budget = Pick<MemoryBudget, 'totalBytes' | 'setUsage'>;

export class Retention {
  readonly #memory: Budget;
  readonly #bytesMax: number;
  /** The size of the entries of each leadership that has any. */
  readonly #usage = new Map<object, number>();
  #totalBytes = 0;
  #reportedBytes = 0;

  constructor(memory: Budget) {
    this.#memory = memory;
    this.#bytesMax = Math.min(Math.max(memory.totalBytes * MEMORY_SHARE, BYTES.min), BYTES.max);
  }

  /** Whether the owner may keep this much. When memory is short, all owners get equal shares. */
  allows(owner: object, bytes: number): boolean {
    const own = this.#usage.get(owner);
    if (this.#totalBytes - (own ?? 0) + bytes <= this.#bytesMax) return true;
    return bytes <= this.#bytesMax / (this.#usage.size + Number(own === undefined));
  }

  setUsage(owner: object, bytes: number): void {
    this.#totalBytes += bytes - (this.#usage.get(owner) ?? 0);
    if (bytes === 0) this.#usage.delete(owner);
    else this.#usage.set(owner, bytes);
    // The block cache gives way, but not to each entry in flight, which would keep emptying it.
    const kept = Math.min(this.#totalBytes, this.#bytesMax);
    const reported = kept - (kept % REPORTED_STEP_BYTES);
    if (reported !== this.#reportedBytes) this.#memory.setUsage('log', reported);
    this.#reportedBytes = reported;
  }
}
