// A probe by which a node finds out whether members that it has declared lost have gone on as a
// cluster (node/identity/split-detector.ts). Like an introduction, it is the suffix of the release
// field in a frame without messages. Release 0.7.0 skips it.
//
//   u8 2 │ u8 is a question │ varint count │ u32 node number*

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { BOOLEAN } from '../calls/call-codecs.ts';
import { list, record, U32 } from '../field-codec.ts';

const TAG = 2;

export interface SplitProbe {
  /** Only a node that has found a split sends an answer. */
  readonly isQuestion: boolean;
  /** The numbers of all members that the sender's topology has declared lost. */
  readonly lost: readonly number[];
}

const SPLIT_PROBE = record<SplitProbe>({ isQuestion: BOOLEAN, lost: list(U32) });

export function encodeSplitProbe(probe: SplitProbe): Buffer {
  const w = new ByteWriter();
  w.u8(TAG);
  SPLIT_PROBE.write(w, probe);
  return w.view();
}

/** Returns undefined for a suffix of another kind. Throws BAD_BYTES. */
export function decodeSplitProbe(suffix: Buffer): SplitProbe | undefined {
  const r = new ByteReader(suffix);
  return r.u8() === TAG ? SPLIT_PROBE.read(r) : undefined;
}
