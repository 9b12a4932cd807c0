// An introduction, by which two processes find out whether they belong together before they
// exchange messages (node/identity/address-guard.ts). It is the suffix of the release field in a
// frame's header.
//
//   u8 1 │ u8 is a question │ u8 standing │ u32 process │ u8 has diverged │ bytes parent UUID
//   varint count │ member* │ u8 expects the receiver
//   member   u32 node number │ text peer address │ u8 is up │ varint run │ varint sequence

import { ByteReader, ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import { type Address, UUID_BYTES } from '../../../base/ids.ts';
import { BOOLEAN } from '../calls/call-codecs.ts';
import type { DiskState } from '../disk-state.ts';
import { BYTES, converted, enumCodec, list, record, TEXT, U32, VARINT } from '../field-codec.ts';

const TAG = 1;

/**
 * `member`: the sender works as a member. `moving`: it has started at a new address, and is not
 * admitted yet. `copy`: it has found that it must not take part. `stranger`: it refuses the
 * receiver as a node of another cluster. `survivor`: its cluster has declared the receiver lost,
 * which is then the only listed member.
 */
const STANDINGS = ['member', 'moving', 'copy', 'stranger', 'survivor'] as const;

export type Standing = (typeof STANDINGS)[number];

export interface Introduction {
  readonly isQuestion: boolean;
  readonly standing: Standing;
  /** A random number by which a process recognizes its own frames. */
  readonly process: number;
  /** Whether the question has named a run of the answering node that this node has never had. */
  readonly hasDiverged: boolean;
  /**
   * Whether the answering node takes the asker for a member: its list has no other address for it,
   * and its directory is known to continue the state that the question has named.
   */
  readonly expectsReceiver: boolean;
  /** The UUID that the sender's cluster had before most of its nodes moved. */
  readonly parent: Buffer | undefined;
  readonly members: readonly KnownMember[];
}

/** What the sender knows of a member. */
export interface KnownMember {
  readonly number: number;
  readonly peerAddress: Address;
  /** False only if the sender has found the member down. */
  readonly isUp: boolean;
  /** The latest state of the member's disk that the sender has seen. */
  readonly seen: DiskState;
}

const MEMBER = record<KnownMember>({
  number: U32,
  peerAddress: { write: TEXT.write, read: (r) => r.text() as Address },
  isUp: BOOLEAN,
  seen: record({ run: VARINT, sequence: VARINT }),
});
const INTRODUCTION = record<Introduction>({
  isQuestion: BOOLEAN,
  standing: enumCodec(STANDINGS, 'standing'),
  process: U32,
  hasDiverged: BOOLEAN,
  parent: converted(BYTES, {
    encode: (uuid: Buffer | undefined) => uuid ?? NO_BYTES,
    decode: (uuid) => (uuid.length === UUID_BYTES ? Buffer.from(uuid) : undefined),
  }),
  members: list(MEMBER),
  expectsReceiver: BOOLEAN,
});

export function encodeIntroduction(introduction: Introduction): Buffer {
  const w = new ByteWriter();
  w.u8(TAG);
  INTRODUCTION.write(w, introduction);
  return w.view();
}

/** Returns undefined for a suffix of another kind. Throws BAD_BYTES. */
export function decodeIntroduction(suffix: Buffer): Introduction | undefined {
  const r = new ByteReader(suffix);
  return r.u8() === TAG ? INTRODUCTION.read(r) : undefined;
}
