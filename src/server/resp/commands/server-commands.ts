// INFO, TIME and LOLWUT, which describe this server.

import { arch, platform, totalmem } from 'node:os';
import { splitAddress } from '../../../base/ids.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { KVORUM_VERSION, REDIS_VERSION } from '../../../base/versions.ts';
import { type ClusterStatus, databaseAt, type KeyStatistics } from '../../../node/store.ts';
import { listRoleFields, listSentinelFields } from '../sentinel/role-replies.ts';
import { type ClientCall, serverCommands } from '../session/client-call.ts';
import type { CallCounts } from '../session/counters.ts';
import { totalCalls } from '../session/rate-meter.ts';
import { CONFIG_SUBCOMMANDS } from './config-commands.ts';

export const SERVER_COMMANDS = serverCommands('server', [
  {
    name: 'config',
    arity: -2,
    flags: '',
    categories: '@slow',
    summary: 'Reads and changes the configuration.',
    since: '2.0.0',
    complexity: 'See each subcommand',
    subcommands: CONFIG_SUBCOMMANDS,
  },
  {
    name: 'info',
    arity: -1,
    flags: 'loading stale',
    categories: '@slow @dangerous',
    tips: 'nondeterministic_output request_policy:all_shards response_policy:special',
    syntax: '[section [section ...]]',
    summary: 'Describes this node, section by section.',
    since: '1.0.0',
    run(call) {
      const names = call.args.slice(1).map((word) => word.toString('latin1').toLowerCase());
      const buildReply = () => ({ kind: 'verbatim', text: infoText(call, names) }) as const;
      const view = call.session.role === 'master' ? undefined : call.server.sentinel.fetchView();
      if (call.session.role === 'sentinel') return thenOrNow(view, buildReply);
      return thenOrNow(view, () => thenOrNow(call.store.limits.refresh(), buildReply));
    },
  },
  {
    name: 'time',
    arity: 1,
    flags: 'loading stale fast',
    categories: '@fast',
    tips: 'nondeterministic_output',
    summary: 'Returns the time of this node: Unix seconds and microseconds.',
    since: '2.6.0',
    run({ server }) {
      const nowUs = server.clock.wallUs();
      return [String(Math.floor(nowUs / 1e6)), String(nowUs % 1e6)];
    },
  },
  {
    name: 'lolwut',
    arity: -1,
    flags: 'readonly fast',
    categories: '@read @fast',
    syntax: '[VERSION version]',
    summary: 'Returns the version of Kvorum, and the version of Redis that it implements.',
    since: '5.0.0',
    run: () => ({
      kind: 'verbatim',
      text: `Kvorum ${KVORUM_VERSION}, Redis ver. ${REDIS_VERSION}\n`,
    }),
  },
]);

/**
 * Returns the text of INFO: the sections and field names of Redis, plus our own section `# Kvorum`.
 * Fields that tools expect but that mean nothing here (RDB, forks) are zero, as in a Redis that
 * does not use the feature. Tools split the text at `# Section`, at CR LF, and at the first colon
 * of a line.
 *
 * `names` are the requested sections in lower case; without any, the default sections are shown.
 * Unknown names add nothing.
 */
export function infoText(call: ClientCall, names: readonly string[]): string {
  // Computed once for all sections, because it walks the whole ring.
  const status = call.store.cluster.status();
  const figures = call.store.keyFigures();
  const isAll = names.some((name) => EVERYTHING.includes(name));
  const isDefault = names.length === 0 || names.includes('default');
  const isShown = ({ title, isExtra }: Section) => {
    return isAll || (isDefault && isExtra === undefined) || names.includes(title.toLowerCase());
  };
  const sections = call.session.role === 'sentinel' ? SENTINEL_SECTIONS : SECTIONS;
  return sections
    .filter(isShown)
    .map(({ title, fields }) => {
      const lines = fields(call, status, figures).map(([name, value]) => `${name}:${value}\r\n`);
      return `# ${title}\r\n${lines.join('')}`;
    })
    .join('\r\n');
}

type Fields = readonly (readonly [name: string, value: string | number])[];

interface Section {
  readonly title: string;
  readonly fields: (call: ClientCall, status: ClusterStatus, figures: KeyStatistics) => Fields;
  /** If set, the section is shown only when requested by its name or by `all`. */
  readonly isExtra?: true;
}

const SECTIONS: readonly Section[] = [
  { title: 'Server', fields: serverFields },
  { title: 'Clients', fields: clientFields },
  { title: 'Memory', fields: memoryFields },
  { title: 'Persistence', fields: persistenceFields },
  { title: 'Stats', fields: statsFields },
  { title: 'Replication', fields: replicationFields },
  { title: 'CPU', fields: cpuFields },
  { title: 'Modules', fields: () => [] },
  { title: 'Commandstats', fields: commandFields, isExtra: true },
  { title: 'Errorstats', fields: errorFields },
  { title: 'Latencystats', fields: latencyFields, isExtra: true },
  { title: 'Cluster', fields: () => [['cluster_enabled', 1]] },
  { title: 'Keyspace', fields: keyspaceFields },
  { title: 'Kvorum', fields: kvorumFields },
];

const SENTINEL_SECTIONS: readonly Section[] = [
  { title: 'Server', fields: serverFields },
  { title: 'Sentinel', fields: listSentinelFields },
];

const EVERYTHING = ['all', 'everything'];

function serverFields({ server, session }: ClientCall, { self }: ClusterStatus): Fields {
  const uptime = Math.floor((server.clock.monotonicMs() - server.startedAtMs) / 1000);
  return [
    ['redis_version', REDIS_VERSION],
    ['redis_mode', session.role === 'sentinel' ? 'sentinel' : 'cluster'],
    ['os', `${platform()} ${arch()}`],
    ['arch_bits', 64],
    ['process_id', process.pid],
    ['run_id', self],
    ['tcp_port', session.role === 'master' ? server.port : splitAddress(session.localAddress).port],
    ['server_time_usec', server.clock.wallUs()],
    ['uptime_in_seconds', uptime],
    ['uptime_in_days', Math.floor(uptime / 86_400)],
  ];
}

function clientFields({ server }: ClientCall): Fields {
  const blocked = [...server.sessions()].filter((session) => {
    return session.unblock !== undefined || server.diagnostics.isPaused(session);
  });
  return [
    ['connected_clients', server.connectionCount()],
    ['maxclients', server.limits.connectionsMax],
    ['blocked_clients', blocked.length],
    ['tracking_clients', server.tracking.clients],
  ];
}

/**
 * Reports the resident memory of the process, because heap statistics would miss the memtables and
 * worker threads. With a size limit, `used_memory` is what counts towards the limit, because tools
 * compare the two.
 */
function memoryFields({ server, store }: ClientCall): Fields {
  const [{ bytes, policy, usedBytes }] = store.limits.statuses();
  const rss = process.memoryUsage.rss();
  const used = bytes > 0 ? usedBytes : rss;
  const peak = Math.max(rss, process.resourceUsage().maxRSS * 1024);
  return [
    ['used_memory', used],
    ['used_memory_human', humanBytes(used)],
    ['used_memory_rss', rss],
    ['used_memory_rss_human', humanBytes(rss)],
    ['used_memory_peak', peak],
    ['used_memory_peak_human', humanBytes(peak)],
    ['used_memory_peak_perc', `${((100 * rss) / peak).toFixed(2)}%`],
    ['total_system_memory', totalmem()],
    ['total_system_memory_human', humanBytes(totalmem())],
    ['number_of_cached_scripts', server.scripts.known.size],
    ['maxmemory', bytes],
    ['maxmemory_human', humanBytes(bytes)],
    ['maxmemory_policy', policy],
    ['mem_fragmentation_ratio', '1.00'],
  ];
}

/** ioredis sends no command until it reads `loading:0`, and polls after `loading_eta_seconds`. */
function persistenceFields({ server }: ClientCall): Fields {
  const loading: Fields = [
    ['loading', 1],
    ['loading_eta_seconds', 1],
  ];
  return [
    ...(server.isReady() ? [['loading', 0] as const] : loading),
    ['async_loading', 0],
    ['rdb_changes_since_last_save', 0],
    ['rdb_bgsave_in_progress', 0],
    // Every acknowledged write is saved, so alerts about an old snapshot stay quiet.
    ['rdb_last_save_time', Math.floor(server.clock.wallMs() / 1000)],
    ['rdb_last_bgsave_status', 'ok'],
    ['aof_enabled', 1],
    ['aof_rewrite_in_progress', 0],
    ['aof_last_bgrewrite_status', 'ok'],
    ['aof_last_write_status', 'ok'],
  ];
}

function statsFields(
  { server: { channels, counters, diagnostics, scripts, tracking } }: ClientCall,
  _: ClusterStatus,
  { expired }: KeyStatistics,
): Fields {
  const { calls, bytesIn, bytesOut } = diagnostics.rates.perSecond;
  const tracked = tracking.sizes();
  return [
    ['total_connections_received', counters.connectionsAccepted],
    ['total_commands_processed', totalCalls(counters)],
    ['instantaneous_ops_per_sec', Math.round(calls)],
    ['total_net_input_bytes', counters.bytesIn],
    ['total_net_output_bytes', counters.bytesOut],
    ['instantaneous_input_kbps', (bytesIn / 1024).toFixed(2)],
    ['instantaneous_output_kbps', (bytesOut / 1024).toFixed(2)],
    ['rejected_connections', counters.connectionsRefused],
    ['expired_keys', expired],
    ['evicted_keys', counters.evictedKeys],
    ['evicted_scripts', scripts.known.evictedCount],
    ['evicted_clients', 0],
    ['keyspace_hits', counters.keyspaceHits],
    ['keyspace_misses', counters.keyspaceMisses],
    ['pubsub_channels', channels.size('channels')],
    ['pubsub_patterns', channels.size('patterns')],
    ['pubsubshard_channels', channels.size('shardChannels')],
    ['tracking_total_keys', tracked.keys],
    ['tracking_total_items', tracked.items],
    ['tracking_total_prefixes', tracked.prefixes],
    ['unexpected_error_replies', 0],
    ['total_error_replies', counters.errorReplies],
  ];
}

/** Every node presents itself to Redis clients as a primary: see cluster-commands.ts. */
function replicationFields(call: ClientCall, { self }: ClusterStatus): Fields {
  return [
    ...listRoleFields(call),
    ['master_failover_state', 'no-failover'],
    ['master_replid', self],
    ['master_repl_offset', 0],
  ];
}

function cpuFields(): Fields {
  const { user, system } = process.cpuUsage();
  return [
    ['used_cpu_sys', (system / 1e6).toFixed(6)],
    ['used_cpu_user', (user / 1e6).toFixed(6)],
    ['used_cpu_sys_children', '0.000000'],
    ['used_cpu_user_children', '0.000000'],
  ];
}

/** Only a sample of fast-path reads and writes is timed; the total time is extrapolated from it. */
function commandFields({ server: { counters } }: ClientCall): Fields {
  const used = [...counters.byCommand].filter(([, { calls, rejected }]) => calls + rejected > 0);
  return used.map(([name, { calls, rejected, failed, timed, timedMs }]) => {
    const usPerCall = timed === 0 ? 0 : (timedMs * 1000) / timed;
    const time = `usec=${Math.round(usPerCall * calls)},usec_per_call=${usPerCall.toFixed(2)}`;
    const value = `calls=${calls},${time},rejected_calls=${rejected},failed_calls=${failed}`;
    return [`cmdstat_${name}`, value];
  });
}

function latencyFields({ server: { counters } }: ClientCall): Fields {
  const timed = [...counters.byCommand].filter(([, counts]) => counts.timed > 0);
  return timed.map(([name, counts]) => {
    const values = [50, 99, 99.9].map(
      (each) => `p${each}=${percentileUs(counts, each).toFixed(3)}`,
    );
    return [`latency_percentiles_usec_${name}`, values.join(',')];
  });
}

/** Returns the upper bound of the bucket that holds the percentile, which is a power of two. */
function percentileUs({ histogram, timed }: CallCounts, percent: number): number {
  let sum = 0;
  const power = histogram.findIndex((count = 0) => {
    sum += count;
    return sum >= (timed * percent) / 100;
  });
  return 2 ** power;
}

function errorFields({ server: { counters } }: ClientCall): Fields {
  return [...counters.errors].map(([word, count]) => [`errorstat_${word}`, `count=${count}`]);
}

/**
 * Counts only keys of the slots for which this node is the first replica, because tools add up the
 * counts of all nodes. No other node is contacted, because many clients send INFO whenever they
 * connect.
 */
function keyspaceFields(
  { store }: ClientCall,
  _: ClusterStatus,
  { keyspaces }: KeyStatistics,
): Fields {
  const used = keyspaces
    .filter(({ keys }) => keys > 0)
    .map((each) => ({ ...each, database: databaseAt(store.keyspaces, each.number) }))
    .sort((a, b) => a.database - b.database);
  return used.map(({ database, keys, expiring }) => {
    const expires = Math.min(expiring.keys, keys);
    return [`db${database}`, `keys=${keys},expires=${expires},avg_ttl=${expiring.meanLeftMs}`];
  });
}

function kvorumFields({ server, store }: ClientCall, status: ClusterStatus): Fields {
  const { clusterId, self, epoch, members, isServing } = status;
  const selfMember = members.find(({ id }) => id === self);
  return [
    ['kvorum_version', KVORUM_VERSION],
    ['cluster_id', clusterId],
    ['node_id', self],
    ['node_name', store.cluster.nodeName(self)],
    ['http_address', selfMember?.httpAddress ?? ''],
    ['epoch', epoch],
    ['members', members.length],
    ['members_alive', members.filter(({ isAlive }) => isAlive).length],
    ['serving', isServing ? 1 : 0],
    ['redirects_sent', server.counters.moved],
    ['batched_requests', sumOf(store.plain.counters?.batched)],
    ['unbatched_requests', sumOf(store.plain.counters?.unbatched)],
  ];
}

function sumOf(counts: Readonly<Record<string, number>> = {}): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}

/** Formats a size as Redis does: `1.05M`. */
function humanBytes(bytes: number): string {
  let rest = bytes;
  for (const unit of ['B', 'K', 'M', 'G']) {
    if (rest < 1024) return unit === 'B' ? `${rest}B` : `${rest.toFixed(2)}${unit}`;
    rest /= 1024;
  }
  return `${rest.toFixed(2)}T`;
}
