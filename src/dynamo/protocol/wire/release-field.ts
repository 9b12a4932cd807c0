// The field of a frame's header that names the release of the sender (base/release.ts).
//
//   varint length │ bits 0 to 58: capabilities │ bits 59 to 63: release − 3 │ suffix, optional
//
// Bit n is bit n mod 8 of byte n / 8. The capabilities are constant, and release 0.4.0 requires the
// last three. Earlier releases send only capabilities. Release 0.4.0 skips the suffix
// (introduction.ts).

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { UNNUMBERED_RELEASE } from '../../../base/release.ts';

const LEADING_CAPABILITIES = Buffer.of(0xff, 0xdf, 0xa9, 0xd7, 0xff, 0xef, 0xb7);
const LAST_CAPABILITIES = 0b111;
const RELEASE_SHIFT = 3;

/** The length of the field without its prefix and suffix. */
export const RELEASE_BYTES = LEADING_CAPABILITIES.length + 1;

export function writeRelease(w: ByteWriter, release: number, suffix?: Buffer): void {
  w.varint(RELEASE_BYTES + (suffix?.length ?? 0));
  w.raw(LEADING_CAPABILITIES);
  w.u8(((release - UNNUMBERED_RELEASE) << RELEASE_SHIFT) | LAST_CAPABILITIES);
  if (suffix !== undefined) w.raw(suffix);
}

/** Reads a field of this length, up to its suffix. Throws BAD_BYTES. */
export function readRelease(r: ByteReader, length: number): number {
  if (length < RELEASE_BYTES) {
    r.skip(length);
    return UNNUMBERED_RELEASE;
  }
  r.skip(RELEASE_BYTES - 1);
  return UNNUMBERED_RELEASE + (r.u8() >> RELEASE_SHIFT);
}
