// The metrics of a node, kept as plain integers so that counting is cheap. They become Prometheus
// text only when a scraper asks for them.

import type { MergeCounters } from '../merge/merger.ts';
import type { FastPathCounters } from '../replication/batch/fast-path-counters.ts';
import type { Admission } from '../replication/load/admission.ts';
import type { HedgeCounters } from '../replication/quorum/hedger.ts';
import type { ReadCounters } from '../replication/quorum/quorum-reader.ts';
import type { SyncState } from '../replication/repair/anti-entropy.ts';
import type { ComparisonCounters } from '../replication/repair/comparison.ts';
import type { ObjectCounters } from '../replication/replica/copy-writer.ts';
import type { HintCounters, PendingHints } from '../replication/replica/hint-store.ts';
import type { PurgeCounters } from '../replication/tombstone-gc/eraser.ts';
import type { EngineStats } from '../storage/engine.ts';
import type { MemberHealth } from './store.ts';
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
  readonly hedges: HedgeCounters;
  readonly admission: Pick<Admission, 'inFlight' | 'limit' | 'refused'>;
  readonly objects: ObjectCounters;
  readonly merges: MergeCounters;
  readonly antiEntropy: ComparisonCounters;
  /** By the name of the other member. */
  readonly sync: ReadonlyMap<string, SyncState>;
  /** Slots of all keyspaces whose copies have no vote yet, because they are being rebuilt. */
  readonly slotsRebuilding: number;
  /** Slots of all keyspaces that were dropped because of disk damage, to be rebuilt. */
  readonly damagedSlotsDropped: number;
  readonly hints: HintCounters;
  /** By the name of the node that lacks the keys. */
  readonly hintsPending: ReadonlyMap<string, PendingHints>;
  /** `slots`: number of slots with tombstones, or with keys that will expire. */
  readonly purging: PurgeCounters & { readonly slots: number };
  /** Number of slots that cannot be purged because a node is down, by the name of that node. */
  readonly purgeWaits: ReadonlyMap<string, number>;
  readonly peers: PeerCounters;
  readonly engine: EngineStats;
  /** Gossip exchanges started by this node that were not answered in time. */
  readonly gossipExchangesLost: number;
  /** How often this node took a member for down. */
  readonly memberDowns: number;
  /** By the name of the member, including this node. */
  readonly health: ReadonlyMap<string, MemberHealth>;
  readonly membersAlive: number;
  readonly members: number;
  /** By the name of the keyspace: how many copies it lacks for want of hosts. */
  readonly copiesMissing: ReadonlyMap<string, number>;
}

export type OutcomeCounts<Kind extends string> = Record<Kind, number>;

/** Upper bounds of the buckets, in milliseconds: doubling from 1/8 ms to 4 s. */
export const LATENCY_BOUNDS_MS: readonly number[] = Array.from(
  { length: 16 },
  (_, i) => 2 ** (i - 3),
);

export class Histogram {
  /** One count for each bound, and a last one for slower requests. */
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
