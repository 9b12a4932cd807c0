// The messages between nodes that concern data: requests and their replies. message-codec.ts
// defines their encoding. A message may be lost, late or duplicated, so every request is idempotent
// except `coordinate-write`, `coordinate-many` and `log-execute`, which are never sent twice and
// are executed at most once.

import type { ErrorCode } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { ByteRange } from '../../../parts/datatypes/strings/excerpt.ts';
import type { Dot } from '../../causality/dot.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt } from '../addressing.ts';
import type { NodeDigests } from '../hash-tree.ts';
import type {
  GetOutcome,
  GetRequest,
  Receipt,
  WriteOk,
  WriteOutcome,
  WriteRequest,
} from '../request.ts';
import type { Issuer } from '../write-guard.ts';
import type { CatchUpReply, CatchUpRequest } from './catch-up-messages.ts';
import type { ConsensusReply, ConsensusRequest } from './consensus-messages.ts';
import type { FeedReply, FeedRequest } from './feed-messages.ts';
import type { LeaseReply, LeaseRequest } from './lease-messages.ts';
import type { ListingReply, ListingRequest } from './listing-messages.ts';
import type { LogReply, LogRequest } from './log-messages.ts';
import type { PurgeReply, PurgeRequest, SlotWatermark } from './purge-messages.ts';
import type {
  ChangedRangesRequest,
  RangeBucketsRequest,
  RangesReply,
  RangesRequest,
  SyncPointsReply,
  SyncPointsRequest,
} from './range-messages.ts';
import type { SnapshotReply, SnapshotRequest } from './snapshot-messages.ts';
import type { StringPagesReply, StringPagesRequest } from './string-messages.ts';
import type { TransferReply, TransferRequest } from './transfer-messages.ts';
import type { UsageReply, UsageRequest } from './usage-messages.ts';

/** The requests that replication serves (replication/replication-responder.ts). */
export type ReplicationRequest =
  /** Merges an object into the receiver's copy. Reply: `stored`, once the copy is durable. */
  | StoreRequest
  /**
   * Like `store-copy`, but sent to a fallback, which also stores a hint for the unreachable node
   * numbered `target`.
   */
  | HintRequest
  /**
   * Compares hash tree nodes over the slots that both sender and receiver own. Reply: `digests`.
   */
  | CompareRequest
  /** Compares the bucket digests of a range of keys. Reply: `buckets`. */
  | RangeBucketsRequest
  /** Compares the key fingerprints of some ranges of keys. Reply: `ranges`. */
  | RangesRequest
  | ChangedRangesRequest
  /** Reads when the receiver last found slots in sync with the sender. Reply: `sync-points`. */
  | SyncPointsRequest
  /** Merges several objects into the receiver's copies. Reply: `stored-many`, once durable. */
  | StoreManyRequest
  /**
   * Requests the indexes of the versions that differ from the receiver's copies. Reply:
   * `compared-many`.
   */
  | (ItemsRequest & { readonly kind: 'compare-many' })
  /** Reads the receiver's version of a key, without its values. Reply: `version`. */
  | (KeyAt & { readonly kind: 'read-version' })
  /** Reads the receiver's full copy of a key. Reply: `object`. */
  | (KeyAt & { readonly kind: 'read-object' })
  /** Like `read-object`, without the wait for tentative puts. */
  | (KeyAt & { readonly kind: 'read-tentative' })
  /**
   * Forwards a read to a coordinator, because the sender is not a primary of the key. Reply: `got`
   * or `refused`.
   */
  | (Omit<GetRequest, 'ranges'> & { readonly kind: 'coordinate-get' })
  /** Like `coordinate-get`, for a read of ranges. */
  | (GetRequest & { readonly kind: 'coordinate-ranges'; readonly ranges: readonly ByteRange[] })
  | StringPagesRequest
  /**
   * Forwards a write to a coordinator, because the sender is not a primary of the key. Reply:
   * `wrote` or `refused`.
   */
  | (WriteRequest & Sent & Partial<Pick<Issuer, 'cutoff'>> & { readonly kind: 'coordinate-write' })
  | PurgeRequest
  /** Reads the receiver's purge watermarks of some slots. Reply: `watermarks`. */
  | WatermarksRequest
  /**
   * Forwards fast-path requests to a coordinator (forwarded-items.ts). Reply: `coordinated-many`.
   */
  | (ItemsRequest & Sent & { readonly kind: 'coordinate-many' })
  /**
   * Reads the receiver's copies or versions of several keys (read-items.ts). Reply: `read-copies`.
   */
  | (ItemsRequest & { readonly kind: 'read-many' })
  | HintsRequest
  | CatchUpRequest
  | LeaseRequest
  | TransferRequest;

export type Request =
  | ReplicationRequest
  /** Counts the receiver's live keys in a set of slots. Reply: `count`. */
  | CountRequest
  | ListingRequest
  /** Begins or continues a flush, which deletes all keys of a keyspace. Reply: `position`. */
  | BeginFlushRequest
  /**
   * Marks all writes of the keyspace that the watermark covers as obsolete. Reply: `flushed`, once
   * that is durable.
   */
  | FlushRequest
  /** Consensus requests for the next topology decision. */
  | ConsensusRequest
  /** Fetches the receiver's copies of all keys in a range of slots. Reply: `copies`. */
  | CopyRequest
  /** Exchanges topology state between the sender and the receiver. Reply: `topology`. */
  | TopologyRequest
  /** Awaits the receiver's earlier writes. Reply: `topology`. */
  | FinishWritesRequest
  /** A request from one node's Redis server to another's. Reply: `server-says`. */
  | { readonly kind: 'ask-server'; readonly call: Buffer }
  | RestoreManyRequest
  | ReservationRequest
  | BacklogRequest
  | UsageRequest
  | LogRequest
  | FeedRequest
  | SnapshotRequest
  /** Reads the receiver's monotonic clock (protocol/leader-clocks.ts). Reply: `clock`. */
  | { readonly kind: 'read-clock' };

/**
 * Writes the values of objects from a backup (restore/restore-batches.ts). Reply: `restored-many`.
 */
export interface RestoreManyRequest extends ItemsRequest {
  readonly kind: 'restore-many';
  /** See WriteRequest.before. */
  readonly before: number;
}

/** Records that a node may stop (node/control/members/stop-reservations.ts). Reply: `reserved`. */
export interface ReservationRequest {
  readonly kind: 'reserve-stop';
  /** The node number, and the gossip generation of the process that may stop. */
  readonly node: number;
  readonly generation: number;
  /** Identifies the reservation. A later request with the same token replaces it. */
  readonly token: number;
  /** How long the reservation lasts; 0 withdraws it. */
  readonly forMs: number;
}

export interface ReservationReply {
  readonly kind: 'reserved';
  /** The numbers of all nodes for which the receiver holds a reservation. */
  readonly nodes: readonly number[];
}

/** Asks for the repairs that the receiver has not finished. Reply: `backlog`. */
export interface BacklogRequest {
  readonly kind: 'read-backlog';
}

export interface BacklogReply {
  readonly kind: 'backlog';
  /** Number of hints that the receiver has yet to deliver. */
  readonly hints: number;
  readonly isRebuilding: boolean;
}

export interface StoreRequest extends KeyAt {
  readonly kind: 'store-copy';
  readonly object: Buffer;
}

/** Keys with their objects, or versions, in the format of batch-items.ts. */
export interface ItemsRequest {
  readonly keyspace: KeyspaceNumber;
  readonly items: Buffer;
}

/** What a replica has after it has stored an object. */
export interface StoreReport {
  /** It also lets a coordinator detect that its own disk was rolled back. */
  readonly context: VersionVector;
  /** See replication/register/put-rules.ts. */
  readonly verdict?: number | undefined;
}

/** The report of a replica whose copy has writes that an item of a batch does not cover. */
export interface OtherCopy extends StoreReport {
  /** Zero-based index of the item in the request. */
  readonly index: number;
}

export interface StoreManyRequest extends ItemsRequest {
  readonly kind: 'store-many';
}

/** A request that carries copies to a replica. */
export type CopiesRequest = StoreRequest | StoreManyRequest;

/** Stores these objects, each with a hint for the node numbered `target`. Reply: `stored-many`. */
export interface HintsRequest extends ItemsRequest {
  readonly kind: 'store-hints';
  readonly target: number;
}

/** The results of a `coordinate-many`; forwarded-items.ts describes them. */
export interface CoordinatedMany {
  readonly kind: 'coordinated-many';
  readonly receipts: readonly Receipt[];
  readonly results: Buffer;
  /**
   * Indexes of the entries in `results` that are invalid, and their actual outcomes. An undefined
   * outcome means that the request was not executed.
   */
  readonly corrected: readonly number[];
  readonly corrections: readonly (GetOutcome | RemoteWriteOutcome | undefined)[];
}

export interface HintRequest extends KeyAt {
  readonly kind: 'store-hint';
  readonly target: number;
  readonly object: Buffer;
}

export interface CompareRequest {
  readonly kind: 'compare-digests';
  readonly keyspace: KeyspaceNumber;
  /** Node number of the sender. Only slots of which both nodes are primaries are compared. */
  readonly from: number;
  /** Nodes of the hash tree over the shared slots (comparison.ts). */
  readonly nodes: readonly NodeDigests[];
}

export interface BeginFlushRequest {
  readonly kind: 'begin-flush';
  readonly keyspace: KeyspaceNumber;
  /** The flush token from the `position` reply; 0 to begin a flush. */
  readonly token: number;
}

export interface FlushRequest {
  readonly kind: 'flush';
  readonly keyspace: KeyspaceNumber;
  readonly token: number;
  readonly watermark: VersionVector;
}

export interface WatermarksRequest {
  readonly kind: 'read-watermarks';
  readonly keyspace: KeyspaceNumber;
  /** A bitmap of the requested slots: one bit per slot, 2,048 bytes. */
  readonly slots: Buffer;
}

export interface CopyRequest {
  readonly kind: 'copy-slots';
  readonly keyspace: KeyspaceNumber;
  readonly from: CopyPosition;
  /** The last slot of the range, inclusive. */
  readonly toSlot: Slot;
}

/**
 * A position in the storage engine's key order: after the given key of the slot, or at the start of
 * the slot.
 */
export interface CopyPosition {
  readonly slot: Slot;
  readonly after: Buffer | undefined;
}

export interface FinishWritesRequest extends Omit<TopologyRequest, 'kind'> {
  readonly kind: 'finish-writes';
}

export interface TopologyRequest {
  readonly kind: 'exchange-topology';
  /** The epoch of the topology that the sender uses for routing. */
  readonly epoch: number;
  /** The sender's encoded topology, included if the receiver may not have it. */
  readonly topology?: Buffer | undefined;
}

/**
 * `sentMs` is the time at which the client began to wait, on the receiver's monotonic clock
 * (leader-clocks.ts). The receiver uses it to compute how late the request is
 * (node/transport/late-writes.ts).
 */
export interface Sent {
  readonly sentMs: number;
}

export interface CountRequest {
  readonly kind: 'count-keys';
  readonly keyspace: KeyspaceNumber;
  /** A bitmap of the requested slots: one bit per slot, 2,048 bytes. */
  readonly slots: Buffer;
}

export type Reply =
  | (StoreReport & { readonly kind: 'stored' })
  /**
   * `others` lists the items whose stored copies contain writes that the sent object does not
   * cover.
   */
  | { readonly kind: 'stored-many'; readonly others: readonly OtherCopy[] }
  /** `differing` holds the indexes of the items that differ, in ascending order. */
  | { readonly kind: 'compared-many'; readonly differing: readonly number[] }
  | VersionReply
  | { readonly kind: 'object'; readonly object: Buffer | undefined }
  | StringPagesReply
  | { readonly kind: 'got'; readonly outcome: GetOutcome }
  | CoordinatedMany
  | { readonly kind: 'read-copies'; readonly entries: Buffer }
  | { readonly kind: 'wrote'; readonly outcome: RemoteWriteOutcome }
  | ListingReply
  | { readonly kind: 'count'; readonly count: number }
  /** The hash tree nodes that differ. */
  | { readonly kind: 'digests'; readonly nodes: readonly NodeDigests[] }
  /** One bit for each bucket that differs. */
  | { readonly kind: 'buckets'; readonly differing: number }
  | RangesReply
  | SyncPointsReply
  | CatchUpReply
  | PurgeReply
  | { readonly kind: 'raised' }
  | FlushPosition
  | { readonly kind: 'flushed' }
  | ConsensusReply
  | Watermarks
  | CopiesReply
  | TopologyReply
  | { readonly kind: 'server-says'; readonly response: Buffer }
  | ReservationReply
  | BacklogReply
  | { readonly kind: 'restored-many'; readonly declined: readonly number[] }
  | UsageReply
  | { readonly kind: 'log-nominated' }
  | LeaseReply
  | LogReply
  | FeedReply
  | TransferReply
  | SnapshotReply
  | { readonly kind: 'clock'; readonly ms: number }
  | Refused;

export interface CopiesReply {
  readonly kind: 'copies';
  /** Keys with their objects, in the format of batch-items.ts. */
  readonly items: Buffer;
  /** The position at which the next page begins; undefined if the range is complete. */
  readonly next: CopyPosition | undefined;
}

/** A node's watermarks for the slots that it is going to hand over. */
export interface Watermarks {
  readonly kind: 'watermarks';
  /** The keyspace-wide watermark, which is set by flushes. */
  readonly whole: VersionVector;
  /** The per-slot watermarks. Slots without a watermark are omitted. */
  readonly watermarks: readonly SlotWatermark[];
  /** Slots that the node cannot hand over yet, because its local copy is being rebuilt. */
  readonly rebuilding: readonly Slot[];
}

export interface TopologyReply {
  readonly kind: 'topology';
  /** The epoch of the topology that the node uses for routing. */
  readonly epoch: number;
  /**
   * The latest epoch that the node has fully adopted: no request that it started under an earlier
   * epoch is still in flight.
   */
  readonly taken: number;
  /** The node's encoded topology, if it is newer than the requester's. */
  readonly topology: Buffer | undefined;
  /**
   * A bitmap (2,048 bytes) of the slots that every previous replica has handed over to the node.
   * Empty if there are no such slots.
   */
  readonly handedOver: Buffer;
  /**
   * Whether the node still stores hints, or copies of slots that have migrated away. If so, it may
   * not leave yet.
   */
  readonly keepsForOthers: boolean;
  /** The incarnation under which the node writes. */
  readonly incarnation: number;
}

export interface VersionReply {
  readonly kind: 'version';
  readonly version: ObjectVersion | undefined;
  /**
   * Set if the copy may lack acknowledged writes, so the reply does not count toward a majority:
   * the slot is being rebuilt, or the sender is a fallback that reaches R primaries.
   */
  readonly isRebuilding?: true;
  /** See objects/expiry-rules.ts. */
  readonly hasExpiryMark?: true;
}

/** The reply to `begin-flush`. */
export interface FlushPosition {
  readonly kind: 'position';
  readonly token: number;
  /** A dot that is not older than the last write of this node. */
  readonly last: Dot;
}

/** The request failed on this node. The sender can conclude nothing else from it. */
export interface Refused {
  readonly kind: 'refused';
  readonly code: ErrorCode;
  readonly why: string;
  readonly fix: string;
}

/**
 * A WriteOutcome as sent between nodes. Its receipt is a copy that later acknowledgements do
 * not update.
 */
export type RemoteWriteOutcome =
  Exclude<WriteOutcome, WriteOk> | (Omit<WriteOk, 'receipt'> & { readonly receipt: Receipt });

export interface KeyVersion {
  readonly key: Buffer;
  readonly version: ObjectVersion;
}
