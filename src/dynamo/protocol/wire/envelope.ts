// The envelopes in which frames (wire.ts) travel between data centers. A long frame is cut into
// fragments, so that other frames can pass between them. A frame or a fragment is compressed if
// that pays. The first byte tells an envelope from a frame:
//
//   compressed   u8 128 │ varint length │ LZ4 block of a frame or a fragment
//   fragment     u8 129 │ u32 id │ varint length of the frame │ varint index │ bytes
//
// All fragments of a frame have the same id. Each has FRAGMENT_BYTES, except for the last.

import { ByteReader, type ByteWriter, badBytes, copyUnpooled } from '../../../base/bytes.ts';
import { FRAME_BYTES_MAX } from '../../../base/host/host.ts';
import { compress, compressedBytesMax, decompress } from '../../../base/lz4.ts';

const COMPRESSED = 128;
const FRAGMENT = 129;

/** A link of 10 Mbit/s carries a fragment in 26 ms. */
export const FRAGMENT_BYTES = 32 * 1024;
/** A longer frame is cut into fragments, so this is also the most that a block may expand to. */
export const WHOLE_BYTES_MAX = 2 * FRAGMENT_BYTES;
/** A shorter frame is mostly its header, which has few repetitions. */
const COMPRESSED_BYTES_MIN = 512;
/** Compression pays if it saves an eighth. */
const COMPRESSED_SHARE_MAX = 7 / 8;

/** Beyond these limits, the incomplete frame that has waited longest for a fragment is dropped. */
const INCOMPLETE_MAX = { frames: 256, bytes: 4 * FRAME_BYTES_MAX };

const block = Buffer.allocUnsafeSlow(compressedBytesMax(WHOLE_BYTES_MAX));

export function countFragments(frameBytes: number): number {
  return Math.ceil(frameBytes / FRAGMENT_BYTES);
}

export function writeFragment(w: ByteWriter, frame: Buffer, at: { id: number; index: number }) {
  w.u8(FRAGMENT);
  w.u32(at.id);
  w.varint(frame.length);
  w.varint(at.index);
  w.raw(frame.subarray(at.index * FRAGMENT_BYTES, (at.index + 1) * FRAGMENT_BYTES));
}

/** Writes a frame or a fragment in compressed form. Returns false if that would not pay. */
export function tryWriteCompressed(w: ByteWriter, bytes: Buffer): boolean {
  if (bytes.length < COMPRESSED_BYTES_MIN || bytes.length > WHOLE_BYTES_MAX) return false;
  const length = compress(bytes, block);
  if (length > COMPRESSED_SHARE_MAX * bytes.length) return false;
  w.u8(COMPRESSED);
  w.varint(bytes.length);
  w.raw(block.subarray(0, length));
  return true;
}

export function isEnvelope(bytes: Buffer): boolean {
  return bytes[0] === COMPRESSED || bytes[0] === FRAGMENT;
}

interface IncompleteFrame {
  readonly length: number;
  readonly fragments: Map<number, Buffer>;
  /** Whether no fragment has arrived since the last call of dropAbandoned(). */
  isIdle: boolean;
}

/** Opens envelopes. Like frames, they may be lost, duplicated or reordered. */
export class EnvelopeReader {
  /** By sender and id, in the order of their latest fragments. */
  readonly #incomplete = new Map<string, IncompleteFrame>();
  #incompleteBytes = 0;

  /** The size of the fragments that wait for the rest of their frames. */
  get incompleteBytes(): number {
    return this.#incompleteBytes;
  }

  /**
   * Returns the frame that these bytes are or complete, or undefined if fragments are missing.
   * Throws BAD_BYTES.
   */
  read(bytes: Buffer, sender: string): Buffer | undefined {
    const content = bytes[0] === COMPRESSED ? readCompressed(bytes) : bytes;
    return content[0] === FRAGMENT ? this.#readFragment(content, sender) : content;
  }

  /** Drops the frames of which no fragment has arrived since the previous call. */
  dropAbandoned(): void {
    for (const [name, frame] of this.#incomplete) {
      if (frame.isIdle) this.#forget(name, frame);
      frame.isIdle = true;
    }
  }

  #readFragment(bytes: Buffer, sender: string): Buffer | undefined {
    const r = new ByteReader(bytes, 1);
    const id = r.u32();
    const length = r.varint();
    const index = r.varint();
    const expected = Math.min(FRAGMENT_BYTES, length - index * FRAGMENT_BYTES);
    if (length > FRAME_BYTES_MAX || expected <= 0 || r.left !== expected) {
      throw badBytes(`fragment ${index} of a frame of ${length} bytes cannot have ${r.left} bytes`);
    }
    const name = `${sender} ${id} ${length}`;
    const frame = this.#incomplete.get(name) ?? { length, fragments: new Map(), isIdle: false };
    if (frame.fragments.has(index)) return undefined;
    frame.fragments.set(index, copyUnpooled(r.raw(r.left)));
    frame.isIdle = false;
    this.#incompleteBytes += expected;
    if (frame.fragments.size === countFragments(length)) {
      this.#forget(name, frame);
      return joinFragments(frame);
    }
    this.#incomplete.delete(name);
    this.#incomplete.set(name, frame);
    this.#enforceLimits();
    return undefined;
  }

  #enforceLimits(): void {
    for (const [name, frame] of this.#incomplete) {
      const isOver = this.#incompleteBytes > INCOMPLETE_MAX.bytes;
      if (!isOver && this.#incomplete.size <= INCOMPLETE_MAX.frames) return;
      this.#forget(name, frame);
    }
  }

  #forget(name: string, { fragments }: IncompleteFrame): void {
    this.#incomplete.delete(name);
    for (const fragment of fragments.values()) this.#incompleteBytes -= fragment.length;
  }
}

function readCompressed(bytes: Buffer): Buffer {
  const r = new ByteReader(bytes, 1);
  const length = r.varint();
  if (length > WHOLE_BYTES_MAX) throw badBytes(`a compressed frame cannot have ${length} bytes`);
  return decompress(r.raw(r.left), length);
}

function joinFragments({ length, fragments }: IncompleteFrame): Buffer {
  const frame = Buffer.allocUnsafeSlow(length);
  for (const [index, fragment] of fragments) frame.set(fragment, index * FRAGMENT_BYTES);
  return frame;
}
