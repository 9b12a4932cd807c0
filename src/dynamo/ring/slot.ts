// The slot of a key: CRC16 (XMODEM: polynomial 0x1021, initial value 0) modulo 16,384. This is the
// function of the Redis Cluster specification, so cluster clients compute the same slots.
//
// Hash tags: if a key contains a `{` and a later `}` with at least one byte in between, only the
// bytes between the first `{` and the first `}` after it are hashed. So keys with the same tag,
// such as `{user1000}.following`, are in the same slot.

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';

/**
 * Up to this number of members, the default replication factor, Kvorum's own client sends its
 * requests to one home node. Beyond it the client routes by slot, which the autoscaler relies on.
 */
export const HOME_NODE_MEMBERS_MAX = 3;

const OPENING_BRACE = 0x7b;
export const CLOSING_BRACE = 0x7d;

const CRC_OF_BYTE = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8;
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1;
  return crc;
});

export function slotOf(key: Buffer): Slot {
  return slotOfBytes(key, 0, key.length);
}

/**
 * Returns the slot of the key in the `length` bytes from `from` on. Must not allocate memory,
 * because it runs for every key of every request.
 */
export function slotOfBytes(bytes: Buffer, from: number, length: number): Slot {
  const end = from + length;
  let crc = 0;
  for (let i = from; i < end; i++) {
    const byte = bytes[i] as number;
    // The brace is detected inside the CRC loop, because a separate search would take as long as
    // the CRC itself.
    if (byte === OPENING_BRACE) return slotOfTagged(bytes, from, i, end);
    crc = next(crc, byte);
  }
  return (crc % SLOT_COUNT) as Slot;
}

/** Computes the slot of the key from `from` to before `end`, whose first `{` is at `opening`. */
function slotOfTagged(bytes: Buffer, from: number, opening: number, end: number): Slot {
  let closing = opening + 1;
  while (closing < end && bytes[closing] !== CLOSING_BRACE) closing++;
  const isTag = closing > opening + 1 && closing < end;
  const crc = isTag ? crc16(bytes, opening + 1, closing) : crc16(bytes, from, end);
  return (crc % SLOT_COUNT) as Slot;
}

/** CRC16/XMODEM of the bytes from `from` up to, but not including, `to`. */
export function crc16(bytes: Buffer, from: number, to: number): number {
  let crc = 0;
  for (let i = from; i < to; i++) crc = next(crc, bytes[i] as number);
  return crc;
}

/**
 * Inverts CRC16: returns the only two bytes, as one number, that have this CRC. It runs the CRC
 * steps backwards, bit by bit.
 */
export function bytesWithCrc(crc: number): number {
  let bytes = crc;
  for (let bit = 0; bit < 16; bit++) {
    bytes = bytes & 1 ? ((bytes ^ 0x1021) >>> 1) | 0x8000 : bytes >>> 1;
  }
  return bytes;
}

function next(crc: number, byte: number): number {
  const index = (crc >>> 8) ^ byte;
  return ((crc << 8) & 0xffff) ^ (CRC_OF_BYTE[index] as number);
}
