// All metrics of a node, grouped by the source from which they are read (metric-row.ts).

import { printable } from '../../../base/byte-text.ts';
import { LINK_CAUSES } from '../../../base/link-fault.ts';
import type { LimitStatus } from '../../../cluster/keyspace/eviction/size-limits.ts';
import { judgeHealth, severityOf } from '../../../cluster/node/conditions/condition.ts';
import type { TransferProgress } from '../../../cluster/node/control/members/move-progress.ts';
import { EXTENTS } from '../../../cluster/node/served-requests.ts';
import { nameOfIndex } from '../../../cluster/topology/index-records.ts';
import { MEMBER_STATES } from '../../../dynamo/membership/failure-detector.ts';
import { findKeyspaceByNumber } from '../../../dynamo/protocol/keyspace.ts';
import type { ProcessView } from '../process-view.ts';
import { readinessOf } from '../readiness.ts';
import { BACKUP_ROWS } from './backup-metrics.ts';
import { DATA_CENTER_ROWS } from './data-center-metrics.ts';
import { ENGINE_ROWS } from './engine-metrics.ts';
import { countsOf, defineMetrics, type MetricRow, mapValues } from './metric-row.ts';

/** Names the size limits: `databases` for `maxmemory`, and otherwise by the limited keyspace. */
function limitsByName({ store }: ProcessView): Map<string, LimitStatus> {
  const nameOf = ({ keyspace }: LimitStatus) =>
    keyspace === undefined ? undefined : findKeyspaceByNumber(store.keyspaces, keyspace)?.name;
  return new Map(store.limits.statuses().map((status) => [nameOf(status) ?? 'databases', status]));
}

const LIMIT_ROWS = defineMetrics(limitsByName, {
  'kvorum_maxmemory_bytes{limit}': [
    'Size limit for the keys; 0 means no limit.',
    (limits) => mapValues(limits, ({ bytes }) => bytes),
  ],
  'kvorum_maxmemory_used_bytes{limit}': [
    'Bytes that count towards the size limit, across the whole cluster; 0 without a limit.',
    (limits) => mapValues(limits, ({ usedBytes }) => usedBytes),
  ],
  'kvorum_evicted_keys_total{limit}': [
    'Keys that this node has evicted. Each key is counted by one node.',
    (limits) => mapValues(limits, ({ evictedKeys }) => evictedKeys),
  ],
});

/** Names the moves of the whole cluster: `migration`, and `rebuild:NODE`. */
function movesByName(view: ProcessView): Map<string, TransferProgress> {
  const { moves, rebuilds = [] } = view.running()?.members.progress ?? {};
  const named = new Map<string, TransferProgress>(moves && [['migration', moves]]);
  for (const rebuild of rebuilds) named.set(`rebuild:${rebuild.node}`, rebuild);
  return named;
}

const MOVE_ROWS = defineMetrics(movesByName, {
  'kvorum_move_done_bytes{move}': [
    'Estimate of the bytes that a running migration or rebuild has copied.',
    (moves) => mapValues(moves, ({ bytesDone }) => bytesDone),
  ],
  'kvorum_move_left_bytes{move}': [
    'Estimate of the bytes that it has yet to copy.',
    (moves) => mapValues(moves, ({ bytesLeft }) => bytesLeft),
  ],
  'kvorum_move_left_seconds{move}': [
    'Time that it needs at the current rate.',
    (moves) => mapValues(moves, ({ leftMs }) => leftMs && leftMs / 1_000),
  ],
});

/** The metrics of the replicated log. */
const LOG_ROWS = defineMetrics((_, node) => node, {
  kvorum_groups_led: ['Replica groups that this node leads.', 'groupsLed'],
  kvorum_groups_stalled: [
    'Replica groups that this node leads without making progress.',
    (node) => node.log.stalledGroups,
  ],
  kvorum_leader_stalls_total: [
    'Times that this node has stepped down as a leader for lack of progress.',
    (node) => node.log.stalls,
  ],
  kvorum_leader_elections_total: [
    'Elections that this node has won.',
    (node) => node.log.electionsWon,
  ],
  kvorum_leader_transfers_total: [
    'Leaderships that this node has transferred to another node.',
    (node) => node.log.transfers,
  ],
  kvorum_leader_commands_total: [
    'Commands, transactions and scripts that this node has executed as a leader.',
    (node) => node.log.commands,
  ],
  kvorum_leader_turns_total: [
    'Batches in which this node has executed them.',
    (node) => node.log.batches,
  ],
  kvorum_leader_large_transactions_total: [
    'Times that a command, transaction or script ran beside the batches, with locks on its keys.',
    (node) => node.log.largeTransactions,
  ],
  'kvorum_leader_reruns_total{reason}': [
    'Times that a batch ran again: a key was on disk, or a follower had a newer value or refused.',
    (node) => node.log.reruns,
  ],
  kvorum_cross_group_commits_total: [
    'Batches that this node has committed across replica groups, as their coordinator.',
    (node) => node.log.acrossGroups.commits,
  ],
  'kvorum_cross_group_commands_total{outcome}': [
    'Attempts of commands in such batches. A conflict or a failure leads to another attempt.',
    (node) => {
      const { committed, conflict, failure, unknown } = node.log.acrossGroups;
      return { committed, conflict, failure, unknown };
    },
  ],
  kvorum_cross_group_recovered_total: [
    'Intents and decisions that this node has ended in place of their coordinators.',
    (node) => node.log.acrossGroups.recovered,
  ],
  kvorum_cross_group_open_records: [
    'Intents and decisions of open transactions in the logs of this node.',
    (node) => node.openTransactions.records,
  ],
  kvorum_cross_group_oldest_open_seconds: [
    'Age of the oldest such record; 0 if there is none.',
    (node) => node.openTransactions.oldestMs / 1_000,
  ],
  kvorum_locked_keys: [
    'Keys and pages that transactions have locked on the leaders of this node.',
    (node) => node.openTransactions.lockedKeys,
  ],
  kvorum_direct_commands_total: [
    'Single-key commands that ran without a leader, because no majority was available.',
    (node) => node.log.direct,
  ],
});

const PROCESS_ROWS = defineMetrics((view) => view, {
  kvorum_certificate_ends_timestamp_seconds: [
    'Expiry time of the TLS certificate.',
    ({ security: { certificateEndsMs } }) => certificateEndsMs && certificateEndsMs / 1_000,
  ],
  'kvorum_client_connections_total{how}': [
    'Client connections to a node that has a certificate: TLS, plaintext or refused.',
    (view) => view.security.connections,
  ],
  kvorum_serving: [
    'Whether the node serves client requests, as reported by /readyz.',
    (view) => Number(readinessOf(view).isReady),
  ],
  'kvorum_reads_served{keys}': [
    'Extent of the keys for which reads are served; 1 for the current extent.',
    (view) => countsOf(EXTENTS, [readinessOf(view).reads]),
  ],
  'kvorum_writes_served{keys}': [
    'Extent of the keys for which writes are served; 1 for the current extent.',
    (view) => countsOf(EXTENTS, [readinessOf(view).writes]),
  ],
  kvorum_quorum: [
    'Whether every slot has enough live primaries for its read and write quorums.',
    (view) => Number(readinessOf(view).hasQuorum),
  ],
  'kvorum_log_lines_total{result}': [
    'Log lines: written, dropped because they could not be written, or suppressed as repeats.',
    (view) => ({ ...view.logLines(), waiting: undefined }),
  ],
  kvorum_log_lines_waiting: [
    'Log lines waiting to be written because the reader is stalled or the disk is full.',
    (view) => view.logLines().waiting,
  ],
});

const NODE_ROWS = defineMetrics((_, node) => node, {
  kvorum_members: ['Members of the cluster, alive or not.', 'members'],
  'kvorum_keyspace_copies_missing{keyspace}': [
    'Replicas missing for each key of a keyspace because there are too few hosts.',
    (node) => Object.fromEntries(node.copiesMissing),
  ],
  kvorum_members_alive: [
    'Members that this node considers alive, including itself.',
    'membersAlive',
  ],
  'kvorum_reads_total{outcome}': ['Reads that this node coordinated, by outcome.', 'gets'],
  'kvorum_writes_total{outcome}': ['Writes that this node coordinated, by outcome.', 'writes'],
  'kvorum_read_repairs_total{result}': [
    'Read repairs of stale replicas: sent, or skipped because too many were in flight.',
    ({ reads }) => ({ sent: reads.repairsSent, skipped: reads.repairsSkipped }),
  ],
  kvorum_read_values_fetched_total: [
    'Values fetched from replicas because their versions differed.',
    (node) => node.reads.valuesFetched,
  ],
  kvorum_requests_under_way: [
    'Client requests in flight on this node.',
    ({ admission }) => admission.inFlight,
  ],
  kvorum_requests_under_way_limit: [
    'Limit on in-flight requests; further requests wait on their connections.',
    ({ admission }) => admission.limit,
  ],
  'kvorum_requests_refused_total{class}': [
    'Requests rejected with OVERLOADED because they waited too long or could not be queued.',
    (node) => node.admission.refused,
  ],
  'kvorum_background_spent_seconds_total{kind}': [
    'Time that background work has taken on the main thread.',
    ({ background }) => mapValues(background.times, ({ spentMs }) => spentMs / 1_000),
  ],
  'kvorum_background_waited_seconds_total{kind}': [
    'Time in which background work was held back, for clients or by --move-rate.',
    ({ background }) => mapValues(background.times, ({ waitedMs }) => waitedMs / 1_000),
  ],
  'kvorum_background_job_seconds_total{kind}': [
    'Time in which jobs ran on the job thread, including their pauses.',
    ({ background }) => mapValues(background.times, ({ jobMs }) => jobMs / 1_000),
  ],
  kvorum_background_restraint: [
    'How far background work gives way to delayed clients, from 0 to 1.',
    ({ background }) => background.restraint,
  ],
  'kvorum_batched_requests_total{route}': [
    'Fast-path reads and writes that joined a local batch or were forwarded in a batch.',
    (node) => node.fastPath.batched,
  ],
  'kvorum_unbatched_requests_total{reason}': [
    'Fast-path reads and writes that ran alone because a batch declined or abandoned them.',
    (node) => node.fastPath.unbatched,
  ],
  kvorum_stale_writes_total: [
    'Writes of clients that may have timed out, which this node dropped for a newer value.',
    (node) => node.staleWrites,
  ],
  'kvorum_replica_reads_total{outcome}': [
    'Reads of collections that a majority confirmed without the leader, or that then needed it.',
    (node) => node.fastPath.replicaReads,
  ],
  kvorum_local_reads_total: [
    'Reads that this node answered alone, as the holder of a lease.',
    (node) => node.fastPath.leases.localReads,
  ],
  'kvorum_read_leases_total{event}': [
    'Leases that this node acquired or revoked, or whose holder was late for a write of this node.',
    (node) => node.fastPath.leases.events,
  ],
  'kvorum_read_hedges_total{what}': [
    'Hedged reads: sent to an extra replica, won by it, denied by the budget, or sent as probes.',
    ({ hedges }) => ({
      asked: hedges.hedges,
      won: hedges.hedgeWins,
      denied: hedges.hedgesDenied,
      probe: hedges.probes,
    }),
  ],
  'kvorum_antientropy_total{what}': [
    'Anti-entropy exchanges with other replicas, and the slots and keys that they repaired.',
    ({ antiEntropy }) => ({
      exchanges: antiEntropy.exchanges,
      slots: antiEntropy.slotsRepaired,
      'keys-sent': antiEntropy.keysSent,
      'keys-fetched': antiEntropy.keysFetched,
    }),
  ],
  'kvorum_antientropy_in_sync_timestamp_seconds{node}': [
    'When all slots shared with the node were last found to be in sync; 0 if never.',
    (node) => mapValues(node.sync, ({ inSyncMs }) => inSyncMs / 1_000),
  ],
  'kvorum_antientropy_oldest_slot_timestamp_seconds{node}': [
    'When the stalest slot shared with the node was last found to be in sync; 0 if never.',
    (node) => mapValues(node.sync, ({ oldestSlotMs }) => oldestSlotMs / 1_000),
  ],
  'kvorum_antientropy_slots_differing{node}': [
    'Slots shared with the node that differed at the last comparison.',
    (node) => mapValues(node.sync, ({ slotsDiffering }) => slotsDiffering),
  ],
  kvorum_snapshots: ['Snapshots that this node holds for backups and exports.', 'snapshots'],
  kvorum_refilling_slots: [
    'Keyspace slots that are excluded from reads until they are rebuilt after a disk loss.',
    'slotsRebuilding',
  ],
  kvorum_move_received_bytes_total: [
    'Bytes of the tables and keys that this node has received in migrations and rebuilds.',
    'transferredBytes',
  ],
  kvorum_damaged_slots_dropped_total: [
    'Slots dropped wholly or in part because of unreadable data, to be rebuilt from other nodes.',
    'damagedSlotsDropped',
  ],
  kvorum_rollbacks_detected_total: [
    'Times that another node has shown the data directory to be an earlier copy.',
    'rollbacks',
  ],
  'kvorum_hints_total{result}': [
    'Hints for unreachable nodes: stored, delivered, or rejected for lack of space.',
    'hints',
  ],
  'kvorum_hints_pending{node}': [
    'Keys with a pending hint on this node, by target node.',
    (node) => mapValues(node.hintsPending, ({ count }) => count),
  ],
  'kvorum_hints_pending_bytes{node}': [
    'Size of the pending hints, excluding their values, by target node.',
    (node) => mapValues(node.hintsPending, ({ bytes }) => bytes),
  ],
  kvorum_reaped_total: [
    'Deleted and expired keys that this node has purged.',
    (node) => node.purging.erased,
  ],
  kvorum_reaping_reads_total: [
    'Keys that this node has read in search of deleted and expired keys.',
    (node) => node.purging.keysRead,
  ],
  kvorum_floors_raised_total: [
    'Slot watermarks that purges have raised on this node.',
    (node) => node.purging.watermarksRaised,
  ],
  kvorum_reaping_slots: [
    'Keyspace slots that contain deleted or expiring keys.',
    (node) => node.purging.slots,
  ],
  'kvorum_reaping_waits{node}': [
    'Keyspace slots that cannot be purged because a node is down, by node.',
    (node) => mapValues(node.purgeWaits, (slots) => slots),
  ],
  'kvorum_consumer_lag_seconds{consumer}': [
    'Time since the changes that a consumer of the feed, or a backup, has last confirmed.',
    ({ consumers }) => Object.fromEntries(consumers.map((each) => [each.name, each.lagSeconds])),
  ],
  'kvorum_consumer_retention_seconds{consumer}': [
    'The lag at which a consumer is removed.',
    ({ consumers }) =>
      Object.fromEntries(consumers.map((each) => [each.name, each.retentionSeconds])),
  ],
  kvorum_search_documents: [
    'Documents in the search indexes that this node holds in memory.',
    ({ search }) => search.documents,
  ],
  kvorum_search_memory_bytes: [
    'Memory of the search indexes of this node.',
    ({ search }) => search.memoryBytes,
  ],
  kvorum_search_memory_max_bytes: [
    'Memory that the search indexes of this node may take.',
    ({ search }) => search.memoryBytesMax,
  ],
  'kvorum_search_updates_total{what}': [
    'Passes over the changes, changed documents, full copies, loads, saves and overflows.',
    ({ search }) => ({
      pass: search.passes,
      change: search.changes,
      copy: search.copies,
      load: search.loads,
      save: search.saves,
      overflow: search.overflows,
    }),
  ],
  'kvorum_objects_grown_total{what}': [
    'Objects that grew too large: many siblings, a long context, or a truncated context.',
    ({ objects }) => ({
      'many-siblings': objects.manySiblings,
      'long-context': objects.longContexts,
      'context-cut': objects.contextsCut,
    }),
  ],
  'kvorum_merges_total{result}': [
    'Reads that found siblings in a keyspace with a merge function, by merge result.',
    'merges',
  ],
  kvorum_contexts_closed_total: [
    'Contexts from which earlier node incarnations were pruned after all primaries confirmed them.',
    (node) => node.objects.contextsClosed,
  ],
  'kvorum_peer_frames_total{result}': [
    'Frames exchanged with other nodes, by result.',
    ({ peers }) => ({
      sent: peers.framesSent,
      received: peers.framesReceived,
      refused: peers.framesRefused,
    }),
  ],
  kvorum_peer_batches_total: [
    'Batches of fast-path reads and writes sent to other nodes.',
    (node) => node.peers.batchesSent,
  ],
  kvorum_peer_questions_lost_total: [
    'Requests to other nodes that timed out or got no response.',
    (node) => node.peers.requestsLost,
  ],
  kvorum_relays_repeated_total: [
    'Writes sent directly after a node in another data center failed to relay them.',
    (node) => node.peers.relaysRepeated,
  ],
});

/** Metrics about the other members: gossip, states, suspicion and load. */
const GOSSIP_ROWS = defineMetrics((_, node) => node, {
  'kvorum_gossip_bytes_total{direction}': [
    'Bytes of gossip with other nodes.',
    ({ peers }) => ({ in: peers.gossipBytesReceived, out: peers.gossipBytesSent }),
  ],
  kvorum_gossip_exchanges_lost_total: [
    'Gossip exchanges started by this node that got no response in time.',
    'gossipExchangesLost',
  ],
  kvorum_member_downs_total: ['Times that this node marked a member as down.', 'memberDowns'],
  'kvorum_members_by_state{state}': [
    'Members by state, as seen by this node.',
    ({ health }) =>
      countsOf(
        MEMBER_STATES,
        [...health.values()].map(({ state }) => state),
      ),
  ],
  kvorum_members_slow: [
    'Members that respond slowly or time out.',
    (node) => [...node.health.values()].filter(({ isSlow }) => isSlow).length,
  ],
  kvorum_members_disk_full: [
    'Members that reject writes because their disk is full.',
    (node) => [...node.health.values()].filter(({ isDiskFull }) => isDiskFull).length,
  ],
  'kvorum_member_phi{member}': [
    'Failure detector suspicion level of a member: 4 is suspect, 8 is down.',
    (node) => mapValues(node.health, ({ phi }) => phi),
  ],
  'kvorum_member_requests_per_second{member}': [
    'Reads and writes that a member coordinates per second, as reported by that member.',
    (node) => mapValues(node.health, ({ load }) => load.requestsPerSecond),
  ],
  'kvorum_member_requests_refused_per_second{member}': [
    'Reads and writes that a member rejects per second, as reported by that member.',
    (node) => mapValues(node.health, ({ load }) => load.refusedPerSecond),
  ],
  'kvorum_member_busy_ratio{member}': [
    'Event loop utilization reported by a member; 1 means saturated.',
    (node) => mapValues(node.health, ({ load }) => load.busyPercent && load.busyPercent / 100),
  ],
  'kvorum_member_late_seconds{member}': [
    'Timer lag reported by a member.',
    (node) => mapValues(node.health, ({ load }) => load.lateMs / 1_000),
  ],
  'kvorum_member_clock_ahead_seconds{member}': [
    'Offset of the clock of a member from most other clocks; negative if it is behind.',
    (node) => mapValues(node.health, ({ clockAheadMs }) => clockAheadMs && clockAheadMs / 1_000),
  ],
  'kvorum_member_keyspaces_differing{member}': [
    'Keyspaces that a member defines differently from this node.',
    (node) => mapValues(node.health, ({ keyspacesDiffering }) => keyspacesDiffering.length),
  ],
});

function listIndexes({ store }: ProcessView) {
  const indexes = (store.search?.listStates() ?? []).map(({ memoryBytes, record, state }) => {
    const labels = { database: String(record.database), index: printable(nameOfIndex(record)) };
    return { labels, memoryBytes, state };
  });
  return { indexes };
}

const INDEX_ROWS = defineMetrics(listIndexes, {
  'kvorum_search_index_memory_bytes{database,index}': [
    'Memory of each search index that this node holds.',
    ({ indexes }) => indexes.map(({ labels, memoryBytes }) => ({ ...labels, value: memoryBytes })),
  ],
  'kvorum_search_index_state{database,index,state}': [
    '1 for the state of each such index: building, ready or overflowed.',
    ({ indexes }) => indexes.map(({ labels, state }) => ({ ...labels, state })),
  ],
});

const CONDITION_ROWS = defineMetrics((view) => view.running(), {
  'kvorum_condition{kind,name,severity}': [
    '1 for each condition that kvorum status lists on this node.',
    (node) =>
      node.conditions().map((each) => {
        return { kind: each.kind, name: each.name, severity: severityOf(each) };
      }),
  ],
  kvorum_healthy: [
    '1 if kvorum status calls the cluster healthy on this node.',
    (node) => Number(judgeHealth(node.conditions(), node.served()) === 'healthy'),
  ],
  kvorum_in_minority: [
    '1 if this node reaches at most half of the machines, so that it may be cut off.',
    ({ members }) => Number(members.isInMinority),
  ],
  'kvorum_members_unreachable{cause}': [
    'Members that this node cannot talk to although they may be running, by cause.',
    ({ cluster }) => {
      const causes = cluster.status().members.flatMap(({ outage }) => {
        return outage?.state === 'unreachable' ? [outage.cause] : [];
      });
      return countsOf(LINK_CAUSES, causes);
    },
  ],
});

const RESP_ROWS = defineMetrics((view) => view.resp, {
  kvorum_resp_connections: [
    'Open Redis client connections.',
    (resp) => resp.info.connectionCount(),
  ],
  kvorum_resp_connections_waiting: [
    'Redis client connections whose next request is waiting for admission.',
    ({ info }) => info.admissionQueue.size,
  ],
  kvorum_logins_failed_total: [
    'Rejected logins of Redis and HTTP clients.',
    (resp) => resp.info.access.failedLogins,
  ],
  'kvorum_resp_connections_total{result}': [
    'Redis client connections, by result.',
    ({ info }) => ({
      accepted: info.counters.connectionsAccepted,
      refused: info.counters.connectionsRefused,
    }),
  ],
  'kvorum_resp_connections_dropped_total{why}': [
    'Redis client connections closed by the node, by reason.',
    (resp) => resp.drops,
  ],
  kvorum_resp_commands_total: [
    'Commands received from Redis clients.',
    ({ info }) => info.counters.commands,
  ],
  kvorum_resp_error_replies_total: [
    'Redis commands that received an error reply.',
    ({ info }) => info.counters.errorReplies,
  ],
  kvorum_search_result_bytes: [
    'Memory of the query results that are not sent yet, and of open cursors.',
    ({ info }) => info.resultMemory.bytes,
  ],
  'kvorum_search_result_waits_total{result}': [
    'Waits of queries for that memory: all that have begun, and those that ended in a refusal.',
    ({ info: { resultMemory } }) => ({
      begun: resultMemory.counters.waits,
      refused: resultMemory.counters.refusals,
    }),
  ],
  kvorum_resp_moved_total: [
    'Redirects of Redis Cluster clients to another node.',
    ({ info }) => info.counters.moved,
  ],
  'kvorum_resp_bytes_total{direction}': [
    'Bytes received from and sent to Redis clients.',
    ({ info }) => ({ in: info.counters.bytesIn, out: info.counters.bytesOut }),
  ],
  'kvorum_resp_lookups_total{result}': [
    'Key lookups by commands: hits and misses.',
    ({ info }) => ({ hit: info.counters.keyspaceHits, miss: info.counters.keyspaceMisses }),
  ],
});

export const METRIC_ROWS: readonly MetricRow[] = [
  BACKUP_ROWS,
  LIMIT_ROWS,
  INDEX_ROWS,
  MOVE_ROWS,
  LOG_ROWS,
  PROCESS_ROWS,
  NODE_ROWS,
  GOSSIP_ROWS,
  CONDITION_ROWS,
  DATA_CENTER_ROWS,
  ENGINE_ROWS,
  RESP_ROWS,
].flat();

/** The name and help text of each histogram, and the field of NodeMetrics that holds it. */
export const HISTOGRAM_ROWS = [
  ['kvorum_read_duration_seconds', 'Duration of reads coordinated by this node.', 'getLatency'],
  ['kvorum_write_duration_seconds', 'Duration of writes coordinated by this node.', 'writeLatency'],
] as const;
