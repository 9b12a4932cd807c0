// Client requests in the form in which the servers pass them to a coordinator, and their outcomes
// with replica counts. "Too few responses", "condition failed" and "indeterminate" are outcomes,
// not errors.

import { ByteSpan } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import type { KeyspaceNumber, NodeId, Slot } from '../../base/ids.ts';
import type { ElementChanges } from '../../base/write-effect.ts';
import type { Edit } from '../../parts/datatypes/strings/edit.ts';
import type { ByteRange, Excerpt } from '../../parts/datatypes/strings/excerpt.ts';
import type { KeySpan } from '../../parts/storage/engine.ts';
import type { Dot } from '../causality/dot.ts';
import type { HybridTime } from '../causality/hybrid-clock.ts';
import type { Rank } from '../causality/rank.ts';
import type { VersionVector } from '../causality/version-vector.ts';
import type { ConsistencyLevel } from './consistency-level.ts';
import type { FastPathCounters } from './fast-path-counters.ts';
import type { Durability } from './keyspace.ts';
import type { EntryRange } from './messages/log-messages.ts';
import type { Progress } from './quorum-requirement.ts';
import type { Issuer } from './write-guard.ts';

/**
 * Identifies a client connection; any object will do. The leader executes the commands of a stream
 * that use the same slot, or the same unpartitioned keyspace, in the order of their submission,
 * even if the caller does not wait for their outcomes.
 */
export type CommandStream = object;

export interface GetRequest {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** Number of responses to wait for; overrides the keyspace's R. */
  readonly r?: ConsistencyLevel;
  /**
   * Data center of the node that received the client's request, which defines `local`. Defaults to
   * this node's data center.
   */
  readonly home?: string;
  /**
   * The context of this key in the client's causal session. The result must cover this context,
   * which gives read-your-writes and monotonic reads.
   */
  readonly after?: VersionVector;
  /** The bytes that the reader needs, by default all. A large string may come as an excerpt. */
  readonly ranges?: readonly ByteRange[] | undefined;
  /** If set, the leader executes the read, after the earlier commands of the stream. */
  readonly stream?: CommandStream | undefined;
}

export type GetOutcome =
  | {
      readonly kind: 'found';
      /** The live values of the key: at least one, with the latest hybrid time first. */
      readonly values: readonly LiveValue[];
      /** Outcome of the keyspace's merge function; absent if it had no siblings to merge. */
      readonly merge?: MergeReport | undefined;
      readonly context: VersionVector;
      readonly receipt: Receipt;
    }
  | { readonly kind: 'missing'; readonly context: VersionVector; readonly receipt: Receipt }
  | NoResponse;

/**
 * `merged`: the siblings became one value. `unmerged`: merging failed, and `values` contains the
 * siblings.
 */
export type MergeReport =
  | { readonly kind: 'merged'; readonly siblingsCount: number }
  | { readonly kind: 'unmerged'; readonly why: string };

/** What clients are told if NoResponse.isUndecided is set. */
export const UNDECIDED_CAUSE = 'a key is locked by an undecided transaction across replica groups';

export interface NoResponse extends Progress {
  readonly kind: 'no-answer';
  /**
   * Set if enough replicas responded, but the merged context of all reachable replicas does not
   * cover `after`.
   */
  readonly isBehind?: true;
  /**
   * Set if enough replicas responded, but some do not count because they are being rebuilt after a
   * disk loss.
   */
  readonly isRebuilding?: true;
  /** Set if a replica has waited in vain for a transaction across groups (undecided.ts). */
  readonly isUndecided?: true;
}

/** A sibling that is neither deleted nor expired. */
export interface LiveValue {
  readonly value: Buffer;
  /** Expiry time in milliseconds since 1970; 0 means no expiry. */
  readonly expiresAt: number;
  /** The dot of the write that created the value. */
  readonly dot: Dot;
  readonly time: HybridTime;
  /**
   * Set if the value is an envelope (datatypes/envelope.ts): that of a collection, or that of a
   * paged string, which no GetRequest returns.
   */
  readonly isCollection?: true | undefined;
  /** Set if `value` has only the ranges that a read has requested, or that an edit has read. */
  readonly excerpt?: Excerpt | undefined;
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
  /**
   * With the condition `unchanged`: how many live values the writer has seen. The condition fails
   * if fewer are left, which the context cannot show, because an expiry is not a write. Set it
   * through usableValueCount().
   */
  readonly valueCount?: number | undefined;
  /**
   * Whether to return the old value (SET … GET). The request then fails like an unmet condition if
   * the key holds a collection, unless `replacesAnyType` is set.
   */
  readonly returnPrevious?: boolean;
  readonly replacesAnyType?: true;
  /** Number of acknowledgements to wait for; overrides the keyspace's W. */
  readonly w?: ConsistencyLevel;
  /**
   * Data center of the node that received the client's request, which defines `local`. Defaults to
   * this node's data center.
   */
  readonly home?: string;
  /**
   * If set, the write applies only if the key has no sibling (value or tombstone) with a later
   * hybrid time. This keeps the retry of an indeterminate write from overwriting newer writes.
   */
  readonly before?: HybridTime;
  /** If set, the leader executes even a plain put, after the earlier commands of the stream. */
  readonly stream?: CommandStream | undefined;
}

/** The first release whose writes and contexts have a number of values. */
const VALUE_COUNT_RELEASE = 8;

/** Returns `valueCount`, or undefined while some members could not decode it. */
export function usableValueCount(
  cluster: { hasRelease(release: number): boolean },
  valueCount: number | undefined,
): number | undefined {
  return cluster.hasRelease(VALUE_COUNT_RELEASE) ? valueCount : undefined;
}

/** Returns the number of live siblings that a read has found, before any merge function. */
export function countValues(read: Exclude<GetOutcome, NoResponse>): number {
  if (read.kind === 'missing') return 0;
  return read.merge?.kind === 'merged' ? read.merge.siblingsCount : read.values.length;
}

/** A write on its way to the node that gives it a time or a log position. */
export interface IssuedWrite extends WriteRequest {
  readonly issuer: Issuer;
}

/**
 * `absent`: only if the key has no live value (NX). `present`: only if it has one (XX).
 * `unchanged`: only if `context` covers every sibling of the key, tombstones included, and none of
 * the writer's `valueCount` values has expired.
 */
export type Condition = 'absent' | 'present' | 'unchanged';

export type Change =
  | {
      readonly kind: 'put';
      readonly value: Buffer;
      readonly expiresAt: PutExpiry;
      /** See LiveValue. Only a transaction may set this. */
      readonly isCollection?: true | undefined;
      /**
       * In an active-active keyspace: the edits that have led to this hash, set or sorted set.
       * Without them, a collection replaces the key's value as a whole.
       */
      readonly changes?: ElementChanges | undefined;
    }
  /**
   * Writes a tombstone if the key has a live value; otherwise condition-failed. With `changes`, it
   * only removes the last elements of a collection, and spares concurrent writes.
   */
  | { readonly kind: 'delete'; readonly changes?: ElementChanges | undefined }
  /** Changes the expiry of the live value (0: never, PERSIST); otherwise condition-failed. */
  | { readonly kind: 'expire'; readonly expiresAt: number }
  /**
   * A read-modify-write that computes the new value from the previous value. The outcome is
   * condition-failed if there is nothing to write.
   */
  | Edit;

/**
 * The expiry of a put: milliseconds since 1970, or 0 for no expiry; `default` for the keyspace's
 * default; `keep` for the expiry of the old value (KEEPTTL).
 */
export type PutExpiry = number | 'default' | 'keep';

export type WriteOutcome =
  | WriteOk
  /** The condition did not hold, and nothing was written. */
  | { readonly kind: 'condition-failed'; readonly previous: LiveValue | undefined }
  | NotApplied
  /** Fewer than W replicas acknowledged the write in time, so it may or may not become visible. */
  | (Progress & { readonly kind: 'indeterminate' });

/** Too few nodes could accept the write. Nothing was written anywhere, so a retry is safe. */
export interface NotApplied extends Progress {
  readonly kind: 'not-applied';
  /**
   * The disk error (for example, a full disk) of a node that would otherwise have accepted the
   * write.
   */
  readonly why?: { readonly code: ErrorCode; readonly message: string };
}

export interface WriteOk {
  readonly kind: 'ok';
  /** The permanent, unique identifier of this write. */
  readonly dot: Dot;
  readonly context: VersionVector;
  readonly previous: LiveValue | undefined;
  readonly receipt: WriteReceipt;
  /** The encoded object that the replicas have stored. Only the coordinator may have it. */
  readonly object?: Buffer;
  /** Orders the keyspace events of the write. See ClusterView.ranksWrites. */
  readonly rank?: Rank | undefined;
}

/** A put on the fast path. The time is absent from a placeholder. */
export interface WrittenPut extends Dot {
  readonly time?: HybridTime;
}

/**
 * The fast path. It accepts reads and writes that use the keyspace's default consistency levels and
 * have no option other than a time to live. The requests of all clients in one event-loop tick are
 * batched (replication/fast-path/fast-path.ts).
 */
export interface FastPathRequests {
  /** The fast-path counters; absent if this implementation keeps none. */
  readonly counters?: FastPathCounters;
  /**
   * Whether this node holds a read lease, or has asked for a lease. A server must then poll the
   * sockets before it starts a command that has arrived (replication/register/lease-rules.ts).
   */
  readonly holdsLease?: boolean;
  /**
   * Reads a key. If this returns true, it has called one of the expect methods of `answers`, and
   * will call confirm() or correct() once for that result, unless the result is final. If it
   * returns false, the request is not eligible for the fast path, nothing has happened, and the
   * caller must send a GetRequest. Throws NO_SUCH_KEYSPACE for an unknown keyspace.
   */
  get(keyspace: KeyspaceNumber, key: ByteSpan, replies: PreparedReplies): boolean;
  /**
   * Writes a value, with the same contract as get(). The span may be reused when this returns, but
   * the bytes of the value must never change, because a linearizable write does not copy them.
   */
  put(
    keyspace: KeyspaceNumber,
    key: ByteSpan,
    value: FastPathValue,
    replies: PreparedReplies,
  ): boolean;
  /**
   * Deletes a key, with the same contract as get(). The result is always corrected: to `ok`,
   * or to `condition-failed` if the key had no value. The delete is not
   * ordered with respect to other in-flight requests for the key.
   */
  delete(keyspace: KeyspaceNumber, key: ByteSpan, replies: PreparedReplies): boolean;
  /**
   * Loads the local copy from disk into memory after the fast path declined a request, so that a
   * second attempt may be accepted. Returns undefined if the request was declined for another
   * reason. Never rejects.
   */
  load(keyspace: KeyspaceNumber, key: ByteSpan): Promise<void> | undefined;
  /** Like load(), for the key of a request that will follow. Nothing waits for it. */
  prefetch?(keyspace: KeyspaceNumber, key: ByteSpan): void;
}

/** Maximum size of a key on the fast path. A larger value extends the timeout of its batch. */
export const SMALL_PART_BYTES_MAX = 16 * 1024;
/** Maximum size of a value that is written in a batch. A larger value would gain nothing. */
export const BATCHED_VALUE_BYTES_MAX = 1024 * 1024;

export class FastPathValue extends ByteSpan {
  /** Expiry time in milliseconds since 1970; 0 means no expiry. */
  expiresAt = 0;
}

/**
 * A batch of forwarded requests, which run in order. While a put in such a batch has no outcome,
 * its client's next request for the key must join the batch, or wait if it has no room.
 */
export interface OrderedBatch {
  readonly hasRoom: boolean;
}

/**
 * The speculative results of one client's fast-path requests, in order. A result is computed
 * immediately from the local copy, and becomes valid once the other replicas confirm it. The result
 * of a forwarded request is a placeholder, which is always corrected.
 */
export interface PreparedReplies {
  /**
   * Whether requests may be forwarded. If false, the client must be redirected to a primary of the
   * key.
   */
  readonly mayForward: boolean;
  /** Whether the requests come from another node, which counts them in its metrics. */
  readonly isForwarded: boolean;
  readonly issuer: Issuer;
  /** Maximum value size for the fast path. A larger value must be read with a GetRequest. */
  readonly valueBytesMax: number;
  /**
   * Lets the reads that a connection starts in one step share one reading of the clocks.
   * The store records the lease that it has found running, and the connection clears it before it
   * starts further commands.
   */
  readonly leaseCheck?: { running: object | undefined };
  /** Whether expectValue() uses only the length of the value, whose bytes may then be absent. */
  readonly ignoresValue?: boolean;
  /** The ranges of the read that is being offered. */
  readonly ranges?: GetRequest['ranges'];
  /** The batch that the request must join. It must have room. */
  readonly follows?: OrderedBatch | undefined;
  /** Whether the request belongs to a command that has requests for other keys in flight. */
  readonly isFurtherKey?: boolean;
  /** See KeyList.isAdmitted. */
  readonly isAdmitted?: boolean;
  /** WriteRequest.before for a put that must be repeated. The client checks the first attempt. */
  readonly before?: HybridTime;
  /**
   * The three expect methods record a speculative result and return its number. They copy their
   * arguments: only the receipt remains valid after the call, and it is complete once the result is
   * confirmed. A final result needs no other replica and is never confirmed. With `isRemote`,
   * this node has not looked at any copy, so the actual result may be a value of any size.
   */
  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number;
  expectMissing(
    context: VersionVector | ByteSpan,
    receipt: Receipt,
    isFinal: boolean,
    isRemote?: boolean,
  ): number;
  /** Records the speculative result of a write. `batch` is set if the write is forwarded. */
  expectWritten(
    receipt: WriteReceipt,
    put: WrittenPut,
    context: ByteSpan,
    batch?: OrderedBatch,
  ): number;
  /**
   * Called when put() is about to decline because the key is on disk. Returns whether the client
   * will load the key and repeat the request, which then does not count as unbatched.
   */
  waitForKey?(): boolean;
  /**
   * Called instead of correct() for a read that must run unbatched, and whose value may be large.
   * The client then sends a GetRequest when it has room. Without this method, the store does.
   */
  takeBack?(response: number): void;
  /** Offers to end a read without a result, because a replica differs from the local copy. */
  tryDrop?(response: number): boolean;
  /** Returns the ranges with which the store runs a read that has left its batch. */
  rangesOf?(response: number): GetRequest['ranges'];
  /** Confirms that the speculative result is correct. Never called from within get() or put(). */
  confirm(response: number): void;
  /**
   * Replaces the speculative result with the actual outcome. Never called from within get() or
   * put().
   */
  correct(response: number, outcome: GetOutcome | WriteOutcome | Failure): void;
}

/** The local copy that a fast-path read found. */
export interface FoundCopy {
  /** Whether the bytes of `value` never change, so that a reply may keep them without a copy. */
  readonly isValueStable?: boolean;
  readonly value: ByteSpan;
  /** Expiry time in milliseconds since 1970; 0 means no expiry. */
  readonly expiresAt: number;
  /** The dot of the write that created the value. */
  readonly dot: Dot;
  readonly time: HybridTime;
  /** The key's context, encoded by writeVector(). */
  readonly context: ByteSpan;
}

/**
 * A fast path that declines everything, so every request is sent as a GetRequest or WriteRequest.
 */
export const NO_FAST_PATH: FastPathRequests = {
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

/** The nodes, durability and epoch with which a request succeeded. */
export interface Receipt {
  /** The nodes whose copies were read, or that stored the write. */
  readonly nodes: readonly NodeId[];
  /** The subset of `nodes` that are fallbacks for unreachable primaries. */
  readonly fallbacks: readonly NodeId[];
  /** How durable the data is on each of these nodes. */
  readonly durability: Durability;
  readonly epoch: number;
  /**
   * The fencing token of the value that was read or written, which increases with each write of the
   * key. Undefined outside linearizable keyspaces and if there is no value.
   */
  readonly token?: number | undefined;
}

/** The receipt of a write. Its node lists grow as late acknowledgements arrive. */
export interface WriteReceipt extends Receipt {
  /** Resolves when every primary has responded, or the deadline has passed. */
  readonly settled: Promise<void>;
  /** Set for a write of the log, whose further copies Transactions.countCopies() can find. */
  readonly entries?: EntryRange | undefined;
  /**
   * Set for a write across replica groups. Once it is settled, this has a receipt for each group.
   */
  readonly groups?: readonly WriteReceipt[] | undefined;
}

/** Lets the replicas omit unwanted keys. A page may still have such keys, so callers filter too. */
export interface KeyFilter {
  /** A glob that parseClientGlob() has accepted. */
  readonly pattern?: Buffer | undefined;
  /** The name of a type, as TYPE returns it. */
  readonly type?: string | undefined;
}

export interface ListRequest extends KeyFilter {
  readonly keyspace: KeyspaceNumber;
  /** The start position, or `next` of the previous page. */
  readonly from: KeyPosition;
  /** The last slot to list, which must not be before `from`; by default the last of all. */
  readonly lastSlot?: Slot | undefined;
  /** Approximate number of keys to return. Even an empty page need not be the last page. */
  readonly count: number;
  /** Whether to list a key that any queried replica holds, even if a read would not find it. */
  readonly includesStale?: boolean;
}

/**
 * A position in a listing. It is followed by all keys of later slots, and by the keys of `slot`
 * that are greater than `after`.
 */
export interface KeyPosition {
  readonly slot: Slot;
  readonly after?: Buffer | undefined;
}

export type KeyPage =
  | {
      readonly kind: 'page';
      readonly keys: readonly Buffer[];
      /** Contains the elements of `keys` that are known to have the requested type. */
      readonly typedKeys?: ReadonlySet<Buffer>;
      readonly next: KeyPosition | undefined;
    }
  | NoResponse;

export type KeyOutcome = GetOutcome | WriteOutcome | Failure;

/**
 * The keys of a command, and the receiver of their outcomes. Keys are named by their indexes, so
 * that a key costs neither a promise nor a closure.
 */
export interface KeyList {
  readonly count: number;
  /**
   * If false, an outcome may lack its dot, context, time and expiry, and only its value outlasts
   * the call of onOutcome().
   */
  readonly needsVersions: boolean;
  /** The ranges of all reads. */
  readonly ranges?: GetRequest['ranges'];
  /** Whether the keys have been admitted together, so that batches take them at any load. */
  readonly isAdmitted?: boolean;
  /** Whether the values of all outcomes may be empty. */
  readonly ignoresValues?: boolean;
  /** Whether a found value may be empty, but needs its context. Constant during the read. */
  needsOnlyVersion?(index: number): boolean;
  /** Whether a read ends as not wanted if a replica differs from the local copy. */
  dropsDiffering?(index: number): boolean;
  keyAt(index: number): Buffer;
  /** Whether the command still needs the outcome of a read that has had to wait. */
  isWanted(index: number): boolean;
  /**
   * Called once for each request, possibly before read() or write() returns. The outcome is
   * undefined if the read was not wanted. It must neither throw nor start a request. A read
   * `isConfirmed` if it returns the local copy as it was during read().
   */
  onOutcome(index: number, outcome: KeyOutcome | undefined, isConfirmed: boolean): void;
}

/** Runs requests without options, in no particular order. Errors are reported as outcomes. */
export interface KeyRequests {
  /** Whether the caller should wait for an outcome before it starts another request. */
  readonly isFull: boolean;
  read(index: number): void;
  write(index: number, change: Change): void;
}

/**
 * Like FastPathRequests, but only for keys that this node coordinates: it never forwards a request.
 */
export interface LocalRequests {
  get(key: KeySpan, replies: PreparedReplies): boolean;
  put(key: KeySpan, value: FastPathValue, replies: PreparedReplies): boolean;
  load(key: KeySpan): Promise<void> | undefined;
}
