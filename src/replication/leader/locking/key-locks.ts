// The locks that large transactions (large-transactions.ts) hold on the keys and pages that they
// have used. A lock is taken at the first use, because a script may compute its keys.
//
// No transaction waits while it holds a lock, so there is no deadlock. If two large transactions
// want the same key, the younger transaction loses all its locks and begins again later. The oldest
// transaction therefore always finishes.
//
// Source: wound-wait in Rosenkrantz, Stearns, Lewis: "System Level Concurrency Control for
// Distributed Database Systems" (TODS 1978).

import { assert } from '../../../base/assert.ts';

/** A transaction as the lock table knows it. Only the table changes it. */
export interface LockHolder {
  /** An older transaction has a lower number. */
  readonly number: number;
  /** The names (BatchRecord.name) that it has locked. It holds them only while it is open. */
  readonly names: string[];
  /** `lost`: its locks were taken away in favour of an older transaction. */
  state: 'open' | 'lost' | 'released';
}

export class KeyLocks {
  /** The number of open holders. */
  holderCount = 0;
  readonly #holders = new Map<string, LockHolder>();
  #lastNumber = 0;

  open(): LockHolder {
    this.holderCount += 1;
    this.#lastNumber += 1;
    return { number: this.#lastNumber, names: [], state: 'open' };
  }

  holderOf(name: string): LockHolder | undefined {
    return this.#holders.get(name);
  }

  isLocked(name: string): boolean {
    return this.holderCount > 0 && this.#holders.has(name);
  }

  /** Locks a name. Returns false if the holder is not open, or has lost its locks over this one. */
  acquire(holder: LockHolder, name: string): boolean {
    if (holder.state !== 'open') return false;
    const other = this.#holders.get(name);
    if (other === holder) return true;
    if (other !== undefined) {
      const younger = other.number < holder.number ? holder : other;
      this.#unlock(younger);
      younger.state = 'lost';
      if (younger === holder) return false;
    }
    this.#holders.set(name, holder);
    holder.names.push(name);
    return true;
  }

  release(holder: LockHolder): void {
    assert(holder.state !== 'released', 'locks are released once');
    if (holder.state === 'open') this.#unlock(holder);
    holder.state = 'released';
  }

  #unlock({ names, state }: LockHolder): void {
    assert(state === 'open', 'only an open holder has locks');
    this.holderCount -= 1;
    if (names.length === this.#holders.size) this.#holders.clear();
    else for (const name of names) this.#holders.delete(name);
    assert(this.holderCount > 0 || this.#holders.size === 0, 'each lock has a holder');
  }
}
