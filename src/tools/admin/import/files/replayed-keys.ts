// The keys of a server while its append-only file is replayed, stored in the staging area. Large
// strings are cached and changed in place, because a log may have millions of SETBITs or APPENDs
// for one value, and rewriting the value each time would take quadratic time.

import { SLOT_COUNT } from '../../../../base/ids.ts';
import {
  isEntry,
  type MovedValue,
  type StagedCollection,
  type UnsupportedKey,
} from '../../entries/entry.ts';
import type { StagingArea } from '../../entries/staging-area.ts';

/**
 * Minimum size of a cached string. Rewriting a shorter string costs no more than writing any other
 * row.
 */
const CACHED_BYTES_MIN = 4 * 1024;
/** Cache size, enough for six values of maximum size including their spare capacity. */
const CACHE_BYTES_MAX = 256 * 1024 * 1024;
const ALL_SLOTS = [0, SLOT_COUNT - 1] as const;

/** A byte string that grows at its end in amortized constant time. */
export class GrowingBytes {
  #buffer: Buffer;
  #length: number;

  constructor(bytes: Buffer) {
    this.#buffer = Buffer.from(bytes);
    this.#length = bytes.length;
  }

  get capacity(): number {
    return this.#buffer.length;
  }

  /** A view of the bytes, not a copy. */
  get view(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Pads the string with zeros if it is shorter than `length`. */
  grow(length: number): void {
    if (length > this.#buffer.length) {
      this.#buffer = Buffer.concat([this.view], Math.max(length, 2 * this.#length));
    }
    this.#length = Math.max(length, this.#length);
  }
}

export interface ReplayedString {
  readonly bytes: GrowingBytes;
  readonly expiresAt: number;
}

/** A value that cannot be imported, and whose content is not tracked. */
export type UnsupportedValue = Omit<UnsupportedKey, 'keyspace' | 'key'>;
export type ReplayedCollection = Omit<StagedCollection, 'keyspace' | 'key'>;
export type Replayed = ReplayedString | ReplayedCollection | UnsupportedValue;

interface Cached {
  readonly database: string;
  readonly key: Buffer;
  readonly value: ReplayedString;
  readonly cost: number;
}

export class ReplayedKeys {
  /** The database that commands apply to. */
  database = '0';
  readonly staging: StagingArea;
  /** Strings that are newer than their rows, in the order of their last change. */
  readonly #cache = new Map<string, Cached>();
  #cacheBytes = 0;

  constructor(staging: StagingArea) {
    this.staging = staging;
  }

  /**
   * Returns the value of a key. A caller that changes its bytes must call putEdited() afterwards.
   */
  get(key: Buffer, database = this.database): Replayed | undefined {
    const cached = this.#cache.get(cacheKey(database, key));
    if (cached !== undefined) return cached.value;
    const found = this.staging.get(database, key);
    if (found === undefined || !isEntry(found)) return found;
    const { value, expiresAt } = found.values[0] as MovedValue;
    return { bytes: new GrowingBytes(value), expiresAt };
  }

  set(key: Buffer, value: Replayed, database = this.database): void {
    this.#uncache(cacheKey(database, key));
    this.#store(database, key, value);
  }

  /** Like set(), for a value that was edited in place and is likely to change again. */
  putEdited(key: Buffer, value: Replayed): void {
    if (!('bytes' in value) || value.bytes.capacity < CACHED_BYTES_MIN) {
      this.set(key, value);
      return;
    }
    const { database } = this;
    const name = cacheKey(database, key);
    const cost = value.bytes.capacity + 2 * key.length;
    this.#uncache(name);
    this.#cache.set(name, { database, key: Buffer.from(key), value, cost });
    this.#cacheBytes += cost;
    if (this.#cacheBytes > CACHE_BYTES_MAX) this.writeBack(CACHE_BYTES_MAX * 0.75);
  }

  delete(key: Buffer): void {
    this.#uncache(cacheKey(this.database, key));
    this.staging.delete(this.database, key);
  }

  /** Deletes the keys of one database, or of all. */
  flush(database?: string): void {
    this.deleteSlots(ALL_SLOTS, database);
  }

  deleteSlots(slots: readonly [number, number], database?: string): void {
    this.writeBack();
    this.staging.deleteSlots(slots, database);
  }

  swap(a: string, b: string): void {
    this.writeBack();
    this.staging.swap(a, b);
  }

  /** Moves cached strings to the staging area, oldest first, until `keptBytes` are left. */
  writeBack(keptBytes = 0): void {
    for (const [name, { database, key, value }] of this.#cache) {
      if (this.#cacheBytes <= keptBytes) return;
      this.#uncache(name);
      this.#store(database, key, value);
    }
  }

  #uncache(name: string): void {
    this.#cacheBytes -= this.#cache.get(name)?.cost ?? 0;
    this.#cache.delete(name);
  }

  #store(keyspace: string, key: Buffer, value: Replayed): void {
    const { expiresAt } = value;
    if (!('bytes' in value)) this.staging.put({ ...value, keyspace, key });
    else this.staging.put({ keyspace, key, values: [{ value: value.bytes.view, expiresAt }] });
  }
}

function cacheKey(database: string, key: Buffer): string {
  return `${database}:${key.toString('latin1')}`;
}
