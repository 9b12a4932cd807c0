// Encodes replies as RESP2 or RESP3. Each connection has one writer, so that all replies of one
// event-loop tick are sent in one write.
//
// An idle connection holds no memory. A buffer that the kernel accepted completely is reused for
// the next batch of any connection. Any other buffer is handed to the socket, and a new one is
// sized after the last batch.
//
// A large value is sent without copying, between two such buffers, because a copy would double its
// memory.
//
// The most frequent replies (+OK, bulk strings, null, small integers) are written byte by byte,
// without an intermediate string or buffer.

import type { ByteSpan } from '../../../base/bytes.ts';
import { type EncodedSpan, OK, type Reply, type ReplyNode } from './reply.ts';

const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
const MINUS = 0x2d;
const TYPE = {
  simple: 0x2b, // +
  error: 0x2d, // -
  integer: 0x3a, // :
  bulk: 0x24, // $
  array: 0x2a, // *
  map: 0x25, // %
  set: 0x7e, // ~
  push: 0x3e, // >
  verbatim: 0x3d, // =
  double: 0x2c, // ,
  bigNumber: 0x28, // (
} as const;

const OK_BYTES = Buffer.from('+OK\r\n');
const NULL_BULK = Buffer.from('$-1\r\n');
const NULL_ARRAY = Buffer.from('*-1\r\n');
const NULL = Buffer.from('_\r\n');
const TRUE = Buffer.from('#t\r\n');
const FALSE = Buffer.from('#f\r\n');
const EMPTY = Buffer.alloc(0);

/** Maximum size of a header: the type byte, the digits of any length, and CR LF. */
const HEAD_BYTES_MAX = 20;
/** Shorter values are copied faster by a loop than by a call of the native memcpy. */
const SHORT_BYTES_MAX = 40;
const FIRST_CAPACITY = 64;
/** Maximum allocation for a batch before its size is known; most batches are smaller. */
const FIRST_CAPACITY_MAX = 16 * 1024;

/** Leaves room for a typical reply, so that a shared buffer rarely has to grow. */
const SHARED_BYTES_MAX = FIRST_CAPACITY_MAX - 2 * 1024;

/** Larger values are not copied: another buffer in the write costs less than the copy. */
export const COPIED_BYTES_MAX = 32 * 1024;

/** A long array continues in a new buffer at this size, because a growing buffer is copied. */
const PART_BYTES = 256 * 1024;

/** Maximum number of spare buffers. Each may keep a 64 KiB pool block of Node.js alive. */
const SPARES_MAX = 64;
const spares: Buffer[] = [];

/** Returns a buffer to the spare pool. Nothing may read the buffer afterwards. */
function recycle(bytes: Buffer): void {
  const isReusable = bytes.length > 0 && bytes.length <= FIRST_CAPACITY_MAX;
  if (isReusable && spares.length < SPARES_MAX) spares.push(bytes);
}

/** The destination of encoded replies. */
export interface Output {
  /** Writes as many of the first `length` bytes as need no waiting, and returns their number. */
  writeAtOnce(bytes: Buffer, length: number): number;
  /** Writes the parts, and may keep them. */
  write(parts: Buffer[]): void;
}

export class RespWriter {
  /** Protocol version of the following replies; HELLO changes it between two replies. */
  protocol: 2 | 3 = 2;
  #bytes: Buffer = EMPTY;
  /** Number of bytes in use in `#bytes`. */
  #length = 0;
  /** Number of bytes in `#bytes` to which replies refer; see share(). */
  #sharedLength = 0;
  /** Finished parts that precede `#bytes`, and their total length. */
  #fullParts: Buffer[] = [];
  #fullPartsBytes = 0;
  #nextCapacity = FIRST_CAPACITY;

  /** Encodes a reply into memory of its own, which can be transferred to another thread. */
  static encode(reply: Reply, protocol: 2 | 3): Uint8Array<ArrayBuffer> {
    const writer = new RespWriter();
    writer.protocol = protocol;
    writer.write(reply);
    const bytes = new Uint8Array(writer.length);
    let at = 0;
    for (const part of [...writer.#fullParts, writer.take()]) {
      bytes.set(part, at);
      at += part.length;
    }
    return bytes;
  }

  /** Number of bytes that are not sent yet. */
  get length(): number {
    return this.#fullPartsBytes + this.#length;
  }

  /** Sends everything that was written since the last call. */
  sendTo(output: Output): void {
    if (this.#fullParts.length === 0) {
      const bytes = this.#bytes;
      const sent = output.writeAtOnce(bytes, this.#length);
      if (sent < this.#length) output.write([bytes.subarray(sent, this.#length)]);
      else recycle(bytes);
      this.#beginBatch();
      return;
    }
    if (this.#length > 0) this.#fullParts.push(this.take());
    output.write(this.#fullParts);
    this.#fullParts = [];
    this.#fullPartsBytes = 0;
  }

  /** Removes and returns the bytes written since the last finished part. The caller owns them. */
  take(): Buffer {
    const batch = this.#bytes.subarray(0, this.#length);
    this.#beginBatch();
    return batch;
  }

  /**
   * Returns the bytes written since the last call as a reply. Later replies share its buffer until
   * that is nearly full. A writer that is used in this way must not send, move or drop any bytes.
   */
  share(): EncodedSpan {
    const bytes = this.#bytes;
    const from = this.#sharedLength;
    const to = this.#length;
    if (to >= SHARED_BYTES_MAX) this.#beginBatch();
    this.#sharedLength = this.#length;
    return { kind: 'encoded-span', bytes, from, to };
  }

  /** Removes the bytes written since the last share(). */
  discardUnshared(): void {
    this.#length = this.#sharedLength;
  }

  #beginBatch(): void {
    const rounded = this.#length <= FIRST_CAPACITY ? FIRST_CAPACITY : this.#length * 2;
    this.#nextCapacity = Math.min(rounded, FIRST_CAPACITY_MAX);
    this.#bytes = EMPTY;
    this.#length = 0;
  }

  write(reply: Reply): void {
    if (reply === OK) this.append(OK_BYTES);
    else if (reply === null) this.append(this.protocol === 3 ? NULL : NULL_BULK);
    else if (typeof reply === 'number') this.#integer(reply);
    else if (typeof reply === 'string') this.#text(TYPE.bulk, reply);
    else if (typeof reply === 'bigint') this.#line(TYPE.integer, String(reply));
    else if (reply instanceof Uint8Array) this.#bulk(reply);
    else if ('kind' in reply) this.#typed(reply);
    else this.#items(TYPE.array, reply);
  }

  /** Writes a bulk string, copying it regardless of its length. */
  writeSpan(span: ByteSpan): void {
    this.#ensureRoom(HEAD_BYTES_MAX + span.length + 2);
    this.#head(TYPE.bulk, span.length);
    this.#length = span.copyTo(this.#bytes, this.#length);
    this.#lineEnd();
  }

  /**
   * Moves the first `bytes` bytes to `target`. If that is everything and `target` is empty,
   * `target` takes over the buffer. Values that were not copied cannot be moved.
   */
  moveTo(target: RespWriter, bytes: number): void {
    if (bytes === this.#length && target.length === 0) {
      target.#bytes = this.#bytes;
      target.#length = bytes;
      this.#beginBatch();
      return;
    }
    this.copyTo(target, 0, bytes);
    this.drop(bytes);
  }

  /** Appends the bytes from `from` up to `to` to `target`. */
  copyTo(target: RespWriter, from: number, to: number): void {
    target.#ensureRoom(to - from);
    target.#length += this.#bytes.copy(target.#bytes, target.#length, from, to);
  }

  /** Removes the first `bytes` bytes. */
  drop(bytes: number): void {
    this.#bytes.copyWithin(0, bytes, this.#length);
    this.#length -= bytes;
    if (this.#length > 0) return;
    recycle(this.#bytes);
    this.#bytes = EMPTY;
  }

  /** Begins an array of `count` items, which are written next. */
  arrayOf(count: number): void {
    this.#head(TYPE.array, count);
  }

  /** Begins a map of `count` key-value pairs, which are written next. */
  mapOf(count: number): void {
    if (this.protocol === 3) this.#head(TYPE.map, count);
    else this.#head(TYPE.array, count * 2);
  }

  #typed(reply: ReplyNode): void {
    const isResp3 = this.protocol === 3;
    switch (reply.kind) {
      case 'simple':
      case 'error':
        if (reply.encoded === undefined) this.#line(TYPE[reply.kind], reply.text);
        else this.append(reply.encoded);
        break;
      case 'map':
        this.#map(reply.entries);
        break;
      case 'set':
        this.#items(isResp3 ? TYPE.set : TYPE.array, reply.items);
        break;
      case 'pushes':
        for (const message of reply.messages) {
          this.#items(isResp3 ? TYPE.push : TYPE.array, message);
        }
        break;
      case 'verbatim':
        if (isResp3) this.#text(TYPE.verbatim, `${reply.format ?? 'txt'}:${reply.text}`);
        else this.#text(TYPE.bulk, reply.text);
        break;
      case 'boolean':
        if (isResp3) this.append(reply.value ? TRUE : FALSE);
        else this.#integer(reply.value ? 1 : 0);
        break;
      case 'double':
        if (isResp3) this.#line(TYPE.double, reply.text);
        else this.#text(TYPE.bulk, reply.text);
        break;
      case 'big-number':
        if (isResp3) this.#line(TYPE.bigNumber, reply.text);
        else this.#text(TYPE.bulk, reply.text);
        break;
      case 'null-array':
        this.append(isResp3 ? NULL : NULL_ARRAY);
        break;
      case 'encoded':
        for (const part of isResp3 && reply.resp3.length > 0 ? reply.resp3 : reply.resp2) {
          if (part.length > COPIED_BYTES_MAX || this.#length >= PART_BYTES) {
            this.#appendWithoutCopy(part);
          } else this.append(part);
        }
        break;
      case 'encoded-span':
        if (this.#length >= PART_BYTES) this.#endPart();
        this.#ensureRoom(reply.to - reply.from);
        this.#length += reply.bytes.copy(this.#bytes, this.#length, reply.from, reply.to);
        break;
      case 'streamed-array':
      case 'silence':
        break;
    }
  }

  #items(type: number, items: readonly Reply[]): void {
    this.#head(type, items.length);
    const start = this.length;
    for (const item of items) {
      this.write(item);
      if (this.#length >= PART_BYTES && this.length - start >= PART_BYTES) this.#endPart();
    }
  }

  #map(entries: readonly (readonly [Reply, Reply])[]): void {
    this.mapOf(entries.length);
    for (const [key, value] of entries) {
      this.write(key);
      this.write(value);
    }
  }

  #appendWithoutCopy(bytes: Uint8Array): void {
    this.#endPart();
    this.#fullPartsBytes += bytes.length;
    this.#fullParts.push(bytes as Buffer);
  }

  #endPart(): void {
    this.#fullPartsBytes += this.#length;
    if (this.#length > 0) this.#fullParts.push(this.take());
  }

  #bulk(bytes: Uint8Array): void {
    if (bytes.length > COPIED_BYTES_MAX) {
      this.#head(TYPE.bulk, bytes.length);
      this.#appendWithoutCopy(bytes);
      this.#ensureRoom(2);
      this.#lineEnd();
      return;
    }
    this.#ensureRoom(HEAD_BYTES_MAX + bytes.length + 2);
    this.#head(TYPE.bulk, bytes.length);
    this.append(bytes);
    this.#lineEnd();
  }

  /** Writes a short text, such as a score, byte by byte. Returns false unless it is ASCII. */
  #tryAscii(type: number, text: string): boolean {
    const { length } = text;
    for (let i = 0; i < length; i++) if (text.charCodeAt(i) >= 0x80) return false;
    this.#ensureRoom(HEAD_BYTES_MAX + length + 2);
    this.#head(type, length);
    for (let i = 0; i < length; i++) this.#bytes[this.#length + i] = text.charCodeAt(i);
    this.#length += length;
    this.#lineEnd();
    return true;
  }

  #text(type: number, text: string): void {
    if (text.length <= SHORT_BYTES_MAX && this.#tryAscii(type, text)) return;
    const length = Buffer.byteLength(text);
    this.#ensureRoom(HEAD_BYTES_MAX + length + 2);
    this.#head(type, length);
    this.#length += this.#bytes.write(text, this.#length);
    this.#lineEnd();
  }

  /** Writes a simple string or an error. These are single lines, so line breaks become spaces. */
  #line(type: number, text: string): void {
    const line = /[\r\n]/.test(text) ? text.replace(/[\r\n]+/g, ' ') : text;
    this.#ensureRoom(3 + line.length * 3);
    this.#bytes[this.#length++] = type;
    this.#length += this.#bytes.write(line, this.#length);
    this.#lineEnd();
  }

  #integer(value: number): void {
    this.#ensureRoom(HEAD_BYTES_MAX + 1);
    this.#bytes[this.#length++] = TYPE.integer;
    if (value < 0) this.#bytes[this.#length++] = MINUS;
    this.#length += this.#digits(Math.abs(value), this.#length);
    this.#lineEnd();
  }

  /** Writes `type`, a non-negative number, and CR LF. */
  #head(type: number, value: number): void {
    this.#ensureRoom(HEAD_BYTES_MAX);
    this.#bytes[this.#length++] = type;
    this.#length += this.#digits(value, this.#length);
    this.#lineEnd();
  }

  /** Writes the digits of an integer at `at` and returns their count. */
  #digits(value: number, at: number): number {
    if (value < 10) {
      this.#bytes[at] = ZERO + value;
      return 1;
    }
    if (value > 999_999_999) return this.#bytes.write(value.toFixed(0), at);
    let count = 1;
    for (let power = 10; power <= value; power *= 10) count++;
    let rest = value;
    for (let i = at + count - 1; i >= at; i--) {
      const tenth = (rest / 10) | 0;
      this.#bytes[i] = ZERO + rest - tenth * 10;
      rest = tenth;
    }
    return count;
  }

  #lineEnd(): void {
    this.#bytes[this.#length++] = CR;
    this.#bytes[this.#length++] = LF;
  }

  /** Writes a part of a reply that is already encoded. */
  append(bytes: Uint8Array): void {
    this.#ensureRoom(bytes.length);
    if (bytes.length <= SHORT_BYTES_MAX) {
      const target = this.#bytes;
      let at = this.#length;
      for (let i = 0; i < bytes.length; i++) target[at++] = bytes[i] as number;
    } else {
      this.#bytes.set(bytes, this.#length);
    }
    this.#length += bytes.length;
  }

  #ensureRoom(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed > this.#bytes.length) this.#grow(needed);
  }

  #grow(needed: number): void {
    if (this.#bytes === EMPTY) this.#bytes = spares.pop() ?? EMPTY;
    if (needed <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(needed, this.#bytes.length * 2, this.#nextCapacity));
    this.#bytes.copy(larger, 0, 0, this.#length);
    this.#bytes = larger;
  }
}
