// Lists, validates and changes the parameters of CONFIG.
//
// Only a few parameters can be changed, and a change applies to all nodes
// (services/settings/shared-settings.ts). Any parameter may be "set" to the value that it has,
// because many transactions state what they rely on: `CONFIG SET appendonly yes`.

import { databaseOf } from '../../dynamo/protocol/keyspace.ts';
import { EVICTION_POLICIES, SAMPLES_MAX } from '../../dynamo/protocol/size-limit.ts';
import { parseEventClasses } from '../commands/keyspace-events.ts';
import { SYNTAX_ERROR } from '../commands/replies/error-replies.ts';
import { error, errorWithBytes, OK, type Reply } from '../commands/replies/reply.ts';
import { NOTIFY } from '../services/settings/shared-settings.ts';
import {
  integer,
  LATENCY_THRESHOLD,
  oneOf,
  type Parser,
  SCRIPT_LIMIT,
  size,
  TUNING_PARAMETERS,
} from '../services/settings/tuning-parameters.ts';
import type { ClientCall } from './client-call.ts';

/**
 * Returns all parameters. redis-benchmark reads save and appendonly; redis_exporter maxmemory,
 * maxclients and databases; session stores notify-keyspace-events; BullMQ maxmemory-policy.
 */
export function configParameters(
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
    ['cluster-enabled', server.redisMode === 'cluster' ? 'yes' : 'no'],
    ['cluster-require-full-coverage', 'no'],
    ['databases', String(Math.max(...store.keyspaces.map(databaseOf)) + 1)],
    ['io-threads', '1'],
    ['maxclients', String(processes * server.connectionsMax)],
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
  return configParameters(call).flatMap(([name, value]) => {
    const isChanged = settings.isChanged(name);
    const own = settings.processSettings.find((each) => each.name === name);
    const tuning = isChanged ? 'a tuning parameter of Redis' : undefined;
    const description = DESCRIPTIONS[name] ?? own?.description ?? tuning;
    if (description === undefined) return [];
    return { name, value, source: isChanged ? 'cluster' : 'node', description } as const;
  });
}

const BAD_EVENT_CLASS = { fault: "Invalid event class character. Use 'Ag$lshzxeKEtmdn'." };

/** The parameters that can be changed, besides tuning parameters and those of the process. */
const PARSERS: Readonly<Record<string, Parser>> = {
  maxmemory: size,
  'maxmemory-policy': oneOf(EVICTION_POLICIES),
  'maxmemory-samples': integer(1n, BigInt(SAMPLES_MAX)),
  [NOTIFY]: (text) => parseEventClasses(text) ?? BAD_EVENT_CLASS,
  'slowlog-log-slower-than': integer(-1n),
  'slowlog-max-len': integer(0n),
  'tracking-table-max-keys': integer(0n),
};

type Changes = { readonly changes: ReadonlyMap<string, string> };

/** `isUnsupported`: the parameter is unknown or fixed here, although Redis may accept it. */
type Refused = { readonly refused: Reply; readonly isUnsupported?: boolean };

/** Runs CONFIG SET. As in Redis, all pairs are validated before anything changes. */
export async function setParameters(call: ClientCall): Promise<Reply> {
  const parsed = parseChanges(call);
  if ('refused' in parsed) return parsed.refused;
  await call.server.settings.change(parsed.changes);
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
  return [...parsed.changes].flatMap(([name, value]) => (current.get(name) === value ? [] : name));
}

function parseChanges(call: ClientCall): Changes | Refused {
  const words = call.args.slice(2).map((word) => word.toString('latin1'));
  if (words.length % 2 === 1) return { refused: SYNTAX_ERROR };
  const { settings } = call.server;
  const current = new Map(configParameters(call));
  const changes = new Map<string, string>();
  const seen = new Set<string>();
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
    const parsed = tuning?.parse(value) ?? PARSERS[name]?.(value);
    if (parsed !== undefined) {
      if (typeof parsed !== 'string') return failed(parsed.fault);
      changes.set(tuning?.name ?? name, parsed);
    } else if (name === 'maxclients' && current.get(name) !== value) {
      const why = `the limit of open files decides it, and allows ${current.get(name)}`;
      return { ...failed(`can't set immutable config: ${why}`), isUnsupported: true };
    } else if (current.get(name) !== value.toLowerCase()) {
      return { ...failed("can't set immutable config"), isUnsupported: true };
    }
  }
  return { changes };
}
