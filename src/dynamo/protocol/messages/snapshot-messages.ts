// The messages with which a node takes and reads a snapshot of the whole cluster
// (keyspace/snapshot/), and their encodings.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../addressing.ts';
import type { DiskState } from '../disk-state.ts';
import {
  BYTES,
  checked,
  enumCodec,
  KEYSPACE,
  list,
  optional,
  raw,
  record,
  SLOT,
  VARINT,
} from '../field-codec.ts';
import { DIGEST_BYTES } from '../hash-tree.ts';
import type { GroupId } from './log-messages.ts';

/** A random number below 2^52. */
export type SnapshotId = number;

export type SnapshotRequest =
  | PauseRequest
  | SettleRequest
  | TakeRequest
  | ResumeRequest
  | LeaseRequest
  | SurveyRequest
  | ScanRequest
  | ChangesRequest
  | ReadRequest;

export function isSnapshotRequest(request: { readonly kind: string }): request is SnapshotRequest {
  return request.kind.startsWith('snapshot-');
}

export type SnapshotReply =
  | LogsReply
  | { readonly kind: 'snapshot-confirmed' }
  | SurveyReply
  | ChangesReply
  | { readonly kind: 'snapshot-position-invalid' }
  | ObjectsReply;

/** Pauses the writes of clients. Reply: `snapshot-confirmed`, once running writes have ended. */
export interface PauseRequest {
  readonly kind: 'snapshot-pause';
  readonly id: SnapshotId;
  readonly epoch: number;
  /** The receiver resumes its writes after this time, whatever has happened to the sender. */
  readonly limitMs: number;
  readonly keyspaces: readonly KeyspaceNumber[];
}

/** Pauses the receiver's leaders too. Reply: `snapshot-logs`, once their logs are applied. */
export interface SettleRequest {
  readonly kind: 'snapshot-settle';
  readonly id: SnapshotId;
}

/** Takes the receiver's local snapshot during the pause. Reply: `snapshot-confirmed`. */
export interface TakeRequest {
  readonly kind: 'snapshot-take';
  readonly id: SnapshotId;
  /** All members that take a local snapshot. */
  readonly members: readonly MemberIndex[];
  /** The cluster time, which decides what has expired in the snapshot. */
  readonly wallMs: number;
}

/** Ends the pause. Reply: `snapshot-logs`, or a refusal if the pause was disturbed. */
export interface ResumeRequest {
  readonly kind: 'snapshot-resume';
  readonly id: SnapshotId;
}

/** Extends the lease of a snapshot, or ends it and its pause. Reply: `snapshot-confirmed`. */
export interface LeaseRequest {
  readonly kind: 'snapshot-lease';
  readonly id: SnapshotId;
  readonly action: 'renew' | 'release';
}

/** Reads the slot digests of a local snapshot. Reply: `snapshot-surveyed`. */
export interface SurveyRequest {
  readonly kind: 'snapshot-survey';
  readonly id: SnapshotId;
  readonly keyspace: KeyspaceNumber;
}

/** Like `copy-slots`, in a local snapshot. Reply: `copies`. */
export interface ScanRequest {
  readonly kind: 'snapshot-scan';
  readonly id: SnapshotId;
  readonly keyspace: KeyspaceNumber;
  readonly from: { readonly slot: Slot; readonly after: Buffer | undefined };
  readonly toSlot: Slot;
}

/** The point in the history of one member's keyspace at which it took a local snapshot. */
export interface ChangePosition extends DiskState {
  readonly epoch: number;
  /** The encoded purge watermark of the keyspace, which each flush changes. */
  readonly watermark: Buffer;
}

/**
 * Lists the objects in a local snapshot that have changed since an earlier local snapshot. Reply:
 * `snapshot-changed`, or `snapshot-position-invalid` after a flush or the loss of the disk.
 */
export interface ChangesRequest {
  readonly kind: 'snapshot-changes';
  readonly id: SnapshotId;
  readonly keyspace: KeyspaceNumber;
  readonly since: ChangePosition;
  /** In ascending order. */
  readonly slots: readonly Slot[];
  /** The listing of the first slot begins after this key. */
  readonly after: Buffer | undefined;
}

export interface ChangesReply {
  readonly kind: 'snapshot-changed';
  /** In the format of batch-items.ts. The object of an erased key is empty. */
  readonly items: Buffer;
  /** A position in a requested slot, unless the listing is complete. */
  readonly next: ScanRequest['from'] | undefined;
  /** The number of keys in each requested slot. */
  readonly keyCounts: readonly number[];
}

/** Reads keys of one slot in a local snapshot. Reply: `snapshot-objects`. */
export interface ReadRequest {
  readonly kind: 'snapshot-read';
  readonly id: SnapshotId;
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  readonly keys: readonly Buffer[];
}

/** What a member knows about the log of one of its replica groups. */
export interface LogPositions extends GroupId {
  /** The end of the member's own log. */
  readonly last: number;
  /** A majority has applied the entries up to here, and the ends of their intents. */
  readonly applied: number;
  /** Like `applied`, and the other side of a migration has their objects too. */
  readonly settled: number;
}

export interface LogsReport {
  /** The logs that have ever had an entry. */
  readonly logs: readonly LogPositions[];
  /** The member is untrusted in the groups that it shares with these members (raft/trust.ts). */
  readonly unheard: readonly MemberIndex[];
}

export interface LogsReply extends LogsReport {
  readonly kind: 'snapshot-logs';
}

export interface SurveyReply {
  readonly kind: 'snapshot-surveyed';
  /** 8 bytes for each slot; undefined if the member has never stored a key of the keyspace. */
  readonly digests: Buffer | undefined;
  /** A bitmap of the slots that were being rebuilt, or are damaged. */
  readonly incomplete: Buffer;
  /** The position up to which the last flush has erased the writes of the log. */
  readonly flushed: number;
  /** Undefined if the local snapshot has writes that a crash could undo. */
  readonly position: ChangePosition | undefined;
}

export interface ObjectsReply {
  readonly kind: 'snapshot-objects';
  /** The objects of the first keys, at least one. The sender requests the others again. */
  readonly objects: readonly (Buffer | undefined)[];
}

type Body<Message> = Omit<Message, 'kind'>;

const MEMBERS = list(VARINT);

export const PAUSE_REQUEST = record<Body<PauseRequest>>({
  id: VARINT,
  epoch: VARINT,
  limitMs: VARINT,
  keyspaces: list(KEYSPACE),
});

export const SETTLE_REQUEST = record<Body<SettleRequest>>({ id: VARINT });

export const TAKE_REQUEST = record<Body<TakeRequest>>({
  id: VARINT,
  members: MEMBERS,
  wallMs: VARINT,
});

export const RESUME_REQUEST = record<Body<ResumeRequest>>({ id: VARINT });

export const LEASE_REQUEST = record<Body<LeaseRequest>>({
  id: VARINT,
  action: enumCodec(['renew', 'release'], 'action'),
});

export const SURVEY_REQUEST = record<Body<SurveyRequest>>({ id: VARINT, keyspace: KEYSPACE });

export const SCAN_REQUEST = record<Body<ScanRequest>>({
  id: VARINT,
  keyspace: KEYSPACE,
  from: record({ slot: SLOT, after: optional(BYTES) }),
  toSlot: SLOT,
});

export const CHANGE_POSITION = record<ChangePosition>({
  run: VARINT,
  sequence: VARINT,
  epoch: VARINT,
  watermark: BYTES,
});

export const CHANGES_REQUEST = record<Body<ChangesRequest>>({
  id: VARINT,
  keyspace: KEYSPACE,
  since: CHANGE_POSITION,
  slots: checked(list(SLOT), ({ length }) => length > 0, 'a request has no slot'),
  after: optional(BYTES),
});

export const CHANGES_REPLY = record<Body<ChangesReply>>({
  items: BYTES,
  next: optional(record({ slot: SLOT, after: optional(BYTES) })),
  keyCounts: list(VARINT),
});

export const READ_REQUEST = record<Body<ReadRequest>>({
  id: VARINT,
  keyspace: KEYSPACE,
  slot: SLOT,
  keys: list(BYTES),
});

export const LOGS_REPLY = record<Body<LogsReply>>({
  logs: list(
    record<LogPositions>({
      keyspace: KEYSPACE,
      members: MEMBERS,
      last: VARINT,
      applied: VARINT,
      settled: VARINT,
    }),
  ),
  unheard: MEMBERS,
});

export const SURVEY_REPLY = record<Body<SurveyReply>>({
  digests: optional(raw(SLOT_COUNT * DIGEST_BYTES)),
  incomplete: raw(SLOT_COUNT / 8),
  flushed: VARINT,
  position: optional(CHANGE_POSITION),
});

export const OBJECTS_REPLY = record<Body<ObjectsReply>>({
  objects: checked(list(optional(BYTES)), ({ length }) => length > 0, 'a reply has no object'),
});
