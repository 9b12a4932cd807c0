// The end of a frame header in format 13, the only format that release 967a4e78 reads. Nodes use it
// until they know that the receiver reads format 14 (wire.ts).
//
//   varint epoch, padded with five redundant bytes │ ANNOUNCEMENT │ bytes capabilities
//   ANNOUNCEMENT │ bytes cluster UUID, both only if the sender has one
//
// Format 13 has no field for capabilities. Releases that use it infer the first five from the
// number of padding bytes, and a varint has no room for more. The full set therefore travels in a
// first message that those releases decode and then silently drop: a `relayed` copy whose requester
// is not a member. The UUID travels in a second such message.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { UUID_BYTES } from '../base/ids.ts';
import { CapabilitySet, REQUIRED_CAPABILITIES } from './capabilities.ts';

export const FORMAT_13 = 13;

/** The padding has one byte for each required capability. */
const PADDING_BYTES = REQUIRED_CAPABILITIES.length;
const PADDED = CapabilitySet.of(REQUIRED_CAPABILITIES);
const UNPADDED = CapabilitySet.of([]);
/** From this epoch on, the eight bytes of a varint have no room for the padding. */
const EPOCH_PADDED_MAX = 2 ** 21;

/**
 * The start of a `relayed` message with id 0 and the requester 2^32 − 1, which is not a node
 * number: a `store-copy` for the empty key in slot 0 of keyspace 0. The capabilities follow as its
 * object.
 */
const ANNOUNCEMENT = Buffer.from(
  '05' + '00000000' + 'ffffffff' + '00' + '00' + '0000' + '00',
  'hex',
);

/** The number of bytes by which the longest header of format 13 exceeds that of format 14. */
export const FORMAT_13_EXTRA_BYTES = 2 * ANNOUNCEMENT.length;

interface HeaderEnd {
  readonly epoch: number;
  readonly capabilities: CapabilitySet;
  readonly clusterUuid: Buffer | undefined;
}

export function writeFormat13(
  w: ByteWriter,
  { epoch, capabilities, clusterUuid }: HeaderEnd,
): void {
  if (epoch >= EPOCH_PADDED_MAX) w.varint(epoch);
  else {
    let rest = epoch;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) w.u8((rest % 0x80) + 0x80);
    w.u8(rest + 0x80);
    for (let i = 1; i < PADDING_BYTES; i++) w.u8(0x80);
    w.u8(0);
  }
  w.raw(ANNOUNCEMENT);
  w.bytes(capabilities.bits);
  if (clusterUuid === undefined) return;
  w.raw(ANNOUNCEMENT);
  w.bytes(clusterUuid);
}

/** Reads the end of a format 13 header. Throws BAD_BYTES. */
export function readFormat13(r: ByteReader): HeaderEnd {
  const from = r.at;
  const epoch = r.varint();
  if (r.skipIfNext(ANNOUNCEMENT)) {
    const capabilities = CapabilitySet.decode(r.bytes());
    const clusterUuid = r.skipIfNext(ANNOUNCEMENT) ? r.bytes() : undefined;
    if (clusterUuid !== undefined && clusterUuid.length !== UUID_BYTES) {
      throw badBytes(`a cluster UUID has ${UUID_BYTES} bytes, not ${clusterUuid.length}`);
    }
    return { epoch, capabilities, clusterUuid };
  }
  let padding = r.at - from - 1;
  for (let rest = epoch; rest >= 0x80; rest = Math.floor(rest / 0x80)) padding -= 1;
  const capabilities = padding >= PADDING_BYTES ? PADDED : UNPADDED;
  return { epoch, capabilities, clusterUuid: undefined };
}
