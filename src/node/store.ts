// The interface of a node for its servers (Redis protocol, HTTP) and the command line. Functions
// describe the whole cluster unless their comment says "this node".

import type { KeyspaceNumber, Slot } from '../base/ids.ts';
import type { MaybePromise } from '../base/maybe-promise.ts';
import type { SlotSet } from '../base/slot-set.ts';
import type { Limits } from '../keyspace/eviction/size-limits.ts';
import type { KeyStatistics } from '../keyspace/listing/key-counts.ts';
import type { Transactions } from '../protocol/execution.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { Partitioning } from '../protocol/partitioning.ts';
import type { ReplicaReads } from '../protocol/replica-reads.ts';
import type {
  FastPathRequests,
  GetOutcome,
  GetRequest,
  KeyPage,
  KeyPosition,
  ListRequest,
  WriteOutcome,
  WriteRequest,
} from '../protocol/request.ts';
import type { Gate } from '../replication/load/admission.ts';
import type { ChangeOutcome } from './control/members/member-changes.ts';
import type { Explanation } from './explanation.ts';
import type { ServerLink } from './server-link.ts';
import type { ClusterInfo } from './status.ts';

export { decodeContext, encodeContext } from '../causality/context.ts';
export type { Actor, Dot } from '../causality/dot.ts';
export { millisOf } from '../causality/hybrid-clock.ts';
export { compareRanks, type Rank } from '../causality/rank.ts';
export { readVector, writeVector } from '../causality/vector-format.ts';
export { descends, type VersionVector } from '../causality/version-vector.ts';
export { type Edit, evaluateEdit, validateEdit } from '../datatypes/strings/edit.ts';
export type { EditReply } from '../datatypes/strings/edited.ts';
export { formatLongDouble, parseLongDouble, sumOf } from '../datatypes/strings/long-double.ts';
export { type LimitStatus, NO_LIMITS } from '../keyspace/eviction/size-limits.ts';
export { isSavedCursor } from '../keyspace/listing/cursor-numbers.ts';
export type { KeyStatistics } from '../keyspace/listing/key-counts.ts';
export {
  isOnPage,
  type PageBounds,
  positionBefore,
  startOfSlot,
} from '../keyspace/listing/key-positions.ts';
export type { RestoreCounts } from '../keyspace/restore/restore-counts.ts';
export {
  RESTORE_EXTENTS,
  type RestoreExtent,
} from '../keyspace/restore/restorer.ts';
export { type ChunkPortion, withCollections } from '../keyspace/slot-reads/collection-parts.ts';
export { countValues, readContents, readCopies } from '../keyspace/slot-reads/part-contents.ts';
export type { CopiesPortion } from '../keyspace/slot-reads/quorum-copies.ts';
export { readPart, type SlotPart, writePart } from '../keyspace/slot-reads/slot-part.ts';
export {
  BACKUP_PORTION,
  BACKUP_PORTION_REQUEST,
  KEYSPACE_OUTLINE,
} from '../keyspace/snapshot/backup-messages.ts';
export { SNAPSHOT_RENEWAL_MS } from '../keyspace/snapshot/snapshot-member.ts';
export type { Snapshots } from '../keyspace/snapshot/snapshots.ts';
export { ClientQueue } from '../leader/proposals/client-queue.ts';
export { Proposal } from '../leader/proposals/proposal.ts';
export { MEMBER_STATES } from '../membership/failure-detector.ts';
export {
  type ConsistencyLevel,
  LEVEL_NAMES,
  type LevelName,
} from '../protocol/consistency-level.ts';
export {
  type Execution,
  type RunningWait,
  type StoredPages,
  type SubmittedOutcome,
  TRANSACTION_BYTES_MAX,
  type TransactionOutcome,
  type TransactionRequest,
  type TransactionRunner,
  type Transactions,
  type WaitedKey,
  type WaitOutcome,
  type WaitRequest,
} from '../protocol/execution.ts';
export {
  asDatabase,
  consistentReadLevel,
  DATABASES,
  databaseAt,
  databaseOf,
  findKeyspace,
  findKeyspaceByNumber,
  formatKeyspaceNames,
  isCalled,
  isPlainDatabase,
  KEYSPACE_NUMBER_MAX,
  type Keyspace,
  keyspaceAt,
} from '../protocol/keyspace.ts';
export type { Chunk } from '../protocol/messages/collection-chunks.ts';
export type { CopyPosition } from '../protocol/messages/messages.ts';
export type { KeyAccesses } from '../protocol/messages/usage-messages.ts';
export type { Partitioning } from '../protocol/partitioning.ts';
export type { Payload } from '../protocol/payload.ts';
export { describeValidLevels, parseConsistencyLevel } from '../protocol/quorum-requirement.ts';
export type { ReplicaReads, ReplicaView } from '../protocol/replica-reads.ts';
export type {
  Change,
  CommandStream,
  Condition,
  Failure,
  FastPathRequests,
  FoundCopy,
  GetOutcome,
  GetRequest,
  KeyList,
  KeyOutcome,
  KeyPage,
  KeyPosition,
  ListRequest,
  LiveValue,
  MergeReport,
  NoResponse,
  OrderedBatch,
  PreparedReplies,
  PutExpiry,
  Receipt,
  WriteOk,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../protocol/request.ts';
export {
  BATCHED_VALUE_BYTES_MAX,
  FastPathValue,
  NO_FAST_PATH,
  SMALL_PART_BYTES_MAX,
} from '../protocol/request.ts';
export {
  EVICTION_POLICIES,
  type EvictionPolicy,
  OUT_OF_MEMORY,
  parseRedisSize,
  SAMPLES_MAX,
  type SizeLimit,
} from '../protocol/size-limit.ts';
export {
  BatchedRequests,
  getBatched,
  writeBatched,
} from '../replication/fast-path/batched-requests.ts';
export type { Gate } from '../replication/load/admission.ts';
export { CLIENT_PATIENCE_MS } from '../replication/load/pause-detector.ts';
export { mayMissWrites } from '../replication/quorum/read-coverage.ts';
export type { SyncState } from '../replication/repair/anti-entropy.ts';
export type { CopyChange } from '../replication/replica/copy-observers.ts';
export { copiesOf, type KeyspaceCopies } from '../topology/keyspace-copies.ts';
export type { Backup } from './backup.ts';
export {
  formatCondition,
  type HealthCondition,
  judgeHealth,
  severityOf,
} from './conditions/condition.ts';
export { describeReported } from './conditions/reported-conditions.ts';
export type {
  KeyspaceChange,
  KeyspaceChanges,
  KeyspaceReport,
} from './control/keyspaces/keyspace-changes.ts';
export type { ProposedChange } from './control/members/change-preview.ts';
export type {
  ChangeOutcome,
  JoiningNode,
  MemberChanges,
  MemberReport,
  TopologyReport,
} from './control/members/member-changes.ts';
export type {
  MigrationProgress,
  MovePreview,
  TransferProgress,
} from './control/members/move-progress.ts';
export type { PartitionReport } from './control/members/partition-report.ts';
export type { StopAdvice } from './control/members/stop-advice.ts';
export type { ScaleReport } from './control/scaling/scaler.ts';
export type { Explanation } from './explanation.ts';
export type { ChangeFeed, FeedEvent } from './feed/change-feed.ts';
export type { NamedRepair, RepairScheduler } from './repair-scheduler.ts';
export { EXTENTS, type Extent, type ServedRequests } from './served-requests.ts';
export type { Peer, ServerLink } from './server-link.ts';
export {
  type ClusterInfo,
  type ClusterStatus,
  HEALTHY,
  type MemberHealth,
  type MemberStatus,
  type OwnedRange,
  type Route,
  type Standing,
} from './status.ts';

export interface Store {
  /** The keyspaces that clients can use, by database number. Commands change them at run time. */
  readonly keyspaces: readonly Keyspace[];
  /** Reports whether admission control currently allows get() and write() to be called. */
  readonly gate: Gate;
  /** Reads a key; synchronous if all data is in memory. Throws or rejects like Coordinator.get. */
  get(request: GetRequest): MaybePromise<GetOutcome>;
  /** Writes a key. Throws or rejects like Coordinator.write. */
  write(request: WriteRequest): MaybePromise<WriteOutcome>;
  /** Transactions and scripts, which the leader of their keys runs. */
  readonly transactions: Transactions;
  /** Decides whether a transaction or script may span slots. */
  readonly partitioning: Partitioning;
  /** The fast path, which batches simple reads and writes. */
  readonly plain: FastPathRequests;
  /** Reads of collections without their leader. Absent until the node serves requests. */
  readonly replicaReads?: ReplicaReads | undefined;
  /** The function libraries that the cluster stores; see AgreedTopology. */
  readonly libraries: readonly string[];
  /** Changes the function libraries on all nodes. Rejects with any error that `change` throws. */
  changeLibraries(change: ChangeLibraries): Promise<ChangeOutcome>;
  /** Swaps the keys of two different databases on all nodes. Rejects like DatabaseSwapper.swap. */
  swapDatabases(databases: readonly number[]): Promise<void>;
  /** `maxmemory` and the size limits of individual keyspaces. */
  readonly limits: Limits;
  /** The link to the Redis servers of the other nodes, for example for pub/sub. */
  readonly servers: ServerLink;
  /** Lists live keys in slot order; see KeyPage. */
  listKeys(request: ListRequest): Promise<KeyPage>;
  /** Returns a number that stands for the position on all nodes; see SavedCursors. */
  saveCursor(keyspace: KeyspaceNumber, position: KeyPosition, previous: number): number;
  /** Returns the position of a saved cursor, or the start of its slot if the position is lost. */
  loadCursor(keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition>;
  /** Returns a random key of the slots that is live on one replica, if sampling finds any. */
  pickKey(keyspace: KeyspaceNumber, slots: SlotSet): Promise<Buffer | undefined>;
  /**
   * Counts the live keys. Each slot is counted by its first live primary, which may be missing keys
   * that were written while it was down. Throws NO_ANSWER.
   */
  countKeys(keyspace: KeyspaceNumber): Promise<number>;
  /**
   * Deletes all keys of the keyspace, at a cost that does not depend on their number. Returns true
   * if everything written earlier is durably gone from all nodes. Returns false if a node was down
   * or did not respond: then some keys may be gone, and the rest must be deleted one by one.
   */
  flush(keyspace: KeyspaceNumber): Promise<boolean>;
  /**
   * Returns key statistics for the slots of which this node is the first live primary, so that the
   * counts of all nodes add up.
   */
  keyFigures(): KeyStatistics;
  /**
   * Counts the keys in this node's replica of a slot, including expired keys that are not yet
   * erased.
   */
  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot): number;
  /** Returns a promise unless this node has applied the log entries that it has received. */
  whenApplied(keyspace: KeyspaceNumber): Promise<void> | undefined;
  /** Shows what each replica stores for a key, and what a read returns. Throws BAD_OPTION. */
  explain(keyspace: KeyspaceNumber, key: Buffer): Promise<Explanation>;
  readonly cluster: ClusterInfo;
  /** Returns cluster time in Unix milliseconds, against which keys expire. */
  wallMs(): number;
  /** Returns cluster time in Unix microseconds. Each call returns a greater time. */
  wallUs(): number;
}

export type ChangeLibraries = (libraries: readonly string[]) => readonly string[];
