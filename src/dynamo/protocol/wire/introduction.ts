// An introduction, by which two processes find out whether they belong together before they
// exchange messages (node/identity/address-guard.ts). It is the suffix of the release field in a
// frame's header.
//
//   u8 1 │ u8 is a question │ u8 standing │ u32 process │ u8 has diverged │ bytes parent UUID
//   varint count │ member* │ u8 expects the receiver
//   member   u32 node number │ text peer address │ u8 is up │ varint run │ varint sequence

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import { type Address, UUID_BYTES } from '../../../base/ids.ts';
import type { DiskState } from '../disk-state.ts';
import { readMany } from '../field-codec.ts';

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

export function encodeIntroduction(introduction: Introduction): Buffer {
  const w = new ByteWriter();
  w.u8(TAG);
  w.u8(Number(introduction.isQuestion));
  w.u8(STANDINGS.indexOf(introduction.standing));
  w.u32(introduction.process);
  w.u8(Number(introduction.hasDiverged));
  w.bytes(introduction.parent ?? Buffer.alloc(0));
  w.varint(introduction.members.length);
  for (const { isUp, number, peerAddress, seen } of introduction.members) {
    w.u32(number);
    w.text(peerAddress);
    w.u8(Number(isUp));
    w.varint(seen.run);
    w.varint(seen.sequence);
  }
  w.u8(Number(introduction.expectsReceiver));
  return w.view();
}

/** Returns undefined for a suffix of another kind. Throws BAD_BYTES. */
export function decodeIntroduction(suffix: Buffer): Introduction | undefined {
  const r = new ByteReader(suffix);
  if (r.u8() !== TAG) return undefined;
  const isQuestion = r.u8() === 1;
  const standing = STANDINGS[r.u8()];
  if (standing === undefined) throw badBytes('an introduction has an unknown standing');
  const process = r.u32();
  const hasDiverged = r.u8() === 1;
  const uuid = r.bytes();
  const parent = uuid.length === UUID_BYTES ? Buffer.from(uuid) : undefined;
  const members = readMany(r, readMember);
  const expectsReceiver = r.u8() === 1;
  return { isQuestion, standing, process, hasDiverged, expectsReceiver, parent, members };
}

function readMember(r: ByteReader): KnownMember {
  const number = r.u32();
  const peerAddress = r.text() as Address;
  const isUp = r.u8() === 1;
  return { number, peerAddress, isUp, seen: { run: r.varint(), sequence: r.varint() } };
}
