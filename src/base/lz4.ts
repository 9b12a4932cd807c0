// LZ4 blocks (Collet: "LZ4 Block Format Description"), used for the blocks of tables. We do not use
// the codecs of Node.js, because they create a native object for each call. For a block of 8 KiB of
// JSON, decompression with zstd took 50 µs; here it takes 9 µs, with a compressed size of 41 %
// instead of 25 %.
//
//   block      sequence*                          the last one ends after its literals
//   sequence   token u8 · literal length* · literals · distance u16 LE · match length*
//   token      literal length << 4 | match length - 4
//              A value of 15 means that more bytes of the length follow, up to one below 255.
//
// A match repeats the bytes that begin `distance` bytes earlier, and may overlap its own output.
// The last 5 bytes of a block are literals, and no match starts in the last 12.

import { badBytes } from './bytes.ts';

const MATCH_BYTES_MIN = 4;
const DISTANCE_MAX = 0xffff;
const LITERALS_AT_END = 5;
const NO_MATCH_IN_LAST = 12;
/** A four-bit length with this value is continued in further bytes. */
const LENGTH_CONTINUES = 15;
/**
 * Up to this length, a loop in JavaScript is faster than a built-in copy, whose call costs 40 ns.
 */
const LOOP_BYTES_MAX = 32;
/** Bytes are copied in steps of two words, which beats a built-in copy up to this length. */
const STEP_BYTES = 8;
const STEPS_BYTES_MAX = 160;

/** Size of the hash table in bits. The table has 16 KiB, so it fits into the L1 cache. */
const HASH_BITS = 12;
/** The search step grows by one byte after every 2^5 consecutive misses. */
const STEP_AFTER_BITS = 5;
/** Maps the hash of four bytes to their last position plus 1, or to 0 if they have not occurred. */
const positions = new Int32Array(2 ** HASH_BITS);

/** The largest possible result of compress() for an input of this length. */
export function compressedBytesMax(length: number): number {
  return length + Math.ceil(length / 255) + 16;
}

/**
 * Writes `from` as a block to the start of `to`, which must have room for compressedBytesMax().
 * Returns the length of the block.
 */
export function compress(from: Uint8Array, to: Uint8Array): number {
  positions.fill(0);
  // Words are read through views, which is twice as fast as assembling them from bytes.
  const source = new DataView(from.buffer, from.byteOffset, from.length);
  const target = new DataView(to.buffer, to.byteOffset, to.length);
  const lastMatch = from.length - NO_MATCH_IN_LAST;
  const matchesEnd = from.length - LITERALS_AT_END;
  let written = 0;
  let anchor = 0;
  for (let at = 0, misses = 0; at < lastMatch;) {
    const word = source.getInt32(at, true);
    const hash = Math.imul(word, 0x9e3779b1) >>> (32 - HASH_BITS);
    const match = (positions[hash] as number) - 1;
    positions[hash] = at + 1;
    if (match < 0 || at - match > DISTANCE_MAX || source.getInt32(match, true) !== word) {
      at += 1 + (misses++ >> STEP_AFTER_BITS);
      continue;
    }
    const length = matchLength(source, match, at, matchesEnd);
    const literals = at - anchor;
    written = writeToken(to, written, literals, length - MATCH_BYTES_MIN);
    // Both buffers have at least NO_MATCH_IN_LAST further bytes.
    if (literals <= STEPS_BYTES_MAX) copySteps(target, written, source, anchor, literals);
    else copyInto(to, written, from, anchor, literals);
    written += literals;
    target.setUint16(written, at - match, true);
    written = writeLength(to, written + 2, length - MATCH_BYTES_MIN);
    at += length;
    anchor = at;
    misses = 0;
  }
  written = writeToken(to, written, from.length - anchor, 0);
  copyInto(to, written, from, anchor, from.length - anchor);
  return written + from.length - anchor;
}

/**
 * Decompresses into a buffer of `length` bytes from `allocate`, by default a new buffer. Throws
 * BAD_BYTES if the block has another length.
 */
export function decompress(
  block: Uint8Array,
  length: number,
  allocate: (length: number) => Buffer = Buffer.allocUnsafeSlow,
): Buffer {
  // No valid block expands more than 255 times. This is checked first, so that a corrupt length
  // allocates nothing.
  if (length > 255 * block.length)
    throw badBytes(`lz4: a block of ${block.length} bytes cannot expand to ${length} bytes`);
  const to = allocate(length);
  const source = new DataView(block.buffer, block.byteOffset, block.length);
  const target = new DataView(to.buffer, to.byteOffset, length);
  let written = 0;
  for (let at = 0; ;) {
    if (at >= block.length) throw bad('a token is missing', at);
    const token = block[at++] as number;
    let literals = token >>> 4;
    if (literals === LENGTH_CONTINUES) {
      literals += longLength(block, at);
      at += longLengthBytes(literals);
    }
    if (at + literals > block.length || written + literals > length) throw bad('literals', at);
    const hasSlack = at + literals + STEP_BYTES <= block.length;
    if (literals <= STEPS_BYTES_MAX && hasSlack && written + literals + STEP_BYTES <= length) {
      copySteps(target, written, source, at, literals);
    } else copyInto(to, written, block, at, literals);
    at += literals;
    written += literals;
    if (at === block.length) break;
    const distance = (block[at] as number) | ((block[at + 1] as number) << 8);
    at += 2;
    if (distance === 0 || distance > written) throw bad(`invalid match distance ${distance}`, at);
    let match = token & LENGTH_CONTINUES;
    if (match === LENGTH_CONTINUES) {
      match += longLength(block, at);
      at += longLengthBytes(match);
    }
    match += MATCH_BYTES_MIN;
    if (written + match > length) throw bad('a match', at);
    if (distance >= 4 && match <= STEPS_BYTES_MAX && written + match + STEP_BYTES <= length) {
      copySteps(target, written, target, written - distance, match);
    } else repeat(to, written, distance, match);
    written += match;
  }
  if (written !== length)
    throw badBytes(`lz4: decompressed to ${written} bytes instead of ${length}`);
  return to;
}

function bad(what: string, at: number): Error {
  return badBytes(`lz4: ${what} at offset ${at}`);
}

/** Returns the length of the match at `at`, whose first bytes are known to be equal. */
function matchLength(bytes: DataView, match: number, at: number, end: number): number {
  const distance = at - match;
  let next = at + MATCH_BYTES_MIN;
  for (; next + 4 <= end; next += 4) {
    const difference = bytes.getInt32(next) ^ bytes.getInt32(next - distance);
    if (difference !== 0) return next + (Math.clz32(difference) >> 3) - at;
  }
  while (next < end && bytes.getUint8(next) === bytes.getUint8(next - distance)) next += 1;
  return next - at;
}

/**
 * Writes a token and the literal length. Returns the end position. `match` is the match length
 * beyond the minimum.
 */
function writeToken(to: Uint8Array, written: number, literals: number, match: number): number {
  to[written] = (Math.min(literals, LENGTH_CONTINUES) << 4) | Math.min(match, LENGTH_CONTINUES);
  return writeLength(to, written + 1, literals);
}

/** Writes the part of a length that does not fit into the token. */
function writeLength(to: Uint8Array, written: number, length: number): number {
  if (length < LENGTH_CONTINUES) return written;
  let at = written;
  let rest = length - LENGTH_CONTINUES;
  for (; rest >= 255; rest -= 255) to[at++] = 255;
  to[at++] = rest;
  return at;
}

/**
 * Reads the part of a length that follows the token. If the block ends too early, the result is
 * infinite, so that the caller's bounds check fails.
 */
function longLength(block: Uint8Array, start: number): number {
  let length = 0;
  let at = start;
  while (block[at] === 255) {
    length += 255;
    at += 1;
  }
  return length + (block[at] ?? Number.POSITIVE_INFINITY);
}

/** The number of bytes that longLength() has read, computed from the resulting length. */
function longLengthBytes(length: number): number {
  return Math.floor((length - LENGTH_CONTINUES) / 255) + 1;
}

function copyInto(
  to: Uint8Array,
  at: number,
  from: Uint8Array,
  start: number,
  length: number,
): void {
  if (length > LOOP_BYTES_MAX) {
    to.set(from.subarray(start, start + length), at);
    return;
  }
  for (let index = 0; index < length; index++) to[at + index] = from[start + index] as number;
}

/**
 * Copies in words of four bytes, and up to STEP_BYTES more than `length`. Within one buffer, the
 * source must begin at least a word before the target.
 */
function copySteps(to: DataView, at: number, from: DataView, start: number, length: number): void {
  for (let done = 0; done < length; done += STEP_BYTES) {
    to.setInt32(at + done, from.getInt32(start + done, true), true);
    to.setInt32(at + done + 4, from.getInt32(start + done + 4, true), true);
  }
}

/** Appends `length` bytes at `at`, each equal to the one `distance` bytes before it. */
function repeat(bytes: Uint8Array, at: number, distance: number, length: number): void {
  if (length > LOOP_BYTES_MAX) {
    // Each copy doubles the part that repeats.
    const from = at - distance;
    for (let to = at, end = at + length; to < end; to += to - from) {
      bytes.copyWithin(to, from, from + Math.min(to - from, end - to));
    }
    return;
  }
  for (let to = at, from = at - distance; to < at + length;) {
    bytes[to++] = bytes[from++] as number;
  }
}
