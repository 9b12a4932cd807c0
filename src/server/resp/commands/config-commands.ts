// CONFIG: the Redis parameters that clients and tools query, with the values that apply to Kvorum.
//
// Only a few parameters can be changed, and a change applies to all nodes
// (state/shared-settings.ts, and for `maxmemory` Store.limits). Any parameter may be "set" to the
// value that it has, because many transactions state what they rely on: `CONFIG SET appendonly
// yes`.

import { parseClientGlob } from '../../../base/glob.ts';
import { INT64_MAX, integer64 } from '../../../base/integer64.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { parseEventClasses } from '../../../commands/keyspace-events.ts';
import { SYNTAX_ERROR } from '../../../commands/replies/error-replies.ts';
import { error, errorWithBytes, map, OK, type Reply } from '../../../commands/replies/reply.ts';
import {
  databaseOf,
  EVICTION_POLICIES,
  parseRedisSize,
  SAMPLES_MAX,
  type SizeLimit,
} from '../../../node/store.ts';
import type { ClientCall, ServerRow } from '../state/client-call.ts';
import { NOTIFY } from '../state/shared-settings.ts';
import { LATENCY_THRESHOLD, SCRIPT_LIMIT, TUNING_PARAMETERS } from '../state/tuning-parameters.ts';

const admin = (row: Omit<ServerRow, 'flags' | 'categories'>): ServerRow => ({
  ...row,
  flags: 'admin noscript loading stale',
  categories: '@admin @slow @dangerous',
});

export const CONFIG_SUBCOMMANDS: readonly ServerRow[] = [
  admin({
    name: 'get',
    arity: -3,
    syntax: 'parameter [parameter ...]',
    summary: 'Returns the parameters whose names match a glob.',
    since: '2.0.0',
    complexity: 'O(N) for N parameters',
    /** Names are matched case-insensitively, and each parameter is returned once. */
    run(call) {
      const globs = call.args.slice(2).map((pattern) => parseClientGlob(lowerCase(pattern)));
      const wanted = configParameters(call).filter(([name]) => {
        const bytes = Buffer.from(name);
        return globs.some((glob) => glob.matches(bytes));
      });
      return map(wanted);
    },
  }),
  admin({
    name: 'set',
    arity: -4,
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: 'parameter value [parameter value ...]',
    summary: 'Changes a parameter on all nodes, or confirms the value of a fixed parameter.',
    since: '2.0.0',
    complexity: 'O(N) for N parameters',
    run: setParameters,
  }),
  admin({
    name: 'resetstat',
    arity: 2,
    summary: 'Resets the INFO counters to zero.',
    since: '2.0.0',
    run(call) {
      return thenOrNow(call.server.machine.change(call, { topic: 'resetFigures' }), () => OK);
    },
  }),
  admin({
    name: 'rewrite',
    arity: 2,
    summary: 'Always fails, because no command writes the configuration file.',
    since: '2.8.0',
    run() {
      return error('ERR The server is running without a config file');
    },
  }),
];

function lowerCase(bytes: Buffer): Buffer {
  return Buffer.from(bytes.toString('latin1').toLowerCase(), 'latin1');
}

/**
 * Returns all parameters. redis-benchmark reads save and appendonly; redis_exporter maxmemory,
 * maxclients and databases; session stores notify-keyspace-events; BullMQ maxmemory-policy.
 */
function configParameters(
  call: ClientCall | Pick<ClientCall, 'server' | 'store'>,
): readonly (readonly [string, string])[] {
  const { server, store } = call;
  const { port } = 'session' in call ? server.machine.identityFor(call) : server;
  const processes = 'session' in call ? server.machine.countProcesses(call) : 1;
  const { limits, diagnostics, events, settings, tracking } = server;
  const { slowLog } = diagnostics;
  const [sizeLimit] = store.limits.statuses();
  return [
    ['appendfsync', 'always'],
    ['appendonly', 'yes'],
    ['cluster-enabled', 'yes'],
    ['cluster-require-full-coverage', 'no'],
    ['databases', String(Math.max(...store.keyspaces.map(databaseOf)) + 1)],
    ['io-threads', '1'],
    ['maxclients', String(processes * limits.connectionsMax)],
    ['maxmemory', String(sizeLimit.bytes)],
    ['maxmemory-policy', sizeLimit.policy],
    ['maxmemory-samples', String(sizeLimit.samples)],
    ['notify-keyspace-events', events.classes],
    ['port', String(port)],
    ['proto-max-bulk-len', String(limits.bulkBytesMax)],
    ['requirepass', ''],
    ['save', ''],
    ['slowlog-log-slower-than', String(slowLog.slowerThanUs)],
    ['slowlog-max-len', String(slowLog.lengthMax)],
    ['timeout', '0'],
    ['tracking-table-max-keys', String(tracking.keysMax)],
    ...[...TUNING_PARAMETERS].map(([name, each]) => [name, settings.valueOf(each)] as const),
    ...settings.processSettings.map((each) => [each.name, settings.valueOf(each)] as const),
  ];
}

const DESCRIPTIONS: Readonly<Record<string, string>> = {
  [SCRIPT_LIMIT]: 'milliseconds after which a script is stopped, from 5000 to 60000',
  [LATENCY_THRESHOLD]: 'milliseconds after which LATENCY records a command; 0: never',
  maxmemory: 'size limit of the databases in bytes, in the whole cluster; 0: none',
  'maxmemory-policy': 'which keys are evicted at that limit',
  'maxmemory-samples': 'keys examined for each evicted key',
  [NOTIFY]: 'keyspace events to publish, such as KEA',
  'slowlog-log-slower-than': 'microseconds after which a command enters the slow log',
  'slowlog-max-len': 'entries in the slow log of each node',
  'tracking-table-max-keys': 'keys that each node tracks for client-side caching',
};

/**
 * Lists the parameters that CONFIG SET can change; tuning parameters only if it has changed them.
 */
export function listSettings(call: Pick<ClientCall, 'server' | 'store'>) {
  const { settings } = call.server;
  const limits = call.store.limits.changedFields().map(limitParameterOf);
  return configParameters(call).flatMap(([name, value]) => {
    const isChanged = settings.isChanged(name) || limits.includes(name);
    const own = settings.processSettings.find((each) => each.name === name);
    const tuning = isChanged ? 'a tuning parameter of Redis' : undefined;
    const description = DESCRIPTIONS[name] ?? own?.description ?? tuning;
    if (description === undefined) return [];
    return { name, value, source: isChanged ? 'cluster' : 'node', description } as const;
  });
}

/** Returns the size limit field that a parameter sets, or the reason why its value is invalid. */
function parseLimitParameter(name: string, value: string): Partial<SizeLimit> | string {
  if (name === 'maxmemory') {
    const bytes = parseRedisSize(value);
    return bytes === undefined ? 'argument must be a memory value' : { bytes };
  }
  if (name === 'maxmemory-policy') {
    const policy = EVICTION_POLICIES.find((each) => each === value.toLowerCase());
    if (policy !== undefined) return { policy };
    return `argument(s) must be one of the following: ${EVICTION_POLICIES.join(', ')}`;
  }
  const samples = integer64(Buffer.from(value));
  if (samples === undefined) return "argument couldn't be parsed into an integer";
  if (samples >= 1 && samples <= SAMPLES_MAX) return { samples: Number(samples) };
  return `argument must be between 1 and ${SAMPLES_MAX} inclusive`;
}

interface Changes {
  readonly changes: ReadonlyMap<string, string>;
  readonly sizeLimit: Partial<SizeLimit> | undefined;
}

/** `isUnsupported`: the parameter is unknown or fixed here, although Redis may accept it. */
type Refused = { readonly refused: Reply; readonly isUnsupported?: boolean };

/** Runs CONFIG SET. As in Redis, all pairs are validated before anything changes. */
async function setParameters(call: ClientCall): Promise<Reply> {
  const parsed = parseChanges(call);
  if ('refused' in parsed) return parsed.refused;
  const { changes, sizeLimit } = parsed;
  const { settings } = call.server;
  if (sizeLimit !== undefined) await call.store.limits.change(sizeLimit);
  for (const [name, value] of changes) settings.set(name, value);
  if (changes.size > 0) await Promise.all([settings.save(), settings.sync()]);
  return OK;
}

/** Returns the error of a CONFIG SET that names an unknown parameter or changes a fixed one. */
export function findUnsupportedParameter(call: ClientCall): Reply | undefined {
  const parsed = parseChanges(call);
  return 'refused' in parsed && parsed.isUnsupported ? parsed.refused : undefined;
}

/** Returns the names of the parameters to which a CONFIG SET would give other values. */
export function changedParameters(call: ClientCall): string[] {
  const parsed = parseChanges(call);
  if ('refused' in parsed) return [];
  const current = new Map(configParameters(call));
  const limits = Object.entries(parsed.sizeLimit ?? {}).map(([field, value]) => {
    return [limitParameterOf(field), String(value)] as const;
  });
  return [...parsed.changes, ...limits].flatMap(([name, value]) => {
    return current.get(name) === value ? [] : name;
  });
}

function limitParameterOf(field: string): string {
  return field === 'bytes' ? 'maxmemory' : `maxmemory-${field}`;
}

function parseChanges(call: ClientCall): Changes | Refused {
  const words = call.args.slice(2).map((word) => word.toString('latin1'));
  if (words.length % 2 === 1) return { refused: SYNTAX_ERROR };
  const { settings } = call.server;
  const current = new Map(configParameters(call));
  const changes = new Map<string, string>();
  const seen = new Set<string>();
  let sizeLimit: Partial<SizeLimit> | undefined;
  for (let at = 0; at < words.length; at += 2) {
    const [typed, value] = words.slice(at, at + 2) as [string, string];
    const name = typed.toLowerCase();
    const failed = (why: string) => {
      const text = `ERR CONFIG SET failed (possibly related to argument '${typed}') - ${why}`;
      return { refused: error(text) };
    };
    if (!current.has(name)) {
      const text = `ERR Unknown option or number of arguments for CONFIG SET - '${typed}'`;
      return { refused: errorWithBytes(text), isUnsupported: true };
    }
    if (seen.has(name)) return failed('duplicate parameter');
    seen.add(name);
    const tuning =
      TUNING_PARAMETERS.get(name) ?? settings.processSettings.find((each) => each.name === name);
    if (tuning !== undefined) {
      const parsed = tuning.parse(value);
      if (typeof parsed !== 'string') return failed(parsed.fault);
      changes.set(tuning.name, parsed);
    } else if (name === NOTIFY) {
      const classes = parseEventClasses(value);
      if (classes === undefined) {
        return failed("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
      }
      changes.set(name, classes);
    } else if (name.startsWith('slowlog-') || name === 'tracking-table-max-keys') {
      const number = integer64(Buffer.from(value));
      if (number === undefined) return failed("argument couldn't be parsed into an integer");
      const minimum = name === 'slowlog-log-slower-than' ? -1n : 0n;
      if (number < minimum) {
        return failed(`argument must be between ${minimum} and ${INT64_MAX} inclusive`);
      }
      changes.set(name, String(number));
    } else if (name.startsWith('maxmemory')) {
      const parsed = parseLimitParameter(name, value);
      if (typeof parsed === 'string') return failed(parsed);
      sizeLimit = { ...sizeLimit, ...parsed };
    } else if (current.get(name) !== value.toLowerCase()) {
      return { ...failed("can't set immutable config"), isUnsupported: true };
    }
  }
  return { changes, sizeLimit };
}
