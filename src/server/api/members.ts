// The topology, and the requests that change it.

import Type from 'typebox';
import { boolean, exactObject, integer, type Json, optional, text } from './schema.ts';
import {
  ClusterUuidResponse,
  MinorityResponse,
  MovesResponse,
  PartitionsResponse,
  Standing,
} from './status.ts';

const Member = {
  id: text('40 hex digits.'),
  name: Type.String({ minLength: 1, maxLength: 64 }),
  host: Type.String({ minLength: 1 }),
  rack: Type.String({ minLength: 1 }),
  dataCenter: Type.String({ minLength: 1 }),
  capacity: Type.Number({ exclusiveMinimum: 0, description: 'Relative share of the keys.' }),
  clientAddress: text(),
  httpAddress: text(),
  peerAddress: text(),
};

export const TopologyResponse = Type.Object({
  clusterId: text(),
  clusterUuid: ClusterUuidResponse,
  epoch: integer('Version number of the topology.'),
  release: integer('The lowest release that all members have run: 8 stands for 0.8.0.'),
  members: Type.Array(
    Type.Object({
      ...Member,
      state: Standing,
      slots: integer('Number of slots for which the node is the first replica.'),
    }),
  ),
  voters: Type.Array(text(), { description: 'The members that decide the next topology.' }),
  isInMinority: MinorityResponse,
  moves: optional(MovesResponse),
  partitions: PartitionsResponse,
});

export const StopResponse = Type.Object({
  isSafe: boolean(),
  why: optional(text('Why the node should keep running.')),
});

const Copies = Type.Union([integer(), Type.Record(text(), integer())]);

export const LossResponse = Type.Object({
  nodes: Type.Array(text(), { description: 'The nodes that are declared lost.' }),
  silentMs: optional(integer('The time since any of them was heard from.')),
  appointsVoters: boolean('Whether too few voters are left for a regular decision.'),
  keyspaces: Type.Array(
    Type.Object({
      name: text(),
      copiesBefore: Copies,
      copiesAfter: Copies,
      lostSlots: integer('Number of slots that lose all their copies.'),
      mayLosePlainWrites: boolean('Whether the lost nodes could acknowledge a SET alone.'),
      mayLoseLoggedWrites: boolean('The same for collections, transactions and scripts.'),
      isActiveActive: optional(boolean('Whether INCR and HSET are acknowledged like a SET.')),
    }),
  ),
  shortages: Type.Array(text(), { description: 'The disks that lack room for further copies.' }),
});

export const JoinBody = exactObject({
  ...Member,
  clusterId: optional(
    text('The cluster that the data directory belongs to; absent if it is empty.'),
  ),
  keyspaces: Type.Array(
    Type.Object({
      number: integer(),
      name: text(),
      copies: Copies,
    }),
    {
      description: 'As configured on the joining node; replica placement must match the cluster.',
    },
  ),
  replace: optional(text('The member to replace. It leaves, or is declared lost if it is down.')),
});

/** The disk of a joining node, as query parameters. Without them, its room is not checked. */
export const JoinDiskQuery = {
  diskId: optional(text('Identifies the file system of the data directory.')),
  totalBytes: optional(Type.Integer({ minimum: 0 })),
  freeBytes: optional(Type.Integer({ minimum: 0 })),
  reservedBytes: optional(Type.Integer({ minimum: 0, description: 'The reserve of the disk.' })),
  processes: optional(Type.Integer({ minimum: 1, maximum: 64 })),
};

export const JoinResponse = Type.Object({
  clusterUuid: ClusterUuidResponse,
  epoch: integer(),
  topology: Type.Record(text(), Type.Unknown(), {
    description: 'The topology with which the node starts, in the format that nodes exchange.',
  }),
});

export const ChangeBody = exactObject({ capacity: Member.capacity });

export const PartitionBody = exactObject({
  partition: Type.Enum(['none', 'slots'], {
    description: '`none` gathers all keys on the same N nodes; `slots` spreads them.',
  }),
});

const { name, host, rack, dataCenter, capacity } = Member;

export const PlanBody = Type.Object(
  {
    add: optional(Type.Object({ name, host, rack, dataCenter })),
    remove: optional(text('Name of a node.')),
    capacity: optional(
      Type.Record(text(), capacity, { description: 'New capacities, by node name.' }),
    ),
    gather: optional(text('A keyspace to make unpartitioned.')),
    spread: optional(text('A keyspace to make partitioned.')),
    copysets: optional(boolean('Place the slots in copysets.')),
  },
  { additionalProperties: false, minProperties: 1 },
);

/** What a plan means for the disks. */
export const RoomFields = {
  disks: optional(
    Type.Array(
      Type.Object({
        node: text(),
        changeBytes: integer('The data that the node gains, or loses if negative.'),
        liveBytes: optional(
          integer('Its present data. Absent, like the rest, if it is not running.'),
        ),
        totalBytes: optional(integer('The size of its file system, which nodes may share.')),
        usedBytes: optional(integer()),
        usedBytesAfter: optional(integer()),
        missingBytes: optional(integer('What the file system lacks for the move and the reserve.')),
      }),
    ),
  ),
  shortages: optional(
    Type.Array(text(), {
      description: 'Disks without room. If there are any, the change needs force=true.',
    }),
  ),
};

export const PlanResponse = Type.Object({
  slots: integer('Number of slots that would migrate.'),
  bytes: optional(integer('Estimate of the bytes to transfer.')),
  durationMs: optional(integer('A rough estimate; absent if slots would be blocked.')),
  slotsWaiting: integer('Slots that would be blocked by nodes that are down.'),
  waitsFor: Type.Array(text(), {
    description: 'Names of the nodes that would block the migration.',
  }),
  warnings: Type.Array(text(), { description: 'Problems that the change would cause.' }),
  copyLoss: Type.Array(text(), {
    description: 'Replicas that would be discarded. If there are any, the change needs force=true.',
  }),
  ...RoomFields,
  partitions: PartitionsResponse,
  keyspacesOnNewNode: optional(
    Type.Array(text(), { description: 'The keyspaces of which an added node would hold keys.' }),
  ),
});

export type JoinBody = Json<typeof JoinBody>;
export type PlanResponse = Json<typeof PlanResponse>;
