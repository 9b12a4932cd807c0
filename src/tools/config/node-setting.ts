// The settings of a node. Each has one name in three spellings: the flag `--node-id`, the variable
// `KVORUM_NODE_ID`, and the key `node-id` in the configuration file. Flags override the
// environment, which overrides the file, which overrides the defaults. `from` remembers the source
// of a value, so that an error can name it.
//
// The file also has the parsers for setting values: sizes, durations and addresses.

import { existsSync } from 'node:fs';
import { isIPv4, isIPv6 } from 'node:net';
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { badOption } from '../../base/errors.ts';
import { type Address, asAddress, splitAddress } from '../../base/ids.ts';
import { EVICTION_POLICIES } from '../../dynamo/protocol/size-limit.ts';
import { didYouMean, nearestName } from './config-errors.ts';
import { adviseOnRedisSetting } from './redis-settings.ts';
import { findMisleadingCharacter, isSameKey } from './text-file.ts';

/**
 * Name, value placeholder and help text of each setting. Each row defines the flag, the variable
 * and the key in the file. node-config.ts uses the settings, and docs/reference/configuration.md
 * describes them.
 */
const SETTING_TABLE = [
  ['node-id', '<name>', 'name of this node (n1)'],
  ['data', '<directory>', 'data directory (.kvorum/<node-id>)'],
  ['listen', '<address>', 'where Redis clients connect (127.0.0.1:7001)'],
  ['http', '<address>', 'where HTTP is served (client port + 1000)'],
  ['http-names', '<names>', 'additional host names accepted in HTTP requests: a.example.org,…'],
  ['metrics-listen', '<address>', 'where /metrics is also served, without TLS or login'],
  ['peer', '<address>', 'where other nodes connect (client port + 2000)'],
  ['cluster', '<members>', 'all members, the same on every node: n1=host:port@dc/rack,n2=…'],
  ['join', '<addresses>', 'seed nodes of a running cluster to join'],
  ['replace', '<name>', 'with --join: the member to replace, dead or alive'],
  ['hold-upgrade', '', 'keep the way back to the previous release until kvorum upgrade finish'],
  ['force-join', '', 'with --join: join even if the disk has too little room'],
  ['advertise', '<host>', 'with --join: advertised host, if not the listen host'],
  ['cluster-name', '<name>', 'cluster name, part of the cluster id (kvorum)'],
  ['host', '<name>', 'physical server of this node, if no member list gives it (its name)'],
  ['rack', '<name>', 'rack of this node (rack1)'],
  ['dc', '<name>', 'data center of this node (dc1)'],
  ['capacity', '<number>', "this node's relative share of the keys (1)"],
  ['processes', '<number>', 'processes that serve from this machine, or auto for all cores (1)'],
  [
    'memory',
    '<size>',
    'for data; the process takes up to 300mb more (384mb to 1gb, by the size of the machine)',
  ],
  ['maxmemory', '<size>', 'size limit of the keys of the databases, in the whole cluster (none)'],
  ['maxmemory-policy', '<policy>', 'which keys are evicted at that limit (noeviction)'],
  ['maxmemory-samples', '<number>', 'keys examined for each evicted key (5)'],
  ['disk-reserve', '<size>', 'free space below which only deletes are accepted (5%, at most 2gb)'],
  ['scrub-period', '<duration>', 'period of a full disk scrub: 1s to 365d, or never (7d)'],
  ['anti-entropy', '<duration>', 'pause between comparisons with other replicas (10s)'],
  ['move-rate', '<size>', 'maximum bytes per second copied from other nodes (no limit)'],
  [
    'relieve-after',
    '<duration>',
    'how long a node must be hotter than others before it sheds keys (10m)',
  ],
  ['redirect', '<rule>', 'how requests for keys of other nodes are handled (auto)'],
  ['redis-mode', '<mode>', 'what Redis clients take the cluster for; the same on all (cluster)'],
  ['notify-keyspace-events', '<classes>', 'keyspace events to publish, as in Redis: KEA'],
  ['sentinel-names', '<names>', 'master names for Sentinel clients, with commas (mymaster)'],
  ['sentinel-port', '<port>', 'where Sentinel clients connect; or on, off (client port + 3000)'],
  [
    'replica-port',
    '<port>',
    'the port that sentinels list as a replica; or on, off (client port + 4000)',
  ],
  ['sentinel-no-auth', '', 'let clients use the Sentinel port without a password'],
  ['gossip', '<network>', 'network type between the nodes; the same on all (lan)'],
  ['scale', '<range>', 'autoscale within this range of nodes: 3..12'],
  ['scale-command', '<program>', 'program that starts and stops machines; gets the node count'],
  ['scale-webhook', '<url>', 'URL that gets the wanted node count by POST'],
  ['scale-statefulset', '<name>', 'Kubernetes StatefulSet of the nodes, to be scaled'],
  ['scale-token-file', '<path>', 'token for the webhook or Kubernetes (that of the pod)'],
  ['scale-ca-file', '<path>', 'CA for the webhook or Kubernetes (that of the pod)'],
  ['scale-up-after', '<duration>', 'how long the load must be high to scale up (2m)'],
  ['scale-down-after', '<duration>', 'how long the load must be low to scale down (30m)'],
  ['scale-requests', '<number>', 'requests per second at which a node counts as overloaded'],
  ['tls', '<rule>', 'for clients and other nodes (required with tls-cert)'],
  ['tls-cert', '<path>', 'certificate of this node, followed by intermediate certificates'],
  ['tls-key', '<path>', 'private key (in the file of the certificate)'],
  ['tls-ca', '<path>', 'certificate authorities that sign the node certificates'],
  ['tls-client-ca', '<path>', 'require client certificates that these authorities have signed'],
  ['cluster-secret-file', '<path>', 'shared secret with which nodes authenticate each other'],
  [
    'password-file',
    '<path>',
    'file with the password of the user default (without it, any password is accepted)',
  ],
  ['acl-file', '<path>', 'users and their permissions, as a Redis ACL file'],
  ['log-level', '<level>', 'minimum level of log lines (info)'],
  ['insecure-no-auth', '', 'allow addresses beyond loopback without passwords and secrets'],
] as const;

export type SettingName = (typeof SETTING_TABLE)[number][0];

export const NODE_SETTINGS: readonly SettingName[] = SETTING_TABLE.map(([name]) => name);

/** The allowed values of enumerated settings. */
export const SETTING_CHOICES = {
  redirect: ['auto', 'moved', 'forward'],
  'redis-mode': ['cluster', 'standalone'],
  gossip: ['loopback', 'lan', 'wan'],
  tls: ['off', 'optional', 'required'],
  'maxmemory-policy': EVICTION_POLICIES,
  'log-level': ['error', 'warn', 'info', 'debug', 'silent'],
} as const satisfies Partial<Record<SettingName, readonly string[]>>;

/** Adds a flag for each setting. */
export function addSettingFlags(command: Command): Command {
  for (const [name, value, help] of SETTING_TABLE) {
    const option = new Option(`--${name} ${value}`, help);
    // choices() is not used, because node-config.ts validates the values from all sources.
    if (name in SETTING_CHOICES) {
      option.argChoices = [...SETTING_CHOICES[name as keyof typeof SETTING_CHOICES]];
    }
    command.addOption(option);
  }
  return command;
}

export interface Setting {
  readonly value: string;
  /** The source of the value, for error messages: `--data`, `KVORUM_DATA`, `data in a.toml:3`. */
  readonly from: string;
}

export type Settings = ReadonlyMap<SettingName, Setting>;

/** Variables that are used by other commands. */
const OTHER_VARIABLES = [
  'KVORUM_CONFIG',
  'KVORUM_URL',
  'KVORUM_HTTP_URL',
  'KVORUM_ADDRESSES',
  'KVORUM_CA',
  'KVORUM_CERT',
  'KVORUM_CERT_KEY',
  'KVORUM_USER',
  'KVORUM_PASSWORD',
  // A scale-command receives these variables and may start a node that inherits them.
  'KVORUM_WANTED_NODES',
  'KVORUM_PRESENT_NODES',
  'KVORUM_GONE_NODES',
];

/**
 * Kubernetes describes a service named `kvorum` to every pod of its namespace in variables such as
 * KVORUM_SERVICE_HOST=10.0.0.1 and KVORUM_PORT=tcp://10.0.0.1:7001. They are not settings.
 */
const SERVICE_LINK =
  /^KVORUM_(\w+_)?(SERVICE_(HOST|PORT)\w*=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp):)/;

export function variableOf(name: string): string {
  return `KVORUM_${name.toUpperCase().replaceAll('-', '_')}`;
}

/** Maps setting names of other programs, including redis.conf, to Kvorum's names. */
const OTHER_NAMES: Readonly<Record<string, SettingName>> = {
  address: 'listen',
  bind: 'listen',
  port: 'listen',
  dir: 'data',
  id: 'node-id',
  name: 'node-id',
  password: 'password-file',
  requirepass: 'password-file',
  secret: 'cluster-secret-file',
};

/** Returns the setting that other programs know under the name `typed`. */
export function translateSetting(typed: string): SettingName | undefined {
  return Object.entries(OTHER_NAMES).find(([name]) => isSameKey(name, typed))?.[1];
}

/** Returns the setting that an unknown name probably refers to. */
export function suggestSetting(typed: string): string | undefined {
  const own = typed.replace(/^kvorum[-_]/i, '').replaceAll('_', '-');
  return translateSetting(own) ?? nearestName(own, NODE_SETTINGS);
}

/** Settings that are used exactly as written: paths, and names that identify the cluster. */
export const PATHS: readonly SettingName[] = SETTING_TABLE.flatMap(([name, placeholder]) => {
  return ['<path>', '<directory>', '<program>'].includes(placeholder) ? name : [];
});
const NAMES: readonly SettingName[] = ['node-id', 'cluster-name', 'host', 'rack', 'dc', 'replace'];
/**
 * Matches paths that rely on shell expansion, which does not happen here: `~/data`, `$HOME/data`.
 */
const SHELL_EXPANSION = /^(~[\w.-]*|\$\w+|\$\{[^}]*\})(\/|$)/;
const IN_QUOTES = /^(["'“”„«‘`]).*["'”“»’`]$/su;

/**
 * Returns a path exactly as written. Throws BAD_OPTION for invisible characters, because silently
 * removing them could select a different directory than before.
 */
export function parsePath({ value, from }: Setting): string {
  const seen = trimmed({ value, from });
  const unseen =
    findMisleadingCharacter(value) ?? (seen === value ? undefined : 'a leading or trailing space');
  if (unseen === undefined) return value;
  throw badOption(`${from} is "${seen}" with ${unseen}`, 'Retype the value without it.');
}

/** Returns a name exactly as written, apart from Unicode NFC normalization. Throws BAD_OPTION. */
export function parseName(setting: Setting): string {
  return parsePath(setting).normalize('NFC');
}

/** Validates and normalizes the value of a setting. Throws BAD_OPTION. */
export function parseSetting(name: SettingName, value: string, from: string): Setting {
  if (PATHS.includes(name)) {
    const isLiteral = !SHELL_EXPANSION.test(value) || existsSync(value);
    if (isLiteral) return { value: parsePath({ value, from }), from };
    const why = `${from} is "${value}", which only a shell would expand`;
    throw badOption(
      why,
      `Write the full path, or ./${value} if that is the name of the directory.`,
    );
  }
  if (NAMES.includes(name)) return { value: parseName({ value, from }), from };
  return { value: trimmed({ value, from }), from };
}

/** Resolves a setting against `directory` if it is a path. */
export function resolvePath(name: SettingName, setting: Setting, directory: string): Setting {
  const isOnSearchPath = name === 'scale-command' && !setting.value.includes('/');
  if (!PATHS.includes(name) || isOnSearchPath) return setting;
  return { ...setting, value: resolve(directory, setting.value) };
}

function trimmed({ value, from }: Setting): string {
  if (value.trim() !== '') return value.trim();
  throw badOption(`${from} is empty`, 'Give it a value, or leave it out.');
}

/**
 * Rejects a quoted value, because the quotes were meant for a shell or an environment file that did
 * not remove them.
 */
function unquotedSetting(name: SettingName, value: string, from: string): Setting {
  if (!IN_QUOTES.test(value)) return parseSetting(name, value, from);
  const fix = 'Remove the quotes: here they would be part of the value.';
  throw badOption(`${from} is ${value}, including the quotes`, fix);
}

/**
 * Reads settings from commander's flags, which are in camel case and absent if not given. Throws
 * BAD_OPTION.
 */
export function settingsFromFlags(flags: Readonly<Record<string, unknown>>): Settings {
  const settings = new Map<SettingName, Setting>();
  for (const name of NODE_SETTINGS) {
    const value = flags[name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase())];
    if (value !== undefined) settings.set(name, unquotedSetting(name, String(value), `--${name}`));
  }
  return settings;
}

/** Reads settings from the environment. Throws BAD_OPTION for an unknown KVORUM_ variable. */
export function settingsFromEnvironment(environment: NodeJS.ProcessEnv): Settings {
  const settings = new Map<SettingName, Setting>();
  const byVariable = new Map(NODE_SETTINGS.map((name) => [variableOf(name), name]));
  for (const [variable, value] of Object.entries(environment)) {
    if (!variable.startsWith('KVORUM_') || value === undefined) continue;
    if (SERVICE_LINK.test(`${variable}=${value}`)) continue;
    const name = byVariable.get(variable);
    if (name !== undefined) settings.set(name, unquotedSetting(name, value, variable));
    else if (!OTHER_VARIABLES.includes(variable)) {
      const meant = suggestSetting(variable);
      const other =
        meant === undefined ? nearestName(variable, OTHER_VARIABLES) : variableOf(meant);
      const guess = other === undefined ? '' : `Did you mean ${other}? `;
      const fix =
        adviseOnRedisSetting(variable) ?? `${guess}Unset it if it is not meant for Kvorum.`;
      throw badOption(`there is no setting ${variable} (in the environment)`, fix);
    }
  }
  return settings;
}

/** Parses a setting, and returns undefined if it is not set. */
export function ifSet<Value>(
  settings: Settings,
  name: SettingName,
  parse: (setting: Setting) => Value,
): Value | undefined {
  const setting = settings.get(name);
  return setting && parse(setting);
}

export function parseDuration({ value, from }: Setting): number {
  return durationMs(value, from);
}

/** Throws BAD_OPTION with the given fix. */
export function parsePositiveNumber({ value, from }: Setting, fix: string): number {
  const number = Number(value);
  if (number > 0 && Number.isFinite(number)) return number;
  throw badOption(`${from} is "${value}", not a number above 0`, fix);
}

/**
 * Returns the choice that a setting names, in any spelling that is accepted for keys. Throws
 * BAD_OPTION.
 */
export function oneOf<Choice extends string>(
  settings: Settings,
  name: SettingName,
  choices: readonly Choice[],
): Choice | undefined {
  const setting = settings.get(name);
  if (setting === undefined) return undefined;
  const choice = choices.find((each) => isSameKey(each, setting.value));
  if (choice !== undefined) return choice;
  throw badOption(
    `${setting.from} cannot be "${setting.value}"`,
    didYouMean(setting.value, choices),
  );
}

const MIB = 1024 ** 2;
/** Bytes per unit prefix. The prefix is followed by "b", "ib", or "i" as in Kubernetes. */
const UNIT_BYTES: Readonly<Record<string, number>> = {
  k: 1024,
  m: MIB,
  g: 1024 ** 3,
  t: 1024 ** 4,
};
const SIZE = /^(\d+(?:\.\d+)?)\s*([kmgt])(?:i?b|i)$/i;
const LONE_LETTER = /^(\d+(?:\.\d+)?)\s*([kmgt])$/i;

/**
 * Parses a size such as `64mb`, `1.5 GB` or `2GiB` into bytes, at least `minBytes`. A kilobyte has
 * 1,024 bytes, as in redis.conf. A bare `m` is rejected, because it means 1,000² for Redis but
 * 1,024² for Docker and Java. Throws BAD_OPTION.
 */
export function byteSize({ value, from }: Setting, minBytes: number): number {
  const [, digits = '', unit = ''] = SIZE.exec(value.trim()) ?? [];
  const bytes = Math.round(Number(digits) * (UNIT_BYTES[unit.toLowerCase()] ?? Number.NaN));
  if (bytes >= minBytes && Number.isSafeInteger(bytes)) return bytes;
  if (bytes < minBytes) {
    const why = `${from} is "${value}", less than ${minBytes / MIB}mb`;
    throw badOption(why, `Give it ${minBytes / MIB}mb or more.`);
  }
  throw badOption(`${from} is "${value}", not a size`, adviseOnSize(value.trim()));
}

function adviseOnSize(value: string): string {
  const [, digits, unit] = LONE_LETTER.exec(value) ?? [];
  if (unit !== undefined) return `Write ${digits}${unit.toLowerCase()}b: a kb is 1,024 bytes.`;
  if (/^\d+$/.test(value)) return 'Give a unit: 512mb or 2gb.';
  if (/^\d+,\d/.test(value)) return 'Write 512mb or 1.5gb, with a point and no commas.';
  return 'Write 512mb or 2gb.';
}

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  msec: 1,
  millisecond: 1,
  s: SECOND,
  sec: SECOND,
  second: SECOND,
  m: MINUTE,
  min: MINUTE,
  minute: MINUTE,
  h: HOUR,
  hr: HOUR,
  hour: HOUR,
  d: DAY,
  day: DAY,
  w: 7 * DAY,
  week: 7 * DAY,
};

/**
 * Parses a duration such as `500ms`, `10 s`, `5min`, `2h` or `7 days` into a positive number of
 * milliseconds. Throws BAD_OPTION, which names `option`.
 */
export function durationMs(text: string, option: string): number {
  const [, digits = '', unit = ''] = /^(\d+(?:\.\d+)?)\s*([a-z]+)$/i.exec(text.trim()) ?? [];
  const ms = Math.round(Number(digits) * (UNIT_MS[singular(unit)] ?? Number.NaN));
  if (ms >= 1 && Number.isSafeInteger(ms)) return ms;
  const fix = /^\d+$/.test(text.trim()) ? 'Give a unit: ' : 'Write ';
  throw badOption(`${option} "${text}" is not a duration`, `${fix}500ms, 10s, 5m, 2h or 7d.`);
}

/** Parses `--timeout`. Throws BAD_OPTION if it is longer than timers allow. */
export function parseTimeoutMs(text: string): number {
  const ms = durationMs(text, '--timeout');
  if (ms < 2 ** 31) return ms;
  throw badOption(`--timeout "${text}" is longer than 24 days`, 'Write 10s or 5m.');
}

/** Normalizes a unit: `Mins` becomes `min`. A single `M` is kept, because it could mean months. */
function singular(unit: string): string {
  return unit === 'M' ? unit : unit.toLowerCase().replace(/^(.{2,})s$/, '$1');
}

const HOST_NAME =
  /^(?=.{1,253}$)[\p{L}\p{N}_]([\p{L}\p{N}_-]*[\p{L}\p{N}_])?(\.[\p{L}\p{N}_-]+)*\.?$/u;
const SCHEME = /^[a-z]+:\/\//i;

/** Parses `host:port`. Throws BAD_OPTION with the source of the setting. */
export function parseAddressSetting({ value: typed, from }: Setting): Address {
  const value = typed.trim();
  const refused = (fix: string) => badOption(`${from}: "${value}" is not an address`, fix);
  if (SCHEME.test(value)) {
    throw refused(`Write host:port alone: ${value.replace(SCHEME, '').replace(/\/.*$/, '')}`);
  }
  if (/^:?\d{1,5}$/.test(value)) {
    throw refused(`Write 127.0.0.1:${value.replace(':', '')}, or the address of this server.`);
  }
  if (value.startsWith('*:')) throw refused(`For all addresses write 0.0.0.0${value.slice(1)}`);
  if (isAddress(value)) return asAddress(value);
  if (/:\d{5,}$/.test(value)) throw refused('Write host:port, with a port up to 65535.');
  throw refused('Write host:port, for example 127.0.0.1:7001 or [::1]:7001.');
}

/** Parses comma-separated host names; `*.example.org` matches all subdomains. Throws BAD_OPTION. */
export function parseHostNames({ value, from }: Setting): string[] {
  const names = value.split(',').map((name) => name.trim());
  const wrong = names.find((name) => !HOST_NAME.test(name.replace(/^\*\./, '')));
  if (wrong === undefined) return names;
  const fix = 'Write only host names, separated by commas: kvorum.example.org,*.shop.svc';
  throw badOption(`${from}: "${wrong}" is not a host name`, fix);
}

/** Parses comma-separated addresses. Throws BAD_OPTION. */
export function parseAddressList({ value, from }: Setting): Address[] {
  return value.split(',').map((each) => addressWithPort({ value: each, from }));
}

/** Parses an address that others connect to, so port 0 is rejected. */
export function addressWithPort(setting: Setting): Address {
  const address = parseAddressSetting(setting);
  if (splitAddress(address).port > 0) return address;
  const fix = 'Give a port: other nodes and clients must know it.';
  throw badOption(`${setting.from}: ${address} has port 0`, fix);
}

function isAddress(value: string): boolean {
  const colon = value.lastIndexOf(':');
  const port = value.slice(colon + 1);
  if (colon < 1 || !/^\d{1,5}$/.test(port) || Number(port) > 65_535) return false;
  const host = value.slice(0, colon).replace(/^\[(.*)\]$/, '$1');
  // A host that ends in a number must be an IPv4 address.
  if (/(^|\.)\d+\.?$/.test(host)) return isIPv4(host);
  return isIPv6(host) || HOST_NAME.test(host);
}
