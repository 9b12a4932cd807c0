// The state of a node, and of the cluster as that node sees it.

import Type from 'typebox';
import { ConsumerStatus } from './feed.ts';
import { boolean, integer, type Json, number, optional, text } from './schema.ts';

const Extent = Type.Enum(['all', 'some', 'none']);
export const Standing = Type.Enum(['joining', 'in', 'leaving', 'gone', 'lost', 'standby']);
const Stage = Type.Enum(['starting', 'serving', 'suspended', 'stopping']);

const Extents = { reads: Extent, writes: Extent };

const ServedCommands = {
  strings: optional(Type.Object(Extents, { description: 'The commands on plain strings.' })),
  majority: optional(
    Type.Object(Extents, {
      description: 'Collections, JSON, scripts, transactions and queries.',
    }),
  ),
  mergeable: optional(
    Type.Object(Extents, {
      description: 'What active-active keyspaces serve without a majority, such as INCR and HSET.',
    }),
  ),
};

/** The extents cover keys of all types. The parts are present only if they differ. */
const Served = {
  ...Extents,
  ...ServedCommands,
  refusals: optional(
    Type.Array(text(), { description: 'Why this node refuses keyspaces that have their quorums.' }),
  ),
};

export const HealthResponse = Type.Object({ isAlive: boolean(), node: text() });

export const ReadinessResponse = Type.Object({
  isReady: boolean(),
  stage: Stage,
  hasQuorum: boolean(),
  ...Served,
  reason: optional(text('Why the node is not ready.')),
});

const Health = Type.Object({
  state: Type.Enum(['unheard', 'alive', 'suspect', 'down', 'left']),
  phi: number('Suspicion level; at 8 or more the node counts as down.'),
  silentMs: optional(number('Time since the node was last seen alive.')),
  answerMs: optional(number('Typical response time of the node.')),
  isSlow: boolean(),
  isDiskFull: boolean('If true, the node rejects writes.'),
  fault: optional(text('The kind of the condition because of which the node counts as no copy.')),
  clockAheadMs: optional(number('Offset of the node clock from cluster time.')),
  keyspacesDiffering: Type.Array(integer(), {
    description: 'Keyspaces that the node defines differently.',
  }),
  epoch: integer(),
  load: Type.Object({
    isDiskFull: boolean(),
    freePercent: integer('Free disk space; 255 means unknown.'),
    lateMs: number('How late the timers of the node fire.'),
    requestsPerSecond: number(),
    busyPercent: optional(integer('Share of time that the event loop works or waits for a CPU.')),
    dataPercent: integer('Share of the disk used by stored data.'),
    refusedPerSecond: number('Reads and writes rejected with OVERLOADED.'),
    isRebuilding: boolean('Whether the node is rebuilding lost data.'),
    hints: integer('Writes stored for nodes that missed them.'),
    roundTripMs: optional(integer('Median response time of the other nodes of its data center.')),
    stalledGroups: optional(integer('Replica groups that the node leads without progress.')),
  }),
});

const Outage = Type.Object(
  {
    state: Type.Enum(['down', 'unreachable'], {
      description: 'An unreachable node may be running, and serving other nodes.',
    }),
    cause: text('One of the causes in docs/operating/troubleshoot.md, such as `secret`.'),
    why: text(),
  },
  { description: 'Why the node does not respond; absent while it is alive.' },
);

export const MinorityResponse = optional(
  boolean('Whether the responding node reaches no majority, so that it may be cut off.'),
);

export const Member = Type.Object({
  id: text(),
  name: text(),
  host: text(),
  rack: text(),
  dataCenter: text(),
  capacity: number(),
  clientAddress: text(),
  httpAddress: text(),
  peerAddress: text(),
  isAlive: boolean(),
  state: Standing,
  health: Health,
  outage: optional(Outage),
  slots: integer('Number of slots for which the node is the first replica.'),
});

const Condition = Type.Object({
  kind: text('One of the kinds in docs/operating/troubleshoot.md, such as `disk-full`.'),
  name: text('The node, data center, address or keyspace that the condition concerns.'),
  severity: Type.Enum(['critical', 'warning', 'note']),
  problem: text(),
  advice: text(),
  command: optional(text('The command of the advice, for a data center that is lost for good.')),
});

const listKeyspaces = (description: string) => Type.Array(text(), { description });

const DataCenter = Type.Object({
  name: text(),
  nodes: integer('The processes of a machine count once.'),
  nodesUp: integer(),
  voters: integer(),
  isAway: boolean('Whether the responding node reaches none of its nodes.'),
  lagSeconds: optional(integer('Age of the oldest write that has not reached it, if known.')),
  serves: optional(text('What its clients can run, in words; absent while it is away.')),
  keyspaces: Type.Array(
    Type.Object({
      name: text(),
      copies: integer('The fewest copies that any key has in the data center.'),
      copiesMax: integer(),
      ...ServedCommands,
    }),
    { description: 'What the clients of the data center can run; unknown while it is away.' },
  ),
  loss: Type.Object(
    {
      strings: listKeyspaces('Keyspaces in which commands on plain strings would fail.'),
      stringReads: listKeyspaces('Among those, the keyspaces in which even reads would fail.'),
      majority: listKeyspaces('Keyspaces in which commands that need a majority would fail.'),
      withoutCopy: listKeyspaces('Keyspaces with keys of which no copy would be up.'),
      stopsChanges: boolean('Whether too few voters would be left to change the cluster.'),
      summary: optional(text('What would stop, in words; absent if nothing would.')),
    },
    { description: 'What its loss would stop in the other data centers.' },
  ),
});

const TransferProgress = {
  bytesDone: optional(integer('Estimate of the bytes that have arrived.')),
  bytesLeft: optional(integer('Estimate of the bytes left to transfer.')),
  bytesPerSecond: optional(integer('Recent transfer rate of all receivers together.')),
  leftMs: optional(integer('Time remaining at the current rate.')),
};

const Rebuild = Type.Object({ node: text(), ...TransferProgress });

export const MovesResponse = Type.Object(
  {
    slotsTotal: integer(),
    slotsLeft: integer('Estimate of the slots whose data has not been copied.'),
    ...TransferProgress,
    slotsWaiting: integer('Slots blocked by nodes that are down.'),
    waitsFor: Type.Array(text(), { description: 'Names of the nodes that block the migration.' }),
  },
  { description: 'Slot migration progress; absent if no slot is migrating.' },
);

export const PartitionsResponse = Type.Array(
  Type.Object({
    keyspace: text(),
    state: Type.Enum(['partitioned', 'gathering', 'unpartitioned', 'spreading']),
    by: Type.Enum(['request', 'operator', 'configuration'], { description: 'Who chose the mode.' }),
    reason: optional(
      Type.Enum(['contention', 'size', 'load', 'disk', 'standalone', 'scalable'], {
        description: 'Why the cluster has revised the mode.',
      }),
    ),
    atMs: integer('When the mode was chosen, in Unix milliseconds.'),
    nodes: Type.Array(text(), {
      description: 'The nodes that hold the whole keyspace after the current migration.',
    }),
  }),
  { description: 'The keyspaces for which a mode was chosen. All others are partitioned.' },
);

export const ScaleResponse = Type.Object({
  nodes: integer('Number of nodes that are not leaving; the processes of a machine count once.'),
  wanted: integer('Target number of nodes; equals `nodes` without autoscaling.'),
  range: optional(
    Type.Object({ min: integer(), max: integer() }, { description: 'Absent without autoscaling.' }),
  ),
  why: optional(text('Reason for the target, or for leaving it unchanged.')),
  problem: optional(text('Why machines are failing to start or stop.')),
});

export const ClusterUuidResponse = optional(
  text('Unique to the cluster; absent until all members have connected once.'),
);

export const SyncState = Type.Object({
  inSyncMs: number(),
  slotsDiffering: integer(),
  oldestSlotMs: number(),
});

const SlotOwner = Type.Unsafe<[from: number, to: number, name: string]>(
  Type.Array(Type.Union([integer(), text()])),
);

export const StatusResponse = Type.Object({
  clusterId: text('A digest of the initial configuration.'),
  clusterUuid: ClusterUuidResponse,
  epoch: integer(),
  self: Type.Object(
    { id: text(), name: text(), stage: Stage },
    { description: 'The responding node.' },
  ),
  isInMinority: MinorityResponse,
  isServing: boolean('Whether every slot has a live replica.'),
  hasQuorum: boolean('Whether every slot has enough live replicas for its read and write quorums.'),
  ...Served,
  verdict: Type.Enum(['healthy', 'degraded', 'unhealthy'], {
    description: 'A cluster is healthy if all its conditions are notes.',
  }),
  conditions: Type.Array(Condition, { description: 'What is wrong, the worst first.' }),
  members: Type.Array(Member),
  dataCenters: optional(Type.Array(DataCenter, { description: 'Absent if there is only one.' })),
  owners: Type.Array(SlotOwner, {
    description: 'Slot ranges and the node to contact for each: [from, to, name].',
  }),
  engine: Type.Record(text(), Type.Unknown(), {
    description: 'Storage engine statistics; /metrics describes them.',
  }),
  sync: Type.Record(text(), SyncState, {
    description: 'For each node, the time at which its replicas were in sync (Unix milliseconds).',
  }),
  slotsRefilling: integer(),
  moves: optional(MovesResponse),
  rebuilds: Type.Array(Rebuild, { description: 'Nodes that are rebuilding lost data.' }),
  partitions: PartitionsResponse,
  scale: ScaleResponse,
  consumers: Type.Array(ConsumerStatus),
});

export type ReadinessResponse = Json<typeof ReadinessResponse>;
export type TransferProgress = Omit<Json<typeof Rebuild>, 'node'>;
export type DataCenter = Json<typeof DataCenter>;
export type Member = Json<typeof Member>;
export type StatusResponse = Json<typeof StatusResponse>;
