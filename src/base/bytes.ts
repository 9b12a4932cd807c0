// Writes and reads binary records. All formats in docs/internals/formats.md are composed of
// these elements: u8, u16 and u32 in big-endian order, varints, and length-prefixed bytes.
//
// A varint is LEB128: seven bits in each byte, least significant first, up to 2^53 - 1 (8 bytes).
// The reader checks every length against the available bytes before it allocates memory.

import { assert } from './assert.ts';
import { toByteString } from './byte-strings.ts';
import { KvorumError } from './errors.ts';

export const NO_BYTES: Buffer = Buffer.alloc(0);

export const VARINT_BYTES_MAX = 8;
/** The number of values that the first four bytes of a varint can hold. */
const VARINT_HALF = 2 ** 28;

/**
 * Stores a varint at `at` and returns its end offset. The caller must ensure that there is room.
 */
export function storeVarint(bytes: Buffer, at: number, value: number): number {
  assert(value >= 0 && value <= Number.MAX_SAFE_INTEGER, 'a varint is between 0 and 2^53 - 1');
  let end = at;
  // The value is split into two small integers, because dividing a double seven times is slow.
  const high = value < VARINT_HALF ? 0 : Math.floor(value / VARINT_HALF);
  let rest = (value - high * VARINT_HALF) | 0;
  if (high > 0) {
    for (let shift = 0; shift < 28; shift += 7) bytes[end++] = (rest >>> shift) | 0x80;
    rest = high | 0;
  }
  for (; rest >= 0x80; rest >>>= 7) bytes[end++] = rest | 0x80;
  bytes[end++] = rest;
  return end;
}

/** Returns the encoded length of a varint. Writers never pad varints. */
export function varintBytes(value: number): number {
  if (value < 0x80) return 1;
  let bytes = 2;
  for (let limit = 0x4000; value >= limit; limit *= 0x80) bytes += 1;
  return bytes;
}

/** Like writeUInt32BE() without its checks, so the value may also be a signed word. */
export function storeU32(bytes: Buffer, at: number, value: number): number {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
  return at + 4;
}

/**
 * Up to about this length, a loop in JavaScript is faster than the built-in copy, whose call alone
 * costs 40 ns.
 */
export const LOOP_BYTES_MAX = 32;

export class ByteWriter {
  #buffer: Buffer;
  #length = 0;

  /** Takes the initial capacity, or the memory to use until the content outgrows it. */
  constructor(initial: number | Buffer = 256) {
    this.#buffer = typeof initial === 'number' ? Buffer.allocUnsafe(initial) : initial;
  }

  get length(): number {
    return this.#length;
  }

  /** Discards the content, but keeps the memory for the next record. */
  clear(): void {
    this.#length = 0;
  }

  u8(value: number): void {
    this.#ensureCapacity(1);
    this.#buffer[this.#length++] = value;
  }

  u16(value: number): void {
    this.#ensureCapacity(2);
    this.#length = this.#buffer.writeUInt16BE(value, this.#length);
  }

  u32(value: number): void {
    this.#ensureCapacity(4);
    this.#length = this.#buffer.writeUInt32BE(value, this.#length);
  }

  varint(value: number): void {
    this.#ensureCapacity(VARINT_BYTES_MAX);
    this.#length = storeVarint(this.#buffer, this.#length, value);
  }

  /**
   * Returns the buffer with room for `bytes` more bytes from `length` on. It is meant for hot-path
   * records, where a capacity check per field would cost too much. advanceTo() ends the record.
   */
  reserve(bytes: number): Buffer {
    this.#ensureCapacity(bytes);
    return this.#buffer;
  }

  /** Commits the bytes stored in the reserved memory up to the offset `end`. */
  advanceTo(end: number): void {
    assert(
      end >= this.#length && end <= this.#buffer.length,
      'a record fits in its reserved space',
    );
    this.#length = end;
  }

  /** Writes the bytes without a length prefix. */
  raw(bytes: Uint8Array): void {
    this.#ensureCapacity(bytes.length);
    this.#buffer.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Like raw(). It needs no view, and is faster if either side is shared memory. */
  span(span: ByteSpan): void {
    this.#ensureCapacity(span.length);
    this.#length = span.copyTo(this.#buffer, this.#length);
  }

  /** Appends the content of another writer. */
  append(other: ByteWriter): void {
    this.#ensureCapacity(other.#length);
    this.#length += other.#buffer.copy(this.#buffer, this.#length, 0, other.#length);
  }

  /** Writes the length as a varint, followed by the bytes. */
  bytes(bytes: Uint8Array): void {
    this.varint(bytes.length);
    this.raw(bytes);
  }

  /** Writes UTF-8 text as length-prefixed bytes. */
  text(text: string): void {
    if (text.length > LOOP_BYTES_MAX || !this.#tryAscii(text))
      this.bytes(Buffer.from(text, 'utf8'));
  }

  /** Writes a short text without an intermediate buffer. Returns false if it is not ASCII. */
  #tryAscii(text: string): boolean {
    const { length } = text;
    this.#ensureCapacity(1 + length);
    const buffer = this.#buffer;
    const start = this.#length;
    for (let at = 0; at < length; at++) {
      const code = text.charCodeAt(at);
      if (code >= 0x80) return false;
      buffer[start + 1 + at] = code;
    }
    buffer[start] = length;
    this.#length += 1 + length;
    return true;
  }

  /** Overwrites four earlier bytes, for lengths and checksums that are known only at the end. */
  patchU32(offset: number, value: number): void {
    assert(offset + 4 <= this.#length, 'a patch lies within the written bytes');
    this.#buffer.writeUInt32BE(value, offset);
  }

  /** Returns a view of the content, which the next write may overwrite. */
  view(from = 0): Buffer {
    return this.#buffer.subarray(from, this.#length);
  }

  /** Returns a copy of the content. */
  copy(): Buffer {
    const bytes = Buffer.allocUnsafe(this.#length);
    this.#buffer.copy(bytes, 0, 0, this.#length);
    return bytes;
  }

  /** Copies a range of the content to offset `at` of `target`, which must have room. */
  copyTo(target: Buffer, at: number, from: number, to: number): void {
    this.#buffer.copy(target, at, from, to);
  }

  #ensureCapacity(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(Math.max(needed, this.#buffer.length * 2));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }
}

/**
 * Copies bytes that are kept for long into memory of their own. A copy by Buffer.from() keeps a
 * block of Node.js' pool in memory, and a message to another thread carries that whole block.
 */
export function copyUnpooled(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Restores a Buffer, because copying between threads turns it into a Uint8Array. */
export function asBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}

export function viewOf({ buffer, byteOffset, byteLength }: ArrayBufferView): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}

/** Adds up the bits of a 32-bit word in pairs, then in nibbles, then in bytes. */
export function countOnes(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x55555555)) | 0;
  const nibbles = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

/**
 * A range of a larger buffer. One object is reused for many ranges, which is cheaper than creating
 * views.
 */
export class ByteSpan {
  bytes: Buffer = NO_BYTES;
  from = 0;
  length = 0;

  pointAt(bytes: Buffer, from = 0, length = bytes.length): void {
    // The store is skipped if the buffer is the same, as it usually is, because storing a reference
    // costs garbage collector work.
    if (this.bytes !== bytes) this.bytes = bytes;
    this.from = from;
    this.length = length;
  }

  /**
   * Copies the bytes to offset `at` of `target`, which must have room, and returns the end offset.
   */
  copyTo(target: Buffer, at: number): number {
    const { bytes, from, length } = this;
    if (length > LOOP_BYTES_MAX) {
      // target.set() would take three times as long if the target is shared memory.
      bytes.copy(target, at, from, from + length);
    } else {
      for (let offset = 0; offset < length; offset++) {
        target[at + offset] = bytes[from + offset] as number;
      }
    }
    return at + length;
  }

  /** Returns the bytes as a view of the larger buffer. */
  view(): Buffer {
    return this.bytes.subarray(this.from, this.from + this.length);
  }

  /** Whether the span begins with these bytes. For a few bytes, a loop is faster than compare(). */
  startsWith(prefix: Buffer, prefixFrom = 0, length = prefix.length): boolean {
    const { bytes, from } = this;
    if (this.length < length) return false;
    for (let i = 0; i < length; i++) if (bytes[from + i] !== prefix[prefixFrom + i]) return false;
    return true;
  }
}

/** Reads what ByteWriter wrote. Every method throws BAD_BYTES if the bytes end too early. */
export class ByteReader {
  #bytes: Buffer;
  #at: number;
  #mustCopy = false;

  constructor(bytes: Buffer, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  /** Makes the reader read other bytes, so that one reader serves many records. */
  pointAt(bytes: Buffer, at: number): void {
    this.#bytes = bytes;
    this.#at = at;
  }

  get at(): number {
    return this.#at;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /**
   * Makes all later views outlive the input. The input is copied for the first view, so a record
   * that has only numbers costs no copy.
   */
  detachViews(): void {
    this.#mustCopy = true;
  }

  u8(): number {
    const byte = this.#bytes[this.#at];
    if (byte === undefined) throw this.#truncated(1);
    this.#at += 1;
    return byte;
  }

  u16(): number {
    return this.#bytes.readUInt16BE(this.#take(2));
  }

  u32(): number {
    return this.#bytes.readUInt32BE(this.#take(4));
  }

  u48(): number {
    return this.#bytes.readUIntBE(this.#take(6), 6);
  }

  /** V8 inlines such a short method, and then need not allocate a large result on the heap. */
  varint(): number {
    const low = this.#halfVarint();
    return low >= 0 ? low : ~low + this.#upperHalfVarint() * VARINT_HALF;
  }

  /** Reads up to four bytes of a varint. Returns the complement of their value if more follow. */
  #halfVarint(): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.u8();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    return ~value;
  }

  #upperHalfVarint(): number {
    const high = this.#halfVarint();
    if (high >= 0 && high < 2 ** 25) return high;
    throw badBytes(`a varint at offset ${this.#at} is longer than 53 bits`);
  }

  /** Returns a view of the next `length` bytes. Callers must copy it if it outlives the message. */
  raw(length: number): Buffer {
    if (length === 0) return NO_BYTES;
    const start = this.#take(length);
    if (this.#mustCopy) {
      this.#bytes = Buffer.from(this.#bytes);
      this.#mustCopy = false;
    }
    return this.#bytes.subarray(start, start + length);
  }

  /** Like raw(), but returns a copy. */
  rawCopy(length: number): Buffer {
    if (length === 0) return NO_BYTES;
    const start = this.#take(length);
    const copy = Buffer.allocUnsafe(length);
    if (length > LOOP_BYTES_MAX) this.#bytes.copy(copy, 0, start, start + length);
    else for (let at = 0; at < length; at++) copy[at] = this.#bytes[start + at] as number;
    return copy;
  }

  /** Skips `expected` if these bytes come next, and returns whether they did. */
  skipIfNext(expected: Buffer): boolean {
    if (expected.length > this.left) return false;
    for (let i = 0; i < expected.length; i++) {
      if (this.#bytes[this.#at + i] !== expected[i]) return false;
    }
    this.#at += expected.length;
    return true;
  }

  /** Skips bytes and returns their position. */
  skip(length: number): number {
    return this.#take(length);
  }

  /** Returns a view of length-prefixed bytes. */
  bytes(): Buffer {
    return this.raw(this.varint());
  }

  text(): string {
    const length = this.varint();
    const start = this.#take(length);
    const end = start + length;
    if (length <= LOOP_BYTES_MAX && isAscii(this.#bytes, start, end)) {
      return toByteString(this.#bytes, start, end);
    }
    return this.#bytes.toString('utf8', start, end);
  }

  /** Returns a view of all remaining bytes. */
  rest(): Buffer {
    return this.raw(this.left);
  }

  /** Throws BAD_BYTES unless all bytes were read. */
  end(): void {
    if (this.left !== 0)
      throw badBytes(`${this.left} unexpected trailing bytes at offset ${this.#at}`);
  }

  #take(length: number): number {
    if (length > this.left) throw this.#truncated(length);
    const start = this.#at;
    this.#at += length;
    return start;
  }

  #truncated(length: number): KvorumError {
    return badBytes(`expected ${length} bytes at offset ${this.#at}, but only ${this.left} remain`);
  }
}

function isAscii(bytes: Buffer, from: number, to: number): boolean {
  for (let at = from; at < to; at++) if (bytes[at]! >= 0x80) return false;
  return true;
}

export function badBytes(why: string): KvorumError {
  return new KvorumError(
    'BAD_BYTES',
    `malformed record: ${why}`,
    'Report this error with its full message.',
  );
}

/** Reads a count and that many elements. Throws BAD_BYTES if the count exceeds the bytes left. */
export function readMany<T>(r: ByteReader, readOne: (r: ByteReader) => T): T[] {
  const count = r.varint();
  if (count > r.left) throw badBytes(`a list of ${count} elements cannot fit in ${r.left} bytes`);
  // The first push() would allocate room for 17 elements.
  const list = new Array<T>(count);
  for (let index = 0; index < count; index++) list[index] = readOne(r);
  return list;
}
