// A map from names to values, in a tree that is sorted by `u32 hash of the name │ name`.
//
// This order gives scans a numeric cursor that stays valid whatever is inserted or deleted, and
// keeps separators short. Names with the same hash are merely neighbours, so chosen names cannot
// slow down a look-up, and the hash needs no seed.

import type { Collection } from '../collection.ts';
import { collectRanges, forEachRange, type Steps, sortInSteps } from '../steps.ts';
import { NAME_HASHES, type NameHash } from './name-hash.ts';
import { type Entry, storeBytes } from './node.ts';
import { entryAt, type Tree } from './tree.ts';

export const HASH_BYTES = 4;
/** For fewer names, an occasional repeated run costs less than prefetching every time. */
export const PREFETCHED_NAMES_MIN = 4;

/** One step of a scan. The cursor is 0 after the last step. */
export interface ScanStep<Element> {
  readonly cursor: number;
  readonly elements: readonly Element[];
}

export class HashedTree {
  readonly tree: Tree;
  readonly #hashOf: NameHash;

  /** Uses the collection's tree with this index. */
  constructor(collection: Collection, index: number) {
    this.tree = collection.tree(index);
    this.#hashOf = NAME_HASHES[collection.format];
  }

  get(name: Buffer): Buffer | undefined {
    return this.tree.get(this.keyOf(name));
  }

  /** Returns the previous value. */
  set(name: Buffer, value: Buffer): Buffer | undefined {
    return this.tree.set(this.keyOf(name), value);
  }

  /** Sets many names. Of several entries with the same name, the last entry counts. */
  setAll(entries: readonly Entry[]): void {
    const hashed = entries.map((entry) => this.#withHash(entry)).sort(compareHashed);
    const isLast = (entry: Hashed, at: number) => {
      return at + 1 === hashed.length || compareHashed(entry, hashed[at + 1]!) !== 0;
    };
    this.tree.setAll(hashed.filter(isLast).map(treeEntryOf));
  }

  /**
   * Reads and writes many names in one pass each. `update` gets the index of each name and its
   * value, and returns a new value or undefined. If a name occurs twice, nothing happens and the
   * result is false.
   */
  updateAll(
    names: readonly Buffer[],
    update: (index: number, value: Buffer | undefined) => Buffer | undefined,
  ): boolean {
    const sorted = names.map((name, index) => {
      const hash = this.#hashOf(name);
      return { hash, name, index, key: joinKey(hash, name) };
    });
    sorted.sort(compareHashed);
    if (sorted.some((each, at) => at > 0 && compareHashed(sorted[at - 1]!, each) === 0)) {
      return false;
    }
    const values = this.tree.getAll(sorted);
    const changed: Entry[] = [];
    for (let at = 0; at < sorted.length; at++) {
      const { index, key } = sorted[at]!;
      const value = update(index, values[at]);
      if (value !== undefined) changed.push({ key, value });
    }
    this.tree.setAll(changed);
    return true;
  }

  /** Returns the previous value. */
  delete(name: Buffer): Buffer | undefined {
    return this.tree.delete(this.keyOf(name));
  }

  /** Replaces the content with entries whose names are distinct. */
  *fill(entries: readonly Entry[]): Steps<void> {
    const hashed = yield* collectRanges(entries.length, (start, end) => {
      return entries.slice(start, end).map((entry) => this.#withHash(entry));
    });
    const sorted = yield* sortInSteps(hashed, compareHashed);
    this.tree.clear();
    yield* forEachRange(sorted.length, (start, end) => {
      this.tree.append(sorted.slice(start, end).map(treeEntryOf));
    });
  }

  /** Returns `count` entries from the hash `cursor` on, and all others with the last hash. */
  scan(cursor: number, count: number): ScanStep<Entry> {
    const elements: Entry[] = [];
    if (cursor >= 2 ** 32) return { cursor: 0, elements };
    const first = Buffer.allocUnsafe(HASH_BYTES);
    first.writeUInt32BE(cursor);
    let lastHash = -1;
    for (const cell of this.tree.cells(this.tree.rank(first))) {
      const hash = cell.node.readUInt32BE(cell.keyFrom);
      if (elements.length >= count && hash !== lastHash) return { cursor: hash, elements };
      elements.push(entryAt(cell, HASH_BYTES));
      lastHash = hash;
    }
    return { cursor: 0, elements };
  }

  /** Starts to load the pages of a name, and returns whether they can be read already. */
  prefetch(name: Buffer): boolean {
    return this.tree.prefetchKey(this.keyOf(name));
  }

  /** Returns the key of a name in the tree. */
  keyOf(name: Buffer): Buffer {
    return joinKey(this.#hashOf(name), name);
  }

  #withHash({ key, value }: Entry): Hashed {
    return { hash: this.#hashOf(key), name: key, value };
  }
}

interface Hashed {
  readonly hash: number;
  readonly name: Buffer;
  readonly value: Buffer;
}

function compareHashed(a: Omit<Hashed, 'value'>, b: Omit<Hashed, 'value'>): number {
  return a.hash - b.hash || a.name.compare(b.name);
}

function treeEntryOf({ hash, name, value }: Hashed): Entry {
  return { key: joinKey(hash, name), value };
}

function joinKey(hash: number, name: Buffer): Buffer {
  const key = Buffer.allocUnsafe(HASH_BYTES + name.length);
  key.writeUInt32BE(hash);
  storeBytes(key, HASH_BYTES, name);
  return key;
}

/** Converts an entry of the tree to a name and its value. */
export function withoutHash({ key, value }: Entry): Entry {
  return { key: key.subarray(HASH_BYTES), value };
}
