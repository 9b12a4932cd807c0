// A map from names to values, in a tree that is sorted by `u32 hash of the name │ name`.
//
// This order gives scans a numeric cursor that stays valid whatever is inserted or deleted, and
// keeps separators short. Names with the same hash are merely neighbours, so chosen names cannot
// slow down a look-up, and the hash needs no seed.

import { type Entry, storeBytes } from './node.ts';
import { collectRanges, forEachRange, type Steps, sortInSteps } from './steps.ts';
import type { Tree } from './tree.ts';

const HASH_BYTES = 4;
/** For fewer names, an occasional repeated run costs less than prefetching every time. */
export const PREFETCHED_NAMES_MIN = 4;

/** One step of a scan. The cursor is 0 after the last step. */
export interface ScanStep<Element> {
  readonly cursor: number;
  readonly elements: readonly Element[];
}

export class HashedTree {
  readonly tree: Tree;

  constructor(tree: Tree) {
    this.tree = tree;
  }

  get(name: Buffer): Buffer | undefined {
    return this.tree.get(keyOf(name));
  }

  /** Returns the previous value. */
  set(name: Buffer, value: Buffer): Buffer | undefined {
    return this.tree.set(keyOf(name), value);
  }

  /** Returns the previous value. */
  delete(name: Buffer): Buffer | undefined {
    return this.tree.delete(keyOf(name));
  }

  /** Replaces the content with entries whose names are distinct. */
  *fill(entries: readonly Entry[]): Steps<void> {
    const hashed = yield* collectRanges(entries.length, (start, end) => {
      return entries.slice(start, end).map((entry) => ({ entry, hash: hashOf(entry.key) }));
    });
    const sorted = yield* sortInSteps(hashed, (a, b) => {
      return a.hash - b.hash || a.entry.key.compare(b.entry.key);
    });
    this.tree.clear();
    yield* forEachRange(sorted.length, (start, end) => {
      const batch = sorted.slice(start, end);
      this.tree.append(batch.map(({ entry }) => ({ key: keyOf(entry.key), value: entry.value })));
    });
  }

  /** Returns `count` entries from the hash `cursor` on, and all others with the last hash. */
  scan(cursor: number, count: number): ScanStep<Entry> {
    const elements: Entry[] = [];
    if (cursor >= 2 ** 32) return { cursor: 0, elements };
    const first = Buffer.allocUnsafe(HASH_BYTES);
    first.writeUInt32BE(cursor);
    let lastHash = -1;
    for (const entry of this.tree.entries(this.tree.rank(first))) {
      const hash = entry.key.readUInt32BE(0);
      if (elements.length >= count && hash !== lastHash) return { cursor: hash, elements };
      elements.push(withoutHash(entry));
      lastHash = hash;
    }
    return { cursor: 0, elements };
  }

  /** Starts to load the pages of a name, and returns whether they can be read already. */
  prefetch(name: Buffer): boolean {
    return this.tree.prefetchKey(keyOf(name));
  }
}

/** Converts an entry of the tree to a name and its value. */
export function withoutHash({ key, value }: Entry): Entry {
  return { key: key.subarray(HASH_BYTES), value };
}

/** Returns FNV-1a, followed by a shift and a multiplication that spread it to the high bits. */
export function hashOf(name: Buffer): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name[at]!, 0x01000193);
  return Math.imul(hash ^ (hash >>> 15), 0x9e3779b1) >>> 0;
}

function keyOf(name: Buffer): Buffer {
  const key = Buffer.allocUnsafe(HASH_BYTES + name.length);
  key.writeUInt32BE(hashOf(name));
  storeBytes(key, HASH_BYTES, name);
  return key;
}
