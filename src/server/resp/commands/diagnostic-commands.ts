// Commands that monitoring tools use besides INFO: SLOWLOG, LATENCY, MEMORY, MODULE and MONITOR.
// The replies have the same shape as in Redis, because exporters and consoles parse them.

import { integer64 } from '../../../base/integer64.ts';
import { sum } from '../../../base/lists/sums.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { CONTAINER, NO_KEYS } from '../../../redis/commands/command.ts';
import { MEMORY_USAGE } from '../../../redis/commands/keys/object.ts';
import { wrongSubcommandReply } from '../../../redis/commands/replies/error-replies.ts';
import { error, map, OK, type Reply, simple } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS, KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import {
  type ClientCall,
  rowsWith,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { mergeSlowLogs } from '../../../redis/services/machine/merged-logs.ts';
import { addFields, type Figures } from '../../../redis/services/machine/process-figures.ts';
import { LATENCY_SUBCOMMANDS } from './latency-commands.ts';
import { MODULE_LIST } from './module-list.ts';

const ALL_NODES = 'request_policy:all_nodes';
const ALL_SHARDS = 'request_policy:all_shards';
const SPECIAL_RESPONSE = 'response_policy:special';

const slowLog = rowsWith({ flags: 'admin loading stale', since: '2.2.12', traits: KEYLESS });
const memory = rowsWith({
  flags: '',
  tips: `nondeterministic_output ${ALL_SHARDS} ${SPECIAL_RESPONSE}`,
  since: '4.0.0',
  traits: KEYLESS,
});

const BAD_COUNT = error('ERR count should be greater than or equal to -1');
const SLOW_COMMANDS_SHOWN = 10;

const SLOWLOG: readonly ServerRow[] = [
  slowLog({
    name: 'get',
    arity: -2,
    traits: { ...KEYLESS, showsAllKeyspaces: true },
    tips: `${ALL_NODES} nondeterministic_output`,
    syntax: '[count]',
    summary: 'Returns the latest slow commands.',
    complexity: 'O(N) for N commands',
    run(call) {
      const { args, server } = call;
      const count = args[2] === undefined ? BigInt(SLOW_COMMANDS_SHOWN) : integer64(args[2]);
      if (args.length > 3) return wrongSubcommandReply(args);
      if (count === undefined || count < -1n) return BAD_COUNT;
      const { capacity } = server.diagnostics.slowLog;
      const shown = count === -1n ? capacity : Math.min(Number(count), capacity);
      return thenOrNow(
        server.machine.read(call, { topic: 'slowLog', argument: shown }),
        (pages) => {
          return mergeSlowLogs(pages, shown).map((each): Reply => {
            const { id, atUs, tookUs, words, client, clientName } = each;
            return [id, Math.floor(atUs / 1e6), tookUs, words, client, clientName];
          });
        },
      );
    },
  }),
  slowLog({
    name: 'len',
    arity: 2,
    tips: `${ALL_NODES} response_policy:agg_sum nondeterministic_output`,
    summary: 'Returns the number of entries in the slow log.',
    run(call) {
      const { diagnostics, machine } = call.server;
      return thenOrNow(machine.read(call, { topic: 'slowLogLength' }), (lengths) => {
        return Math.min(sum(lengths), diagnostics.slowLog.capacity);
      });
    },
  }),
  slowLog({
    name: 'reset',
    arity: 2,
    tips: `${ALL_NODES} response_policy:all_succeeded`,
    summary: 'Clears the slow log.',
    run(call) {
      return thenOrNow(call.server.machine.change(call, { topic: 'resetSlowLog' }), () => OK);
    },
  }),
];

const MEMORY: readonly ServerRow[] = [
  MEMORY_USAGE,
  memory({
    name: 'stats',
    arity: 2,
    summary: 'Describes the memory of the processes of this machine.',
    run: memoryStats,
  }),
  memory({
    name: 'doctor',
    arity: 2,
    summary: 'Points to the documentation on memory use.',
    run: () => ({
      kind: 'verbatim',
      text:
        'The "memory" setting determines the size of memtables and caches; see ' +
        'docs/operating/install.md.',
    }),
  }),
  memory({
    name: 'malloc-stats',
    arity: 2,
    summary: 'Reports that allocator statistics are not supported.',
    run: () => ({ kind: 'verbatim', text: 'Stats not supported for the current allocator' }),
  }),
  memory({
    name: 'purge',
    arity: 2,
    tips: `${ALL_SHARDS} response_policy:all_succeeded`,
    summary: 'Accepted for compatibility; memory is released automatically.',
    run: () => OK,
  }),
];

function memoryStats(call: ClientCall): MaybePromise<Reply> {
  const { machine } = call.server;
  return thenOrNow(machine.read(call, { topic: 'heap' }), (heaps) => {
    return thenOrNow(machine.measure(call), (figures) => memoryReply(addFields(heaps), figures));
  });
}

/** Returns the MEMORY STATS fields of Redis that monitoring tools read. */
function memoryReply(usage: NodeJS.MemoryUsage, { databases, totals }: Figures): Reply {
  const { rss, heapTotal, heapUsed, external } = usage;
  const peak = totals.peakBytes;
  const used = heapUsed + external;
  const keys = sum(databases.map(([, sizes]) => sizes.keys));
  return map([
    ['peak.allocated', peak],
    ['total.allocated', rss],
    ['startup.allocated', 0],
    ['replication.backlog', 0],
    ['clients.slaves', 0],
    ['clients.normal', totals.connectedClients],
    ['cluster.links', 0],
    ['aof.buffer', 0],
    ['lua.caches', 0],
    ['functions.caches', 0],
    ['overhead.total', heapTotal],
    ['keys.count', keys],
    ['keys.bytes-per-key', keys === 0 ? 0 : Math.round(used / keys)],
    ['dataset.bytes', used],
    ['dataset.percentage', ((100 * used) / rss).toFixed(2)],
    ['peak.percentage', ((100 * rss) / peak).toFixed(2)],
    ['allocator.allocated', used],
    ['allocator.active', heapTotal + external],
    ['allocator.resident', rss],
    ['fragmentation', (rss / used).toFixed(2)],
    ['fragmentation.bytes', rss - used],
  ]);
}

export const DIAGNOSTIC_COMMANDS = serverCommands('server', [
  {
    ...CONTAINER,
    name: 'slowlog',
    summary: 'Reads and resets the slow log.',
    since: '2.2.12',
    subcommands: SLOWLOG,
  },
  {
    ...CONTAINER,
    name: 'latency',
    summary: 'Reports command latencies.',
    since: '2.8.13',
    subcommands: LATENCY_SUBCOMMANDS,
  },
  {
    ...CONTAINER,
    name: 'memory',
    summary: 'Reports memory usage.',
    since: '4.0.0',
    subcommands: MEMORY,
  },
  {
    ...CONTAINER,
    name: 'module',
    summary: 'Lists the built-in features that Redis has in modules.',
    since: '4.0.0',
    subcommands: [
      {
        name: 'list',
        arity: 2,
        flags: 'admin noscript',
        keys: NO_KEYS,
        traits: KEYLESS_NO_SCRIPT,
        tips: 'nondeterministic_output_order',
        summary: 'Names search and JSON.',
        since: '4.0.0',
        run: () => MODULE_LIST,
      },
    ],
  },
  {
    name: 'monitor',
    arity: 1,
    flags: 'admin noscript loading stale',
    keys: NO_KEYS,
    traits: { ...KEYLESS_NO_SCRIPT, showsAllKeyspaces: true, needsConnection: true },
    summary: 'Streams every client command that this machine receives, until the connection ends.',
    since: '1.0.0',
    run(call) {
      const { server, session } = call;
      // The first line must not overtake the reply to MONITOR, which may wait for earlier replies.
      session.afterReplies(() => {
        server.diagnostics.watch(session, (line) => server.sendPush(session, simple(line)));
      });
      if (!server.machine.isShared(call)) return OK;
      return server.machine.monitors.addMonitor(session).then(() => OK);
    },
  },
]);
