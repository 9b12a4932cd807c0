// Builds the configuration of a node from flags, environment, file and defaults, and checks all of
// it before anything is opened.
//
// The founding nodes of a cluster share one member list. Flags that describe a single node (--rack,
// --dc …) are therefore accepted only if no list names the node: when it runs alone or joins a
// running cluster. The bind addresses (--listen, --http, --peer) may differ from the advertised
// addresses.

import { availableParallelism, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import type { KvorumError } from '../../base/errors.ts';
import { badOption } from '../../base/errors.ts';
import type { SecurityOptions } from '../../base/host/network/security.ts';
import type { LogLevel } from '../../base/host/node-log.ts';
import { type Address, isLoopback, joinAddress, splitAddress } from '../../base/ids.ts';
import type { NodeOptions } from '../../cluster/node/node-options.ts';
import type { ClusterMember, Topology } from '../../cluster/topology/topology.ts';
import type { MergeRule } from '../../dynamo/merge/merge-function.ts';
import type { SizeLimit } from '../../dynamo/protocol/size-limit.ts';
import { parseEventClasses } from '../../redis/commands/keyspace-events.ts';
import type { Redirect, RedisMode } from '../../redis/server-state/server-state.ts';
import { bindAddress, choosePeerBind } from './bind-address.ts';
import {
  allOf,
  combineInFileOrder,
  didYouMean,
  eachOf,
  throwIfAny,
  unwrapErrors,
} from './config-errors.ts';
import type { ReadConfig } from './config-file.ts';
import type { ConfigFile, MemberTable } from './config-schema.ts';
import { parseKeyspaces } from './keyspace-list.ts';
import {
  clusterIdOf,
  DEFAULT_CLUSTER_NAME,
  type MemberTables,
  parseClusterFlag,
  parseMembers,
} from './member-list.ts';
import {
  addressWithPort,
  byteSize,
  durationMs,
  ifSet,
  NODE_SETTINGS,
  oneOf,
  parseAddressList,
  parseDuration,
  parseHostNames,
  parsePositiveNumber,
  parseSetting,
  resolvePath,
  SETTING_CHOICES,
  type Setting,
  type SettingName,
  type Settings,
  settingsFromEnvironment,
  settingsFromFlags,
} from './node-setting.ts';
import {
  divideMemory,
  PORT_STEP,
  PROCESS_OVERHEAD_BYTES,
  parseProcessCount,
} from './process-count.ts';
import { parseScalingConfig, type ScalingConfig } from './scaling-config.ts';
import {
  authenticatesPeers,
  parseSecuritySettings,
  rejectUnauthenticatedTls,
  withClientHost,
  withPeerDemands,
} from './security-config.ts';
import {
  configureSentinel,
  parseSentinelSettings,
  type SentinelConfig,
} from './sentinel-config.ts';
import { parseSizeLimit } from './size-limit-config.ts';
import { type UserSources, userSources } from './user-sources.ts';

export interface NodeConfig {
  readonly clusterName: string;
  readonly topology: Topology;
  /** The entry of this node in the topology. */
  readonly member: ClusterMember;
  /** Client or HTTP addresses of the seed nodes that this node sends its join request to. */
  readonly join: readonly Address[];
  /** Name of the member that this node replaces when it joins. */
  readonly replace: string | undefined;
  /** Whether the node joins even if its disk has no room for its share of the data. */
  readonly isJoinForced: boolean;
  /** Whether `topology` is the cluster's initial member list, as opposed to this node alone. */
  readonly isListed: boolean;
  readonly dataDirectory: string;
  /** Bind addresses. They default to the addresses of `member`. */
  readonly clientBind: Address;
  readonly httpBind: Address;
  readonly peerBind: Address;
  /** Where /metrics is served without TLS or login; undefined if it is not. */
  readonly metricsBind: Address | undefined;
  /** The `host` setting. The node announces it if the topology has another host. */
  readonly hostName: string | undefined;
  /** Names of the members listed without a host; empty if this node is itself in the list. */
  readonly foundersWithoutHost: readonly string[];
  /** Host names accepted in HTTP requests, in addition to those of the members. */
  readonly httpNames: readonly string[];
  /** The number of processes among which process-config.ts divides this configuration. */
  readonly processes: number;
  readonly storage: StorageOptions;
  /** The size limit shared by the Redis databases, unless CONFIG SET has changed it. */
  readonly sizeLimit: SizeLimit;
  /** Interval between anti-entropy comparisons with other replicas. */
  readonly antiEntropyMs: number | undefined;
  readonly moveBytesPerSecond: number | undefined;
  readonly holdsUpgrade: boolean;
  /**
   * How long the node must be busier than the others before hot-node rebalancing takes slots from
   * it.
   */
  readonly relieveAfterMs: number | undefined;
  readonly redirect: Redirect;
  readonly redisMode: RedisMode;
  /** The enabled classes of keyspace events; see commands/keyspace-events.ts. */
  readonly notifyKeyspaceEvents: string;
  readonly sentinel: SentinelConfig;
  readonly logLevel: LogLevel;
  /** Settings for TLS and peer authentication. */
  readonly security: SecurityOptions;
  readonly users: UserSources;
  /** The gossip profile, which sets the gossip interval and the failure detection thresholds. */
  readonly gossip: GossipName;
  /** Autoscaling settings; undefined if autoscaling is off. */
  readonly scaling: ScalingConfig | undefined;
}

type GossipName = NonNullable<NodeOptions['gossip']>;

/**
 * Settings that apply only to a node that is not in a member list. Listed nodes get them from the
 * list.
 */
const UNLISTED_NODE_SETTINGS = ['host', 'rack', 'dc', 'capacity', 'advertise'] as const;
/**
 * Minimum move rate. At a lower rate a node would need days to copy what clients write in minutes.
 */
const MOVE_RATE_MIN = 1024 * 1024;
const DEFAULT_LISTEN = '127.0.0.1:7001';

/** The raw settings from flags, environment and file, before they are validated together. */
export interface Configuration {
  readonly settings: Settings;
  readonly file: ConfigFile;
  /** Path of the configuration file. Merge modules are relative to it. */
  readonly path: string | undefined;
  /** Returns the location of a value in the file, for error messages: `kvorum.toml:12`. */
  readonly at: ReadConfig['at'];
  /**
   * The value of KVORUM_PASSWORD. There is no flag for it, because other users of the machine could
   * read a flag.
   */
  readonly password: string | undefined;
  /** Errors found while reading. nodeConfigs() throws them together with its own errors. */
  readonly faults: readonly KvorumError[];
}

/**
 * Reads the configuration of one node from commander's `flags` and the environment. Rejects with
 * BAD_OPTION or IO_ERROR.
 */
export async function readNodeConfig(
  flags: Readonly<Record<string, unknown>>,
  environment: NodeJS.ProcessEnv,
): Promise<NodeConfig> {
  const configuration = await readConfiguration(flags, environment);
  return withAllErrors(configuration, () => {
    return ownConfig(sharedConfig(configuration), configuration.settings.get('node-id'));
  });
}

/** Reads a configuration without deciding which member this node is. */
export async function readConfiguration(
  flags: Readonly<Record<string, unknown>>,
  environment: NodeJS.ProcessEnv,
): Promise<Configuration> {
  const path = (flags.config as string | undefined) ?? environment.KVORUM_CONFIG;
  const { config, at, ...file } = path === undefined ? NO_FILE : await loadFile(path);
  const faults = [...file.faults];
  const readOrReport = (read: () => Settings): Settings => {
    try {
      return read();
    } catch (error) {
      faults.push(...unwrapErrors(error));
      return new Map();
    }
  };
  const fromFile = (name: SettingName): Settings => {
    const setting = parseSetting(name, String(config[name]), `${name} in ${at(name)}`);
    const isBesideFile = path !== undefined && config['paths-relative-to'] === 'file';
    return new Map([[name, isBesideFile ? resolvePath(name, setting, dirname(path)) : setting]]);
  };
  const inFile = NODE_SETTINGS.filter((name) => config[name] !== undefined);
  const sources = [
    readOrReport(() => settingsFromFlags(flags)),
    readOrReport(() => settingsFromEnvironment(environment)),
    ...inFile.map((name) => readOrReport(() => fromFile(name))),
  ];
  // Earlier sources override later sources.
  const settings = new Map(sources.toReversed().flatMap((source) => [...source]));
  const peer = settings.get('peer');
  if (peer?.value === 'auto')
    settings.set('peer', { ...peer, value: choosePeerBind(settings, config) });
  const password = environment.KVORUM_PASSWORD;
  return { settings, file: config, path, at, password, faults };
}

const NO_FILE: ReadConfig = { config: {}, at: () => 'the defaults', faults: [] };

async function loadFile(path: string): Promise<ReadConfig> {
  const { readConfigFile } = await import('./config-file.ts');
  return readConfigFile(path);
}

/**
 * Returns the configuration of the node named by node-id, or of every member if node-id is not set.
 * Throws BAD_OPTION.
 */
export function nodeConfigs(configuration: Configuration): readonly [NodeConfig, ...NodeConfig[]] {
  return withAllErrors(configuration, () => {
    const shared = sharedConfig(configuration);
    const [first, ...others] = shared.topology.members.map(({ name }) => {
      return { value: name, from: 'the name' };
    });
    const id = configuration.settings.get('node-id');
    if (id !== undefined) return [ownConfig(shared, id)];
    return [ownConfig(shared, first), ...others.map((each) => ownConfig(shared, each))];
  });
}

/**
 * Returns the result of `read`. If it throws, its errors are combined with the errors found
 * earlier.
 */
function withAllErrors<Result>({ faults, path = '' }: Configuration, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    throw combineInFileOrder([...faults, ...unwrapErrors(error)], path);
  }
}

export function mergesOf({ keyspaces }: Topology): MergeRule[] {
  return keyspaces.flatMap(({ merge }) => merge ?? []);
}

/** Builds the part of the configuration that is the same for all members. */
function sharedConfig(configuration: Configuration) {
  const { settings, file, path, at } = configuration;
  const clusterName = settings.get('cluster-name')?.value ?? DEFAULT_CLUSTER_NAME;
  const { members, keyspaces, ...own } = allOf({
    members: () => {
      const list = () => parseMembers(memberTables(configuration), clusterName);
      return allOf({ list, alone: () => rejectUnlistedNodeSettings(configuration) }).list;
    },
    keyspaces: () => parseKeyspaces(file.keyspaces ?? [], { path: path ?? '', at }),
    join: () => joinAddresses(configuration),
    replace: () => settings.get('replace')?.value,
    holdsUpgrade: () => oneOf(settings, 'hold-upgrade', ['true', 'false']) === 'true',
    isJoinForced: () => oneOf(settings, 'force-join', ['true', 'false']) === 'true',
    clientBind: () => bindAddress(settings.get('listen')),
    httpBind: () => bindAddress(settings.get('http')),
    peerBind: () => bindAddress(settings.get('peer')),
    metricsBind: () => bindAddress(settings.get('metrics-listen')),
    httpNames: () => ifSet(settings, 'http-names', parseHostNames) ?? [],
    processes: () => processCount(settings),
    storage: () => storageOptions(settings),
    sizeLimit: () => parseSizeLimit(settings),
    antiEntropyMs: () => ifSet(settings, 'anti-entropy', parseDuration),
    moveBytesPerSecond: () => ifSet(settings, 'move-rate', (rate) => byteSize(rate, MOVE_RATE_MIN)),
    relieveAfterMs: () => ifSet(settings, 'relieve-after', parsePeriod),
    redirect: () => oneOf<Redirect>(settings, 'redirect', SETTING_CHOICES.redirect) ?? 'auto',
    redisMode: () => parseRedisMode(settings),
    notifyKeyspaceEvents: () => eventClasses(settings.get('notify-keyspace-events')),
    sentinel: () => parseSentinelSettings(settings),
    logLevel: () => oneOf<LogLevel>(settings, 'log-level', SETTING_CHOICES['log-level']) ?? 'info',
    gossip: () => oneOf<GossipName>(settings, 'gossip', SETTING_CHOICES.gossip) ?? 'lan',
    scaling: () => parseScalingConfig(settings),
    security: () => parseSecuritySettings(settings),
    users: () => userSources(configuration),
    isOpen: () => oneOf(settings, 'insecure-no-auth', ['true', 'false']) === 'true',
  });
  // Stops here, because invalid values would only cause follow-up errors.
  throwIfAny(configuration.faults);
  const clusterId = clusterIdOf(clusterName, { members, keyspaces });
  const dataDirectory = settings.get('data')?.value;
  const topology = { clusterId, epoch: 1, members, keyspaces };
  const isListed = listedMembers(configuration) !== undefined;
  const advertised = settings.get('advertise');
  const hostName = settings.get('host')?.value;
  const cluster = settings.get('cluster');
  const founders = isListed ? [] : cluster ? parseClusterFlag(cluster) : (file.members ?? []);
  const foundersWithoutHost = founders.flatMap(({ name, host }) => (host ? [] : name));
  const location = { hostName, foundersWithoutHost };
  const { processes } = own;
  const defaultMemory = processes * defaultMemoryFor(divideMemory(memoryAvailable(), own));
  const storage = { memoryBytes: defaultMemory, ...own.storage };
  const derived = { storage, clusterName, isListed, advertised, dataDirectory, topology };
  return { ...own, ...location, ...derived };
}

function parseRedisMode(settings: Settings): RedisMode {
  const mode = oneOf(settings, 'redis-mode', SETTING_CHOICES['redis-mode']) ?? 'cluster';
  const redirect = settings.get('redirect');
  if (mode === 'standalone' && redirect?.value.toLowerCase() === 'moved') {
    const why = `${redirect.from} is "moved", but a standalone server never sends MOVED`;
    throw badOption(why, 'Leave out redirect, or set redis-mode to cluster.');
  }
  return mode;
}

function ownConfig(
  { isOpen, advertised, ...shared }: ReturnType<typeof sharedConfig>,
  id: Setting | undefined,
): NodeConfig {
  const own = ownMember(shared.topology.members, id);
  const isJoining = shared.join.length > 0 && !shared.isListed;
  const member = isJoining ? advertisedMember(own, advertised) : own;
  const hasPeers = shared.topology.members.length > 1 || isJoining;
  const forClients = withClientHost(shared.security, member.clientAddress);
  const security = hasPeers ? withPeerDemands(forClients, member.peerAddress) : forClients;
  const config = {
    ...shared,
    topology: isJoining ? { ...shared.topology, members: [member] } : shared.topology,
    member,
    dataDirectory: shared.dataDirectory ?? join('.kvorum', own.name),
    clientBind: shared.clientBind ?? own.clientAddress,
    httpBind: shared.httpBind ?? own.httpAddress,
    peerBind: shared.peerBind ?? own.peerAddress,
    security: { ...security, isOpen },
  };
  refuseSharedPorts(config);
  if (hasPeers) rejectUnauthenticatedTls(config.security);
  if (!isOpen) {
    const { aclFile, password, passwordFile } = config.users;
    const clients = (aclFile ?? password ?? passwordFile ?? security.tls?.clientCa) !== undefined;
    rejectUnauthenticatedPorts(config, { clients, peers: authenticatesPeers(config.security) });
  }
  const taken = listLocalPorts(config);
  return { ...config, sentinel: configureSentinel(shared.sentinel, member.clientAddress, taken) };
}

/**
 * Returns the ports of this node's processes, and of the listed members and seeds on its host,
 * which are assumed to have as many processes.
 */
function listLocalPorts(config: Omit<NodeConfig, 'sentinel'>): number[] {
  const { clientBind, httpBind, peerBind, metricsBind, member, processes, topology } = config;
  const ownHost = splitAddress(member.clientAddress).host;
  const neighbors = topology.members
    .flatMap((each) => [each.clientAddress, each.httpAddress, each.peerAddress])
    .concat(config.join)
    .filter((address) => {
      const { host } = splitAddress(address);
      return host === ownHost || (isLoopback(host) && isLoopback(ownHost));
    });
  const length = processes > 1 ? processes + 1 : 1;
  const ports = [clientBind, httpBind, peerBind, ...neighbors].flatMap((address) => {
    return Array.from({ length }, (_, number) => splitAddress(address).port + PORT_STEP * number);
  });
  return metricsBind === undefined ? ports : [...ports, splitAddress(metricsBind).port];
}

/** Returns the addresses of the seed nodes to join. Throws BAD_OPTION. */
function joinAddresses(configuration: Configuration): Address[] {
  const { settings } = configuration;
  const joinSetting = settings.get('join');
  if (joinSetting === undefined) {
    const joinOnlySetting = settings.get('advertise') ?? settings.get('replace');
    if (joinOnlySetting === undefined) return [];
    throw badOption(
      `${joinOnlySetting.from} requires --join`,
      'Add --join, or remove the setting.',
    );
  }
  if (listedMembers(configuration) === undefined && !settings.has('node-id')) {
    const why = `${joinSetting.from}: a node that joins needs a unique name`;
    throw badOption(why, 'Set --node-id n4, or another name that is unused in the cluster.');
  }
  return parseAddressList(joinSetting);
}

/** Returns the member with its advertised addresses. Throws BAD_OPTION. */
function advertisedMember(member: ClusterMember, advertised: Setting | undefined): ClusterMember {
  if (advertised !== undefined && /^[^:]+:\d+$/.test(advertised.value)) {
    const host = advertised.value.replace(/:.*/, '');
    const fix = `Write only ${host}: the advertised ports are the ports on which the node listens.`;
    throw badOption(`${advertised.from} is "${advertised.value}", with a port`, fix);
  }
  const toAdvertised = (address: Address): Address => {
    const { host, port } = splitAddress(address);
    if (advertised !== undefined) {
      const value = joinAddress(advertised.value, port);
      return addressWithPort({ value, from: advertised.from });
    }
    if (host !== '0.0.0.0' && host !== '::') return address;
    const why = `other nodes cannot reach this one at ${address}`;
    throw badOption(why, 'Set the name or address to advertise: --advertise n4.example.org');
  };
  const { clientAddress, httpAddress, peerAddress } = member;
  return {
    ...member,
    clientAddress: toAdvertised(clientAddress),
    httpAddress: toAdvertised(httpAddress),
    peerAddress: toAdvertised(peerAddress),
  };
}

/** Parses the keyspace event classes. Throws BAD_OPTION. */
function eventClasses(setting: Setting | undefined): string {
  const classes = parseEventClasses(setting?.value ?? '');
  const hasChannelClass = setting === undefined || /[KE]/.test(classes ?? '');
  if (classes !== undefined && hasChannelClass) return classes;
  const fix = 'Use KEA for all events; docs/reference/redis.md lists the classes.';
  throw badOption(`${setting?.from} cannot be "${setting?.value}"`, fix);
}

function memberTables(configuration: Configuration): MemberTables {
  const { settings } = configuration;
  return (
    listedMembers(configuration) ?? {
      tables: [standaloneMember(settings)],
      at: standaloneLocations(settings),
    }
  );
}

/**
 * Returns the cluster's initial member list. Returns undefined if there is none, or if this node
 * joins and is not in the list, because it may share the file with the listed nodes. Throws
 * BAD_OPTION.
 */
function listedMembers({ settings, file, path, at }: Configuration): MemberTables | undefined {
  const cluster = settings.get('cluster');
  if (cluster !== undefined && file.members !== undefined) {
    const why = `the members are given twice: by ${cluster.from} and by [[members]] in ${path}`;
    throw badOption(why, 'Keep one of the two lists; kvorum dev creates its own.');
  }
  const tables = cluster === undefined ? file.members : parseClusterFlag(cluster);
  const id = settings.get('node-id')?.value;
  const isNamed = id === undefined || tables?.some(({ name }) => name === id);
  if (tables === undefined || (settings.has('join') && !isNamed)) return undefined;
  if (cluster !== undefined) return { tables, at: () => cluster.from };
  return { tables, at: (index, ...key) => at('members', index, ...key) };
}

function rejectUnlistedNodeSettings(configuration: Configuration): void {
  const { settings } = configuration;
  const listed = listedMembers(configuration)?.tables;
  if (listed === undefined) return;
  const own = listed.find(({ name }) => name === settings.get('node-id')?.value);
  eachOf(UNLISTED_NODE_SETTINGS, (name) => {
    const setting = settings.get(name);
    if (setting === undefined) return;
    // A setting that agrees with the list is allowed, so that listed nodes and later joiners can
    // share the same settings.
    if (name === 'advertise' && own?.listen.startsWith(`${setting.value}:`)) return;
    if (name === 'host' && own !== undefined && own.host === undefined) return;
    if (name !== 'advertise' && String(own?.[name]) === setting.value) return;
    const why = `${setting.from} would be known only to this node, but all nodes need it`;
    const key = name === 'advertise' ? 'listen' : name;
    throw badOption(why, `Give "${key}" in the [[members]] tables of one file for all nodes.`);
  });
}

/** Returns the source of each setting of a node without a member list, for error messages. */
function standaloneLocations(settings: Settings): MemberTables['at'] {
  return (_, key = 'listen') => {
    const setting = settings.get(key === 'name' ? 'node-id' : (key as SettingName));
    return setting?.from ?? 'the defaults';
  };
}

function standaloneMember(settings: Settings): MemberTable {
  const text = (name: SettingName) => settings.get(name)?.value;
  const capacity = settings.get('capacity');
  return {
    name: text('node-id') ?? 'n1',
    listen: text('listen') ?? DEFAULT_LISTEN,
    http: text('http'),
    peer: text('peer'),
    host: text('host'),
    rack: text('rack'),
    dc: text('dc'),
    capacity: capacity && parsePositiveNumber(capacity, 'Use 1 for a server of ordinary size.'),
  };
}

function ownMember(members: readonly ClusterMember[], id: Setting | undefined): ClusterMember {
  const names = members.map(({ name }) => name);
  if (id === undefined) {
    if (members.length === 1) return members[0] as ClusterMember;
    const why = `which of ${names.join(', ')} is this node?`;
    throw badOption(why, `Set --node-id ${names[0]} (or one of the others).`);
  }
  const own = members.find(({ name }) => name === id.value);
  if (own !== undefined) return own;
  const why = `${id.from} is "${id.value}", which is not in the list of members`;
  const suggestion = didYouMean(id.value, names);
  const fix = `${suggestion} A node that has joined must be restarted with --join.`;
  throw badOption(why, fix);
}

type Binds = Pick<NodeConfig, 'clientBind' | 'httpBind' | 'peerBind'>;

/**
 * Throws BAD_OPTION if two servers have the same bind address. A flag can cause this even if the
 * member list is valid.
 */
function refuseSharedPorts({ clientBind, httpBind, peerBind }: Binds): void {
  const servers = Object.entries({ listen: clientBind, http: httpBind, peer: peerBind });
  for (const [index, [name, address]] of servers.entries()) {
    const other = servers.slice(0, index).find(([, before]) => before === address);
    if (other === undefined) continue;
    const why = `this node would listen at ${address} twice, for "${other[0]}" and for "${name}"`;
    throw badOption(why, `Give "${name}" another port.`);
  }
}

/** Which kinds of connections must authenticate. */
interface AuthRequirements {
  /** Whether Redis and HTTP clients must authenticate. */
  readonly clients: boolean;
  /** Whether other nodes must authenticate. */
  readonly peers: boolean;
}

/** Throws BAD_OPTION if a port is reachable from other machines without authentication. */
function rejectUnauthenticatedPorts(
  { clientBind, httpBind, peerBind }: Binds,
  guards: AuthRequirements,
): void {
  const servers = [
    { address: clientBind, isGuarded: guards.clients, ...CLIENT_PORT_TEXTS },
    { address: httpBind, isGuarded: guards.clients, ...CLIENT_PORT_TEXTS },
    { address: peerBind, isGuarded: guards.peers, ...PEER_PORT_TEXTS },
  ];
  for (const { address, isGuarded, lack, remedy } of servers) {
    if (isGuarded || isLoopback(splitAddress(address).host)) continue;
    const why = `${address} is reachable from other machines, and ${lack}`;
    throw badOption(why, `${remedy}, or add --insecure-no-auth if a firewall guards this network.`);
  }
}

const CLIENT_PORT_TEXTS = {
  lack: 'clients need no password',
  remedy: 'Set a password with --password-file, listen on 127.0.0.1',
};
const PEER_PORT_TEXTS = {
  lack: 'other nodes need not authenticate',
  remedy: 'Give all nodes a cluster-secret-file, listen on 127.0.0.1',
};

/**
 * Repeats the authentication check for clients once the users are known, because an ACL file may
 * leave `default` without a password. Throws BAD_OPTION.
 */
export function refuseOpenClients(config: NodeConfig, isOpen: boolean): void {
  if (!config.security.isOpen && !requiresClientCertificates(config))
    rejectUnauthenticatedPorts(config, { clients: !isOpen, peers: true });
}

export function requiresClientCertificates({ security }: NodeConfig): boolean {
  return security.tls?.clientCa !== undefined;
}

export function requiresTls({ security }: NodeConfig): boolean {
  return security.tls !== undefined && security.isTlsRequired;
}

export type StorageOptions = NonNullable<NodeOptions['storage']>;

const MIB = 1024 * 1024;

/**
 * Minimum memory setting. Below it the memtables get less than 1 MB, and the node would spend most
 * of its time flushing.
 */
export const MEMORY_BYTES_MIN = 6 * MIB;
/**
 * Default memory on small machines, and on machines with 8 GB or more. In between, the default is a
 * fraction of the available memory.
 */
const DEFAULT_MEMORY_BYTES = [384 * MIB, 1024 * MIB] as const;
/**
 * Fraction of the available memory that is used for data, both when memory is scarce and when it is
 * plentiful.
 */
const MEMORY_FRACTION = 1 / 8;
/**
 * Maximum disk reserve. A larger reserve would leave most of the disk unused: "95%" probably means
 * the usable part.
 */
const RESERVE_SHARE_MAX = 0.5;
/**
 * Minimum and maximum period. With a shorter period the node would do little else; a longer one is
 * practically never.
 */
const PERIOD_MS_MIN = 1_000;
const PERIOD_MS_MAX = 365 * 86_400_000;

/**
 * Parses the storage engine settings: memory, disk reserve and scrub period. Missing settings are
 * left out. Throws BAD_OPTION.
 */
function storageOptions(settings: Settings): StorageOptions {
  const memory = settings.get('memory');
  const reserve = settings.get('disk-reserve');
  const period = settings.get('scrub-period');
  return allOf({
    ...(memory && { memoryBytes: () => parseMemory(memory) }),
    ...(reserve && { reserve: () => parseReserve(reserve) }),
    ...(period && { scrubPeriodMs: () => parsePeriod(period) }),
  });
}

/** Returns the number of processes, which must suit the memory setting. Throws BAD_OPTION. */
function processCount(settings: Settings): number {
  const setting = settings.get('processes');
  if (setting === undefined) return 1;
  const memory = settings.get('memory');
  const memoryBytes = memory && parseMemory(memory);
  const resources = { cores: availableParallelism(), availableBytes: memoryAvailable() };
  const count = parseProcessCount(setting, { ...resources, memoryBytes });
  if (memoryBytes === undefined || memoryBytes >= count * MEMORY_BYTES_MIN) return count;
  const why = `${memory?.from} is "${memory?.value}", too little for ${count} processes`;
  throw badOption(why, `They share it, so give it ${(count * MEMORY_BYTES_MIN) / MIB}mb or more.`);
}

/** Parses the memory setting into bytes. Throws BAD_OPTION. */
export function parseMemory(setting: Setting): number {
  return byteSize(setting, MEMORY_BYTES_MIN);
}

/**
 * Returns the default memory for memtables and the block cache of a node whose process may use
 * `limitBytes`.
 */
export function defaultMemoryFor(limitBytes: number): number {
  const [minimum, maximum] = DEFAULT_MEMORY_BYTES;
  const share = limitBytes * MEMORY_FRACTION;
  const bytes = Math.max(
    Math.min(limitBytes - PROCESS_OVERHEAD_BYTES, minimum),
    share,
    MEMORY_BYTES_MIN,
  );
  return Math.floor(Math.min(bytes, maximum));
}

/** Returns the container's memory limit, or else the machine's memory. */
export function memoryAvailable(): number {
  // A limit of 0, or one above the machine's memory, means no limit.
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}

/** Parses a size, or a share of the disk such as `5%`; throws BAD_OPTION. */
function parseReserve(setting: Setting): NonNullable<StorageOptions['reserve']> {
  const { value, from } = setting;
  if (/^[\d.]+$/.test(value)) {
    throw badOption(`${from} is "${value}", without a unit`, `Write ${value}% or ${value}gb.`);
  }
  if (!value.endsWith('%')) return { kind: 'bytes', bytes: byteSize(setting, 0) };
  const share = /^\d+(\.\d+)?\s*%$/.test(value) ? Number.parseFloat(value) / 100 : Number.NaN;
  if (share <= RESERVE_SHARE_MAX) return { kind: 'share', share };
  const expected = `a share of the disk from 0% to ${RESERVE_SHARE_MAX * 100}%`;
  throw badOption(`${from} is "${value}", not ${expected}`, 'Write 2gb or 5%.');
}

/** Parses a period into milliseconds, `never` into Infinity; throws BAD_OPTION. */
function parsePeriod({ value, from }: Setting): number {
  if (value.toLowerCase() === 'never') return Number.POSITIVE_INFINITY;
  const ms = durationMs(value, from);
  if (ms >= PERIOD_MS_MIN && ms <= PERIOD_MS_MAX) return ms;
  throw badOption(`${from} is "${value}", not between 1s and 365d`, 'Write 12h, 7d or never.');
}
