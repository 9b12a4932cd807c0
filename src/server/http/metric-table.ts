// All metrics of a node. Components count with plain integers; the rows here define how to read
// them at scrape time.

import { Counter, Gauge, type Metric, Registry } from 'prom-client';
import { LATENCY_BOUNDS_MS, type NodeMetrics } from '../../node/metrics.ts';
import { EXTENTS, MEMBER_STATES, type MemberHealth } from '../../node/store.ts';
import { ENGINE_ROWS } from './engine-metrics.ts';
import { LIMIT_ROWS } from './limit-metrics.ts';
import { LOG_ROWS } from './log-metrics.ts';
import {
  counter,
  gauge,
  gaugeByNode,
  type HistogramRow,
  labelled,
  type MetricRow,
  ofNode,
  ofResp,
  type Sample,
  unlabelled,
} from './metric-row.ts';
import type { NodeView } from './node-view.ts';
import { collectProcessMetrics } from './process-metrics.ts';
import { REQUEST_KINDS, readinessOf } from './readiness.ts';

/** Metrics about the other members: gossip, states, suspicion and load. */
const GOSSIP_ROWS: readonly MetricRow[] = [
  counter('kvorum_gossip_bytes_total', 'Bytes of gossip with other nodes.', (_, node) =>
    node === undefined
      ? []
      : labelled('direction', {
          in: node.peers.gossipBytesReceived,
          out: node.peers.gossipBytesSent,
        }),
  ),
  counter(
    'kvorum_gossip_exchanges_lost_total',
    'Gossip exchanges started by this node that got no response in time.',
    ofNode((node) => node.gossipExchangesLost),
  ),
  counter(
    'kvorum_member_downs_total',
    'Times that this node marked a member as down.',
    ofNode((node) => node.memberDowns),
  ),
  gauge('kvorum_members_by_state', 'Members by state, as seen by this node.', (_, node) =>
    node === undefined ? [] : labelled('state', countsOf(node)),
  ),
  gauge(
    'kvorum_members_slow',
    'Members that respond slowly or time out.',
    ofNode((node) => [...node.health.values()].filter(({ isSlow }) => isSlow).length),
  ),
  gauge(
    'kvorum_members_disk_full',
    'Members that reject writes because their disk is full.',
    ofNode((node) => [...node.health.values()].filter(({ isDiskFull }) => isDiskFull).length),
  ),
  gauge(
    'kvorum_member_phi',
    'Failure detector suspicion level of a member: 4 is suspect, 8 is down.',
    ofMembers(({ phi }) => phi),
  ),
  gauge(
    'kvorum_member_requests_per_second',
    'Reads and writes that a member coordinates per second, as reported by that member.',
    ofMembers(({ load }) => load.requestsPerSecond),
  ),
  gauge(
    'kvorum_member_requests_refused_per_second',
    'Reads and writes that a member rejects per second, as reported by that member.',
    ofMembers(({ load }) => load.refusedPerSecond),
  ),
  gauge(
    'kvorum_member_busy_ratio',
    'Event loop utilization reported by a member; 1 means saturated.',
    ofMembers(({ load }) => load.busyPercent && load.busyPercent / 100),
  ),
  gauge(
    'kvorum_member_late_seconds',
    'Timer lag reported by a member.',
    ofMembers(({ load }) => load.lateMs / 1_000),
  ),
  gauge(
    'kvorum_member_clock_ahead_seconds',
    'Offset of the clock of a member from most other clocks; negative if it is behind.',
    ofMembers(({ clockAheadMs }) => clockAheadMs && clockAheadMs / 1_000),
  ),
  gauge(
    'kvorum_member_keyspaces_differing',
    'Keyspaces that a member defines differently from this node.',
    ofMembers(({ keyspacesDiffering }) => keyspacesDiffering.length),
  ),
];

/** Returns a reader with one sample per member. Members whose value is unknown are omitted. */
function ofMembers(value: (health: MemberHealth) => number | undefined): MetricRow['read'] {
  return (_, node) =>
    [...(node?.health ?? [])].flatMap(([member, health]) => {
      const known = value(health);
      return known === undefined ? [] : [{ labels: { member }, value: known }];
    });
}

function countsOf({ health }: NodeMetrics): Record<string, number> {
  const states = [...health.values()].map(({ state }) => state);
  return Object.fromEntries(
    MEMBER_STATES.map((state) => [state, states.filter((each) => each === state).length]),
  );
}

const SECURITY_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_certificate_ends_timestamp_seconds',
    'Expiry time of the TLS certificate.',
    (view) => {
      const { certificateEndsMs } = view.security;
      return certificateEndsMs === undefined ? [] : unlabelled(certificateEndsMs / 1_000);
    },
  ),
  counter(
    'kvorum_client_connections_total',
    'Client connections to a node that has a certificate: TLS, plaintext or refused.',
    (view) => labelled('how', view.security.connections),
  ),
];

const NODE_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_serving',
    'Whether the node serves client requests, as reported by /readyz.',
    (view) => unlabelled(readinessOf(view).isReady ? 1 : 0),
  ),
  ...REQUEST_KINDS.map((kind) =>
    gauge(
      `kvorum_${kind}_served`,
      `Extent of the keys for which ${kind} are served; 1 for the current extent.`,
      (view) =>
        EXTENTS.map((extent) => {
          return { labels: { keys: extent }, value: readinessOf(view)[kind] === extent ? 1 : 0 };
        }),
    ),
  ),
  gauge(
    'kvorum_quorum',
    'Whether every slot has enough live primaries for its read and write quorums.',
    (view) => unlabelled(readinessOf(view).hasQuorum ? 1 : 0),
  ),
  gauge(
    'kvorum_members',
    'Members of the cluster, alive or not.',
    ofNode((node) => node.members),
  ),
  gauge(
    'kvorum_keyspace_copies_missing',
    'Replicas missing for each key of a keyspace because there are too few hosts.',
    (_, node) => labelled('keyspace', Object.fromEntries(node?.copiesMissing ?? [])),
  ),
  gauge(
    'kvorum_members_alive',
    'Members that this node considers alive, including itself.',
    ofNode((node) => node.membersAlive),
  ),
  counter('kvorum_reads_total', 'Reads that this node coordinated, by outcome.', (_, node) =>
    labelled('outcome', node?.gets ?? {}),
  ),
  counter('kvorum_writes_total', 'Writes that this node coordinated, by outcome.', (_, node) =>
    labelled('outcome', node?.writes ?? {}),
  ),
  counter(
    'kvorum_read_repairs_total',
    'Read repairs of stale replicas: sent, or skipped because too many were in flight.',
    (_, node) =>
      node === undefined
        ? []
        : labelled('result', { sent: node.reads.repairsSent, skipped: node.reads.repairsSkipped }),
  ),
  counter(
    'kvorum_read_values_fetched_total',
    'Values fetched from replicas because their versions differed.',
    ofNode((node) => node.reads.valuesFetched),
  ),
  gauge(
    'kvorum_requests_under_way',
    'Client requests in flight on this node.',
    ofNode(({ admission }) => admission.inFlight),
  ),
  gauge(
    'kvorum_requests_under_way_limit',
    'Limit on in-flight requests; further requests wait on their connections.',
    ofNode(({ admission }) => admission.limit),
  ),
  counter(
    'kvorum_requests_refused_total',
    'Requests rejected with OVERLOADED because they waited too long or could not be queued.',
    (_, node) => (node === undefined ? [] : labelled('class', node.admission.refused)),
  ),
  counter(
    'kvorum_batched_requests_total',
    'Fast-path reads and writes that joined a local batch or were forwarded in a batch.',
    (_, node) => (node === undefined ? [] : labelled('route', node.fastPath.batched)),
  ),
  counter(
    'kvorum_unbatched_requests_total',
    'Fast-path reads and writes that ran alone because a batch declined or abandoned them.',
    (_, node) => (node === undefined ? [] : labelled('reason', node.fastPath.unbatched)),
  ),
  counter(
    'kvorum_read_hedges_total',
    'Hedged reads: sent to an extra replica, won by it, denied by the budget, or sent as probes.',
    (_, node) =>
      node === undefined
        ? []
        : labelled('what', {
            asked: node.hedges.hedges,
            won: node.hedges.hedgeWins,
            denied: node.hedges.hedgesDenied,
            probe: node.hedges.probes,
          }),
  ),
  counter(
    'kvorum_antientropy_total',
    'Anti-entropy exchanges with other replicas, and the slots and keys that they repaired.',
    (_, node) =>
      node === undefined
        ? []
        : labelled('what', {
            exchanges: node.antiEntropy.exchanges,
            slots: node.antiEntropy.slotsRepaired,
            'keys-sent': node.antiEntropy.keysSent,
            'keys-fetched': node.antiEntropy.keysFetched,
          }),
  ),
  gaugeByNode(
    'kvorum_antientropy_in_sync_timestamp_seconds',
    'When all slots shared with the node were last found to be in sync; 0 if never.',
    ({ sync }) => sync,
    ({ inSyncMs }) => inSyncMs / 1_000,
  ),
  gaugeByNode(
    'kvorum_antientropy_oldest_slot_timestamp_seconds',
    'When the stalest slot shared with the node was last found to be in sync; 0 if never.',
    ({ sync }) => sync,
    ({ oldestSlotMs }) => oldestSlotMs / 1_000,
  ),
  gaugeByNode(
    'kvorum_antientropy_slots_differing',
    'Slots shared with the node that differed at the last comparison.',
    ({ sync }) => sync,
    ({ slotsDiffering }) => slotsDiffering,
  ),
  gauge(
    'kvorum_refilling_slots',
    'Keyspace slots that are excluded from reads until they are rebuilt after a disk loss.',
    ofNode((node) => node.slotsRebuilding),
  ),
  counter(
    'kvorum_damaged_slots_dropped_total',
    'Slots dropped because of unreadable data, to be rebuilt from other nodes.',
    ofNode((node) => node.damagedSlotsDropped),
  ),
  counter(
    'kvorum_rollbacks_detected_total',
    'Times that another node has shown the data directory to be an earlier copy.',
    ofNode((node) => node.rollbacks),
  ),
  counter(
    'kvorum_hints_total',
    'Hints for unreachable nodes: stored, delivered, or rejected for lack of space.',
    (_, node) => (node === undefined ? [] : labelled('result', { ...node.hints })),
  ),
  gaugeByNode(
    'kvorum_hints_pending',
    'Keys with a pending hint on this node, by target node.',
    ({ hintsPending }) => hintsPending,
    ({ count }) => count,
  ),
  gaugeByNode(
    'kvorum_hints_pending_bytes',
    'Size of the pending hints, excluding their values, by target node.',
    ({ hintsPending }) => hintsPending,
    ({ bytes }) => bytes,
  ),
  counter(
    'kvorum_reaped_total',
    'Deleted and expired keys that this node has purged.',
    ofNode((node) => node.purging.erased),
  ),
  counter(
    'kvorum_reaping_reads_total',
    'Keys that this node has read in search of deleted and expired keys.',
    ofNode((node) => node.purging.keysRead),
  ),
  counter(
    'kvorum_floors_raised_total',
    'Slot watermarks that purge rounds have raised on this node.',
    ofNode((node) => node.purging.watermarksRaised),
  ),
  gauge(
    'kvorum_reaping_slots',
    'Keyspace slots that contain deleted or expiring keys.',
    ofNode((node) => node.purging.slots),
  ),
  gaugeByNode(
    'kvorum_reaping_waits',
    'Keyspace slots that cannot be purged because a node is down, by node.',
    ({ purgeWaits }) => purgeWaits,
    (slots) => slots,
  ),
  counter(
    'kvorum_objects_grown_total',
    'Objects that grew too large: many siblings, a long context, or a truncated context.',
    (_, node) =>
      node === undefined
        ? []
        : labelled('what', {
            'many-siblings': node.objects.manySiblings,
            'long-context': node.objects.longContexts,
            'context-cut': node.objects.contextsCut,
          }),
  ),
  counter(
    'kvorum_merges_total',
    'Reads that found siblings in a keyspace with a merge function, by merge result.',
    (_, node) => (node === undefined ? [] : labelled('result', { ...node.merges })),
  ),
  counter(
    'kvorum_contexts_closed_total',
    'Contexts from which earlier node incarnations were pruned after all primaries confirmed them.',
    ofNode((node) => node.objects.contextsClosed),
  ),
  counter('kvorum_peer_frames_total', 'Frames exchanged with other nodes, by result.', (_, node) =>
    node === undefined
      ? []
      : labelled('result', {
          sent: node.peers.framesSent,
          received: node.peers.framesReceived,
          refused: node.peers.framesRefused,
        }),
  ),
  counter(
    'kvorum_peer_batches_total',
    'Batches of fast-path reads and writes sent to other nodes.',
    ofNode((node) => node.peers.batchesSent),
  ),
  counter(
    'kvorum_peer_questions_lost_total',
    'Requests to other nodes that timed out or got no response.',
    ofNode((node) => node.peers.requestsLost),
  ),
  counter(
    'kvorum_relays_repeated_total',
    'Writes sent directly after a node in another data center failed to relay them.',
    ofNode((node) => node.peers.relaysRepeated),
  ),
];

const PROCESS_ROWS: readonly MetricRow[] = [
  counter(
    'kvorum_log_lines_total',
    'Log lines: written, dropped because they could not be written, or suppressed as repeats.',
    (view) => {
      const { waiting: _, ...counts } = view.logLines();
      return labelled('result', counts);
    },
  ),
  gauge(
    'kvorum_log_lines_waiting',
    'Log lines waiting to be written because the reader is stalled or the disk is full.',
    (view) => unlabelled(view.logLines().waiting),
  ),
];

const RESP_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_resp_connections',
    'Open Redis client connections.',
    ofResp((resp) => resp.info.connectionCount()),
  ),
  gauge(
    'kvorum_resp_connections_waiting',
    'Redis client connections whose next request is waiting for admission.',
    ofResp((resp) => resp.waiting),
  ),
  counter(
    'kvorum_logins_failed_total',
    'Rejected logins of Redis and HTTP clients.',
    ofResp((resp) => resp.info.access.failedLogins),
  ),
  counter('kvorum_resp_connections_total', 'Redis client connections, by result.', ({ resp }) =>
    labelled('result', {
      accepted: resp.info.counters.connectionsAccepted,
      refused: resp.info.counters.connectionsRefused,
    }),
  ),
  counter(
    'kvorum_resp_connections_dropped_total',
    'Redis client connections closed by the node, by reason.',
    ({ resp }) => labelled('why', { ...resp.drops }),
  ),
  counter(
    'kvorum_resp_commands_total',
    'Commands received from Redis clients.',
    ofResp((resp) => resp.info.counters.commands),
  ),
  counter(
    'kvorum_resp_error_replies_total',
    'Redis commands that received an error reply.',
    ofResp((resp) => resp.info.counters.errorReplies),
  ),
  counter(
    'kvorum_resp_moved_total',
    'Redirects of Redis Cluster clients to another node.',
    ofResp((resp) => resp.info.counters.moved),
  ),
  counter('kvorum_resp_bytes_total', 'Bytes received from and sent to Redis clients.', ({ resp }) =>
    labelled('direction', { in: resp.info.counters.bytesIn, out: resp.info.counters.bytesOut }),
  ),
  counter('kvorum_resp_lookups_total', 'Key lookups by commands: hits and misses.', ({ resp }) =>
    labelled('result', {
      hit: resp.info.counters.keyspaceHits,
      miss: resp.info.counters.keyspaceMisses,
    }),
  ),
];

export const METRIC_ROWS: readonly MetricRow[] = [
  ...LIMIT_ROWS,
  ...LOG_ROWS,
  ...SECURITY_ROWS,
  ...NODE_ROWS,
  ...PROCESS_ROWS,
  ...GOSSIP_ROWS,
  ...ENGINE_ROWS,
  ...RESP_ROWS,
];

export const HISTOGRAM_ROWS: readonly HistogramRow[] = [
  {
    name: 'kvorum_read_duration_seconds',
    help: 'Duration of reads coordinated by this node.',
    read: (node) => node.getLatency,
  },
  {
    name: 'kvorum_write_duration_seconds',
    help: 'Duration of writes coordinated by this node.',
    read: (node) => node.writeLatency,
  },
];

/**
 * The content of /metrics: the rows above and the standard Node.js process metrics (CPU, memory,
 * file descriptors, event-loop lag, garbage collection).
 */
export interface MetricsPage {
  readonly contentType: string;
  text(): Promise<string>;
}

export function metricsPage(view: NodeView): MetricsPage {
  const registry = new Registry();
  // Node metrics are collected once per scrape, because collecting them can be expensive.
  const collectNodeMetrics = () => view.running()?.metrics();
  let node = collectNodeMetrics();
  collectProcessMetrics(registry);
  for (const row of METRIC_ROWS) register(registry, row, () => row.read(view, node));
  for (const row of HISTOGRAM_ROWS) registry.registerMetric(filledHistogram(row, () => node));
  const text = () => {
    node = collectNodeMetrics();
    return registry.metrics();
  };
  return { contentType: registry.contentType, text };
}

function register(registry: Registry, row: MetricRow, read: () => readonly Sample[]): void {
  const { name, help, type } = row;
  const sampled = read().flatMap(({ labels }) => Object.keys(labels));
  const labelNames = row.label === undefined ? [...new Set(sampled)] : [row.label];
  const Kind = type === 'counter' ? Counter : Gauge;
  const metric = new Kind({
    name,
    help,
    labelNames,
    registers: [registry],
    collect() {
      metric.reset();
      for (const { labels, value } of read()) metric.inc(labels, value);
    },
  });
}

/**
 * Creates a histogram from buckets that the node has already filled. The prom-client histogram
 * would have to observe every request, and the registry only needs a metric's `get` method.
 */
function filledHistogram(row: HistogramRow, node: () => NodeMetrics | undefined): Metric {
  const { name, help } = row;
  const get = async () => {
    const metrics = node();
    const values = metrics === undefined ? [] : bucketSamples(name, row.read(metrics));
    return { name, help, type: 'histogram', values };
  };
  return { name, get } as unknown as Metric;
}

function bucketSamples(name: string, { counts, sumMs }: ReturnType<HistogramRow['read']>) {
  let total = 0;
  const buckets = Array.from(counts, (count, index) => {
    total += count;
    const boundMs = LATENCY_BOUNDS_MS[index];
    const le = boundMs === undefined ? '+Inf' : boundMs / 1000;
    return { metricName: `${name}_bucket`, labels: { le }, value: total };
  });
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels: {}, value: sumMs / 1000 },
    { metricName: `${name}_count`, labels: {}, value: total },
  ];
}
