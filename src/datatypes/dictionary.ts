// The storage of a hash or a set: a map from names to values in the collection's first tree.
//
// A small dictionary is a sequence in the order of insertion, as in Redis. It becomes a hashed tree
// when it outgrows that form, and stays one unless it is reordered. The metadata is empty for a
// sequence, and the byte 1 for a hashed tree.

import type { Collection } from './collection.ts';
import { finish, type Steps } from './steps.ts';
import {
  HashedTree,
  PREFETCHED_NAMES_MIN,
  type ScanStep,
  withoutHash,
} from './tree/hashed-tree.ts';
import { type Entry, NO_BYTES } from './tree/node.ts';
import type { Tree } from './tree/tree.ts';

const IS_HASHED = Buffer.from([1]);
/** A sequence that needs pages is searched through all of them, so it has at most this length. */
const PAGED_SEQUENCE_MAX = 128;

export class Dictionary {
  readonly #collection: Collection;
  readonly #tree: Tree;
  #hashed: HashedTree | undefined;

  constructor(collection: Collection) {
    this.#collection = collection;
    this.#tree = collection.tree(0);
  }

  get size(): number {
    return this.#tree.count;
  }

  get(name: Buffer): Buffer | undefined {
    const hashed = this.#asHashed();
    return hashed ? hashed.get(name) : this.#tree.find(name)?.entry.value;
  }

  /** Returns whether the name is new. */
  set(name: Buffer, value: Buffer): boolean {
    const hashed = this.#asHashed();
    if (hashed) return hashed.set(name, value) === undefined;
    const found = this.#tree.find(name);
    if (found === undefined) this.#tree.append([{ key: name, value }]);
    else if (!found.entry.value.equals(value)) this.#tree.replaceAt(found.index, value);
    if (!this.#tree.isInline && !this.#mayBePagedSequence(this.size)) {
      finish(this.#hash(this.slice()));
    }
    return found === undefined;
  }

  /**
   * Sets the entries in their order. `setOne` gets each of them until the encoding cannot change
   * any more, and the rest is set in one pass over the pages.
   */
  setAll(entries: readonly Entry[], setOne: (entry: Entry) => void): void {
    for (let at = 0; at < entries.length; at++) {
      const isBatch = entries.length - at >= PREFETCHED_NAMES_MIN;
      const isFinal = isBatch && this.#collection.encoding === 'hashtable';
      const hashed = isFinal ? this.#asHashed() : undefined;
      if (hashed !== undefined) {
        hashed.setAll(entries.slice(at));
        return;
      }
      setOne(entries[at]!);
    }
  }

  /** Returns whether the name existed. */
  delete(name: Buffer): boolean {
    const hashed = this.#asHashed();
    if (hashed) return hashed.delete(name) !== undefined;
    const found = this.#tree.find(name);
    if (found !== undefined) this.#tree.removeAt(found.index);
    return found !== undefined;
  }

  /** Fills an empty dictionary with entries whose names are distinct. */
  *fill(entries: readonly Entry[]): Steps<void> {
    if (this.#asHashed() || !this.#mayBePagedSequence(entries.length)) yield* this.#hash(entries);
    else this.#tree.append(entries);
  }

  /** Replaces the entries by the same entries in another order, which a small dictionary keeps. */
  reorder(entries: readonly Entry[]): void {
    if (!this.#mayBePagedSequence(entries.length)) return;
    if (this.#asHashed()) this.#collection.metadata = NO_BYTES;
    this.#hashed = undefined;
    this.#tree.clear();
    this.#tree.append(entries);
  }

  /** Returns entries by their index, in an order that only insertions and deletions change. */
  slice(start = 0, end = this.size): Entry[] {
    const entries = this.#tree.slice(start, end);
    return this.#asHashed() ? entries.map(withoutHash) : entries;
  }

  /** Returns the entries at the indexes. */
  pick(indexes: readonly number[]): Entry[] {
    const entries = this.#tree.pick(indexes);
    return this.#asHashed() ? entries.map(withoutHash) : entries;
  }

  scan(cursor: number, count: number): ScanStep<Entry> {
    const hashed = this.#collection.encoding === 'hashtable' ? this.#asHashed() : undefined;
    return hashed?.scan(cursor, count) ?? { cursor: 0, elements: this.slice() };
  }

  /** Starts to load the pages of many names side by side. */
  prefetch(names: readonly Buffer[]): void {
    const hashed = names.length >= PREFETCHED_NAMES_MIN ? this.#asHashed() : undefined;
    if (hashed !== undefined && !this.#tree.isInline)
      for (const name of names) hashed.prefetch(name);
  }

  #asHashed(): HashedTree | undefined {
    if (this.#collection.metadata.length > 0) this.#hashed ??= new HashedTree(this.#collection, 0);
    return this.#hashed;
  }

  #mayBePagedSequence(size: number): boolean {
    return this.#collection.encoding !== 'hashtable' && size <= PAGED_SEQUENCE_MAX;
  }

  #hash(entries: readonly Entry[]): Steps<void> {
    this.#collection.metadata = IS_HASHED;
    return new HashedTree(this.#collection, 0).fill(entries);
  }
}
