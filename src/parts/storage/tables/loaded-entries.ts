// Keeps the results of the latest loads (Engine.load) until their requests have run. A pipelined
// write runs long after its block has arrived, and by then other blocks would have displaced that
// block from a small cache. A kept result also saves a second pass over the filters.
//
// If metadata leaves little of the cache to blocks, the entries that lookups read repeatedly are
// kept too, such as the heads and inner pages of collections. They are smaller than their blocks,
// and the blocks of other keys do not displace them.
//
// Tables never change, so a result needs no invalidation: it names its table and its table set.
// Results are appended to one of two buffers. When that is full, the other buffer is emptied. The
// results of a buffer form a chained hash table, which makes no work for the garbage collector.
//
//   result   set f64 · after f64 · table f64 · sequence f64 · kind u32 · length of the key u32 ·
//            length of the value u32 · hash i32 · offset of the next result i32 · key · value

import type { BlockCache } from '../sstable/block-cache.ts';
import { type EntryKind, StoredSpan, type TableKey } from '../table-entry.ts';

const SET_AT = 0;
const AFTER_AT = 8;
const TABLE_AT = 16;
const SEQUENCE_AT = 24;
const KIND_AT = 32;
const KEY_LENGTH_AT = 36;
const VALUE_LENGTH_AT = 40;
const HASH_AT = 44;
const NEXT_AT = 48;
const KEY_AT = 52;
const NO_RESULT = -1;
const ABSENT = 0xff;

/** A buffer of this size keeps the results of 4,000 requests for values of 1 KB. */
const BUFFER_BYTES_MAX = 4 * 1024 * 1024;
/** Each buffer has at most this share of the size of the block cache. */
const CACHE_SHARE = 1 / 4;
/** For this many bytes of a buffer, there is one chain, and one recent read is remembered. */
const BYTES_PER_BUCKET = 256;
/** A larger value gains nothing from being kept without its block. */
const REPEATED_VALUE_BYTES_MAX = 4 * 1024;

/** What a search of a table set has found for a key. */
export class LoadResult extends StoredSpan {
  /** The id of the set, and the sequence up to which its entries were ignored. */
  set = 0;
  after = 0;
  /** The number of the table that has the entry. If there is no entry: of a table without it. */
  table = 0;
  kind: EntryKind | undefined;
}

class Results {
  /** By bucket, the offset of the latest result, with which the chain of the bucket begins. */
  #chains = new Int32Array(0);
  bytes = Buffer.alloc(0);
  view = new DataView(this.bytes.buffer);
  end = 0;

  /** Forgets all results, and makes room for `length` bytes. */
  reset(length: number): void {
    this.end = 0;
    if (this.bytes.length < length) {
      this.bytes = Buffer.allocUnsafeSlow(length);
      this.view = new DataView(this.bytes.buffer);
      this.#chains = createBuckets(length);
    }
    this.#chains.fill(NO_RESULT);
  }

  find(key: TableKey, hash: number, result: LoadResult): boolean {
    if (this.end === 0) return false;
    const { bytes, view } = this;
    let at = this.#chains[bucketOf(hash, this.#chains)] as number;
    while (at !== NO_RESULT && view.getInt32(at + HASH_AT) !== (hash | 0)) {
      at = view.getInt32(at + NEXT_AT);
    }
    if (at === NO_RESULT || view.getUint32(at + KEY_LENGTH_AT) !== key.length) return false;
    for (let index = 0; index < key.length; index++) {
      if (bytes[at + KEY_AT + index] !== key[index]) return false;
    }
    const kind = view.getUint32(at + KIND_AT);
    result.set = view.getFloat64(at + SET_AT);
    result.after = view.getFloat64(at + AFTER_AT);
    result.table = view.getFloat64(at + TABLE_AT);
    result.sequence = view.getFloat64(at + SEQUENCE_AT);
    result.kind = kind === ABSENT ? undefined : (kind as EntryKind);
    result.pointAt(bytes, at + KEY_AT + key.length, view.getUint32(at + VALUE_LENGTH_AT));
    return true;
  }

  append(key: TableKey, hash: number, result: LoadResult): void {
    const { bytes, end: at, view } = this;
    view.setFloat64(at + SET_AT, result.set);
    view.setFloat64(at + AFTER_AT, result.after);
    view.setFloat64(at + TABLE_AT, result.table);
    view.setFloat64(at + SEQUENCE_AT, result.sequence);
    view.setUint32(at + KIND_AT, result.kind ?? ABSENT);
    view.setUint32(at + KEY_LENGTH_AT, key.length);
    view.setUint32(at + VALUE_LENGTH_AT, result.length);
    bytes.set(key, at + KEY_AT);
    this.end = result.copyTo(bytes, at + KEY_AT + key.length);
    const bucket = bucketOf(hash, this.#chains);
    view.setInt32(at + HASH_AT, hash);
    view.setInt32(at + NEXT_AT, this.#chains[bucket] as number);
    this.#chains[bucket] = at;
  }
}

export class LoadedEntries {
  readonly #cache: BlockCache;
  readonly #bufferBytes: number;
  /** The hashes of the keys whose blocks were read recently. Each overwrites an older hash. */
  #recentReads: Int32Array | undefined;
  #newer = new Results();
  #older = new Results();
  #lastSetId = 0;

  /** No memory is allocated before it is needed. */
  constructor(cache: BlockCache) {
    this.#cache = cache;
    this.#bufferBytes = Math.min(BUFFER_BYTES_MAX, Math.floor(cache.bytesMax * CACHE_SHARE));
  }

  /** Number of blocks that lookups have not found in the cache. */
  get missCount(): number {
    return this.#cache.misses;
  }

  /** Records that the key was read from a block. Returns whether its result is worth keeping. */
  noteRead(hash: number, valueBytes: number): boolean {
    if (!this.#cache.isCrowded || valueBytes > REPEATED_VALUE_BYTES_MAX) return false;
    this.#recentReads ??= createBuckets(this.#bufferBytes);
    const bucket = bucketOf(hash, this.#recentReads);
    const isRepeated = this.#recentReads[bucket] === (hash | 0);
    this.#recentReads[bucket] = hash;
    return isRepeated;
  }

  takeSetId(): number {
    this.#lastSetId += 1;
    return this.#lastSetId;
  }

  /** Sets `result` to the kept result of the key. Its bytes are valid until the next keep(). */
  find(key: TableKey, hash: number, result: LoadResult): boolean {
    if (this.#newer.find(key, hash, result)) return true;
    if (!this.#older.find(key, hash, result)) return false;
    // A result that is still in demand moves on before its buffer is emptied.
    if (this.#hasRoomFor(key, result) && this.noteRead(hash, result.length)) {
      this.#newer.append(key, hash, result);
    }
    return true;
  }

  /** Keeps a copy of the result, and calls `onKept`. It is kept during that call at any size. */
  keep(key: TableKey, hash: number, result: LoadResult, onKept?: () => void): void {
    const length = KEY_AT + key.length + result.length;
    if (!this.#hasRoomFor(key, result)) {
      const emptied = this.#older;
      emptied.reset(Math.max(length, this.#bufferBytes));
      this.#older = this.#newer;
      this.#newer = emptied;
    }
    this.#newer.append(key, hash, result);
    try {
      onKept?.();
    } finally {
      if (length > this.#bufferBytes) this.#newer.reset(0);
    }
  }

  #hasRoomFor(key: TableKey, result: LoadResult): boolean {
    const { bytes, end } = this.#newer;
    return end + KEY_AT + key.length + result.length <= Math.min(this.#bufferBytes, bytes.length);
  }
}

function createBuckets(bufferBytes: number): Int32Array<ArrayBuffer> {
  return new Int32Array(1 + Math.floor(bufferBytes / BYTES_PER_BUCKET));
}

function bucketOf(hash: number, buckets: Int32Array): number {
  return (hash >>> 1) % buckets.length;
}
