// The counters of replication on one node, which are part of its metrics (node/metrics.ts).

import type { FastPathCounters } from '../protocol/fast-path-counters.ts';
import type { HedgeCounters } from './quorum/hedger.ts';
import type { ReadCounters } from './quorum/quorum-reader.ts';
import type { SyncState } from './repair/anti-entropy.ts';
import type { ComparisonCounters } from './repair/comparison.ts';
import type { HintCounters, PendingHints } from './replica/hint-store.ts';
import type { ObjectCounters } from './replica/object-size-monitor.ts';
import type { PurgeCounters } from './tombstone-gc/eraser.ts';

export interface ReplicationMetrics {
  readonly reads: ReadCounters;
  readonly fastPath: FastPathCounters;
  /** Number of writes that this node has dropped in favor of a newer value. */
  readonly staleWrites: number;
  readonly hedges: HedgeCounters;
  readonly objects: ObjectCounters;
  readonly antiEntropy: ComparisonCounters;
  /** Maps the name of each other member to its synchronization state with this node. */
  readonly sync: ReadonlyMap<string, SyncState>;
  /**
   * Number of slots, over all keyspaces, that are excluded from read quorums while being rebuilt.
   */
  readonly slotsRebuilding: number;
  /** Bytes of the tables that this node has received from other nodes. */
  readonly transferredBytes: number;
  /**
   * Number of slots, over all keyspaces, that lost entries to corruption and were to be rebuilt.
   */
  readonly damagedSlotsDropped: number;
  /** Number of times that a peer has shown the data directory to be an earlier copy. */
  readonly rollbacks: number;
  readonly hints: HintCounters;
  /** Maps the name of each target node to the hints that are pending for it. */
  readonly hintsPending: ReadonlyMap<string, PendingHints>;
  /**
   * Purge counters. `slots` is the number of slots with tombstones or with keys that will expire.
   */
  readonly purging: PurgeCounters & { readonly slots: number };
  /** Number of slots that cannot be purged because a node is down, by the name of that node. */
  readonly purgeWaits: ReadonlyMap<string, number>;
}
