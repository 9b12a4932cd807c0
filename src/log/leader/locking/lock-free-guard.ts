// The guard of ordinary batches. They take no locks, and keep away from the keys that
// transactions have locked, and from the keys whose reads are slow.

import type { KvorumError } from '../../../base/errors.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import type { BatchGuard } from '../execution/transaction-execution.ts';
import type { Obstacle, WriteSet } from '../write-set/write-set.ts';

export class LockFreeGuard implements BatchGuard {
  readonly isLarge = false;
  readonly #leader: LeaderState;

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  claim(name: string): Obstacle | KvorumError | undefined {
    const { locks, participation, slowReads } = this.#leader;
    const holder = locks.holderOf(name);
    if (holder !== undefined) return participation.errorOf(holder) ?? 'locked';
    return slowReads.isPending(name) ? 'slow' : undefined;
  }

  /** A key may have been locked while the batch was being checked. */
  mayLog({ records }: WriteSet): boolean {
    const { locks } = this.#leader;
    if (locks.isEmpty) return true;
    return !records.some(({ name, written }) => written !== undefined && locks.holderOf(name));
  }
}
