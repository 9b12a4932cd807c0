// The reports that one node gathers from all members, and the traffic of a single node.

import Type from 'typebox';
import { Encoding } from './keys.ts';
import { boolean, exactObject, integer, type Json, number, optional, text } from './schema.ts';
import { SyncState } from './status.ts';

const Time = integer('Unix milliseconds.');

/** Why a member has no report. */
const Absence = Type.Enum(['down', 'no-response']);
export const missing = Type.Array(Type.Object({ name: text(), why: Absence }), {
  description: 'The members whose part is missing.',
});
const CommandCalls = Type.Record(
  text(),
  Type.Unsafe<[calls: number, failed: number]>(Type.Array(integer())),
  { description: 'Redis commands by name: [calls, failed calls].' },
);

const StoredKeys = integer('Keys of which the node has a replica.');
const DiskReads = number('Lookups per second that missed the block cache.');
const CacheHitPercent = optional(number('Hit rate of the block cache; absent without lookups.'));

const LargeCommand = Type.Object({
  name: text('The command, or EXEC.'),
  keyspace: text(),
  slot: integer(),
  runningMs: integer(),
  waiting: integer('Commands that wait for the large commands of its replica group.'),
});

const NodeReport = Type.Object({
  release: text(),
  runtime: text('The version of Node.js.'),
  clusterName: text(),
  uptimeMs: integer(),
  keys: integer('Keys whose first live replica is on this node. They add up over all nodes.'),
  storedKeys: StoredKeys,
  slotsHeld: integer('Slots of the first keyspace of which the node has a replica.'),
  keyspaces: Type.Array(
    Type.Object({ name: text(), keys: integer(), storedKeys: StoredKeys, expiring: integer() }),
  ),
  dataBytes: integer('Size of all replicas on this node: tables, value files and commit log.'),
  deadBytes: integer(
    'Estimated part of the data that has expired, or was replaced or given to other nodes.',
  ),
  tableBytes: integer(),
  valueFileBytes: integer(),
  logBytes: integer(),
  disk: optional(
    Type.Object({
      freeBytes: integer(),
      totalBytes: integer(),
      freeInodes: optional(integer()),
      fileSystemId: optional(text('The same for nodes that share a file system.')),
    }),
  ),
  memoryBytes: integer('Resident memory of the process.'),
  clients: integer('Redis connections.'),
  groupsLed: integer('Replica groups whose log this node leads.'),
  sync: Type.Record(text(), SyncState),
  hints: Type.Array(
    Type.Object({ target: text(), count: integer(), bytes: integer(), sinceMs: Time }),
  ),
  slotsRebuilding: integer(),
  scrubbedAsOfMs: integer('The time as of which all files were verified; 0 during the first pass.'),
  damagedFiles: integer(),
  cache: Type.Object(
    { bytes: integer(), diskReads: DiskReads, hitPercent: CacheHitPercent },
    { description: 'The block cache, with its lookups of the last minute.' },
  ),
  acrossGroups: Type.Object(
    {
      committed: integer('Commands that the node has coordinated and committed since its start.'),
      conflicts: integer('Attempts that it has repeated because of another transaction.'),
      open: integer('Records of open transactions in its logs.'),
      oldestOpenMs: integer(),
    },
    { description: 'Transactions across replica groups.' },
  ),
  largeCommands: Type.Array(LargeCommand, {
    description: 'The large commands that the node is running.',
  }),
});

export const NodesResponse = Type.Object({
  nodes: Type.Array(
    Type.Object({ name: text(), report: optional(NodeReport), missing: optional(Absence) }),
  ),
});

const Latency = optional(number('Absent without such requests.'));
const HistoryPoint = Type.Object({
  atMs: integer('End of the interval (Unix milliseconds).'),
  reads: number('Per second.'),
  writes: number('Per second.'),
  failed: number('Failed or indeterminate reads and writes per second.'),
  readP50Ms: Latency,
  readP99Ms: Latency,
  writeP50Ms: Latency,
  writeP99Ms: Latency,
  cpuPercent: number('100 is one fully used core.'),
  diskReads: DiskReads,
  cacheHitPercent: CacheHitPercent,
  keys: integer(),
  storedKeys: StoredKeys,
  dataBytes: integer(),
  memoryBytes: integer(),
  clients: integer(),
});
const Points = Type.Array(HistoryPoint);

export const HistoryResponse = Type.Object({
  fromMs: Time,
  toMs: Time,
  everyMs: integer('Interval between points.'),
  points: Points,
  commands: CommandCalls,
  nodes: Type.Array(Type.Object({ name: text(), points: Points, commands: CommandCalls })),
  missing,
});

const ClusterEvent = Type.Object({
  atMs: Time,
  level: Type.Enum(['info', 'warning', 'error']),
  text: text(),
  nodes: Type.Array(text(), { description: 'The nodes that reported the event.' }),
});

export const EventsResponse = Type.Object({ events: Type.Array(ClusterEvent), missing });

const KeyLoad = Type.Object({
  keyspace: text(),
  key: text(),
  encoding: Encoding,
  perSecond: number('Estimated from every sixteenth request.'),
});
const HotKeys = Type.Array(KeyLoad);

export const HotKeysResponse = Type.Object({ keys: HotKeys });

export const LoadResponse = Type.Object({
  sectors: Type.Array(number(), {
    description: 'Requests per second for each of 128 equal slot ranges; empty without a sample.',
  }),
  keys: HotKeys,
  missing,
});

export const SlowCommandsResponse = Type.Object({
  commands: Type.Array(
    Type.Object({
      node: text(),
      id: integer(),
      atMs: Time,
      tookMs: number(),
      words: Type.Array(text(), { description: 'In base64, shortened as by SLOWLOG GET.' }),
      address: text(),
      clientName: text(),
    }),
  ),
  slowerThanMs: number('The threshold on the responding node; negative if the log is off.'),
  missing,
});

export const ClientsResponse = Type.Object({
  total: integer('All connections. Each node lists only its 500 most recently active connections.'),
  clients: Type.Array(
    Type.Object({
      node: text(),
      id: integer(),
      address: text(),
      clientName: text(),
      user: text(),
      library: text(),
      keyspace: integer(),
      ageMs: integer(),
      idleMs: integer(),
      lastCommand: text(),
      commands: integer(),
      subscriptions: integer(),
      isBlocked: boolean(),
    }),
  ),
  missing,
});

const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

export const BackupBody = exactObject({
  number: Count,
  location: Type.String({ maxLength: 1_024, description: 'A directory or an s3:// URL.' }),
  keys: Count,
  bytes: Count,
  tookMs: Count,
  everyMs: Type.Optional(Count),
});

const BackupRecord = Type.Object({
  ...BackupBody.properties,
  atMs: Time,
  consumer: Type.Optional(Type.String({ description: 'The consumer of the location.' })),
});

export const BackupsResponse = Type.Object({ backups: Type.Array(BackupRecord), missing });

const latency = (what: string) => number(`${what}; 0 without requests.`);

export const TrafficResponse = Type.Object({
  node: text('The name of the responding node.'),
  everyMs: integer('Interval between points.'),
  points: Type.Array(
    Type.Object({
      atMs: integer('End of the interval (Unix milliseconds).'),
      reads: integer('Reads that this node coordinated in the interval.'),
      writes: integer(),
      failed: integer('Reads and writes that failed or were indeterminate.'),
      readP50Ms: latency('Median read latency'),
      readP99Ms: latency('99th percentile of read latency'),
      writeP50Ms: latency('Median write latency'),
      writeP99Ms: latency('99th percentile of write latency'),
      commands: CommandCalls,
    }),
  ),
});

/** A report that the serving node has gathered from all members. */
export type Gathered = Pick<EventsResponse, 'missing'>;

export type NodesResponse = Json<typeof NodesResponse>;
export type HistoryResponse = Json<typeof HistoryResponse>;
export type EventsResponse = Json<typeof EventsResponse>;
export type LoadResponse = Json<typeof LoadResponse>;
export type SlowCommandsResponse = Json<typeof SlowCommandsResponse>;
export type ClientsResponse = Json<typeof ClientsResponse>;
export type BackupsResponse = Json<typeof BackupsResponse>;
export type Absence = Json<typeof Absence>;
export type BackupRecord = Json<typeof BackupRecord>;
export type ClusterEvent = Json<typeof ClusterEvent>;
export type CommandCalls = Json<typeof CommandCalls>;
export type HistoryPoint = Json<typeof HistoryPoint>;
export type KeyLoad = Json<typeof KeyLoad>;
export type LargeCommand = Json<typeof LargeCommand>;
export type NodeReport = Json<typeof NodeReport>;
export type NodeEntry = NodesResponse['nodes'][number];
/** The history of one node or of the whole cluster. */
export type Series = Pick<HistoryResponse, 'points' | 'commands'>;
