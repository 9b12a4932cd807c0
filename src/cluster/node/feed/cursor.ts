// The cursor of the change feed. It holds all that a read needs, so any node can continue it.
//
// The feed makes _passes_ over the keyspace, in the order of slots and keys. A pass lists the keys
// that each member has changed since its position. At the end, the members that have responded
// throughout get the positions that they had at the beginning of the pass.
//
// Invariant: each key that a member has changed up to its position was read after that change, and
// was delivered or is pending in `paced`.
//
//   base64url of   u8 format │ the fields of CURSOR │ u32 CRC-32 of the bytes before it

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { crc32 } from '../../../base/checksum.ts';
import { badOption, hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { descends, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { DiskState } from '../../../dynamo/protocol/disk-state.ts';
import {
  BYTES,
  converted,
  FLAG,
  KEYSPACE,
  list,
  optional,
  record,
  U32,
  VARINT,
} from '../../../dynamo/protocol/field-codec.ts';
import {
  DISK_STATE,
  SCAN_POSITION,
  type ScanPosition,
  WATERMARK,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { PacedCollection } from './collection-pace.ts';

export type Positions = ReadonlyMap<MemberIndex, DiskState>;

export interface Cursor {
  /** The id of the consumer. */
  readonly consumer: number;
  readonly prefixChecksum: number;
  /** The stored number of the keyspace, and KeyspaceRecord.since. SWAPDB changes them. */
  readonly keyspace: KeyspaceNumber;
  readonly definedIn: number;
  /** Covers the flushes that the consumer has been told of. */
  readonly flushed: VersionVector;
  /** When the last complete pass began. It grows with each pass, whatever the clocks do. */
  readonly atMs: number;
  /** A member without a position lists all its keys. */
  readonly positions: Positions;
  /** The members whose loss the consumer's copy has survived, or has begun after. */
  readonly lostMembers: readonly MemberIndex[];
  /** The same holds for the lost disks that the topology of this epoch records. */
  readonly epoch: number;
  readonly pass: Pass | undefined;
  readonly paced: readonly PacedCollection[];
  /** Whether a collection was still awaited at the end of the last complete pass. */
  readonly awaitsCollections: boolean;
}

/** An unfinished pass. */
export interface Pass {
  readonly beganMs: number;
  /** Whether the pass follows a reset, so that the consumer needs no deleted keys. */
  readonly isCopy: boolean;
  readonly positions: Positions;
  readonly next: ScanPosition;
  /** The next listing covers this many slots after that of `next`. */
  readonly slotsAhead: number;
}

/** The members in the topology of a step. */
export interface Membership {
  readonly epoch: number;
  readonly present: readonly MemberIndex[];
  readonly lostMembers: readonly MemberIndex[];
}

const FORMAT = 1;
const CHECKSUM_BYTES = 4;

const POSITIONS = converted(list(record({ member: VARINT, state: DISK_STATE })), {
  encode: (positions: Positions) => Array.from(positions, ([member, state]) => ({ member, state })),
  decode: (entries): Positions => new Map(entries.map(({ member, state }) => [member, state])),
});

const CURSOR = record<Cursor>({
  consumer: VARINT,
  prefixChecksum: U32,
  keyspace: KEYSPACE,
  definedIn: VARINT,
  flushed: WATERMARK,
  atMs: VARINT,
  positions: POSITIONS,
  lostMembers: list(VARINT),
  epoch: VARINT,
  pass: optional(
    record<Pass>({
      beganMs: VARINT,
      isCopy: FLAG,
      positions: POSITIONS,
      next: SCAN_POSITION,
      slotsAhead: VARINT,
    }),
  ),
  paced: list(
    record<PacedCollection>({
      key: BYTES,
      sentMs: VARINT,
      pauseMs: VARINT,
      isPending: FLAG,
      isAwaited: FLAG,
    }),
  ),
  awaitsCollections: FLAG,
});

export function formatCursor(cursor: Cursor): string {
  const w = new ByteWriter();
  w.u8(FORMAT);
  CURSOR.write(w, cursor);
  w.u32(crc32(w.view()));
  return w.view().toString('base64url');
}

/** Throws BAD_OPTION. */
export function parseCursor(text: string): Cursor {
  const bytes = Buffer.from(text, 'base64url');
  try {
    const r = new ByteReader(bytes);
    const format = r.u8();
    const cursor = CURSOR.read(r);
    const isIntact = r.u32() === crc32(bytes.subarray(0, -CHECKSUM_BYTES));
    if (format === FORMAT && isIntact && r.left === 0) return cursor;
  } catch (error) {
    if (!hasCode(error, 'BAD_BYTES')) throw error;
  }
  const fix = 'Send the cursor of the previous page unchanged, or no cursor to start over.';
  throw badOption('the cursor is not a cursor of the change feed', fix);
}

/** Returns the cursor of a consumer that has read nothing. */
export function createCursor(consumer: number, prefix: Buffer): Cursor {
  return {
    consumer,
    prefixChecksum: crc32(prefix),
    keyspace: 0 as KeyspaceNumber,
    definedIn: 0,
    flushed: [],
    atMs: 0,
    positions: new Map(),
    lostMembers: [],
    epoch: 0,
    pass: undefined,
    paced: [],
    awaitsCollections: false,
  };
}

/**
 * Returns the positions up to which a cursor needs no removals. A consumer that is copying all keys
 * needs no removal from before the copy.
 */
export function listPassedPositions({ pass, positions }: Cursor): Positions {
  return pass?.isCopy ? pass.positions : positions;
}

/** Returns the cursor after a pass has reached the end of the keyspace. */
export function withFinishedPass(
  cursor: Cursor,
  pass: Pass,
  { epoch, present, lostMembers }: Membership,
): Cursor {
  const positions = [...cursor.positions, ...pass.positions].filter(([member]) =>
    present.includes(member),
  );
  const atMs = Math.max(cursor.atMs + 1, pass.beganMs);
  const paced = cursor.awaitsCollections
    ? cursor.paced
    : cursor.paced.map((each) => ({ ...each, isAwaited: each.isPending }));
  return {
    ...cursor,
    atMs,
    positions: new Map(positions),
    lostMembers,
    epoch,
    pass: undefined,
    paced,
    awaitsCollections: paced.some(({ isAwaited }) => isAwaited),
  };
}

/** Returns the earlier position of each member that has a position in both. */
export function takeOlderPositions(first: Positions, second: Positions): Positions {
  const positions = new Map<MemberIndex, DiskState>();
  for (const [member, state] of first) {
    const other = second.get(member);
    if (other === undefined) continue;
    const isOlder = (state.run - other.run || state.sequence - other.sequence) <= 0;
    positions.set(member, isOlder ? state : other);
  }
  return positions;
}

/**
 * Returns a cursor that delivers all changes and resets that either cursor would deliver, or
 * undefined if only a copy does. Both must be between two passes, without paced collections.
 */
export function takeOlderCursor(first: Cursor, second: Cursor): Cursor | undefined {
  const isSameSource =
    first.consumer === second.consumer &&
    first.keyspace === second.keyspace &&
    first.definedIn === second.definedIn;
  const flushed = [first.flushed, second.flushed].find((each) => {
    return descends(first.flushed, each) && descends(second.flushed, each);
  });
  if (!isSameSource || flushed === undefined) return undefined;
  return {
    ...first,
    flushed,
    atMs: Math.min(first.atMs, second.atMs),
    positions: takeOlderPositions(first.positions, second.positions),
    lostMembers: first.lostMembers.filter((member) => second.lostMembers.includes(member)),
    epoch: Math.min(first.epoch, second.epoch),
  };
}
