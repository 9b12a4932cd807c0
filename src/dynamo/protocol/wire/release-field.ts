// The field of a frame's header that names the release of the sender (base/release.ts).
//
//   varint length │ 7 zero bytes, unused │ u8 release byte │ suffix, optional (introduction.ts)
//
//   release byte   bits 3 to 7: release − 3 │ bits 1 and 2: set │ bit 0: clear to hold the upgrade
//
// Release 0.7.0 expects the unused bytes, so they are sent. This release also accepts a field
// without them, so a release that shares no cluster with 0.7.0 can leave them out.

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { UNNUMBERED_RELEASE } from '../../../base/release.ts';

const UNUSED = Buffer.alloc(7);
/** Releases up to 0.6.0 begin the field with this byte. */
const EARLIER_MARK = Buffer.of(0xff);
const RELEASE_SHIFT = 3;
const ALLOWS_UPGRADE = 0b001;
const CONSTANT_BITS = 0b110;

/** The length of a sent field without its prefix and suffix. */
export const RELEASE_BYTES = UNUSED.length + 1;

interface ReleaseField {
  readonly release: number;
  readonly holdsUpgrade: boolean | undefined;
  readonly suffix: Buffer | undefined;
}

export function writeRelease(w: ByteWriter, { release, holdsUpgrade, suffix }: ReleaseField): void {
  w.varint(RELEASE_BYTES + (suffix?.length ?? 0));
  w.raw(UNUSED);
  const flags = holdsUpgrade ? CONSTANT_BITS : CONSTANT_BITS | ALLOWS_UPGRADE;
  w.u8(((release - UNNUMBERED_RELEASE) << RELEASE_SHIFT) | flags);
  if (suffix !== undefined) w.raw(suffix);
}

/** Reads a field of this length up to its suffix. Throws BAD_BYTES. */
export function readReleaseByte(r: ByteReader, length: number): number {
  if (length === 0) return ALLOWS_UPGRADE;
  if (r.skipIfNext(EARLIER_MARK)) {
    r.skip(length - EARLIER_MARK.length);
    return ALLOWS_UPGRADE;
  }
  if (length >= RELEASE_BYTES) r.skipIfNext(UNUSED);
  return r.u8();
}

export function decodeRelease(releaseByte: number): number {
  return UNNUMBERED_RELEASE + (releaseByte >> RELEASE_SHIFT);
}

export function isUpgradeHeld(releaseByte: number): boolean {
  return (releaseByte & ALLOWS_UPGRADE) === 0;
}
