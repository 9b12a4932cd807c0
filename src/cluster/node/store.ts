// The interface of a node for its servers (Redis protocol, HTTP) and the command line. Functions
// describe the whole cluster unless their comment says "this node".

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import type { Gate } from '../../dynamo/admission/admission.ts';
import type { Transactions } from '../../dynamo/protocol/execution.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { Partitioning } from '../../dynamo/protocol/partitioning.ts';
import type { ReplicaReads } from '../../dynamo/protocol/replica-reads.ts';
import type {
  FastPathRequests,
  GetOutcome,
  GetRequest,
  IssuedWrite,
  KeyPage,
  KeyPosition,
  ListRequest,
  WriteOutcome,
} from '../../dynamo/protocol/request.ts';
import type { Issuer } from '../../dynamo/protocol/write-guard.ts';
import type { Limits } from '../keyspace/eviction/size-limits.ts';
import type { KeyStatistics } from '../keyspace/listing/key-counts.ts';
import type { ChangeOutcome } from './control/members/member-changes.ts';
import type { Explanation } from './explanation.ts';
import type { SearchIndexes } from './search/search-indexes.ts';
import type { ServerLink } from './server-link.ts';
import type { ClusterInfo } from './status.ts';

export interface Store {
  /** The keyspaces that clients can use, by database number. Commands change them at run time. */
  readonly keyspaces: readonly Keyspace[];
  /** Reports whether admission control currently allows get() and write() to be called. */
  readonly gate: Gate;
  /** Defined while no command may start, because cluster time may be about to step forward. */
  readonly clockInquiry?: Promise<void> | undefined;
  /** Reads a key; synchronous if all data is in memory. Throws or rejects like Coordinator.get. */
  get(request: GetRequest): MaybePromise<GetOutcome>;
  /** Writes a key. Throws or rejects like Coordinator.write. */
  write(request: IssuedWrite): MaybePromise<WriteOutcome>;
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
  /** The search indexes. Absent until the node is open. */
  readonly search?: SearchIndexes | undefined;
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
  flush(keyspace: KeyspaceNumber, issuer: Issuer): Promise<boolean>;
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
  /** Waits until countKeysInSlot() includes the logged writes that this node has received. */
  whenCountable(keyspace: KeyspaceNumber, slots: SlotSet): Promise<void> | undefined;
  /** Shows what each replica stores for a key, and what a read returns. Throws BAD_OPTION. */
  explain(keyspace: KeyspaceNumber, key: Buffer): Promise<Explanation>;
  readonly cluster: ClusterInfo;
  /** Returns cluster time in Unix milliseconds, against which keys expire. */
  wallMs(): number;
  /** How far cluster time is ahead of the time that clients see; see ClusterTime.leadMs(). */
  readonly timeLeadMs?: number | undefined;
  /** Returns the time that clients see, in Unix microseconds. Each call returns a greater time. */
  wallUs(): number;
}

export type ChangeLibraries = (libraries: readonly string[]) => readonly string[];
