// Encodes and decodes frames on a byte stream:
//
//   u32 length | u32 crc-32 of the payload, seeded with the length | payload
//
// The writer collects frames in one contiguous buffer, because one write of many frames costs a
// fifth of many writes (bench: 100-byte frames). The reader passes on views of the chunks that the
// socket delivers; only a frame that spans several chunks is copied into its own buffer.

import { assert } from '../../assert.ts';
import { ByteReader, ByteWriter, badBytes, storeVarint, VARINT_BYTES_MAX } from '../../bytes.ts';
import { crc32 } from '../../checksum.ts';
import { type Address, asAddress } from '../../ids.ts';
import { noteTraffic } from '../heap-governor.ts';
import { FRAME_BYTES_MAX } from '../host.ts';

const HEADER_BYTES = 8;
/**
 * The frames of one event-loop tick usually fit into FIRST_CAPACITY. A buffer that grew beyond
 * KEPT_CAPACITY is not reused.
 */
const FIRST_CAPACITY = 64 * 1024;
const KEPT_CAPACITY = 1024 * 1024;

export class FrameWriter {
  #buffer: Buffer;
  #length = 0;
  /**
   * The second buffer. The socket reads from it until written() is called; then it can be reused.
   */
  #other: Buffer | undefined;
  #isOtherFree = false;

  constructor(firstCapacity = FIRST_CAPACITY) {
    this.#buffer = Buffer.allocUnsafeSlow(firstCapacity);
  }

  get length(): number {
    return this.#length;
  }

  /** The memory whose first `length` bytes view() returns. */
  get buffer(): Buffer {
    return this.#buffer;
  }

  /** Appends a copy of `frame`. */
  write(frame: Uint8Array): void {
    assert(frame.length <= FRAME_BYTES_MAX, `a frame of ${frame.length} bytes is too long`);
    const end = this.#length + HEADER_BYTES + frame.length;
    if (end > this.#buffer.length) this.#grow(end);
    const at = this.#buffer.writeUInt32BE(frame.length, this.#length);
    this.#buffer.writeUInt32BE(crc32(frame, frame.length), at);
    this.#buffer.set(frame, at + 4);
    this.#length = end;
  }

  /** Returns the bytes written since the last clear(), as a view that the next write overwrites. */
  view(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  clear(): void {
    this.#length = 0;
    if (this.#buffer.length > KEPT_CAPACITY) this.#buffer = Buffer.allocUnsafeSlow(FIRST_CAPACITY);
  }

  /**
   * Switches to another buffer. Use it while the socket is still reading the buffer that view()
   * returned, and call written() when it has finished.
   */
  switchBuffer(): void {
    const { buffer, other } = { buffer: this.#buffer, other: this.#other };
    const isFree = other !== undefined && this.#isOtherFree;
    this.#buffer = isFree ? other : Buffer.allocUnsafeSlow(FIRST_CAPACITY);
    this.#other = buffer.length > KEPT_CAPACITY ? undefined : buffer;
    this.#isOtherFree = false;
    this.#length = 0;
  }

  /** Records that the socket has finished reading all buffers. */
  written(): void {
    this.#isOtherFree = true;
  }

  #grow(needed: number): void {
    const larger = Buffer.allocUnsafeSlow(Math.max(needed, this.#buffer.length * 2));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }
}

/** Encodes `payload` as one frame in a new buffer. */
export function frameOf(payload: Uint8Array): Buffer {
  const writer = new FrameWriter(HEADER_BYTES + payload.length);
  writer.write(payload);
  return writer.view();
}

export class FrameReader {
  readonly #onFrame: (frame: Buffer) => void;
  /**
   * Maximum length of the next frame. A peer that has not identified itself gets little memory, so
   * the owner raises the limit once it has.
   */
  bytesMax: number;
  /**
   * The start of an incomplete frame. `#heldLength` bytes are in use, always fewer than the frame
   * has.
   */
  #held = Buffer.alloc(0);
  #heldLength = 0;

  constructor(onFrame: (frame: Buffer) => void, bytesMax = FRAME_BYTES_MAX) {
    this.#onFrame = onFrame;
    this.bytesMax = bytesMax;
  }

  /**
   * Calls onFrame for every frame that is complete with this chunk. Throws BAD_BYTES at the first
   * invalid one.
   */
  read(chunk: Buffer): void {
    noteTraffic(chunk.length);
    let at = this.#heldLength === 0 ? 0 : this.#finishHeld(chunk);
    while (chunk.length - at >= HEADER_BYTES) {
      const length = this.#lengthAt(chunk, at);
      const end = at + HEADER_BYTES + length;
      if (end > chunk.length) break;
      this.#accept(chunk, at, end);
      at = end;
    }
    if (at < chunk.length) this.#hold(chunk, at, chunk.length);
  }

  /**
   * Completes the held frame, as far as `chunk` has its bytes. Returns the offset in `chunk` of the
   * first byte after them.
   */
  #finishHeld(chunk: Buffer): number {
    let at = 0;
    if (this.#heldLength < HEADER_BYTES) {
      at = Math.min(HEADER_BYTES - this.#heldLength, chunk.length);
      this.#hold(chunk, 0, at);
      if (this.#heldLength < HEADER_BYTES) return at;
    }
    const frameEnd = HEADER_BYTES + this.#lengthAt(this.#held, 0);
    const end = Math.min(at + frameEnd - this.#heldLength, chunk.length);
    this.#hold(chunk, at, end);
    if (this.#heldLength === frameEnd) {
      this.#heldLength = 0;
      this.#accept(this.#held, 0, frameEnd);
      if (this.#held.length > KEPT_CAPACITY) this.#held = Buffer.alloc(0);
    }
    return end;
  }

  #hold(chunk: Buffer, from: number, to: number): void {
    const needed = this.#heldLength + to - from;
    if (needed > this.#held.length) {
      // The buffer grows with the bytes that arrive, not to the announced length: an unknown peer
      // must not be able to claim much memory.
      const larger = Buffer.allocUnsafeSlow(Math.max(needed, this.#held.length * 2, 1024));
      this.#held.copy(larger, 0, 0, this.#heldLength);
      this.#held = larger;
    }
    chunk.copy(this.#held, this.#heldLength, from, to);
    this.#heldLength = needed;
  }

  #accept(bytes: Buffer, at: number, end: number): void {
    const payload = bytes.subarray(at + HEADER_BYTES, end);
    if (crc32(payload, payload.length) !== bytes.readUInt32BE(at + 4)) {
      throw badBytes(`the checksum of a frame of ${payload.length} bytes does not match`);
    }
    this.#onFrame(payload);
  }

  #lengthAt(bytes: Buffer, at: number): number {
    const length = bytes.readUInt32BE(at);
    if (length > this.bytesMax) throw badBytes(`a frame of ${length} bytes exceeds the size limit`);
    return length;
  }
}

const MAGIC = Buffer.from('KVRM');
const FORMAT = 1;

/** Longest payload of a preamble: a host name has at most 255 bytes. */
export const PREAMBLE_BYTES_MAX = 300;

/** The first information that a node sends about itself on a connection. */
export interface Preamble {
  /** The address on which the sender listens. */
  readonly sender: Address;
  /**
   * Whether the sender has a cluster secret, and so takes part in the proof of peer-greeting.ts.
   */
  readonly knowsSecret: boolean;
}

/**
 * The preamble, the first frame in each direction of a connection between nodes:
 *
 *   "KVRM" | u16 format | text: the address on which the sender listens
 *
 * The connecting node sends the preamble first, and the accepting node responds with its own.
 * Without a secret neither waits for the other before it sends more, so a connection costs no extra
 * round trip. An unknown service or a node of another format is recognized by its first frame, and
 * the connection is closed. Every future format keeps this frame unchanged.
 *
 * A node that has a secret signals this with a redundant last byte in the varint length of the text
 * (`8e 00` and `0e` both mean 14), which every release ignores.
 *
 * Returns the whole frame.
 */
export function preambleOf(sender: Address, knowsSecret = false): Buffer {
  const writer = new ByteWriter(64);
  writer.raw(MAGIC);
  writer.u16(FORMAT);
  const text = Buffer.from(sender, 'utf8');
  const length = Buffer.alloc(VARINT_BYTES_MAX);
  const end = storeVarint(length, 0, text.length);
  if (knowsSecret) length[end - 1] = (length[end - 1] as number) | 0x80;
  writer.raw(length.subarray(0, knowsSecret ? end + 1 : end));
  writer.raw(text);
  return frameOf(writer.view());
}

/**
 * Parses a preamble. Throws BAD_BYTES or BAD_OPTION if the frame is not a preamble of this format.
 */
export function readPreamble(frame: Buffer): Preamble {
  const reader = new ByteReader(frame);
  if (!reader.raw(MAGIC.length).equals(MAGIC)) throw badBytes('the peer is not a Kvorum node');
  const format = reader.u16();
  if (format !== FORMAT) throw badBytes(`the peer uses format ${format}, not ${FORMAT}`);
  const length = reader.varint();
  const knowsSecret = frame[reader.at - 1] === 0 && length > 0;
  const sender = asAddress(reader.raw(length).toString('utf8'));
  reader.end();
  return { sender, knowsSecret };
}
