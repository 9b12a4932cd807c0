// Requests of clients as the servers pass them to a coordinator, and their outcomes, with the
// counts that explain them. "Too few answers", "condition failed" and "indeterminate" are outcomes,
// not errors.

import { ByteSpan } from '../base/bytes.ts';
import type { ErrorCode } from '../base/errors.ts';
import type { KeyspaceNumber, NodeId, Slot } from '../base/ids.ts';
import type { Dot } from '../causality/dot.ts';
import type { HybridTime } from '../causality/hybrid-clock.ts';
import type { VersionVector } from '../causality/version-vector.ts';
import type { Edit } from '../datatypes/edit.ts';
import type { ConsistencyLevel } from './consistency-level.ts';
import type { FastPathCounters } from './fast-path-counters.ts';
import type { Durability } from './keyspace.ts';
import type { Progress } from './quorum-requirement.ts';

export interface GetRequest {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** Number of answers to wait for, instead of the keyspace's R. */
  readonly r?: ConsistencyLevel;
  /**
   * Data center of the node that the client asked, which is what `local` means; by default this
   * node's.
   */
  readonly home?: string;
  /**
   * The context that the client's session has of this key. The answer must cover it, so that the
   * client sees its own writes and nothing older than it has already seen.
   */
  readonly after?: VersionVector;
}

export type GetOutcome =
  | {
      readonly kind: 'found';
      /** At least one value; the one with the latest hybrid time comes first. */
      readonly values: readonly LiveValue[];
      /** Outcome of the keyspace's merge function; absent if it had no siblings to merge. */
      readonly merge?: MergeReport | undefined;
      readonly context: VersionVector;
      readonly receipt: Receipt;
    }
  | { readonly kind: 'missing'; readonly context: VersionVector; readonly receipt: Receipt }
  | NoAnswer;

/** `merged`: the siblings became one value. `unmerged`: merging failed; `values` has them. */
export type MergeReport =
  | { readonly kind: 'merged'; readonly siblingsCount: number }
  | { readonly kind: 'unmerged'; readonly why: string };

export interface NoAnswer extends Progress {
  readonly kind: 'no-answer';
  /** Enough replicas answered, but together all that could be asked know less than `after`. */
  readonly isBehind?: true;
  /** Enough replicas answered, but some are being rebuilt after a disk loss and do not count. */
  readonly isRebuilding?: true;
}

/** A sibling that is neither deleted nor expired. */
export interface LiveValue {
  readonly value: Buffer;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAt: number;
  /** The dot of the write that created it. */
  readonly dot: Dot;
  readonly time: HybridTime;
}

/** A change of one key. The coordinator checks its condition after a quorum read. */
export interface WriteRequest {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly change: Change;
  readonly condition?: Condition;
  /**
   * The context that the writer has read: the write replaces the siblings that it covers. Without a
   * context, the write replaces every sibling that the coordinator knows.
   */
  readonly context?: VersionVector;
  /** Whether to return the old value (SET … GET). */
  readonly returnPrevious?: boolean;
  /** Number of copies to wait for, instead of the keyspace's W. */
  readonly w?: ConsistencyLevel;
  /**
   * Data center of the node that the client asked, which is what `local` means; by default this
   * node's.
   */
  readonly home?: string;
  /**
   * Write only if the key has no sibling, value or tombstone, with a later hybrid time than this. A
   * repeated write whose first attempt has an unknown outcome must not undo what was written in
   * between.
   */
  readonly before?: HybridTime;
}

/**
 * Changes of several keys of one slot that take effect together, on the condition that nobody has
 * written any of the keys since they were read.
 */
export interface TransactionRequest {
  readonly keyspace: KeyspaceNumber;
  /** At least one; no key occurs twice. */
  readonly items: readonly TransactionItem[];
  /** Number of the node that will try again at once if another writer came first; 0: none will. */
  readonly retrier?: number | undefined;
  /** As in WriteRequest. */
  readonly home?: string | undefined;
}

export interface TransactionItem {
  readonly key: Buffer;
  /** The context of the read. */
  readonly context: VersionVector;
  /** Undefined if the key was only read. The expiry is in milliseconds since 1970; 0: never. */
  readonly change:
    | { readonly kind: 'put'; readonly value: Buffer; readonly expiresAt: number }
    | { readonly kind: 'delete' }
    | undefined;
}

/**
 * `absent`: only if the key has no live value (NX). `present`: only if it has one (XX).
 * `unchanged`: only if `context` covers every sibling of the key, tombstones included.
 */
export type Condition = 'absent' | 'present' | 'unchanged';

export type Change =
  | { readonly kind: 'put'; readonly value: Buffer; readonly expiresAt: PutExpiry }
  /** Writes a tombstone if the key has a live value; otherwise condition-failed. */
  | { readonly kind: 'delete' }
  /** Changes the expiry of the live value (0: never, PERSIST); otherwise condition-failed. */
  | { readonly kind: 'expire'; readonly expiresAt: number }
  /**
   * Writes the value and those of other keys of the same slot, if all these keys are absent
   * (MSETNX); otherwise condition-failed, and none is written.
   */
  | PutAll
  /** Computes the value from the one before; condition-failed if nothing is to be written. */
  | Edit;

export interface PutAll {
  readonly kind: 'put-all';
  readonly value: Buffer;
  readonly others: readonly { readonly key: Buffer; readonly value: Buffer }[];
}

/**
 * Milliseconds since 1970, 0: never. `default`: the default of the keyspace. `keep`: the expiry of
 * the old value (KEEPTTL).
 */
export type PutExpiry = number | 'default' | 'keep';

export type WriteOutcome =
  | WriteOk
  /** The condition did not hold, and nothing was written. */
  | { readonly kind: 'condition-failed'; readonly previous: LiveValue | undefined }
  | NotApplied
  /** Fewer than W replicas confirmed the write in time: it may or may not become visible. */
  | (Progress & { readonly kind: 'indeterminate' });

/** Too few nodes could take the write. Nothing was written anywhere, so a retry is safe. */
export interface NotApplied extends Progress {
  readonly kind: 'not-applied';
  /**
   * The error of a node that would have taken the write but for its disk, for example a full one.
   */
  readonly why?: { readonly code: ErrorCode; readonly message: string };
}

export interface WriteOk {
  readonly kind: 'ok';
  /** Identifies this write for ever. */
  readonly dot: Dot;
  readonly context: VersionVector;
  readonly previous: LiveValue | undefined;
  readonly receipt: WriteReceipt;
}

/**
 * Takes plain reads and writes: those whose only option is a time to live, at the levels of the
 * keyspace. Those of all clients in one turn of the event loop travel together
 * (replication/batch/turn-batches.ts).
 */
export interface PlainRequests {
  /** Absent where nothing is counted. */
  readonly counters?: FastPathCounters;
  /**
   * Reads a key. If this answers true, it has called one of the expect methods of `answers`, and
   * will call confirm() or correct() for that answer once, unless it is final. If it answers false,
   * the request does not fit, nothing has happened, and the caller sends it as a GetRequest. Throws
   * NO_SUCH_KEYSPACE.
   */
  get(keyspace: KeyspaceNumber, key: ByteSpan, answers: ExpectedAnswers): boolean;
  /** Writes a value, likewise. The bytes are copied before this returns. */
  put(
    keyspace: KeyspaceNumber,
    key: ByteSpan,
    value: PlainValue,
    answers: ExpectedAnswers,
  ): boolean;
  /**
   * Deletes a key, likewise. The answer is always corrected: to `ok`, without the previous value,
   * or to `condition-failed` if the key had no value. The delete has no order with other requests
   * for the key that are open at the same time.
   */
  delete(keyspace: KeyspaceNumber, key: ByteSpan, answers: ExpectedAnswers): boolean;
  /**
   * For a request that was declined: brings the local copy from the disk into memory, so that a
   * second attempt may be taken. Undefined if the disk was not the reason. Never rejects.
   */
  load(keyspace: KeyspaceNumber, key: ByteSpan): Promise<void> | undefined;
}

export class PlainValue extends ByteSpan {
  /** Milliseconds since 1970; 0: never. */
  expiresAt = 0;
}

/**
 * The answers to the plain requests of one client, in order. An answer is known at once from the
 * local copy, and holds when the other replicas have confirmed it. The expected answer to a request
 * that is forwarded is a placeholder, which is always corrected.
 */
export interface ExpectedAnswers {
  /** False if the client must be redirected to a primary of the key instead. */
  readonly mayForward: boolean;
  /** Whether the requests come from another node, which counts them in its metrics. */
  readonly isForwarded: boolean;
  /** A longer value must be read with a GetRequest. */
  readonly valueBytesMax: number;
  /**
   * The next three methods return the number of the answer. They copy what they keep: only the
   * receipt is valid after the call, and it is complete when the answer is confirmed. A final
   * answer needs no other replica, and is not confirmed.
   */
  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number;
  expectMissing(context: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number;
  /** `dot` and `context` are those of the write. */
  expectWritten(receipt: WriteReceipt, dot: Dot, context: ByteSpan): number;
  /** The expected answer holds. Never called within get() or put(). */
  confirm(answer: number): void;
  /** The answer is another one. Never called within get() or put(). */
  correct(answer: number, outcome: GetOutcome | WriteOutcome | Failure): void;
}

/** What a plain read has found on this node. */
export interface FoundCopy {
  readonly value: ByteSpan;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAt: number;
  /** Of the write that created the value. */
  readonly dot: Dot;
  readonly time: HybridTime;
  /** Encoded by writeVector(). */
  readonly context: ByteSpan;
}

/** Takes nothing: every request is sent as a GetRequest or WriteRequest. */
export const NO_PLAIN_REQUESTS: PlainRequests = {
  get: () => false,
  put: () => false,
  delete: () => false,
  load: () => undefined,
};

/** The request was rejected with this error; see Store.get() and Store.write(). */
export interface Failure {
  readonly kind: 'failed';
  readonly error: unknown;
}

/** What a successful request obtained. */
export interface Receipt {
  /** The nodes whose copies the answer was made of, or that hold the write. */
  readonly nodes: readonly NodeId[];
  /** Those of `nodes` that are not primaries of the key but replaced absent ones. */
  readonly fallbacks: readonly NodeId[];
  /** How durable the data is on each of these nodes. */
  readonly durability: Durability;
  readonly epoch: number;
  /**
   * In a linearizable keyspace a number that grows with each write of the key: that of the value
   * read, or of the write. Undefined elsewhere, and where there is no value.
   */
  readonly token?: number | undefined;
}

/** The receipt of a write. Its lists of nodes grow while late answers arrive. */
export interface WriteReceipt extends Receipt {
  /** Resolves when every primary has answered, or the deadline has passed. */
  readonly settled: Promise<void>;
}

export interface ListRequest {
  readonly keyspace: KeyspaceNumber;
  /** The start position, or `next` of the previous page. */
  readonly from: KeyPosition;
  /** Approximate number of keys to return. Even an empty page need not be the last one. */
  readonly count: number;
}

/**
 * A position in the order of all keys: by slot, then by a 32-bit hash of the key. It is followed by
 * the keys of `slot` whose hash is at least `hash`, and by all keys of later slots.
 */
export interface KeyPosition {
  readonly slot: Slot;
  readonly hash: number;
}

export type KeyPage =
  | {
      readonly kind: 'page';
      readonly keys: readonly Buffer[];
      readonly next: KeyPosition | undefined;
    }
  | NoAnswer;
