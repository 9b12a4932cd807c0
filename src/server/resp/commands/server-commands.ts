// INFO, TIME and LOLWUT, which describe this server.

import { arch, platform, totalmem } from 'node:os';
import { splitAddress } from '../../../base/ids.ts';
import { sum } from '../../../base/lists/sums.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { machineOf } from '../../../base/process-names.ts';
import { KVORUM_VERSION, REDIS_VERSION } from '../../../base/versions.ts';
import type { ClusterStatus } from '../../../cluster/node/status.ts';
import { CONTAINER, NO_KEYS } from '../../../redis/commands/command.ts';
import { LOWEST_ARGUMENTS_MAX } from '../../../redis/commands/command-size.ts';
import { KEYLESS } from '../../../redis/commands/trait-families.ts';
import type { CallCounts } from '../../../redis/diagnostics/counters.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import type { Figures } from '../../../redis/services/machine/process-figures.ts';
import { CONFIG_SUBCOMMANDS } from './config-commands.ts';
import { MODULE_FIELDS } from './module-list.ts';
import { listRoleFields, listSentinelFields } from './role-replies.ts';

export const SERVER_COMMANDS = serverCommands('server', [
  {
    ...CONTAINER,
    name: 'config',
    summary: 'Reads and changes the configuration.',
    since: '2.0.0',
    subcommands: CONFIG_SUBCOMMANDS,
  },
  {
    name: 'info',
    arity: -1,
    flags: 'loading stale',
    keys: NO_KEYS,
    traits: {
      ...KEYLESS,
      listsKeys: true,
      argumentsMax: LOWEST_ARGUMENTS_MAX,
      isOnSentinelPort: true,
    },
    categories: '@slow @dangerous',
    tips: 'nondeterministic_output request_policy:all_shards response_policy:special',
    syntax: '[section [section ...]]',
    summary: 'Describes this machine, section by section.',
    since: '1.0.0',
    run(call) {
      const names = call.args.slice(1).map((word) => word.toString('latin1').toLowerCase());
      const sections = selectSections(call, names);
      const buildReply = () => {
        return thenOrNow(measure(call, sections), (figures) => {
          const text = infoText(call, sections, figures);
          call.session.hasReceivedInfo = true;
          return { kind: 'verbatim', text } as const;
        });
      };
      const view = call.session.role === 'master' ? undefined : call.server.sentinel.fetchView();
      if (call.session.role === 'sentinel') return thenOrNow(view, buildReply);
      return thenOrNow(view, () => thenOrNow(call.store.limits.refresh(), buildReply));
    },
  },
  {
    name: 'time',
    arity: 1,
    flags: 'loading stale fast',
    keys: NO_KEYS,
    traits: { ...KEYLESS, inScript: 'allowed' },
    tips: 'nondeterministic_output',
    summary: 'Returns the time of the cluster: Unix seconds and microseconds.',
    since: '2.6.0',
    run({ store }) {
      const nowUs = store.wallUs();
      return [String(Math.floor(nowUs / 1e6)), String(nowUs % 1e6)];
    },
  },
  {
    name: 'lolwut',
    arity: -1,
    flags: 'readonly fast',
    keys: NO_KEYS,
    traits: KEYLESS,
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
 */
function infoText(call: ClientCall, sections: readonly Section[], figures: Figures): string {
  // Computed once for all sections, because it walks the whole ring.
  const status = call.store.cluster.status();
  return sections
    .map(({ title, fields }) => {
      const lines = fields(call, figures, status).map(([name, value]) => `${name}:${value}\r\n`);
      return `# ${title}\r\n${lines.join('')}`;
    })
    .join('\r\n');
}

/**
 * `names` are the requested sections in lower case; without any, the default sections are shown.
 * Unknown names add nothing.
 */
function selectSections(call: ClientCall, names: readonly string[]): Section[] {
  const isAll = names.some((name) => EVERYTHING.includes(name));
  const isDefault = names.length === 0 || names.includes('default');
  const isShown = ({ title, isExtra }: Section) => {
    return isAll || (isDefault && isExtra === undefined) || names.includes(title.toLowerCase());
  };
  const sections = call.session.role === 'sentinel' ? SENTINEL_SECTIONS : SECTIONS;
  return sections.filter(isShown);
}

/**
 * Returns the figures for INFO. In standalone mode, the key counts cover all nodes, except in a
 * script or transaction, which cannot wait for other nodes.
 */
function measure(call: ClientCall, sections: readonly Section[]): MaybePromise<Figures> {
  const { machine, redisMode } = call.server;
  const figures = machine.measure(call);
  const showsKeys = sections.some(({ fields }) => fields === keyspaceFields);
  if (redisMode === 'cluster' || !showsKeys || call.transaction !== undefined) return figures;
  return Promise.all([figures, machine.countClusterKeys()]).then(([own, databases]) => {
    return { ...own, databases };
  });
}

type Fields = readonly (readonly [name: string, value: string | number])[];

interface Section {
  readonly title: string;
  readonly fields: (call: ClientCall, figures: Figures, status: ClusterStatus) => Fields;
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
  { title: 'Modules', fields: () => MODULE_FIELDS },
  { title: 'Commandstats', fields: commandFields, isExtra: true },
  { title: 'Errorstats', fields: errorFields },
  { title: 'Latencystats', fields: latencyFields, isExtra: true },
  { title: 'Cluster', fields: clusterFields },
  { title: 'Keyspace', fields: keyspaceFields },
  { title: 'Kvorum', fields: kvorumFields },
];

const SENTINEL_SECTIONS: readonly Section[] = [
  { title: 'Server', fields: serverFields },
  { title: 'Sentinel', fields: listSentinelFields },
];

const EVERYTHING = ['all', 'everything'];

/** A machine has the id of its first process, so that no client takes a reconnect for a restart. */
function findServerId(call: ClientCall, { members, self }: ClusterStatus): string {
  if (!call.server.machine.isShared(call)) return self;
  const machine = machineOf(call.store.cluster.nodeName(self));
  return members.find(({ name }) => name === machine)?.id ?? self;
}

function serverFields(call: ClientCall, { maxima }: Figures, status: ClusterStatus): Fields {
  const { server, session } = call;
  const { port, processId } = server.machine.identityFor(call);
  const uptime = Math.floor(maxima.uptimeMs / 1000);
  return [
    ['redis_version', REDIS_VERSION],
    ['redis_mode', session.role === 'sentinel' ? 'sentinel' : server.redisMode],
    ['os', `${platform()} ${arch()}`],
    ['arch_bits', 64],
    ['process_id', processId],
    ['run_id', findServerId(call, status)],
    ['tcp_port', session.role === 'master' ? port : splitAddress(session.localAddress).port],
    ['server_time_usec', call.store.wallUs()],
    ['uptime_in_seconds', uptime],
    ['uptime_in_days', Math.floor(uptime / 86_400)],
    ['availability_zone', findZone(status)],
  ];
}

/** Clients of Valkey prefer the nodes of their zone. In a single data center, racks are zones. */
function findZone({ members, self }: ClusterStatus): string {
  const own = members.find(({ id }) => id === self);
  if (own === undefined) return '';
  return members.every((each) => each.dataCenter === own.dataCenter) ? own.rack : own.dataCenter;
}

function clientFields(call: ClientCall, { sets, totals }: Figures): Fields {
  const { connectionsMax, machine } = call.server;
  return [
    ['connected_clients', totals.connectedClients],
    ['maxclients', machine.countProcesses(call) * connectionsMax],
    ['blocked_clients', totals.blockedClients],
    ['tracking_clients', totals.trackingClients],
    ['pubsub_clients', totals.subscribedClients],
    ['watching_clients', totals.watchingClients],
    ['clients_in_timeout_table', totals.clientsWithTimeout],
    ['total_watched_keys', sets.watchedKeys.size],
    ['total_blocking_keys', sets.blockingKeys.size],
    ['total_blocking_keys_on_nokey', sets.requiredKeys.size],
  ];
}

/**
 * Reports the resident memory, because heap statistics would miss the memtables and
 * worker threads. With a size limit, `used_memory` is what counts towards the limit, because tools
 * compare the two.
 */
function memoryFields({ store }: ClientCall, { maxima, totals }: Figures): Fields {
  const [{ bytes, policy, usedBytes }] = store.limits.statuses();
  const { rssBytes: rss, peakBytes: peak } = totals;
  const used = bytes > 0 ? usedBytes : rss;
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
    ['number_of_cached_scripts', maxima.scripts],
    ['maxmemory', bytes],
    ['maxmemory_human', humanBytes(bytes)],
    ['maxmemory_policy', policy],
    ['mem_fragmentation_ratio', '1.00'],
    // No queue of deleted values exists, so a tool that waits for it to drain can go on.
    ['lazyfree_pending_objects', 0],
    ['lazyfreed_objects', 0],
  ];
}

/** ioredis sends no command until it reads `loading:0`, and polls after `loading_eta_seconds`. */
function persistenceFields(call: ClientCall, figures: Figures): Fields {
  const { server } = call;
  const loading: Fields = [
    ['loading', 1],
    ['loading_eta_seconds', 1],
  ];
  return [
    ...(server.isReady() ? [['loading', 0] as const] : loading),
    ['async_loading', 0],
    // As in a Redis that has only an append-only file, no snapshot resets this count.
    ['rdb_changes_since_last_save', countWrites(call, figures)],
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

/** Counts the calls of write commands that have not failed, also in scripts and transactions. */
function countWrites({ server }: ClientCall, { commands }: Figures): number {
  const writes = commands.filter(([name]) => {
    const found = server.commands.find(name.split('|').map((word) => Buffer.from(word)));
    return found.kind === 'command' && found.command.flags.includes('write');
  });
  // A call may fail after CONFIG RESETSTAT has forgotten its start.
  return sum(writes.map(([, { calls, failed }]) => Math.max(0, calls - failed)));
}

function statsFields(_: ClientCall, { denials, perSecond, sets, totals }: Figures): Fields {
  const { calls, bytesIn, bytesOut } = perSecond;
  return [
    ['total_connections_received', totals.connectionsAccepted],
    ['total_commands_processed', totals.calls],
    ['instantaneous_ops_per_sec', Math.round(calls)],
    ['total_net_input_bytes', totals.bytesIn],
    ['total_net_output_bytes', totals.bytesOut],
    ['instantaneous_input_kbps', (bytesIn / 1024).toFixed(2)],
    ['instantaneous_output_kbps', (bytesOut / 1024).toFixed(2)],
    ['rejected_connections', totals.connectionsRefused],
    ['expired_keys', totals.expiredKeys],
    ['evicted_keys', totals.evictedKeys],
    ['evicted_scripts', totals.evictedScripts],
    ['evicted_clients', 0],
    ['keyspace_hits', totals.keyspaceHits],
    ['keyspace_misses', totals.keyspaceMisses],
    ['pubsub_channels', sets.channels.size],
    ['pubsub_patterns', sets.patterns.size],
    ['pubsubshard_channels', sets.shardChannels.size],
    ['tracking_total_keys', totals.trackedKeys],
    ['tracking_total_items', totals.trackedItems],
    ['tracking_total_prefixes', totals.trackedPrefixes],
    ['unexpected_error_replies', 0],
    ['total_error_replies', totals.errorReplies],
    ['client_output_buffer_limit_disconnections', totals.slowReaders],
    ['acl_access_denied_auth', denials.auth],
    ['acl_access_denied_cmd', denials.command],
    ['acl_access_denied_key', denials.key],
    ['acl_access_denied_channel', denials.channel],
  ];
}

/** Every node presents itself to Redis clients as a primary: see cluster-commands.ts. */
function replicationFields(call: ClientCall, _: Figures, status: ClusterStatus): Fields {
  return [
    ...listRoleFields(call),
    ['master_failover_state', 'no-failover'],
    ['master_replid', findServerId(call, status)],
    ['master_repl_offset', 0],
  ];
}

function cpuFields(_: ClientCall, { totals }: Figures): Fields {
  return [
    ['used_cpu_sys', (totals.systemCpuUs / 1e6).toFixed(6)],
    ['used_cpu_user', (totals.userCpuUs / 1e6).toFixed(6)],
    ['used_cpu_sys_children', '0.000000'],
    ['used_cpu_user_children', '0.000000'],
  ];
}

/** Only a sample of fast-path reads and writes is timed; the total time is extrapolated from it. */
function commandFields(_: ClientCall, { commands }: Figures): Fields {
  const used = commands.filter(([, { calls, rejected }]) => calls + rejected > 0);
  return used.map(([name, { calls, rejected, failed, timed, timedMs }]) => {
    const usPerCall = timed === 0 ? 0 : (timedMs * 1000) / timed;
    const time = `usec=${Math.round(usPerCall * calls)},usec_per_call=${usPerCall.toFixed(2)}`;
    const value = `calls=${calls},${time},rejected_calls=${rejected},failed_calls=${failed}`;
    return [`cmdstat_${name}`, value];
  });
}

function latencyFields(_: ClientCall, { commands }: Figures): Fields {
  const timed = commands.filter(([, counts]) => counts.timed > 0);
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

function errorFields(_: ClientCall, { errors }: Figures): Fields {
  return errors.map(([word, count]) => [`errorstat_${word}`, `count=${count}`]);
}

function clusterFields({ server }: ClientCall): Fields {
  return [['cluster_enabled', server.redisMode === 'cluster' ? 1 : 0]];
}

/**
 * In cluster mode, counts only keys of the slots for which this machine is the first replica,
 * because tools add up the counts.
 */
function keyspaceFields(_: ClientCall, { databases }: Figures): Fields {
  const used = databases.filter(([, { keys }]) => keys > 0).sort(([a], [b]) => a - b);
  return used.map(([database, { keys, expires, totalTtlMs }]) => {
    const meanTtlMs = expires === 0 ? 0 : Math.round(totalTtlMs / expires);
    return [`db${database}`, `keys=${keys},expires=${expires},avg_ttl=${meanTtlMs}`];
  });
}

function kvorumFields(call: ClientCall, { totals }: Figures, status: ClusterStatus): Fields {
  const { server, store } = call;
  const { clusterId, self, epoch, members, isServing } = status;
  const selfMember = members.find(({ id }) => id === self);
  return [
    ['kvorum_version', KVORUM_VERSION],
    ['cluster_id', clusterId],
    ['node_id', self],
    ['node_name', store.cluster.nodeName(self)],
    ['data_center', selfMember?.dataCenter ?? ''],
    ['rack', selfMember?.rack ?? ''],
    ['http_address', selfMember?.httpAddress ?? ''],
    ['epoch', epoch],
    ['members', members.length],
    ['members_alive', members.filter(({ isAlive }) => isAlive).length],
    ['serving', isServing ? 1 : 0],
    ['processes', server.machine.countProcesses(call)],
    ['processes_reporting', totals.processes],
    ['redirects_sent', totals.moved],
    ['batched_requests', totals.batchedRequests],
    ['unbatched_requests', totals.unbatchedRequests],
  ];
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
