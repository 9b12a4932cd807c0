// Tracks the groups of commands that are running on each key, for command-order.ts.

/** A hash table entry. The entries of a bucket are linked through `nextInBucket`. */
export interface Link<Self> {
  readonly hash: number;
  nextInBucket: Self | undefined;
}

const BUCKETS_LOG2_MIN = 6;

/**
 * A hash table from a key to its last group, for command-order.ts. Only the hash of a key is
 * stored. Keys with the same hash count as one key, so commands on them wait for each other
 * needlessly; that happens once in a few million commands, and the order is never violated.
 *
 * A Map with the key as a string costs 500 ns for each command, mostly for rehashing while entries
 * come and go; this table costs 70 ns.
 *
 * The bucket also depends on `seed`, so that clients cannot choose keys that all share a bucket.
 */
export class KeyGroups<Group extends Link<Group>> {
  readonly #multiplier: number;
  #buckets: (Group | undefined)[] = [];
  #shift = 32;
  #count = 0;

  constructor(seed: number) {
    this.#multiplier = seed | 1;
  }

  find(hash: number): Group | undefined {
    if (this.#count === 0) return undefined;
    let group = this.#buckets[this.#bucketOf(hash)];
    while (group !== undefined && group.hash !== hash) group = group.nextInBucket;
    return group;
  }

  /** Adds a group. The table must not already contain a group with the same hash. */
  add(group: Group): void {
    if (this.#count >= this.#buckets.length) this.#grow();
    this.#count++;
    this.#link(group);
  }

  /** Removes `group`, which must be in the table. */
  remove(group: Group): void {
    this.#count--;
    const bucket = this.#bucketOf(group.hash);
    let previous = this.#buckets[bucket] as Group;
    if (previous === group) {
      this.#buckets[bucket] = group.nextInBucket;
      return;
    }
    while (previous.nextInBucket !== group) previous = previous.nextInBucket as Group;
    previous.nextInBucket = group.nextInBucket;
  }

  #bucketOf(hash: number): number {
    return Math.imul(hash, this.#multiplier) >>> this.#shift;
  }

  #link(group: Group): void {
    const bucket = this.#bucketOf(group.hash);
    group.nextInBucket = this.#buckets[bucket];
    this.#buckets[bucket] = group;
  }

  #grow(): void {
    const old = this.#buckets;
    const log2 = old.length === 0 ? BUCKETS_LOG2_MIN : 33 - this.#shift;
    this.#shift = 32 - log2;
    this.#buckets = new Array<Group | undefined>(2 ** log2).fill(undefined);
    for (const first of old) {
      for (let group = first; group !== undefined;) {
        const { nextInBucket } = group;
        this.#link(group);
        group = nextInBucket;
      }
    }
  }
}
