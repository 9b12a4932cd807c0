// The locks that large transactions (large-transactions.ts) hold on the keys and pages that they
// have used. A lock is taken at the first use, because a script may compute its keys.
//
// No transaction waits while it holds a lock, so there is no deadlock. If two large transactions
// want the same key, the younger transaction loses all its locks and begins again later. The oldest
// transaction therefore always finishes.
//
// Source: wound-wait in Rosenkrantz, Stearns, Lewis: "System Level Concurrency Control for
// Distributed Database Systems" (TODS 1978).

/** The locks of one transaction, by nameOfKey() and BatchReads.nameOfPage(). */
export type LockSet = Set<string>;

export class KeyLocks {
  /** The oldest first. */
  #sets: LockSet[] = [];

  /** The number of transactions that may hold locks. */
  get holderCount(): number {
    return this.#sets.length;
  }

  open(): LockSet {
    const set: LockSet = new Set();
    this.#sets.push(set);
    return set;
  }

  /** Whether the set has neither been released nor lost to an older transaction. */
  isOpen(set: LockSet): boolean {
    return this.#sets.includes(set);
  }

  release(set: LockSet): void {
    this.#sets = this.#sets.filter((each) => each !== set);
  }

  releaseAll(): void {
    this.#sets = [];
  }

  isLocked(name: string): boolean {
    for (const set of this.#sets) if (set.has(name)) return true;
    return false;
  }

  isAnyLocked(names: Iterable<string>): boolean {
    if (this.#sets.length > 0) for (const name of names) if (this.isLocked(name)) return true;
    return false;
  }

  /** Adds a lock to the set. Returns false if the set is no longer open. */
  acquire(set: LockSet, name: string): boolean {
    const age = this.#sets.indexOf(set);
    if (age < 0 || set.has(name)) return age >= 0;
    const holder = this.#sets.find((each) => each.has(name));
    const isYounger = holder !== undefined && this.#sets.indexOf(holder) < age;
    if (holder !== undefined) this.release(isYounger ? set : holder);
    if (!isYounger) set.add(name);
    return !isYounger;
  }
}
