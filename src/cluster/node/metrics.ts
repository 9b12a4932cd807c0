// The metrics of a node, kept as plain integers so that counting is cheap. They become Prometheus
// text only when a scraper asks for them.

import type { Admission } from '../../dynamo/admission/admission.ts';
import type { BackgroundBudget } from '../../dynamo/admission/background-budget.ts';
import type { Histogram } from '../../dynamo/admission/latency-histogram.ts';
import type { OutcomeCounts } from '../../dynamo/admission/request-meter.ts';
import type { MergeCounters } from '../../dynamo/merge/merger.ts';
import type { ReplicationMetrics } from '../../dynamo/replication/replication-metrics.ts';
import type { LogCounters, RunningTransaction } from '../../log/leader/log/log-counters.ts';
import type { OpenTransactionFigures } from '../../log/leader/log/open-transactions.ts';
import type { EngineStats } from '../../parts/storage/engine.ts';
import type { DataCenterLink } from './data-center-lag.ts';
import type { ConsumerReport } from './feed/consumers.ts';
import type { SearchFigures } from './search/search-indexes.ts';
import type { MemberHealth } from './status.ts';
import type { PeerCounters } from './transport/remote-peers.ts';

export interface NodeMetrics extends ReplicationMetrics {
  readonly gets: OutcomeCounts<'found' | 'missing' | 'no-answer' | 'error'>;
  readonly writes: OutcomeCounts<
    'ok' | 'condition-failed' | 'not-applied' | 'indeterminate' | 'error'
  >;
  readonly getLatency: Histogram;
  readonly writeLatency: Histogram;
  readonly log: LogCounters;
  readonly groupsLed: number;
  readonly openTransactions: OpenTransactionFigures;
  readonly largeTransactions: readonly RunningTransaction[];
  /** Number of slots of the first keyspace of which this node has a replica. */
  readonly slotsHeld: number;
  readonly admission: Pick<Admission, 'inFlight' | 'limit' | 'refused'>;
  readonly background: Pick<BackgroundBudget, 'restraint' | 'times'>;
  readonly merges: MergeCounters;
  /** Number of snapshots that this node holds for backups and exports. */
  readonly snapshots: number;
  readonly consumers: readonly ConsumerReport[];
  readonly search: SearchFigures;
  readonly peers: PeerCounters;
  /** Empty if the cluster has one data center. */
  readonly dataCenterLinks: readonly DataCenterLink[];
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
