// The format in which backups are transferred and stored: the objects of one slot, or of part of a
// slot, in their storage encoding.
//
//   part    u16 slot │ u8 flags: 1 continues the slot, 2 ends it, 4 chunk
//           bytes: the key after which it continues, with flag 1 only
//           varint keys with a live value when it was read │ u64 digest │ u32 length │ items
//   item    u16 slot │ u16 length of the key │ u32 length of the object │ key │ object
//
// Items are ordered by their key bytes (batch-items.ts). The parts of a slot are contiguous, so a
// key that falls between two items did not exist. The XOR of the digests of all parts of a slot is
// the slot's digest (key-digest.ts).
//
// The parts of a slot are of one of three kinds:
//
//   whole     The items include the pages of collections.
//   chunked   The digests cover the pages, but the items omit them, except for a last item that
//             marks where its part ends. A part with flag 4 has a chunk of a collection instead of
//             items (protocol/messages/collection-chunks.ts). Restores and exports use this kind.
//   delta     Like whole, but a key without an item is unchanged, and an erased key has an empty
//             object. The last part has the digest and the number of keys of the whole slot.

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { Digest } from '../../../parts/storage/engine-key.ts';

export interface SlotPart {
  readonly slot: Slot;
  /** The part continues after this key; undefined if it begins the slot. */
  readonly after: Buffer | undefined;
  /** Whether the slot has no keys after this part. */
  readonly isLast: boolean;
  /** Number of keys that had a live value when the part was read. */
  readonly keys: number;
  readonly digest: Digest;
  readonly items: Buffer;
  readonly isChunk?: boolean;
}

export const NO_DIGEST: Digest = { high: 0, low: 0 };
/** The digest in the delta of a slot whose replicas differed. No survey reports this value. */
export const UNKNOWN_DIGEST = 2n ** 64n - 2n;

const FLAG_CONTINUES_SLOT = 1;
const FLAG_ENDS_SLOT = 2;
const FLAG_CHUNK = 4;
const HEAD_BYTES_MAX = 32;

export function joinDigest({ high, low }: Digest): bigint {
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

export function splitDigest(digest: bigint): Digest {
  return { high: Number(digest >> 32n) | 0, low: Number(digest & 0xffff_ffffn) | 0 };
}

export function writePart(w: ByteWriter, part: SlotPart): void {
  w.u16(part.slot);
  const flags =
    (part.after === undefined ? 0 : FLAG_CONTINUES_SLOT) | (part.isLast ? FLAG_ENDS_SLOT : 0);
  w.u8(part.isChunk ? FLAG_CHUNK : flags);
  if (part.after !== undefined) w.bytes(part.after);
  w.varint(part.keys);
  w.u32(part.digest.high >>> 0);
  w.u32(part.digest.low >>> 0);
  w.u32(part.items.length);
  w.raw(part.items);
}

/** Returns a length that the encoding of the part does not exceed. */
export function encodedBytesMax({ after, items }: SlotPart): number {
  return HEAD_BYTES_MAX + (after?.length ?? 0) + items.length;
}

/** Returns the part that carries an encoded chunk. */
export function toChunkPart(slot: Slot, items: Buffer): SlotPart {
  return {
    slot,
    after: undefined,
    isLast: false,
    keys: 0,
    digest: NO_DIGEST,
    items,
    isChunk: true,
  };
}

export function encodeParts(parts: readonly SlotPart[]): Buffer {
  const w = new ByteWriter(sumOf(parts, (part) => encodedBytesMax(part)));
  for (const part of parts) writePart(w, part);
  return w.view();
}

/** Decodes a sequence of parts; see readPart(). */
export function decodeParts(bytes: Buffer): SlotPart[] {
  const parts: SlotPart[] = [];
  for (const r = new ByteReader(bytes); r.left > 0;) parts.push(readPart(r));
  return parts;
}

/** Decodes a part whose buffers are views of the input. Throws BAD_BYTES. */
export function readPart(r: ByteReader): SlotPart {
  const slot = r.u16();
  const flags = r.u8();
  if (slot >= SLOT_COUNT || flags > FLAG_CHUNK) {
    throw badBytes(`invalid backup part: slot ${slot} or flags ${flags} out of range`);
  }
  return {
    slot: slot as Slot,
    after: (flags & FLAG_CONTINUES_SLOT) === 0 ? undefined : r.bytes(),
    isLast: (flags & FLAG_ENDS_SLOT) !== 0,
    keys: r.varint(),
    digest: { high: r.u32() | 0, low: r.u32() | 0 },
    items: r.raw(r.u32()),
    ...(flags === FLAG_CHUNK && { isChunk: true }),
  };
}
