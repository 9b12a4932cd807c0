// The form in which lookups cache an index (block-index.ts). It has only what finds a block, in 6
// to 8 bytes a block instead of 30, so the indexes of a node fit into its cache. It exists only in
// memory, and is built from a checked index.
//
//   index    block*
//   block    (0 · gap varint)? · length · head u8 · dropped varint? · added varint? · bytes
//   length   1 + the zigzag code of the difference from the length before, as a varint
//   head     dropped × 16 + added. A count of 15 or more is 15 here, and follows as a varint.
//
// A block begins where the block before it ends, plus its gap. Its separator is the separator
// before it, without the last `dropped` bytes, followed by the `added` bytes. The first separator
// is empty.
//
// A search passes over the blocks without rebuilding their separators, as in block.ts. The few
// hundred bytes are adjacent, so that is as fast as a binary search in the whole index.

import { ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import type { TableKey } from '../table-entry.ts';
import { BlockIndex } from './block-index.ts';

const GAP = 0;
const LONG_COUNT = 15;

const index = new BlockIndex();
const writer = new ByteWriter(2048);
const before = new ByteSpan();
const separator = new ByteSpan();
/** The offset after the varint that readVarint() has read last. */
let varintEnd = 0;

/** Returns the compact form of an index. It is valid until the next call. */
export function compactIndex(payload: Buffer): Buffer {
  index.pointAt(payload);
  writer.clear();
  before.pointAt(payload, 0, 0);
  for (let block = 0, end = 0, lengthBefore = 0; block < index.count; block++) {
    const offset = index.offset(block);
    const length = index.length(block);
    if (offset !== end) {
      writer.u8(GAP);
      writer.varint(offset - end);
    }
    const difference = length - lengthBefore;
    writer.varint(1 + (difference < 0 ? -2 * difference - 1 : 2 * difference));
    if (block === 0) separator.pointAt(payload, 0, 0);
    else index.pointAtSeparator(block, separator);
    writeSeparator(payload);
    before.pointAt(payload, separator.from, separator.length);
    end = offset + length;
    lengthBefore = length;
  }
  return writer.view();
}

function writeSeparator(payload: Buffer): void {
  const common = Math.min(before.length, separator.length);
  let shared = 0;
  while (shared < common && payload[before.from + shared] === payload[separator.from + shared]) {
    shared += 1;
  }
  const dropped = before.length - shared;
  const added = separator.length - shared;
  writer.u8(Math.min(dropped, LONG_COUNT) * 16 + Math.min(added, LONG_COUNT));
  if (dropped >= LONG_COUNT) writer.varint(dropped);
  if (added >= LONG_COUNT) writer.varint(added);
  for (let at = shared; at < separator.length; at++) {
    writer.u8(payload[separator.from + at] as number);
  }
}

/** Sets `extent` to the place of the only block that may contain `key`. */
export function findInCompactIndex(
  { bytes, from, length: indexBytes }: ByteSpan,
  key: TableKey,
  extent: { offset: number; length: number },
): void {
  let offset = 0;
  let length = 0;
  let separatorLength = 0;
  /** Number of bytes that the key shares with the last separator, which is not above the key. */
  let matched = 0;
  for (let at = from, end = from + indexBytes; at < end;) {
    let gap = 0;
    let code = bytes[at++] as number;
    let difference = ((code - 1) >> 1) ^ -((code - 1) & 1);
    if (code === GAP || code >= 0x80) {
      if (code === GAP) gap = readVarint(bytes, at);
      code = readVarint(bytes, code === GAP ? varintEnd : at - 1);
      at = varintEnd;
      difference = code % 2 === 1 ? (code - 1) / 2 : -code / 2;
    }
    const head = bytes[at++] as number;
    let dropped = head >>> 4;
    let added = head & 15;
    if (dropped === LONG_COUNT) {
      dropped = readVarint(bytes, at);
      at = varintEnd;
    }
    if (added === LONG_COUNT) {
      added = readVarint(bytes, at);
      at = varintEnd;
    }
    const shared = separatorLength - dropped;
    separatorLength = shared + added;
    if (shared < matched) break;
    if (shared === matched) {
      const common = Math.min(key.length, separatorLength);
      const shift = at - shared;
      while (matched < common && bytes[shift + matched] === key[matched]) matched += 1;
      const isAbove =
        matched < common
          ? (bytes[shift + matched] as number) > (key[matched] as number)
          : separatorLength > key.length;
      if (isAbove) break;
    }
    at += added;
    offset += length + gap;
    length += difference;
  }
  extent.offset = offset;
  extent.length = length;
}

function readVarint(bytes: Buffer, from: number): number {
  let value = 0;
  for (let at = from, scale = 1; ; at++, scale *= 0x80) {
    const byte = bytes[at] as number;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) {
      varintEnd = at + 1;
      return value;
    }
  }
}
