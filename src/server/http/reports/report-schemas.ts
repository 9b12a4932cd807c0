// Schemas of the reports, for the OpenAPI document.

import Type from 'typebox';
import type { Described } from '../response-schemas.ts';
import { BackupBody } from './backup-history.ts';
import { type ClusterEvent, EVENT_LEVELS } from './events.ts';
import { ABSENCES, type NodeReport } from './node-report.ts';
import type { HistoryPoint } from './samples.ts';

const Count = Type.Integer();
const Text = Type.String();
const Time = Type.Integer({ description: 'Unix milliseconds.' });
const count = (description: string) => Type.Integer({ description });
const number = (description: string) => Type.Number({ description });

const Absence = Type.Enum([...ABSENCES]);
const missing = Type.Array(Type.Object({ name: Text, why: Absence }), {
  description: 'The members whose part is missing.',
});
const CommandCalls = Type.Record(Text, Type.Array(Count), {
  description: 'Redis commands by name: [calls, failed calls].',
});

const Report = Type.Object({
  release: Text,
  runtime: Type.String({ description: 'The version of Node.js.' }),
  clusterName: Text,
  uptimeMs: Count,
  keys: count('Keys whose first live replica is on this node. They add up over all nodes.'),
  keyspaces: Type.Array(Type.Object({ name: Text, keys: Count, expiring: Count })),
  dataBytes: count('Size of all replicas on this node: tables, value files and commit log.'),
  tableBytes: Count,
  valueFileBytes: Count,
  logBytes: Count,
  disk: Type.Optional(Type.Object({ freeBytes: Count, totalBytes: Count })),
  memoryBytes: count('Resident memory of the process.'),
  clients: count('Redis connections.'),
  groupsLed: count('Replica groups whose log this node leads.'),
  sync: Type.Record(
    Text,
    Type.Object({ inSyncMs: Type.Number(), slotsDiffering: Count, oldestSlotMs: Type.Number() }),
  ),
  hints: Type.Array(Type.Object({ target: Text, count: Count, bytes: Count, sinceMs: Time })),
  slotsRebuilding: Count,
  scrubbedAsOfMs: count('The time as of which all files were verified; 0 during the first pass.'),
  damagedFiles: Count,
} satisfies Described<NodeReport>);

export const NodesResponse = Type.Object({
  nodes: Type.Array(
    Type.Object({ name: Text, report: Type.Optional(Report), missing: Type.Optional(Absence) }),
  ),
});

const Latency = Type.Optional(number('Absent without such requests.'));
const Points = Type.Array(
  Type.Object({
    atMs: count('End of the interval (Unix milliseconds).'),
    reads: number('Per second.'),
    writes: number('Per second.'),
    failed: number('Failed or indeterminate reads and writes per second.'),
    readP50Ms: Latency,
    readP99Ms: Latency,
    writeP50Ms: Latency,
    writeP99Ms: Latency,
    cpuPercent: number('100 is one fully used core.'),
    keys: Count,
    dataBytes: Count,
    memoryBytes: Count,
    clients: Count,
  } satisfies Described<HistoryPoint>),
);

export const HistoryResponse = Type.Object({
  fromMs: Time,
  toMs: Time,
  everyMs: count('Interval between points.'),
  points: Points,
  commands: CommandCalls,
  nodes: Type.Array(Type.Object({ name: Text, points: Points, commands: CommandCalls })),
  missing,
});

export const EventsResponse = Type.Object({
  events: Type.Array(
    Type.Object({
      atMs: Time,
      level: Type.Enum([...EVENT_LEVELS]),
      text: Text,
      nodes: Type.Array(Text, { description: 'The nodes that reported the event.' }),
    } satisfies Described<ClusterEvent>),
  ),
  missing,
});

const HotKeys = Type.Array(
  Type.Object({
    keyspace: Text,
    key: Text,
    encoding: Type.Enum(['utf8', 'base64']),
    perSecond: number('Estimated from every sixteenth request.'),
  }),
);

export const HotKeysResponse = Type.Object({ keys: HotKeys });

export const LoadResponse = Type.Object({
  sectors: Type.Array(Type.Number(), {
    description: 'Requests per second for each of 128 equal slot ranges; empty without a sample.',
  }),
  keys: HotKeys,
  missing,
});

export const SlowCommandsResponse = Type.Object({
  commands: Type.Array(
    Type.Object({
      node: Text,
      id: Count,
      atMs: Time,
      tookMs: Type.Number(),
      words: Type.Array(Text, { description: 'In base64, shortened as by SLOWLOG GET.' }),
      address: Text,
      clientName: Text,
    }),
  ),
  slowerThanMs: number('The threshold on the responding node; negative if the log is off.'),
  missing,
});

export const ClientsResponse = Type.Object({
  total: count('All connections. Each node lists only its 500 most recently active connections.'),
  clients: Type.Array(
    Type.Object({
      node: Text,
      id: Count,
      address: Text,
      clientName: Text,
      user: Text,
      library: Text,
      keyspace: Count,
      ageMs: Count,
      idleMs: Count,
      lastCommand: Text,
      commands: Count,
      subscriptions: Count,
      isBlocked: Type.Boolean(),
    }),
  ),
  missing,
});

export const BackupsResponse = Type.Object({
  backups: Type.Array(Type.Object({ ...BackupBody.properties, atMs: Time })),
  missing,
});

const latency = (what: string) => number(`${what}; 0 without requests.`);

export const TrafficResponse = Type.Object({
  node: Type.String({ description: 'The name of the responding node.' }),
  everyMs: count('Interval between points.'),
  points: Type.Array(
    Type.Object({
      atMs: count('End of the interval (Unix milliseconds).'),
      reads: count('Reads that this node coordinated in the interval.'),
      writes: Count,
      failed: count('Reads and writes that failed or were indeterminate.'),
      readP50Ms: latency('Median read latency'),
      readP99Ms: latency('99th percentile of read latency'),
      writeP50Ms: latency('Median write latency'),
      writeP99Ms: latency('99th percentile of write latency'),
      commands: CommandCalls,
    }),
  ),
});
