// The messages of the change feed (node/feed/), and their formats.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { SlotSpan } from '../../../base/slot-set.ts';
import { readVector, writeVector } from '../../causality/vector-format.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { SlotKey } from '../addressing.ts';
import type { DiskState } from '../disk-state.ts';
import {
  BYTES,
  checked,
  FLAG,
  KEYSPACE,
  list,
  optional,
  record,
  SLOT,
  VARINT,
} from '../field-codec.ts';
import {
  GROUP_CUT,
  GROUP_POSITION,
  type GroupCut,
  type GroupPosition,
  LOG_SAMPLE,
  type LogSample,
} from './log-samples.ts';

export type FeedRequest =
  | ListChanges
  | ListPrefixes
  | ReadStates
  | ReadVersions
  | StoreStates
  | ShareProgress
  | ListRemovals
  | ListWithLogs
  | ReadAtCut;
export type FeedReply =
  | ListedChanges
  | States
  | StoredStates
  | SharedProgress
  | ListedRemovals
  | ListedWithLogs
  | StatesAtCut
  | { readonly kind: 'feed-cut-expired' };

/** The first release that knows ListWithLogs and ReadAtCut. */
export const CUT_RELEASE = 8;

export function isFeedRequest(request: { readonly kind: string }): request is FeedRequest {
  return request.kind.startsWith('feed-');
}

/** A place in the order of slots and keys: the start of a slot, or the place after a key. */
export interface ScanPosition {
  readonly slot: Slot;
  readonly after: Buffer | undefined;
}

/** A receiver with another topology refuses the request. */
export interface InKeyspace {
  readonly keyspace: KeyspaceNumber;
  readonly epoch: number;
}

/** Selects the keys that the receiver has written or removed since a state of its disk. */
export interface ChangeRange extends InKeyspace {
  readonly consumer: number;
  /** Undefined for all keys. */
  readonly since: DiskState | undefined;
  readonly from: ScanPosition;
  readonly toSlot: Slot;
  readonly prefixes: readonly Buffer[];
  readonly count: number;
}

export interface ListChanges extends Omit<ChangeRange, 'prefixes'> {
  readonly kind: 'feed-list';
  readonly prefix: Buffer;
}

export interface ListPrefixes extends ChangeRange {
  readonly kind: 'feed-list-prefixes';
}

export interface ListedKeys {
  readonly keys: readonly SlotKey[];
  /** Where the listing has stopped; undefined at the end of its range. */
  readonly next: ScanPosition | undefined;
}

export interface ListedChanges extends ListedKeys {
  readonly kind: 'feed-listed';
  /** A durable state of the disk from before the listing. */
  readonly state: DiskState;
  /** Whether the disk does not continue `since`, so that all keys were listed. */
  readonly hasLostDisk: boolean;
  /** See RollbackDetector.historyStart. */
  readonly historyStart: DiskState;
  /** The watermark of the flushes of the keyspace. */
  readonly flushed: VersionVector;
  /** See ConsumerProgress. */
  readonly releasedMs: number;
  readonly rebuilding: readonly SlotSpan[];
}

export interface ReadStates extends InKeyspace {
  readonly kind: 'feed-read';
  readonly keys: readonly SlotKey[];
}

export interface WantedKey extends SlotKey {
  /** If false, the reply may have only the version with which the object begins. */
  readonly needsValue: boolean;
}

/** Its reply has as many states as the reply to ReadStates. */
export interface ReadVersions extends InKeyspace {
  readonly kind: 'feed-read-versions';
  readonly keys: readonly WantedKey[];
}

export interface ReplicaState {
  /** The durable object. For an absent key, a replica sends what its watermark implies. */
  readonly object: Buffer;
  /** False if the copy may lack a write that the receiver has acknowledged. */
  readonly isComplete: boolean;
}

export interface States {
  readonly kind: 'feed-states';
  /** The states of the first keys, at least one. The sender requests the others again. */
  readonly states: readonly ReplicaState[];
}

/** A listing after which the receiver keeps the versions that logged writes replace. */
export interface ListWithLogs extends ChangeRange {
  readonly kind: 'feed-list-logs';
  /** Undefined if the sender needs no transactions. */
  readonly transactionsAfter: readonly GroupPosition[] | undefined;
}

export interface ListedWithLogs {
  readonly kind: 'feed-listed-logs';
  readonly listed: Body<ListedChanges>;
  readonly logs: readonly LogSample[];
}

/** The reply is `feed-cut-expired` if the receiver lacks a version that the cut needs. */
export interface ReadAtCut extends InKeyspace {
  readonly kind: 'feed-read-at-cut';
  readonly keys: readonly WantedKey[];
  readonly groups: readonly GroupCut[];
  /** A state of the receiver's disk from before the cut was chosen. Its writes are in the cut. */
  readonly floor: DiskState | undefined;
  /** Covers the flushes that precede the cut. */
  readonly flushed: VersionVector;
}

export interface StatesAtCut extends Body<States> {
  readonly kind: 'feed-states-at-cut';
  /** The lowest sequence of the stored copies that the reply omits because they follow the cut. */
  readonly omittedSequence: number | undefined;
}

export interface KeyedObject extends SlotKey {
  readonly object: Buffer;
}

/** Merges objects into the receiver's copies, and syncs them whatever the keyspace's durability. */
export interface StoreStates extends InKeyspace {
  readonly kind: 'feed-store';
  readonly objects: readonly KeyedObject[];
}

export interface StoredStates {
  readonly kind: 'feed-stored';
}

/** What a node knows of a consumer. Both times only grow, so nodes merge them by their maximum. */
export interface ConsumerProgress {
  readonly id: number;
  /** The consumer has the changes up to this time. */
  readonly currentMs: number;
  /** A cursor with an earlier time may need removals that are gone. */
  readonly releasedMs: number;
}

/** The part of an acknowledged cursor that concerns the receiver. */
export interface Acknowledgement {
  readonly id: number;
  readonly atMs: number;
  readonly state: DiskState;
}

export interface ShareProgress {
  readonly kind: 'feed-share';
  readonly progress: readonly ConsumerProgress[];
  readonly acknowledged: Acknowledgement | undefined;
}

export interface SharedProgress {
  readonly kind: 'feed-shared';
  /** See RollbackDetector.historyStart. */
  readonly historyStart: DiskState;
  /** The receiver's knowledge of the consumers in the request. */
  readonly progress: readonly ConsumerProgress[];
}

/** Lists the removals that the receiver retains, including those of pages. */
export interface ListRemovals extends InKeyspace {
  readonly kind: 'feed-list-removals';
  readonly from: ScanPosition;
  readonly toSlot: Slot;
}

export interface ListedRemovals extends ListedKeys {
  readonly kind: 'feed-removals';
  readonly flushed: VersionVector;
  readonly progress: readonly ConsumerProgress[];
}

type Body<Message> = Omit<Message, 'kind'>;

export const WATERMARK = { write: writeVector, read: readVector };
export const DISK_STATE = record<DiskState>({ run: VARINT, sequence: VARINT });
export const SCAN_POSITION = record<ScanPosition>({ slot: SLOT, after: optional(BYTES) });
const IN_KEYSPACE = { keyspace: KEYSPACE, epoch: VARINT };
const KEYS = list(record<SlotKey>({ slot: SLOT, key: BYTES }));
const WANTED_KEYS = list(record<WantedKey>({ slot: SLOT, key: BYTES, needsValue: FLAG }));
const PROGRESS = list(
  record<ConsumerProgress>({ id: VARINT, currentMs: VARINT, releasedMs: VARINT }),
);

const CHANGES = {
  ...IN_KEYSPACE,
  consumer: VARINT,
  since: optional(DISK_STATE),
  from: SCAN_POSITION,
  toSlot: SLOT,
};

export const FEED_LIST = record<Body<ListChanges>>({ ...CHANGES, prefix: BYTES, count: VARINT });

export const FEED_LIST_PREFIXES = record<Body<ListPrefixes>>({
  ...CHANGES,
  prefixes: list(BYTES),
  count: VARINT,
});

export const FEED_LISTED = record<Body<ListedChanges>>({
  keys: KEYS,
  next: optional(SCAN_POSITION),
  state: DISK_STATE,
  hasLostDisk: FLAG,
  historyStart: DISK_STATE,
  flushed: WATERMARK,
  releasedMs: VARINT,
  rebuilding: list(record<SlotSpan>({ fromSlot: SLOT, toSlot: SLOT })),
});

export const FEED_READ = record<Body<ReadStates>>({ ...IN_KEYSPACE, keys: KEYS });

export const FEED_READ_VERSIONS = record<Body<ReadVersions>>({ ...IN_KEYSPACE, keys: WANTED_KEYS });

const REPLICA_STATES = checked(
  list(record<ReplicaState>({ object: BYTES, isComplete: FLAG })),
  ({ length }) => length > 0,
  'a reply has no state',
);

export const FEED_STATES = record<Body<States>>({ states: REPLICA_STATES });

export const FEED_LIST_LOGS = record<Body<ListWithLogs>>({
  ...CHANGES,
  prefixes: list(BYTES),
  count: VARINT,
  transactionsAfter: optional(list(GROUP_POSITION)),
});

export const FEED_LISTED_LOGS = record<Body<ListedWithLogs>>({
  listed: FEED_LISTED,
  logs: list(LOG_SAMPLE),
});

export const FEED_READ_AT_CUT = record<Body<ReadAtCut>>({
  ...IN_KEYSPACE,
  keys: WANTED_KEYS,
  groups: list(GROUP_CUT),
  floor: optional(DISK_STATE),
  flushed: WATERMARK,
});

export const FEED_STATES_AT_CUT = record<Body<StatesAtCut>>({
  states: REPLICA_STATES,
  omittedSequence: optional(VARINT),
});

export const FEED_STORE = record<Body<StoreStates>>({
  ...IN_KEYSPACE,
  objects: list(record<KeyedObject>({ slot: SLOT, key: BYTES, object: BYTES })),
});

export const FEED_SHARE = record<Body<ShareProgress>>({
  progress: PROGRESS,
  acknowledged: optional(record<Acknowledgement>({ id: VARINT, atMs: VARINT, state: DISK_STATE })),
});

export const FEED_SHARED = record<Body<SharedProgress>>({
  historyStart: DISK_STATE,
  progress: PROGRESS,
});

export const FEED_LIST_REMOVALS = record<Body<ListRemovals>>({
  ...IN_KEYSPACE,
  from: SCAN_POSITION,
  toSlot: SLOT,
});

export const FEED_REMOVALS = record<Body<ListedRemovals>>({
  keys: KEYS,
  next: optional(SCAN_POSITION),
  flushed: WATERMARK,
  progress: PROGRESS,
});
