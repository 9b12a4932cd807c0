// The storage of a hash or a set: a map from names to values in the collection's first tree.
//
// A small dictionary is a sequence in the order of insertion, as in Redis. It becomes a hashed tree
// when it outgrows that form, and stays one unless it is reordered. The metadata is empty for a
// sequence, and the byte 1 for a hashed tree.

import { NO_BYTES } from '../../base/bytes.ts';
import type { Collection } from './collection.ts';
import { IS_HASHED } from './head.ts';
import { finish, type Steps } from './steps.ts';
import {
  HASH_BYTES,
  HashedTree,
  PREFETCHED_NAMES_MIN,
  type ScanStep,
  withoutHash,
} from './tree/hashed-tree.ts';
import type { Cell, Entry } from './tree/node.ts';
import { PAGE_SIZES } from './tree/pages.ts';
import { type CellReader, entryAt, type Tree } from './tree/tree.ts';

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

  has(name: Buffer): boolean {
    return this.#find(name) !== undefined;
  }

  get(name: Buffer): Buffer | undefined {
    return this.#find(name)?.value();
  }

  /** Returns whether the name is new. */
  set(name: Buffer, value: Buffer): boolean {
    const key = this.#asHashed()?.keyOf(name);
    if (key !== undefined) return this.#tree.put(this.#tree.seek(key), { key, value });
    const found = this.#tree.find(name);
    if (found === undefined) this.#tree.append([{ key: name, value }]);
    else this.#tree.put(found, { key: name, value });
    // An active-active keyspace keeps larger trees in the head than other keyspaces do.
    const isLarge = !this.#tree.isInline || this.#tree.bytes > PAGE_SIZES.inlineBytes;
    if (isLarge && !this.#mayBePagedSequence(this.size)) finish(this.#hash(this.slice()));
    return found === undefined;
  }

  /** Whether setAll() suits this many entries. It does not while the encoding may still change. */
  takesBatch(count: number): boolean {
    if (count < PREFETCHED_NAMES_MIN || this.#collection.encoding !== 'hashtable') return false;
    return this.#asHashed() !== undefined;
  }

  /** Sets entries in one pass over the pages, after takesBatch() has agreed. */
  setAll(entries: readonly Entry[]): void {
    this.#asHashed()!.setAll(entries);
  }

  /** Returns whether the name existed. */
  delete(name: Buffer): boolean {
    const found = this.#find(name);
    if (found !== undefined) this.#tree.remove(found);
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
    return this.map(start, end, entryAt);
  }

  /** Like slice(), but returns what `read` takes from each entry. */
  map<Item>(start: number, end: number, read: CellReader<Item>): Item[] {
    return this.#tree.map(start, end, read, hashBytesOf(this.#collection));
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

  #find(name: Buffer): Cell | undefined {
    const key = this.#asHashed()?.keyOf(name);
    if (key === undefined) return this.#tree.find(name);
    const cell = this.#tree.seek(key);
    return cell.hasKey(key) ? cell : undefined;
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

/** Returns the number of bytes that precede the name in each key of a dictionary's tree. */
export function hashBytesOf({ metadata }: Collection): number {
  return metadata.length > 0 ? HASH_BYTES : 0;
}
