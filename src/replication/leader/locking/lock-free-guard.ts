// The guard of ordinary batches. They take no locks, and keep away from the keys that large
// transactions have locked, and from the keys whose reads are slow.

import type { LeaderState } from '../execution/leader-state.ts';
import type { BatchGuard } from '../execution/transaction-execution.ts';
import type { Obstacle, WriteSet } from '../execution/write-set.ts';

export class LockFreeGuard implements BatchGuard {
  readonly isLarge = false;
  readonly #leader: LeaderState;

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  claim(name: string): Obstacle | undefined {
    const { large, slowReads } = this.#leader;
    if (large.locks.isLocked(name)) return 'locked';
    return slowReads.isPending(name) ? 'slow' : undefined;
  }

  /** A key may have been locked while the batch was being checked. */
  mayLog({ records }: WriteSet): boolean {
    const { locks } = this.#leader.large;
    if (locks.holderCount === 0) return true;
    return !records.some(({ name, written }) => written !== undefined && locks.isLocked(name));
  }
}
