// The requests and log records of transactions across replica groups (commit/). A request is a
// command for the leader of a group (log-commands.ts). commit-codec.ts has the encodings.

import type { SlotKey } from '../addressing.ts';
import type { GroupId } from '../group-id.ts';

export type { SlotKey };

/** Names one attempt of a transaction, and is never used again. */
export type TransactionId = string;

/**
 * Names the locks that one leader has held for a transaction without interruption. Locks that were
 * lost and taken again have another grant.
 */
export type Grant = string;

/**
 * A leader takes the locks from a transaction that is neither prepared nor renewed in this time.
 */
export const LOCK_LEASE_MS = 2_000;

/** Locks and reads keys. Without keys, it only renews the lease of the earlier locks. */
export interface LockRequest {
  readonly kind: 'lock';
  readonly id: TransactionId;
  /** Undefined in the first request to a group. */
  readonly grant: Grant | undefined;
  /** The cluster time of the transaction's first attempt. The older transaction wins a conflict. */
  readonly sinceMs: number;
  readonly keys: readonly SlotKey[];
  /** The number of ids that the transaction needs for new collections in this group. */
  readonly collectionCount: number;
  /**
   * Set if the transaction takes only free keys, and goes on without the others. It cannot be part
   * of a deadlock, so it neither wounds a transaction across groups nor is wounded by it.
   */
  readonly neverWaits?: true;
}

interface WritingRequest {
  readonly id: TransactionId;
  readonly grant: Grant;
  /** The objects for this group, with provisional positions, in the format of batch-items.ts. */
  readonly writes: Buffer;
}

/** Logs an intent, unless the locks are lost. */
export interface PrepareRequest extends WritingRequest {
  readonly kind: 'prepare';
  /** See Intent for these two fields. */
  readonly home: GroupId;
  readonly peers?: readonly GroupId[];
}

/** Logs the decision to commit together with the home group's writes, unless the locks are lost. */
export interface DecideRequest extends WritingRequest {
  readonly kind: 'decide';
  /** The other groups, all of which have logged their intents. */
  readonly participants: readonly GroupId[];
}

/** Ends a transaction that writes nothing, and reports whether it still had its locks. */
export interface ValidateRequest {
  readonly kind: 'validate';
  readonly id: TransactionId;
  readonly grant: Grant;
  /** Set if the coordinator has a majority confirm the term, so that the leader need not. */
  readonly skipsTermCheck?: true;
}

/**
 * `commit` logs the writes of the intent, and releases its locks. `forget` lets a group drop its
 * decision. The answer is always `yes`, so one request can serve several transactions.
 */
export interface CompletionRequest {
  readonly kind: 'commit' | 'forget';
  readonly id: TransactionId;
  readonly furtherIds?: readonly TransactionId[];
}

export type CommitRequest =
  | LockRequest
  | PrepareRequest
  | DecideRequest
  | ValidateRequest
  | CompletionRequest
  /**
   * `abort` discards the writes of the intent, and releases the locks. `inquire` asks a group what
   * it knows of the outcome.
   */
  | { readonly kind: 'abort' | 'inquire'; readonly id: TransactionId };

/** Returns the transactions that a request is for. */
export function listIds(request: CommitRequest): TransactionId[] {
  return 'furtherIds' in request ? [request.id, ...(request.furtherIds ?? [])] : [request.id];
}

/**
 * Whether the request can be the step that commits its transaction. A repetition may find the
 * transaction forgotten, so only the answer to its first execution counts.
 */
export function isDeciding(request: CommitRequest): boolean {
  return request.kind === 'decide' || (request.kind === 'prepare' && request.peers !== undefined);
}

/**
 * The answer of a leader. To `inquire`, `yes` means committed, `no` aborted, `prepared` that the
 * group has an intent, and `undecided` that the coordinator is still at work. To all other
 * requests, `no` means that the locks are lost.
 */
export type Answer = 'yes' | 'no' | 'undecided' | 'prepared';

export interface CommitReply {
  readonly answer: Answer;
  /**
   * Whether the client must wait until the intent's writes are logged and copied. That is so if W
   * exceeds a majority, and during a migration, because the other side has no marks.
   */
  readonly needsResolution: boolean;
  /** The positions of the writes that this request has logged, if the coordinator wants them. */
  readonly positions: readonly FinalPosition[];
}

export interface FinalPosition {
  readonly provisional: number;
  readonly final: number;
}

interface OpeningRecord {
  readonly id: TransactionId;
  /** The epoch of the leader's topology when it first logged the record. */
  readonly epoch: number;
  /** The cluster time at which the record was first logged. */
  readonly loggedMs: number;
}

/** The promise of a participant to commit or abort as the other groups decide. */
export interface Intent extends OpeningRecord {
  readonly kind: 'intent';
  /** The group that logs the decision. A parallel commit has none, and names its first peer. */
  readonly home: GroupId;
  /** In a parallel commit, all other groups. It is committed once each has logged its intent. */
  readonly peers?: readonly GroupId[];
  /** The term in which the keys were read. */
  readonly term: number;
  /** The locked keys. */
  readonly keys: readonly SlotKey[];
  readonly writes: Buffer;
}

/** An intent in the log of a member, which marks the keys that the intent writes. */
export interface MarkedIntent {
  readonly intent: Intent;
  /** The position of the last entry that has the intent. */
  readonly position: number;
  /** Whether the log has its end, which is not applied yet. */
  isEnding: boolean;
}

/** States that the transaction is committed. An abort needs no record. */
export interface Decision extends OpeningRecord {
  readonly kind: 'decision';
  readonly participants: readonly GroupId[];
}

/** The log keeps an intent or a decision until an `end` with its id follows. */
export type CommitRecord = Intent | Decision | { readonly kind: 'end'; readonly id: TransactionId };

/** The answer to `lock`, unless the locks are lost. */
export interface LockReply {
  readonly grant: Grant;
  /** The leader's cluster time. Other commands may have found keys expired up to then. */
  readonly nowMs: number;
  /** The position up to which the last flush of the keyspace has erased the log's writes. */
  readonly flushedPosition: number;
  /** The first of the requested ids, which are consecutive. */
  readonly firstCollectionId: number;
  readonly isDiskFull: boolean;
  /** Which acknowledged plain writes the leader's check is certain to have found. */
  readonly coverage: 'all' | 'all-but-sloppy' | 'some';
  /** The first keys of the request. There are fewer than requested if their objects are large. */
  readonly keys: readonly LockedKey[];
}

export interface LockedKey {
  /**
   * Why the key was not locked, in which case the object is empty. `locked` and `undecided`:
   * another transaction has it. `moved`: the group does not execute its slot.
   */
  readonly obstacle: 'locked' | 'undecided' | 'moved' | undefined;
  /** Set if a key without an obstacle has blocked commands. See WaitersState. */
  readonly waiters?: 'idle' | 'unserved' | 'congested' | undefined;
  /** With `undecided`, the group that fails to decide the other transaction. */
  readonly unreachableHome: GroupId | undefined;
  /** The encoded object, which a majority has checked. */
  readonly object: Buffer;
  /** See SuccessorOptions.purgedTime. */
  readonly purgedTime: number;
  /** Of an absent key: see StaleWriteGuard.erasedTimeOf(). The default is `purgedTime`. */
  readonly erasedTime?: number;
}

/** An upper bound on the encoded size of the small fields of a record or request, or of a key. */
const FIELD_BYTES = { record: 128, key: 5, member: 2 };

/** Returns the approximate size of the encoding. */
export function sizeOfCommitPart(part: CommitRecord | CommitRequest): number {
  let bytes = FIELD_BYTES.record + ('writes' in part ? part.writes.length : 0);
  if ('keys' in part) for (const { key } of part.keys) bytes += FIELD_BYTES.key + key.length;
  if ('furtherIds' in part) bytes += FIELD_BYTES.record * (part.furtherIds?.length ?? 0);
  const peers = 'peers' in part ? part.peers : undefined;
  for (const { members } of peers ?? []) bytes += FIELD_BYTES.member * (1 + members.length);
  return bytes;
}
