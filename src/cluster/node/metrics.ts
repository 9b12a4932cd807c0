// The metrics of a node, kept as plain integers so that counting is cheap. They become Prometheus
// text only when a scraper asks for them.

import type { MergeCounters } from '../../dynamo/merge/merger.ts';
import type { FastPathCounters } from '../../dynamo/protocol/fast-path-counters.ts';
import type { Admission } from '../../dynamo/replication/load/admission.ts';
import type { BackgroundBudget } from '../../dynamo/replication/load/background-budget.ts';
import type { HedgeCounters } from '../../dynamo/replication/quorum/hedger.ts';
import type { ReadCounters } from '../../dynamo/replication/quorum/quorum-reader.ts';
import type { SyncState } from '../../dynamo/replication/repair/anti-entropy.ts';
import type { ComparisonCounters } from '../../dynamo/replication/repair/comparison.ts';
import type { ObjectCounters } from '../../dynamo/replication/replica/copy-writer.ts';
import type { HintCounters, PendingHints } from '../../dynamo/replication/replica/hint-store.ts';
import type { PurgeCounters } from '../../dynamo/replication/tombstone-gc/eraser.ts';
import type { LogCounters, RunningTransaction } from '../../log/leader/log/log-counters.ts';
import type { OpenTransactionFigures } from '../../log/leader/log/open-transactions.ts';
import type { EngineStats } from '../../parts/storage/engine.ts';
import type { ConsumerReport } from './feed/consumers.ts';
import type { SearchFigures } from './search/search-indexes.ts';
import type { MemberHealth } from './status.ts';
import type { PeerCounters } from './transport/remote-peers.ts';

export interface NodeMetrics {
  readonly gets: OutcomeCounts<'found' | 'missing' | 'no-answer' | 'error'>;
  readonly writes: OutcomeCounts<
    'ok' | 'condition-failed' | 'not-applied' | 'indeterminate' | 'error'
  >;
  readonly getLatency: Histogram;
  readonly writeLatency: Histogram;
  readonly reads: ReadCounters;
  readonly fastPath: FastPathCounters;
  /** Number of writes that this node has dropped in favor of a newer value. */
  readonly staleWrites: number;
  readonly hedges: HedgeCounters;
  readonly log: LogCounters;
  readonly groupsLed: number;
  readonly openTransactions: OpenTransactionFigures;
  readonly largeTransactions: readonly RunningTransaction[];
  /** Number of slots of the first keyspace of which this node has a replica. */
  readonly slotsHeld: number;
  readonly admission: Pick<Admission, 'inFlight' | 'limit' | 'refused'>;
  readonly background: Pick<BackgroundBudget, 'restraint' | 'times'>;
  readonly objects: ObjectCounters;
  readonly merges: MergeCounters;
  readonly antiEntropy: ComparisonCounters;
  /** Maps the name of each other member to its synchronization state with this node. */
  readonly sync: ReadonlyMap<string, SyncState>;
  /**
   * Number of slots, over all keyspaces, that are excluded from read quorums while being rebuilt.
   */
  readonly slotsRebuilding: number;
  /** Bytes of the tables that this node has received from other nodes. */
  readonly transferredBytes: number;
  /** Number of snapshots that this node holds for backups and exports. */
  readonly snapshots: number;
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
  readonly consumers: readonly ConsumerReport[];
  readonly search: SearchFigures;
  readonly peers: PeerCounters;
  readonly engine: EngineStats;
  /** Number of gossip exchanges started by this node that got no response in time. */
  readonly gossipExchangesLost: number;
  /** Number of times that this node marked a member as down. */
  readonly memberDowns: number;
  /** Maps the name of each member, including this node, to its health. */
  readonly health: ReadonlyMap<string, MemberHealth>;
  readonly membersAlive: number;
  readonly members: number;
  /** Maps each keyspace name to the number of replicas it is missing because of too few hosts. */
  readonly copiesMissing: ReadonlyMap<string, number>;
}

export type OutcomeCounts<Kind extends string> = Record<Kind, number>;

/** Upper bounds of the buckets, in milliseconds: doubling from 1/8 ms to 4 s. */
export const LATENCY_BOUNDS_MS: readonly number[] = Array.from(
  { length: 16 },
  (_, i) => 2 ** (i - 3),
);

export class Histogram {
  /** One count for each latency bound, plus a final count for slower requests. */
  readonly counts = new Float64Array(LATENCY_BOUNDS_MS.length + 1);
  sumMs = 0;

  add(ms: number, times = 1): void {
    const bucket = ms <= 0.125 ? 0 : Math.ceil(Math.log2(ms)) + 3;
    const last = LATENCY_BOUNDS_MS.length;
    const index = Math.min(bucket, last);
    this.counts[index] = (this.counts[index] as number) + times;
    this.sumMs += ms * times;
  }
}
