// The messages of purges (tombstone-gc/purge.ts) and of digest baselines
// (repair/digest-baselines.ts). message-codec.ts defines their encoding.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { Dot } from '../../causality/dot.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { SlotKey } from '../addressing.ts';

export type PurgeRequest = OpenPurgeRequest | RaiseWatermarksRequest | BaselineRequest;
export type BaselineRequest = BaselineSlotsRequest | BaselineKeysRequest;
export type PurgeReply = PurgeOpened | BaselineDigests | ChangedKeys;

/** Begins a purge of these slots. Reply: `purge-opened`. */
export interface OpenPurgeRequest {
  readonly kind: 'open-purge';
  readonly keyspace: KeyspaceNumber;
  readonly slots: readonly Slot[];
  /** The sender's node number, and the epoch of the topology that it uses for routing. */
  readonly leader: number;
  readonly epoch: number;
  /** The union of the watermarks of these slots, as far as the sender knows them. */
  readonly watermark: VersionVector;
}

export interface PurgeOpened {
  readonly kind: 'purge-opened';
  readonly token: number;
  /** A dot that is not older than the last write of this node in any slot. */
  readonly last: Dot;
  /** The position up to which the node has applied or skipped the log of the slots. */
  readonly position: number;
  /** Values that expired before this time may be erased, in milliseconds since 1970. */
  readonly erasableMs: number;
  /** The slots for which the node participates in the purge, each with its watermark. */
  readonly slots: readonly SlotWatermark[];
  /** The slots that the node must scan to find all dead keys. */
  readonly unindexed: readonly Slot[];
  /** The dots of non-primary nodes that prevent dead keys from being purged. */
  readonly outsiders: readonly SlotWatermark[];
}

/**
 * Ends the purge. All primaries have the writes that these watermarks cover. Reply: `raised`, when
 * the watermarks are durable.
 */
export interface RaiseWatermarksRequest {
  readonly kind: 'raise-watermarks';
  readonly keyspace: KeyspaceNumber;
  /** The token from the reply `purge-opened`. */
  readonly token: number;
  /**
   * The expiry cutoff in milliseconds since 1970. All primaries treat values that expire by this
   * time as expired.
   */
  readonly nowMs: number;
  readonly slots: readonly SlotWatermark[];
  /** The slots that all primaries scan for dead keys. */
  readonly swept: readonly Slot[];
}

/**
 * `take-baseline` takes a baseline of the digests of the slots. Reply: `digest-list`.
 * `list-changes` narrows the baseline to the slots, or ends it if there are none. Reply:
 * `changed-keys`.
 */
export interface BaselineSlotsRequest {
  readonly kind: 'take-baseline' | 'list-changes';
  readonly keyspace: KeyspaceNumber;
  /** Identifies the baseline. The sender chooses the token. */
  readonly token: number;
  readonly slots: readonly Slot[];
}

/**
 * Reads the digests of some keys. Reply: `digest-list`, with two digests per key: the baseline
 * digest and the current digest.
 */
export interface BaselineKeysRequest {
  readonly kind: 'digest-keys';
  readonly keyspace: KeyspaceNumber;
  readonly token: number;
  readonly keys: readonly SlotKey[];
}

export interface SlotWatermark {
  readonly slot: Slot;
  readonly watermark: VersionVector;
}

export interface BaselineDigests {
  readonly kind: 'digest-list';
  /** The digests, eight bytes each, in request order. */
  readonly digests: Buffer;
}

export interface ChangedKeys {
  readonly kind: 'changed-keys';
  readonly keys: readonly SlotKey[];
}
