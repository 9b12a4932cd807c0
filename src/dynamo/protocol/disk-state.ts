// The disk states in the header of a frame, by which a node finds out that its data directory was
// rolled back (replication/replica/recovery/rollback-detector.ts).
//
//   u8 7 │ state of the sender's disk │ state of the receiver's disk
//   state   u48 run │ u48 sequence
//
// The fields have a fixed size, because they are filled in when the frame leaves. The state of the
// sender then includes every write that a reply in the frame acknowledges.

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';

export interface DiskState {
  /** Identifies one start of a node. Later starts from one directory have greater numbers. */
  readonly run: number;
  /** The sequence number of a write that was durable in that run. */
  readonly sequence: number;
}

export interface DiskStates {
  readonly sender: DiskState;
  /** The latest state that the sender has seen in the frames of the receiver. */
  readonly receiver: DiskState;
}

/** Stands for a state that is unknown, or is not reported yet. */
export const NO_DISK_STATE: DiskState = { run: 0, sequence: 0 };

/** The byte that precedes the states. No message begins with this byte. */
const MARK = Buffer.of(7);
const FIELD_BYTES = 6;
const NO_STATES = Buffer.alloc(4 * FIELD_BYTES);
export const DISK_STATES_BYTES = MARK.length + NO_STATES.length;

/** Writes room for the states, and returns its offset for setDiskStates(). */
export function reserveDiskStates(w: ByteWriter): number {
  w.raw(MARK);
  w.raw(NO_STATES);
  return w.length - NO_STATES.length;
}

export function setDiskStates(frame: Buffer, at: number, { sender, receiver }: DiskStates): void {
  frame.writeUIntBE(sender.run, at, FIELD_BYTES);
  frame.writeUIntBE(sender.sequence, at + FIELD_BYTES, FIELD_BYTES);
  frame.writeUIntBE(receiver.run, at + 2 * FIELD_BYTES, FIELD_BYTES);
  frame.writeUIntBE(receiver.sequence, at + 3 * FIELD_BYTES, FIELD_BYTES);
}

/** Reads the states if the header has them. Throws BAD_BYTES. */
export function readDiskStates(r: ByteReader): DiskStates | undefined {
  return r.skipIfNext(MARK) ? { sender: readState(r), receiver: readState(r) } : undefined;
}

function readState(r: ByteReader): DiskState {
  return { run: r.u48(), sequence: r.u48() };
}
