// The locks of one leader on keys and pages. They belong to large transactions and to transactions
// across groups. A lock is taken at the first use of its key, because a script may compute keys.
//
//   active ──► prepared ──► released
//      └── wounded or ended ───▲
//
// If two transactions want the same key, the older transaction _wounds_ the younger, which loses
// all its locks. A younger transaction waits instead. A prepared transaction is never wounded, but
// it needs no further lock either. So there is no deadlock, and the oldest transaction finishes.
//
// Source: wound-wait in Rosenkrantz, Stearns, Lewis: "System Level Concurrency Control for
// Distributed Database Systems" (TODS 1978).

import { assert } from '../../base/assert.ts';

/** Orders transactions in the same way in all groups. The id breaks ties. */
export interface Age {
  readonly sinceMs: number;
  readonly id: string;
}

export interface LockHolder extends Age {
  state: 'active' | 'prepared' | 'released';
  /** The names of the keys and pages that it holds, or has held. */
  readonly names: string[];
}

export class LockTable {
  readonly #holders = new Map<string, LockHolder>();
  readonly #onReleased: (holder: LockHolder) => void;

  /** `onReleased` must not use the table. */
  constructor(onReleased: (holder: LockHolder) => void) {
    this.#onReleased = onReleased;
  }

  get size(): number {
    return this.#holders.size;
  }

  get isEmpty(): boolean {
    return this.#holders.size === 0;
  }

  /** Returns the start of the oldest active transaction that has locks, or Infinity. */
  findOldestActiveMs(): number {
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const { sinceMs, state } of this.#holders.values()) {
      if (state === 'active' && sinceMs < oldestMs) oldestMs = sinceMs;
    }
    return oldestMs;
  }

  open({ sinceMs, id }: Age): LockHolder {
    return { sinceMs, id, state: 'active', names: [] };
  }

  holderOf(name: string): LockHolder | undefined {
    return this.#holders.size === 0 ? undefined : this.#holders.get(name);
  }

  /** Takes a lock and returns undefined, or returns the holder for which the caller must wait. */
  acquire(holder: LockHolder, name: string): LockHolder | undefined {
    assert(holder.state === 'active', 'only an active transaction takes locks');
    const other = this.#holders.get(name);
    if (other === holder) return undefined;
    if (other !== undefined) {
      if (other.state === 'prepared' || !isOlder(holder, other)) return other;
      this.release(other);
    }
    this.#holders.set(name, holder);
    holder.names.push(name);
    return undefined;
  }

  prepare(holder: LockHolder): void {
    assert(holder.state === 'active', 'only a transaction with all its locks is prepared');
    holder.state = 'prepared';
  }

  release(holder: LockHolder): void {
    if (holder.state === 'released') return;
    holder.state = 'released';
    for (const name of holder.names) this.#holders.delete(name);
    this.#onReleased(holder);
  }
}

export function isOlder(a: Age, b: Age): boolean {
  return a.sinceMs === b.sinceMs ? a.id < b.id : a.sinceMs < b.sinceMs;
}
