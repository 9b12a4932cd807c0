// The messages with which two replicas compare a slot in ranges of keys
// (replication/repair/key-ranges.ts).

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { Digest } from '../../../parts/storage/engine-key.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';

/** Consecutive keys of a slot in byte order. An undefined bound is the bound of the slot. */
export interface KeyRange {
  readonly slot: Slot;
  /** The range begins after this key. */
  readonly after: Buffer | undefined;
  /** The last key of the range (inclusive). */
  readonly last: Buffer | undefined;
}

export interface RangeBucketsRequest extends KeyRange {
  readonly kind: 'compare-range-buckets';
  readonly keyspace: KeyspaceNumber;
  /** One digest for each bucket. */
  readonly digests: Buffer;
}

export interface RangesRequest {
  readonly kind: 'compare-ranges';
  readonly keyspace: KeyspaceNumber;
  readonly salt: number;
  readonly ranges: readonly FingerprintedRange[];
}

export interface FingerprintedRange extends KeyRange {
  /** One bit for each bucket that is compared. */
  readonly buckets: number;
  /** Fingerprints of the sender's keys in these buckets of the range, in the order of the keys. */
  readonly fingerprints: Buffer;
}

/**
 * Like `compare-ranges`, for the keys that each side has written or removed since a sync point. A
 * removed key has the empty version.
 */
export interface ChangedRangesRequest extends Omit<RangesRequest, 'kind' | 'ranges'> {
  readonly kind: 'compare-changes';
  readonly ranges: readonly ChangedRange[];
}

export interface ChangedRange extends FingerprintedRange {
  /** A sequence number of the receiver's engine. */
  readonly changedSince: number;
}

export interface SyncPointsRequest {
  readonly kind: 'read-sync-points';
  readonly keyspace: KeyspaceNumber;
  /** The sender's node number. */
  readonly from: number;
  readonly slots: readonly Slot[];
}

export interface SyncPointsReply {
  readonly kind: 'sync-points';
  /** One for each requested slot. `own` is the sequence of the node that replies. */
  readonly points: readonly (SyncPoint | undefined)[];
}

export interface RangesReply {
  readonly kind: 'ranges';
  /** Results in request order. If trailing ranges are missing, the sender requests them again. */
  readonly ranges: readonly ComparedRange[];
  /** Whether the receiver may be missing acknowledged writes in any of the requested slots. */
  readonly isRebuilding: boolean;
}

/** A sequence number of this node's engine, and one of a peer's (replica/sync-points.ts). */
export interface SyncPoint {
  readonly own: number;
  readonly peer: number;
}

export interface FingerprintMatch {
  /** The digests of all compared keys of the receiver, combined with XOR. */
  readonly digest: Digest;
  /** Indexes of the fingerprints that match no key of the receiver. */
  readonly unmatched: readonly number[];
  /** Keys of the receiver that match no fingerprint. */
  readonly keys: readonly { readonly key: Buffer; readonly version: ObjectVersion }[];
}

export interface ComparedRange extends FingerprintMatch {
  /** The last key that the result covers, or undefined if it covers the whole range. */
  readonly stoppedAt: Buffer | undefined;
}
