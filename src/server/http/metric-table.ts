// All metrics of a node. Components count with plain integers; the rows here define how to read
// them at scrape time.

import { Counter, Gauge, type Metric, Registry } from 'prom-client';
import { LATENCY_BOUNDS_MS, type NodeMetrics } from '../../node/metrics.ts';
import { EXTENTS, MEMBER_STATES, type MemberHealth } from '../../node/store.ts';
import { ENGINE_ROWS } from './engine-metrics.ts';
import { LIMIT_ROWS } from './limit-metrics.ts';
import {
  counter,
  gauge,
  gaugeByNode,
  type HistogramRow,
  labelled,
  type MetricRow,
  ofNode,
  ofResp,
  plain,
  type Sample,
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
    'Exchanges of gossip that this node began and nobody answered in time.',
    ofNode((node) => node.gossipExchangesLost),
  ),
  counter(
    'kvorum_member_downs_total',
    'How often a member went down in the eyes of this node.',
    ofNode((node) => node.memberDowns),
  ),
  gauge('kvorum_members_by_state', 'Members by what this node thinks of them.', (_, node) =>
    node === undefined ? [] : labelled('state', countsOf(node)),
  ),
  gauge(
    'kvorum_members_slow',
    'Members whose answers take too long or are not given in time.',
    ofNode((node) => [...node.health.values()].filter(({ isSlow }) => isSlow).length),
  ),
  gauge(
    'kvorum_members_disk_full',
    'Members that take no writes for want of space.',
    ofNode((node) => [...node.health.values()].filter(({ isDiskFull }) => isDiskFull).length),
  ),
  gauge(
    'kvorum_member_phi',
    'How suspicious the silence of a member is: 4 is suspect, 8 is down.',
    ofMembers(({ phi }) => phi),
  ),
  gauge(
    'kvorum_member_requests_per_second',
    'Reads and writes that a member says it coordinates.',
    ofMembers(({ load }) => load.requestsPerSecond),
  ),
  gauge(
    'kvorum_member_requests_refused_per_second',
    'Reads and writes that a member says it refuses.',
    ofMembers(({ load }) => load.refusedPerSecond),
  ),
  gauge(
    'kvorum_member_busy_ratio',
    'Share of the time in which the event loop of a member works, as it says: 1 is all it can.',
    ofMembers(({ load }) => load.busyPercent && load.busyPercent / 100),
  ),
  gauge(
    'kvorum_member_late_seconds',
    'How late the timers of a member run, as it says.',
    ofMembers(({ load }) => load.lateMs / 1_000),
  ),
  gauge(
    'kvorum_member_clock_ahead_seconds',
    'By how much the clock of a member is ahead of most others; less than 0: behind.',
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
    'When the certificate of TLS ends.',
    (view) => {
      const { certificateEndsMs } = view.security;
      return certificateEndsMs === undefined ? [] : plain(certificateEndsMs / 1_000);
    },
  ),
  counter(
    'kvorum_client_connections_total',
    'Connections of clients to a node with a certificate: with TLS, without, or refused.',
    (view) => labelled('how', view.security.connections),
  ),
];

const NODE_ROWS: readonly MetricRow[] = [
  gauge('kvorum_serving', 'Whether requests of clients are served: what /readyz says.', (view) =>
    plain(readinessOf(view).isReady ? 1 : 0),
  ),
  ...REQUEST_KINDS.map((kind) =>
    gauge(
      `kvorum_${kind}_served`,
      `Of how many keys ${kind} are served now: that one is 1.`,
      (view) =>
        EXTENTS.map((extent) => {
          return { labels: { keys: extent }, value: readinessOf(view)[kind] === extent ? 1 : 0 };
        }),
    ),
  ),
  gauge(
    'kvorum_quorum',
    'Whether every slot has as many primaries alive as reads and writes wait for.',
    (view) => plain(readinessOf(view).hasQuorum ? 1 : 0),
  ),
  gauge(
    'kvorum_members',
    'Members of the cluster, alive or not.',
    ofNode((node) => node.members),
  ),
  gauge(
    'kvorum_keyspace_copies_missing',
    'Copies that each key of a keyspace lacks because there are too few hosts.',
    (_, node) => labelled('keyspace', Object.fromEntries(node?.copiesMissing ?? [])),
  ),
  gauge(
    'kvorum_members_alive',
    'Members that seem alive to this node, itself included.',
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
    'Stale replicas that a read repaired, or left to a later one because too much was under way.',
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
    'Requests of clients that this node works on.',
    ofNode(({ admission }) => admission.inFlight),
  ),
  gauge(
    'kvorum_requests_under_way_limit',
    'How many keep it busy: beyond, requests wait on their connections.',
    ofNode(({ admission }) => admission.limit),
  ),
  counter(
    'kvorum_requests_refused_total',
    'Requests refused with OVERLOADED: they had waited for too long, or could not wait.',
    (_, node) => (node === undefined ? [] : labelled('class', node.admission.refused)),
  ),
  counter(
    'kvorum_batched_requests_total',
    'Plain reads and writes that joined a batch of this node, or were forwarded in a batch.',
    (_, node) => (node === undefined ? [] : labelled('route', node.fastPath.batched)),
  ),
  counter(
    'kvorum_unbatched_requests_total',
    'Plain reads and writes that a batch declined or gave up, and that ran alone.',
    (_, node) => (node === undefined ? [] : labelled('reason', node.fastPath.unbatched)),
  ),
  counter(
    'kvorum_read_hedges_total',
    'Reads of which one more replica was asked, was not for want of budget, or decided; probes.',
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
    'Comparisons with other replicas, and slots and keys that they brought level.',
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
    'When all that is shared with the node was last found to be the same; 0: not yet.',
    ({ sync }) => sync,
    ({ inSyncMs }) => inSyncMs / 1_000,
  ),
  gaugeByNode(
    'kvorum_antientropy_oldest_slot_timestamp_seconds',
    'When the slot shared with the node that lags behind most was last the same; 0: not yet.',
    ({ sync }) => sync,
    ({ oldestSlotMs }) => oldestSlotMs / 1_000,
  ),
  gaugeByNode(
    'kvorum_antientropy_slots_differing',
    'Slots shared with the node that were not the same when they were compared last.',
    ({ sync }) => sync,
    ({ slotsDiffering }) => slotsDiffering,
  ),
  gauge(
    'kvorum_refilling_slots',
    'Slots of keyspaces that count for no read before they are rebuilt: the disk was lost.',
    ofNode((node) => node.slotsRebuilding),
  ),
  counter(
    'kvorum_damaged_slots_dropped_total',
    'Slots of which something could not be read, and that other nodes rebuild.',
    ofNode((node) => node.damagedSlotsDropped),
  ),
  counter(
    'kvorum_hints_total',
    'Writes kept for a node that was away: kept, brought to it, or refused for want of room.',
    (_, node) => (node === undefined ? [] : labelled('result', { ...node.hints })),
  ),
  gaugeByNode(
    'kvorum_hints_pending',
    'Keys that a node lacks and that this one keeps for it, by the node that lacks them.',
    ({ hintsPending }) => hintsPending,
    ({ count }) => count,
  ),
  gaugeByNode(
    'kvorum_hints_pending_bytes',
    'What those hints take, by the node that lacks them; the values come on top.',
    ({ hintsPending }) => hintsPending,
    ({ bytes }) => bytes,
  ),
  counter(
    'kvorum_reaped_total',
    'Deleted and expired keys that this node has forgotten.',
    ofNode((node) => node.purging.erased),
  ),
  counter(
    'kvorum_reaping_reads_total',
    'Keys that this node has read in search of deleted and expired keys.',
    ofNode((node) => node.purging.keysRead),
  ),
  counter(
    'kvorum_floors_raised_total',
    'Watermarks of slots that purge rounds have raised on this node.',
    ofNode((node) => node.purging.watermarksRaised),
  ),
  gauge(
    'kvorum_reaping_slots',
    'Slots of keyspaces in which something is deleted, or will expire.',
    ofNode((node) => node.purging.slots),
  ),
  gaugeByNode(
    'kvorum_reaping_waits',
    'Those that cannot be purged because a node is away or not upgraded, by the node.',
    ({ purgeWaits }) => purgeWaits,
    (slots) => slots,
  ),
  counter(
    'kvorum_objects_grown_total',
    'Objects that grew beyond what is healthy: siblings, length of the context, or its cut.',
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
    'Reads that met siblings in a keyspace with a merge function, by what became of the merge.',
    (_, node) => (node === undefined ? [] : labelled('result', { ...node.merges })),
  ),
  counter(
    'kvorum_contexts_closed_total',
    'Contexts freed of earlier lives of nodes, because all primaries had confirmed them.',
    ofNode((node) => node.objects.contextsClosed),
  ),
  counter('kvorum_peer_frames_total', 'Frames between nodes, by what became of them.', (_, node) =>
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
    'Batches of plain reads and writes to other nodes; none to those of an older release.',
    ofNode((node) => node.peers.batchesSent),
  ),
  counter(
    'kvorum_peer_questions_lost_total',
    'Questions to other nodes that were not answered in time or at all.',
    ofNode((node) => node.peers.questionsLost),
  ),
  counter(
    'kvorum_relays_repeated_total',
    'Copies that a node of another data center was to pass on, and were sent directly after all.',
    ofNode((node) => node.peers.relaysRepeated),
  ),
];

const PROCESS_ROWS: readonly MetricRow[] = [
  counter(
    'kvorum_log_lines_total',
    'Lines of the log: written, dropped because they could not be, or counted as repeated.',
    (view) => {
      const { waiting: _, ...counts } = view.logLines();
      return labelled('result', counts);
    },
  ),
  gauge(
    'kvorum_log_lines_waiting',
    'Lines of the log that could not be written yet: nobody reads them, or the disk is full.',
    (view) => plain(view.logLines().waiting),
  ),
];

const RESP_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_resp_connections',
    'Open connections of Redis clients.',
    ofResp((resp) => resp.info.connectionCount()),
  ),
  gauge(
    'kvorum_resp_connections_waiting',
    'Of these, those whose next request waits until the node has a place for it.',
    ofResp((resp) => resp.waiting),
  ),
  counter(
    'kvorum_logins_failed_total',
    'Logins of Redis and HTTP clients that were refused.',
    ofResp((resp) => resp.info.access.failedLogins),
  ),
  counter('kvorum_resp_connections_total', 'Connections of Redis clients.', ({ resp }) =>
    labelled('result', {
      accepted: resp.info.counters.connectionsAccepted,
      refused: resp.info.counters.connectionsRefused,
    }),
  ),
  counter('kvorum_resp_connections_dropped_total', 'Redis clients cut off, by why.', ({ resp }) =>
    labelled('why', { ...resp.drops }),
  ),
  counter(
    'kvorum_resp_commands_total',
    'Commands of Redis clients.',
    ofResp((resp) => resp.info.counters.commands),
  ),
  counter(
    'kvorum_resp_error_replies_total',
    'Commands of Redis clients that were answered with an error.',
    ofResp((resp) => resp.info.counters.errorReplies),
  ),
  counter(
    'kvorum_resp_moved_total',
    'Redis Cluster clients sent to another node.',
    ofResp((resp) => resp.info.counters.moved),
  ),
  counter('kvorum_resp_bytes_total', 'Bytes from and to Redis clients.', ({ resp }) =>
    labelled('direction', { in: resp.info.counters.bytesIn, out: resp.info.counters.bytesOut }),
  ),
  counter('kvorum_resp_lookups_total', 'Keys that commands read, found or not.', ({ resp }) =>
    labelled('result', {
      hit: resp.info.counters.keyspaceHits,
      miss: resp.info.counters.keyspaceMisses,
    }),
  ),
];

export const METRIC_ROWS: readonly MetricRow[] = [
  ...LIMIT_ROWS,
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
    help: 'How long reads took that this node coordinated.',
    read: (node) => node.getLatency,
  },
  {
    name: 'kvorum_write_duration_seconds',
    help: 'How long writes took that this node coordinated.',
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
  const take = () => view.running()?.metrics();
  let node = take();
  collectProcessMetrics(registry);
  for (const row of METRIC_ROWS) register(registry, row, () => row.read(view, node));
  for (const row of HISTOGRAM_ROWS) registry.registerMetric(filledHistogram(row, () => node));
  const text = () => {
    node = take();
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
