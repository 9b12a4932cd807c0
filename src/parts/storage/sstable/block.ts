// The data blocks of a table. BlockWriter builds a block's payload, and findInBlock() and
// BlockCursor read it. The layout is documented in sstable-format.ts.
//
// A lookup finds the last restart point that is not greater than the search key, and scans the
// entries from there without reconstructing any key. It tracks only how many bytes the previous
// entry shares with the search key. If the next entry shares more bytes with the previous entry, it
// is also smaller than the search key; if it shares fewer, it is greater, so the search key is
// absent.
//
// The scan keeps its state in local variables, because an object made lookups 25 % slower. A
// block's checksum is verified before the block is read. If the block is nevertheless malformed,
// reading it throws BAD_BYTES.

import {
  ByteSpan,
  ByteWriter,
  badBytes,
  storeVarint,
  VARINT_BYTES_MAX,
  varintBytes,
} from '../../../base/bytes.ts';
import { EntrySpan, KeyBuffer } from '../entry-span.ts';
import {
  compareTableKeys,
  type EntryKind,
  POINTER,
  REMOVAL,
  StoredSpan,
  type TableEntry,
  type TableKey,
  VALUE,
} from '../table-entry.ts';

const HEAD_BYTES = 6;
const RESTART_BYTES = 4;
const RECORD_KIND_MASK = 3;
/**
 * Largest record tag from which the kind bits can be removed with a shift, which is cheaper than a
 * division.
 */
const SHIFTABLE_TAG_MAX = 2 ** 32 - 1;

/** Returns the entry of `key`. Its key is `key` itself, and its value is a view of the block. */
export function findInBlock(block: Buffer, key: TableKey): TableEntry | undefined {
  const found = new StoredSpan();
  const kind = peekInBlock(block, key, found);
  if (kind === undefined) return undefined;
  return { key, kind, sequence: found.sequence, value: found.view() };
}

/** Returns the kind of the entry of `key`, and points `found` at its value in the block. */
export function peekInBlock(
  block: Buffer,
  key: TableKey,
  found: StoredSpan,
): EntryKind | undefined {
  const { restarts, keysAt, keysEnd } = headOf(block);
  const restart = HEAD_BYTES + RESTART_BYTES * lastRestartNotAbove(block, restarts, key);
  let at = keysAt + u16At(block, restart);
  let record = keysEnd + u16At(block, restart + 2);
  let matched = 0;
  while (at < keysEnd) {
    const shared = varintAt(block, at);
    at += varintBytes(shared);
    const suffix = varintAt(block, at);
    at += varintBytes(suffix);
    const recordBytes = varintAt(block, at);
    at += varintBytes(recordBytes);
    if (shared < matched) return undefined;
    if (shared === matched) {
      const end = Math.min(key.length, matched + suffix);
      const shift = at - matched;
      while (matched < end && block[shift + matched] === key[matched]) matched += 1;
      if (matched < end) {
        if ((block[shift + matched] as number) > (key[matched] as number)) return undefined;
      } else {
        if (shared + suffix === key.length) return peekRecord(block, record, recordBytes, found);
        if (shared + suffix > key.length) return undefined;
      }
    }
    at += suffix;
    record += recordBytes;
  }
  return undefined;
}

/** Iterates over the entries of a block without allocating. One instance serves many blocks. */
export class BlockCursor {
  /** The current entry. Its value lies in the block. */
  readonly entry = new EntrySpan();
  readonly #keys = new KeyBuffer();
  #block: Buffer = Buffer.alloc(0);
  #keyLength = 0;
  /** The offsets of the next key, of the end of the keys, and of the next record. */
  #at = 0;
  #keysEnd = 0;
  #record = 0;

  /** Moves before the first entry of `block`. */
  pointAt(block: Buffer): void {
    const { keysAt, keysEnd } = headOf(block);
    this.#block = block;
    this.#keyLength = 0;
    this.#at = keysAt;
    this.#keysEnd = keysEnd;
    this.#record = keysEnd;
  }

  /** Moves to the next entry. Returns false at the end of the block. */
  next(): boolean {
    const block = this.#block;
    let at = this.#at;
    if (at >= this.#keysEnd) {
      if (this.#record !== block.length) throw badBytes('a block has trailing bytes');
      return false;
    }
    const shared = varintAt(block, at);
    at += varintBytes(shared);
    const suffix = varintAt(block, at);
    at += varintBytes(suffix);
    const recordBytes = varintAt(block, at);
    at += varintBytes(recordBytes);
    if (shared > this.#keyLength) throw badBytes('invalid shared prefix length of a key');
    if (at + suffix > this.#keysEnd) throw badBytes('a key ends beyond the key section');
    const { entry } = this;
    const length = shared + suffix;
    if (length !== entry.key.length) entry.key = this.#keys.resize(length);
    const { key } = entry;
    for (let to = shared; to < length; to++) key[to] = block[at++] as number;
    entry.kind = peekRecord(block, this.#record, recordBytes, entry.value);
    this.#keyLength = length;
    this.#at = at;
    this.#record += recordBytes;
    return true;
  }
}

const sharedCursor = new BlockCursor();

/** Both bounds are inclusive. */
export interface InclusiveBounds {
  readonly lowest?: TableKey | undefined;
  readonly highest?: TableKey | undefined;
}

/**
 * Returns the entries within the bounds. The keys are views of one new buffer, and the values are
 * views of the block. The views are the main cost, so the other entries get none.
 */
export function entriesOf(block: Buffer, { lowest, highest }: InclusiveBounds = {}): TableEntry[] {
  const { keysAt, keysEnd } = headOf(block);
  const keys = Buffer.allocUnsafe(keyBytesOf(block, keysAt, keysEnd));
  const entries: TableEntry[] = [];
  const cursor = sharedCursor;
  const { entry } = cursor;
  cursor.pointAt(block);
  for (let end = 0; cursor.next();) {
    const { key, kind, sequence, value } = entry;
    if (highest !== undefined && compareTableKeys(key, highest) > 0) break;
    if (lowest !== undefined && compareTableKeys(key, lowest) < 0) continue;
    const start = end;
    for (let at = 0; at < key.length; at++) keys[end++] = key[at] as number;
    entries.push({ key: keys.subarray(start, end), kind, sequence, value: value.view() });
  }
  return entries;
}

function headOf(block: Buffer): { restarts: number; keysAt: number; keysEnd: number } {
  const restarts = u16At(block, 0);
  const keysAt = HEAD_BYTES + RESTART_BYTES * restarts;
  const keysEnd = keysAt + u16At(block, 2) * 2 ** 16 + u16At(block, 4);
  if (block.length < HEAD_BYTES || restarts === 0 || keysEnd > block.length) {
    throw badBytes('invalid block header');
  }
  return { restarts, keysAt, keysEnd };
}

/** Total length of all keys, without prefix compression. */
function keyBytesOf(block: Buffer, keysAt: number, keysEnd: number): number {
  let bytes = 0;
  for (let at = keysAt; at < keysEnd;) {
    const shared = varintAt(block, at);
    at += varintBytes(shared);
    const suffix = varintAt(block, at);
    at += varintBytes(suffix);
    at += varintBytes(varintAt(block, at)) + suffix;
    bytes += shared + suffix;
    if (at > keysEnd || shared >= keysEnd)
      throw badBytes(`a key ends at offset ${at}, but the key section ends at ${keysEnd}`);
  }
  return bytes;
}

function lastRestartNotAbove(block: Buffer, restarts: number, key: TableKey): number {
  const keysAt = HEAD_BYTES + RESTART_BYTES * restarts;
  let low = 0;
  for (let high = restarts - 1; low < high;) {
    const middle = (low + high + 1) >>> 1;
    // Skips the `shared` byte, which is 0 at a restart point.
    let at = keysAt + u16At(block, HEAD_BYTES + RESTART_BYTES * middle) + 1;
    const length = varintAt(block, at);
    at += varintBytes(length);
    at += varintBytes(varintAt(block, at));
    if (compareKeyAt(block, at, length, key) > 0) high = middle - 1;
    else low = middle;
  }
  return low;
}

/** Compares the key of `length` bytes at `at` with `key`. A positive result means a later key. */
function compareKeyAt(block: Buffer, at: number, length: number, key: TableKey): number {
  const common = Math.min(length, key.length);
  for (let index = 0; index < common; index++) {
    const byte = block[at + index] as number;
    if (byte !== key[index]) return byte - (key[index] as number);
  }
  return length - key.length;
}

/** Reads the record of `bytes` bytes at `at`: points `found` at the value, and returns the kind. */
function peekRecord(block: Buffer, at: number, bytes: number, found: StoredSpan): EntryKind {
  const end = at + bytes;
  const tag = varintAt(block, at);
  const valueAt = at + varintBytes(tag);
  if (valueAt > end || end > block.length)
    throw badBytes(`a record has the invalid end offset ${end}`);
  const kind = tag & RECORD_KIND_MASK;
  const isKnown = kind === VALUE || kind === POINTER || (kind === REMOVAL && valueAt === end);
  if (!isKnown) throw badBytes('invalid record kind');
  found.bytes = block;
  found.from = valueAt;
  found.length = end - valueAt;
  found.sequence = tag <= SHIFTABLE_TAG_MAX ? tag >>> 2 : Math.floor(tag / 4);
  return kind;
}

function u16At(block: Buffer, at: number): number {
  return ((block[at] as number) << 8) | (block[at + 1] as number);
}

function varintAt(block: Buffer, at: number): number {
  const first = block[at] as number;
  return first < 0x80 ? first : longVarintAt(block, at);
}

function longVarintAt(block: Buffer, start: number): number {
  let value = 0;
  for (let at = start, scale = 1; scale <= 2 ** 49; at++, scale *= 0x80) {
    const byte = block[at] as number;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return value;
  }
  throw badBytes(`a varint at offset ${start} is longer than 53 bits`);
}

/**
 * Target size of a block. A lookup that misses the cache reads, verifies and decompresses a whole
 * block, so 4 KiB blocks allow 1.5 to 2 times as many such lookups per second as 8 KiB blocks.
 * Cached lookups, scans and table sizes showed no measurable difference. The index and filter use
 * 2.1 instead of 1.6 bytes per key.
 */
export const BLOCK_BYTES = 4 * 1024;
/**
 * Number of entries between restart points. An interval of 8 did not make lookups measurably
 * faster.
 */
const RESTART_INTERVAL = 16;

/**
 * Builds the payloads of successive data blocks. Keys are prefix-compressed with restart points, as
 * in LevelDB. Unlike in LevelDB, all keys precede the values, so that a lookup touches few cache
 * lines.
 *
 * A block accepts no more entries once it has reached BLOCK_BYTES, so every entry begins before
 * that offset. Two bytes are therefore enough for the offsets of a restart point, regardless of the
 * size of the last value.
 */
export class BlockWriter {
  /** The finished block. */
  readonly #block = new ByteWriter(2 * BLOCK_BYTES);
  readonly #keys = new ByteWriter(BLOCK_BYTES);
  readonly #records = new ByteWriter(2 * BLOCK_BYTES);
  readonly #restarts = new ByteWriter(256);
  readonly #keyEnd = new ByteSpan();
  #entries = 0;

  get length(): number {
    return this.#keys.length + this.#records.length + this.#restarts.length;
  }

  get isEmpty(): boolean {
    return this.#entries === 0;
  }

  get isFull(): boolean {
    return this.#keys.length + this.#records.length >= BLOCK_BYTES;
  }

  /**
   * Adds an entry. `shared` is the length of the prefix that its key shares with the previous key.
   */
  add({ key, kind, sequence, value }: EntrySpan, shared: number): void {
    const isRestart = this.#entries % RESTART_INTERVAL === 0;
    if (isRestart) {
      this.#restarts.u16(this.#keys.length);
      this.#restarts.u16(this.#records.length);
    }
    const from = isRestart ? 0 : shared;
    const recordAt = this.#records.length;
    this.#records.varint(sequence * 4 + kind);
    this.#records.span(value);
    const keys = this.#keys.reserve(3 * VARINT_BYTES_MAX + key.length);
    let at = storeVarint(keys, this.#keys.length, from);
    at = storeVarint(keys, at, key.length - from);
    at = storeVarint(keys, at, this.#records.length - recordAt);
    this.#keyEnd.pointAt(key, from, key.length - from);
    this.#keys.advanceTo(this.#keyEnd.copyTo(keys, at));
    this.#entries += 1;
  }

  /** Ends the block and returns its payload, which is valid until the next finish(). */
  finish(): Buffer {
    this.#block.clear();
    this.#block.u16(this.#restarts.length / 4);
    this.#block.u32(this.#keys.length);
    this.#block.append(this.#restarts);
    this.#block.append(this.#keys);
    this.#block.append(this.#records);
    this.#restarts.clear();
    this.#keys.clear();
    this.#records.clear();
    this.#entries = 0;
    return this.#block.view();
  }
}
