// Keeps the results of the latest loads (Engine.load) until their requests have run. A pipelined
// write runs long after its block has arrived, and by then other blocks would have displaced that
// block from a small cache. A kept result also saves a second pass over the filters.
//
// Tables never change, so a result needs no invalidation: it names its table and its table set.
// Results are appended to one of two buffers. When that is full, the other buffer is emptied.
//
//   result   set f64 · after f64 · table f64 · sequence f64 · kind u32 · length of the key u32 ·
//            length of the value u32 · key · value

import { type EntryKind, StoredSpan, type TableKey } from '../table-entry.ts';

const SET_AT = 0;
const AFTER_AT = 8;
const TABLE_AT = 16;
const SEQUENCE_AT = 24;
const KIND_AT = 32;
const KEY_LENGTH_AT = 36;
const VALUE_LENGTH_AT = 40;
const KEY_AT = 44;
const ABSENT = 0xff;

/** A buffer of this size keeps the results of 4,000 requests for values of 1 KB. */
const BUFFER_BYTES_MAX = 4 * 1024 * 1024;
/** Each buffer has at most this share of the size of the block cache. */
const CACHE_SHARE = 1 / 4;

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
  /** Maps a part of the hash of a key to the offset of its latest result. */
  readonly offsets = new Map<number, number>();
  bytes = Buffer.alloc(0);
  view = new DataView(this.bytes.buffer);
  end = 0;

  /** Forgets all results, and makes room for `length` bytes. */
  reset(length: number): void {
    this.offsets.clear();
    this.end = 0;
    if (this.bytes.length >= length) return;
    this.bytes = Buffer.allocUnsafeSlow(length);
    this.view = new DataView(this.bytes.buffer);
  }

  find(key: TableKey, hash: number, result: LoadResult): boolean {
    const at = this.offsets.get(shortHashOf(hash));
    if (at === undefined) return false;
    const { bytes, view } = this;
    if (view.getUint32(at + KEY_LENGTH_AT) !== key.length) return false;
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
    this.offsets.set(shortHashOf(hash), at);
  }
}

export class LoadedEntries {
  readonly #bufferBytes: number;
  #newer = new Results();
  #older = new Results();
  #lastSetId = 0;

  /** No memory is allocated before the first load. */
  constructor(cacheBytes: number) {
    this.#bufferBytes = Math.min(BUFFER_BYTES_MAX, Math.floor(cacheBytes * CACHE_SHARE));
  }

  takeSetId(): number {
    this.#lastSetId += 1;
    return this.#lastSetId;
  }

  /** Sets `result` to the kept result of the key. Its bytes are valid until the next keep(). */
  find(key: TableKey, hash: number, result: LoadResult): boolean {
    if (this.#newer.end === 0 && this.#older.end === 0) return false;
    return this.#newer.find(key, hash, result) || this.#older.find(key, hash, result);
  }

  /** Keeps a copy of the result, and calls `onKept`. It is kept during that call at any size. */
  keep(key: TableKey, hash: number, result: LoadResult, onKept: () => void): void {
    const length = KEY_AT + key.length + result.length;
    if (this.#newer.end + length > Math.min(this.#bufferBytes, this.#newer.bytes.length)) {
      const emptied = this.#older;
      emptied.reset(Math.max(length, this.#bufferBytes));
      this.#older = this.#newer;
      this.#newer = emptied;
    }
    this.#newer.append(key, hash, result);
    try {
      onKept();
    } finally {
      if (length > this.#bufferBytes) this.#newer.reset(0);
    }
  }
}

/** Returns 30 bits of a hash, because a Map is fastest with small integers. */
function shortHashOf(hash: number): number {
  return hash & 0x3fffffff;
}
