// The prefix index of a table names the slots that may have keys with a given prefix. Without it, a
// scan by prefix reads a block for each slot, because a table is sorted by slot first.
//
// The index divides the table into sections of consecutive keys. For each section it has the keys
// in their own order, each with its slot. A key is cut off after the first byte at which it differs
// from all keys of other slots, and equal entries are stored once:
//
//   keys      user:17 (slot 9)   user:23 (slot 4)   {q}a (slot 6)   {q}b (slot 6)
//   entries   user:1 → 9         user:2 → 4         { → 6
//
// An entry matches if it begins with the prefix, or the prefix begins with it. So the index is only
// a filter: it may name too many slots, and knows nothing of sequences, removals or drops.
//
//   directory   section*
//   section     keyspace u8 · first slot u16 · last slot u16 · length of its blocks' list varint ·
//               (offset varint · length varint · first key bytes)*
//               A section without blocks names all its slots.
//   block       entry*
//   entry       head u8 · (removed u8 · added u8)? · added bytes · slot − first slot
//               The key is the previous key of the block without its last `removed` bytes, and with
//               the added bytes. The head is removed × 16 + added, or 255 if both follow.
//               The slot is a u8 if the section has at most 256 slots, and a u16 otherwise.

import { ByteReader, badBytes } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { type MaybePromise, mapInTurn, thenOrNow } from '../../../base/maybe-promise.ts';
import { SlotSet, type SlotSpan } from '../../../base/slot-set.ts';
import type { Extent } from './block-index.ts';
import { PrefixRanges } from './prefix-ranges.ts';
import { BLOCK, type TablePieces } from './table-pieces.ts';

/** The index has only this many bytes of a key, so the rest of a prefix rules out no slot. */
export const INDEXED_BYTES_MAX = 255;
export const LONG_HEAD = 255;
/** A scan of this many slots reads no more blocks than the index would. */
const UNFILTERED_SLOTS_MAX = 2;
/** A full block has about twice as many entries, unless its keys share long parts. */
const BLOCK_ENTRIES_MIN = 512;

export function hasWideSlots({ fromSlot, toSlot }: SlotSpan): boolean {
  return toSlot - fromSlot > 0xff;
}

interface Section extends SlotSpan {
  readonly keyspace: number;
  /** The encoded list of its blocks. */
  readonly blocks: Buffer;
}

interface IndexBlock extends Extent {
  readonly firstKey: Buffer;
}

/**
 * Returns the ranges without the slots in which the table certainly has no key with the prefix.
 * Rejects (or throws) with CORRUPTION or IO_ERROR.
 */
export function narrowRanges(
  pieces: TablePieces,
  ranges: PrefixRanges,
): MaybePromise<PrefixRanges> {
  const directory = pieces.outline.prefixIndex;
  if (directory === undefined || ranges.slots.size <= UNFILTERED_SLOTS_MAX) return ranges;
  const prefix = ranges.prefix.subarray(0, INDEXED_BYTES_MAX);
  const found = thenOrNow(pieces.copyOf(BLOCK, directory), (payload) => {
    const sections = pieces
      .decoding(directory.offset, () => decodeSections(payload))
      .filter((each) => each.keyspace === ranges.keyspace && ranges.slots.within(each).size > 0);
    return mapInTurn(sections, (section) => searchSection(pieces, section, prefix));
  });
  return thenOrNow(found, (sets) => {
    const slots = sets.reduce((union, each) => union.union(each), SlotSet.NONE);
    return new PrefixRanges(ranges.keyspace, ranges.prefix, slots.intersection(ranges.slots));
  });
}

/** Returns the places of all blocks of the index. Throws BAD_BYTES. */
export function listIndexBlocks(directory: Buffer, endMax: number): Extent[] {
  return decodeSections(directory).flatMap((section) => decodeBlocks(section, endMax));
}

function searchSection(
  pieces: TablePieces,
  section: Section,
  prefix: Buffer,
): MaybePromise<SlotSet> {
  const { offset: endMax } = pieces.outline.prefixIndex as Extent;
  const all = pieces.decoding(endMax, () => decodeBlocks(section, endMax));
  const first = all.findLastIndex(({ firstKey }) => firstKey.compare(prefix) < 0);
  const last = all.findLastIndex(
    ({ firstKey }) => prefix.compare(firstKey.subarray(0, prefix.length)) >= 0,
  );
  const blocks = all.slice(Math.max(0, first), last + 1);
  // With more matches than slots, a block for each slot costs no more than the matches do.
  const isDense = (blocks.length - 2) * BLOCK_ENTRIES_MIN > section.toSlot - section.fromSlot;
  if (all.length === 0 || isDense) return SlotSet.ofSpans([section]);
  const searched = mapInTurn(blocks, (block) => {
    return thenOrNow(pieces.copyOf(BLOCK, block), (payload) => {
      return pieces.decoding(block.offset, () => findSlots(payload, section, prefix));
    });
  });
  return thenOrNow(searched, (slots) => SlotSet.of(slots.flat()));
}

/**
 * Returns the slots of the matching entries of a block. It builds no key, and only tracks how much
 * of the prefix the current key has. Throws BAD_BYTES.
 */
export function findSlots(block: Buffer, section: SlotSpan, prefix: Buffer): Slot[] {
  const slots: Slot[] = [];
  const slotBytes = hasWideSlots(section) ? 2 : 1;
  let length = 0;
  let matched = 0;
  for (let at = 0; at < block.length; at += slotBytes) {
    const head = block[at++] as number;
    const kept = length - (head === LONG_HEAD ? (block[at++] as number) : head >>> 4);
    const added = head === LONG_HEAD ? (block[at++] as number) : head & 0xf;
    const isWhole = at + added + slotBytes <= block.length;
    if (!isWhole || kept < 0) throw badBytes('an entry of the prefix index has invalid lengths');
    length = kept + added;
    const common = Math.min(length, prefix.length);
    if (kept <= matched) {
      matched = kept;
      while (matched < common && block[at + matched - kept] === prefix[matched]) matched += 1;
    }
    at += added;
    if (matched < common) continue;
    const slot = section.fromSlot + block.readUIntBE(at, slotBytes);
    if (slot > section.toSlot) throw badBytes('a slot lies outside its section');
    slots.push(slot as Slot);
  }
  return slots;
}

function decodeSections(directory: Buffer): Section[] {
  const sections: Section[] = [];
  for (const reader = new ByteReader(directory); reader.left > 0;) {
    const keyspace = reader.u8();
    const fromSlot = reader.u16() as Slot;
    const toSlot = reader.u16() as Slot;
    if (fromSlot > toSlot) throw badBytes('a section ends before it begins');
    sections.push({ keyspace, fromSlot, toSlot, blocks: reader.bytes() });
  }
  return sections;
}

function decodeBlocks(section: Section, endMax: number): IndexBlock[] {
  const blocks: IndexBlock[] = [];
  for (const reader = new ByteReader(section.blocks); reader.left > 0;) {
    const block = { offset: reader.varint(), length: reader.varint(), firstKey: reader.bytes() };
    if (block.offset + block.length > endMax) throw badBytes('a block lies beyond its directory');
    blocks.push(block);
  }
  return blocks;
}
