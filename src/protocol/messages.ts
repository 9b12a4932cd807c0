// The messages between nodes that concern data: requests and their replies. message-codec.ts
// defines their encoding. A message may be lost, late or duplicated, so every request is idempotent
// except `coordinate-write`, `coordinate-many`, `coordinate-together` and `lead-many`, which are
// never sent twice and are executed at most once.

import type { ErrorCode } from '../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../base/ids.ts';
import type { Dot } from '../causality/dot.ts';
import type { ObjectVersion } from '../causality/siblings.ts';
import type { VersionVector } from '../causality/version-vector.ts';
import type { Digest } from '../storage/engine-key.ts';
import type { KeyAt, SlotAt } from './addressing.ts';
import type { DecreeReply, DecreeRequest } from './consensus-messages.ts';
import type { JointCopy, OtherCopy } from './copies.ts';
import type { NodeDigests } from './hash-tree.ts';
import type { PurgeReply, PurgeRequest, SlotWatermark } from './purge-messages.ts';
import type {
  GetOutcome,
  GetRequest,
  KeyPosition,
  Receipt,
  TransactionRequest,
  WriteOk,
  WriteOutcome,
  WriteRequest,
} from './request.ts';
import type { TermReply, TermRequest } from './term-messages.ts';
import type { UsageReply, UsageRequest } from './usage-messages.ts';

export type Request =
  /** Merge this object into your copy. Reply: `stored`, when it is durable. */
  | StoreRequest
  /**
   * The same for a fallback, which also stores a hint for the absent node with the number `target`.
   */
  | HintRequest
  /** Compare these nodes of the hash tree over the slots that both nodes own. Reply: `digests`. */
  | CompareRequest
  /** Compare the digests of the buckets of one slot. Reply: `buckets`. */
  | BucketsRequest
  /** Compare the fingerprints of the keys in some slots, or in parts of them. Reply: `keys`. */
  | KeysRequest
  /**
   * Merge all of these objects into your copies. Only nodes that take batches know this request and
   * the next one. Reply: `stored-many`, when all of them are durable.
   */
  | StoreManyRequest
  /** Tell which of these versions differ from those of your copies. Reply: `compared-many`. */
  | (ItemsRequest & { readonly kind: 'compare-many' })
  /** Read your version of a key, without its values. Reply: `version`. */
  | (KeyAt & { readonly kind: 'read-version' })
  /** Read your whole copy of a key. Reply: `object`. */
  | (KeyAt & { readonly kind: 'read-object' })
  /** Coordinate this read of a key of which the sender is no primary. Reply: `got` or `refused`. */
  | (GetRequest & { readonly kind: 'coordinate-get' })
  /**
   * Coordinate this write of a key of which the sender is no primary. Reply: `wrote` or `refused`.
   */
  | (WriteRequest & Sent & { readonly kind: 'coordinate-write' })
  /** List your keys in a range of slots, with their versions. Reply: `listing`. */
  | SlotsRequest
  /** Count your live keys in a set of slots. Reply: `count`. */
  | CountRequest
  | PurgeRequest
  /** The steps of a purge round of release 967a4e78. Reply: `refused`. */
  | OpenRequest
  | RaiseRequest
  /** Begin or continue a flush, which deletes all keys of a keyspace. Reply: `position`. */
  | BeginFlushRequest
  /**
   * Treat all writes of the keyspace that this watermark covers as obsolete. Reply: `flushed`, when
   * that is durable.
   */
  | FlushRequest
  /** Decide the next decree. Only nodes that take decrees know these requests. */
  | DecreeRequest
  /** Tell your purge watermarks of some slots. Reply: `watermarks`. */
  | WatermarksRequest
  /**
   * Send your copies of all keys in a range of slots. Only nodes that take decrees know this
   * request. Reply: `copies`.
   */
  | CopyRequest
  /** Here is what I know of the topology; tell what you know. Reply: `topology`. */
  | TopologyRequest
  /**
   * A question of one Redis server to another. Only nodes that take edits know it. Reply:
   * `server-says`.
   */
  | { readonly kind: 'ask-server'; readonly question: Buffer }
  /**
   * Merge these objects of one slot into your copies, in one piece. Only nodes that take
   * transactions know this request and the next one. Reply: `stored-many`, when all are durable.
   */
  | (JointCopies & { readonly kind: 'store-together' })
  /** Carry out this transaction, as the leader of its slot. Reply: `wrote` or `refused`. */
  | (TransactionRequest & Sent & { readonly kind: 'coordinate-together' })
  /**
   * Of linearizable keyspaces: only nodes that have the keyspace too know this request and the next
   * ones. Merge all of these objects into your copies, each unless you have promised a later term
   * of its slot than the one in which it was written. Reply: `kept-many`, when all of them are
   * durable.
   */
  | (ItemsRequest & { readonly kind: 'keep-many' })
  /**
   * Tell in which slots of these keys the sender does not lead any more, under the term that comes
   * with each key (term-messages.ts). Reply: `compared-many`.
   */
  | (ItemsRequest & { readonly kind: 'confirm-many' })
  /** Carry out these plain requests, whose slots you lead (lead-batch.ts). Reply: `led-many`. */
  | (ItemsRequest & Sent & { readonly kind: 'lead-many' })
  /** Coordinate these plain requests (forwarded-items.ts). Reply: `coordinated-many`. */
  | (ItemsRequest & Sent & { readonly kind: 'coordinate-many' })
  /** Send the copies or versions of these keys (read-items.ts). Reply: `read-copies`. */
  | (ItemsRequest & { readonly kind: 'read-many' })
  | HintsRequest
  | ReservationRequest
  | UsageRequest
  | TermRequest;

/** Records that a node may stop (node/control/stop-reservations.ts). Reply: `reserved`. */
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

export interface StoreRequest extends KeyAt {
  readonly kind: 'store-copy';
  readonly object: Buffer;
}

/** Copies of keys of one slot. */
export interface JointCopies extends SlotAt {
  readonly copies: readonly JointCopy[];
  /** Number of the node that asks for a lease of the slot (leases.ts); 0: of none. */
  readonly leader: number;
}

/** Keys with their objects, or versions, in the format of batch-items.ts. */
export interface ItemsRequest {
  readonly keyspace: KeyspaceNumber;
  readonly items: Buffer;
}

export interface StoreManyRequest extends ItemsRequest {
  readonly kind: 'store-many';
}

/** A request that a delegate may pass on to the other replicas of its data center. */
export type PassedRequest = StoreRequest | StoreManyRequest;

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
  /** Indexes of the results that do not hold, and their outcomes; undefined: not executed. */
  readonly corrected: readonly number[];
  readonly corrections: readonly (GetOutcome | RemoteWriteOutcome | undefined)[];
}

export interface HintRequest extends KeyAt {
  readonly kind: 'store-hint';
  readonly target: number;
  readonly object: Buffer;
}

export interface OpenRequest extends SlotAt {
  readonly kind: 'open-round';
  /** The watermark of the sender. */
  readonly watermark: VersionVector;
}

export interface RaiseRequest extends SlotAt {
  readonly kind: 'raise-watermark';
  readonly token: number;
  readonly watermark: VersionVector;
  /** Milliseconds since 1970. All primaries agree that what expires by then has expired. */
  readonly nowMs: number;
}

export interface CompareRequest {
  readonly kind: 'compare-digests';
  readonly keyspace: KeyspaceNumber;
  /** Node number of the sender. Only slots of which both nodes are primaries are compared. */
  readonly from: number;
  /** Nodes of the tree over those slots (comparison.ts). */
  readonly nodes: readonly NodeDigests[];
}

export interface BucketsRequest {
  readonly kind: 'compare-buckets';
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  /** One digest for each bucket (key-fingerprints.ts). */
  readonly buckets: Buffer;
}

/** The keys of a slot whose hashes are in this range, both ends included. */
export interface HashRange {
  readonly fromHash: number;
  readonly toHash: number;
}

export interface KeysRequest {
  readonly kind: 'compare-keys';
  readonly keyspace: KeyspaceNumber;
  readonly salt: number;
  readonly parts: readonly FingerprintedPart[];
}

/** A slot, or a part of it, with the fingerprints of its keys (key-fingerprints.ts). */
export interface FingerprintedPart extends HashRange {
  readonly slot: Slot;
  /** Fingerprints of all keys that the sender has there, in the order of listings. */
  readonly fingerprints: Buffer;
}

export interface KeysReply {
  readonly kind: 'keys';
  /**
   * In the order of the request. If parts are missing at the end, the sender asks for them again.
   */
  readonly parts: readonly AnsweredPart[];
}

export interface AnsweredPart {
  /** The last hash that the answer covers. The sender asks again for the rest. */
  readonly toHash: number;
  /** The digests of all keys that the receiver has up to `toHash`, combined with XOR. */
  readonly digest: Digest;
  /** Indexes of the fingerprints that match no key of the receiver. */
  readonly places: readonly number[];
  /** Keys of the receiver that match no fingerprint. */
  readonly keys: readonly KeyVersion[];
}

export interface BeginFlushRequest {
  readonly kind: 'begin-flush';
  readonly keyspace: KeyspaceNumber;
  /** The token from the reply `position`; 0 to begin a flush. */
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
  /** One bit per slot, 2,048 bytes. */
  readonly slots: Buffer;
}

export interface CopyRequest {
  readonly kind: 'copy-slots';
  readonly keyspace: KeyspaceNumber;
  readonly from: CopyPosition;
  /** The last slot, inclusive. */
  readonly toSlot: Slot;
}

/** A place in the order of the engine: after this key of the slot, or at the start of the slot. */
export interface CopyPosition {
  readonly slot: Slot;
  readonly after: Buffer | undefined;
}

export interface TopologyRequest {
  readonly kind: 'exchange-topology';
  /** The epoch by which the sender routes. */
  readonly epoch: number;
  /** That topology, encoded, if the receiver may lack it. */
  readonly topology?: Buffer | undefined;
}

/**
 * When the client began to wait, from which the receiver computes how late the request is
 * (node/transport/late-writes.ts), by the monotonic clock of the receiver (leader-clocks.ts).
 * Between nodes without the capability `receiver-clock` it is the wall clock of the sender, except
 * in a linearizable keyspace.
 */
export interface Sent {
  readonly sentMs: number;
}

export interface CountRequest {
  readonly kind: 'count-keys';
  readonly keyspace: KeyspaceNumber;
  /** One bit per slot, 2,048 bytes. */
  readonly slots: Buffer;
}

export interface SlotsRequest {
  readonly kind: 'list-slots';
  readonly keyspace: KeyspaceNumber;
  readonly from: KeyPosition;
  /** The last slot, inclusive. */
  readonly toSlot: Slot;
  readonly count: number;
}

export type Reply =
  /**
   * `context` is that of the copy. It reveals to a coordinator that its own disk went back in time.
   */
  | { readonly kind: 'stored'; readonly context: VersionVector }
  /** `others`: the items whose copies know writes that the object sent does not cover. */
  | { readonly kind: 'stored-many'; readonly others: readonly OtherCopy[] }
  /** The numbers of the items that differ, ascending. */
  | { readonly kind: 'compared-many'; readonly differing: readonly number[] }
  | VersionReply
  | { readonly kind: 'object'; readonly object: Buffer | undefined }
  | { readonly kind: 'got'; readonly outcome: GetOutcome }
  /** In the order of the items; undefined: the node has not done this one, and will not. */
  | {
      readonly kind: 'led-many';
      readonly outcomes: readonly (GetOutcome | RemoteWriteOutcome | undefined)[];
    }
  | CoordinatedMany
  | { readonly kind: 'read-copies'; readonly entries: Buffer }
  | { readonly kind: 'wrote'; readonly outcome: RemoteWriteOutcome }
  | Listing
  | { readonly kind: 'count'; readonly count: number }
  /** The nodes of the tree that differ. */
  | { readonly kind: 'digests'; readonly nodes: readonly NodeDigests[] }
  /** One bit for each bucket that differs. */
  | { readonly kind: 'buckets'; readonly differing: number }
  | KeysReply
  | PurgeReply
  | { readonly kind: 'raised' }
  | Position
  | { readonly kind: 'flushed' }
  | DecreeReply
  | Watermarks
  | CopiesReply
  | TopologyReply
  | { readonly kind: 'server-says'; readonly answer: Buffer }
  | ReservationReply
  | UsageReply
  | TermReply
  | Refused;

export interface CopiesReply {
  readonly kind: 'copies';
  /** Keys with their objects, in the format of batch-items.ts. */
  readonly items: Buffer;
  /** Where the next answer begins; undefined if these were the last keys of the range. */
  readonly next: CopyPosition | undefined;
}

/** What a node tells of the slots that it is to hand over. */
export interface Watermarks {
  readonly kind: 'watermarks';
  /** That of all slots of the keyspace, which flushes have set. */
  readonly whole: VersionVector;
  /** Those of single slots. Slots without one are left out. */
  readonly watermarks: readonly SlotWatermark[];
  /** Slots that the node cannot hand over yet, because its own copy is being rebuilt. */
  readonly rebuilding: readonly Slot[];
}

export interface TopologyReply {
  readonly kind: 'topology';
  /** The epoch by which the node routes. */
  readonly epoch: number;
  /** The latest epoch that it has taken: no request that it began under an earlier one is open. */
  readonly taken: number;
  /** Its topology, encoded, if it is newer than that of the asker. */
  readonly topology: Buffer | undefined;
  /**
   * One bit per slot, 2,048 bytes: slots that every old holder has handed over to the node. Empty
   * if there are none.
   */
  readonly handedOver: Buffer;
  /** Whether it has hints, or copies of slots that have moved away: then it may not leave yet. */
  readonly keepsForOthers: boolean;
  /** Under which it writes. */
  readonly incarnation: number;
}

export interface VersionReply {
  readonly kind: 'version';
  readonly version: ObjectVersion | undefined;
  /** The slot is being rebuilt, so the answer does not count for a quorum. */
  readonly isRebuilding?: true;
}

/** The reply to `begin-flush`. */
export interface Position {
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

/** A WriteOutcome between nodes. Its receipt no longer grows. */
export type RemoteWriteOutcome =
  | Exclude<WriteOutcome, WriteOk>
  | (Omit<WriteOk, 'receipt'> & { readonly receipt: Receipt });

export interface Listing {
  readonly kind: 'listing';
  /** Ordered by slot, hash and key; complete from the start of the request up to `next`. */
  readonly entries: readonly ListedKey[];
  /** Where the next page begins; undefined if the range has been listed to its end. */
  readonly next: KeyPosition | undefined;
  /** One of the slots is being rebuilt, so the listing does not count for a quorum. */
  readonly isRebuilding?: true;
}

export interface KeyVersion {
  readonly key: Buffer;
  readonly version: ObjectVersion;
}

export interface ListedKey extends KeyVersion {
  readonly slot: Slot;
  readonly hash: number;
}
