// Schemas of the node and cluster responses, and of all errors, for the OpenAPI document. The types
// themselves are defined elsewhere; `satisfies Described<…>` ensures that no field is missing.

import Type from 'typebox';
import {
  type ClusterWarning,
  EXTENTS,
  type MemberHealth,
  type MemberStatus,
  type MigrationProgress,
  PARTITION_CHOOSERS,
  PARTITION_STATES,
  type PartitionReport,
  STANDINGS,
} from '../../node/store.ts';
import type { Readiness, StatusPage } from './readiness.ts';

/** The body of every error. The OpenAPI document defines it once, under this name. */
export const ProblemResponse = Type.Object(
  {
    code: Type.String({ description: 'See docs/reference/errors.md.' }),
    message: Type.String(),
    cause: Type.Optional(Type.String()),
    fix: Type.String({ description: 'How to fix the problem.' }),
    docs: Type.String(),
  },
  { $id: 'Problem', description: 'What went wrong, and what to do about it.' },
);

export type Responses = Readonly<Record<string, object>>;

const RETRY_AFTER = { 'Retry-After': Type.String({ description: 'Seconds.' }) };

/** The description of a status code at a route, with its headers if it has any. */
type ResponseText = string | { readonly description: string; readonly headers: object };

/** Returns a route's error responses: its own `meanings` plus the errors common to all routes. */
export function problems(meanings: Readonly<Record<number, ResponseText>> = {}): Responses {
  const all: Record<string, ResponseText> = {
    400: 'A parameter or header is misspelled or malformed; `fix` says which.',
    401: 'The credentials are missing or wrong.',
    403: 'The user does not have permission for this request.',
    503:
      'Temporarily unavailable: the node is starting, or too few replicas responded. Nothing ' +
      'was changed.',
    ...meanings,
    '4xx': 'The same request will fail again.',
    '5xx': 'An internal error on the node; see its log for details.',
  };
  const responses = Object.entries(all).map(([status, meaning]) => {
    const headers = status === '503' ? { headers: RETRY_AFTER } : {};
    const about = typeof meaning === 'string' ? { description: meaning, ...headers } : meaning;
    return [status, { ...about, $ref: 'Problem#' }];
  });
  return Object.fromEntries(responses);
}

/** A schema for every field of a response. */
export type Described<Answer> = Readonly<Record<keyof Answer, Type.TSchema>>;

const Extent = Type.Enum([...EXTENTS]);
const Stage = Type.Enum(['starting', 'serving', 'suspended', 'stopping']);
const Count = Type.Integer();

export const HealthResponse = Type.Object({ isAlive: Type.Boolean(), node: Type.String() });

export const ReadinessResponse = Type.Object({
  isReady: Type.Boolean(),
  stage: Stage,
  hasQuorum: Type.Boolean(),
  reads: Extent,
  writes: Extent,
  reason: Type.Optional(Type.String({ description: 'Why the node is not ready.' })),
} satisfies Described<Readiness>);

const Health = Type.Object({
  state: Type.Enum(['unheard', 'alive', 'suspect', 'down', 'left']),
  phi: Type.Number({ description: 'Suspicion level; at 8 or more the node counts as down.' }),
  silentMs: Type.Optional(Type.Number({ description: 'Time since the node was last seen alive.' })),
  answerMs: Type.Optional(Type.Number({ description: 'Typical response time of the node.' })),
  isSlow: Type.Boolean(),
  isDiskFull: Type.Boolean({ description: 'If true, the node rejects writes.' }),
  clockAheadMs: Type.Optional(
    Type.Number({ description: 'Offset of the node clock from cluster time.' }),
  ),
  keyspacesDiffering: Type.Array(Type.Integer(), {
    description: 'Keyspaces that the node defines differently.',
  }),
  epoch: Count,
  load: Type.Object({
    isDiskFull: Type.Boolean(),
    freePercent: Type.Integer({ description: 'Free disk space; 255 means unknown.' }),
    lateMs: Type.Number({ description: 'How late the timers of the node fire.' }),
    requestsPerSecond: Type.Number(),
    busyPercent: Type.Optional(
      Type.Integer({ description: 'Share of time that the event loop is busy.' }),
    ),
    dataPercent: Type.Integer({ description: 'Share of the disk used by stored data.' }),
    refusedPerSecond: Type.Number({ description: 'Reads and writes rejected with OVERLOADED.' }),
    isRebuilding: Type.Boolean({ description: 'Whether the node is rebuilding lost data.' }),
    hints: Type.Integer({ description: 'Writes stored for nodes that missed them.' }),
  } satisfies Described<MemberHealth['load']>),
} satisfies Described<MemberHealth>);

const Member = Type.Object({
  id: Type.String(),
  name: Type.String(),
  host: Type.String(),
  rack: Type.String(),
  dataCenter: Type.String(),
  capacity: Type.Number(),
  clientAddress: Type.String(),
  httpAddress: Type.String(),
  peerAddress: Type.String(),
  isAlive: Type.Boolean(),
  state: Type.Enum([...STANDINGS]),
  health: Health,
  slots: Type.Integer({ description: 'Number of slots for which the node is the first replica.' }),
} satisfies Described<MemberStatus>);

const Warning = Type.Object({
  kind: Type.String(),
  name: Type.String({ description: 'The node or keyspace that the warning concerns.' }),
  message: Type.String(),
} satisfies Described<ClusterWarning>);

export const MovesResponse = Type.Object(
  {
    slotsTotal: Count,
    slotsLeft: Count,
    bytesLeft: Type.Optional(
      Type.Integer({ description: 'Bytes left to transfer, as estimated by this node.' }),
    ),
    bytesPerSecond: Type.Optional(
      Type.Integer({ description: 'Transfer rate, as estimated by this node.' }),
    ),
    leftMs: Type.Optional(Type.Integer({ description: 'Time remaining at the current rate.' })),
    slotsWaiting: Type.Integer({ description: 'Slots blocked by nodes that are down.' }),
    waitsFor: Type.Array(Type.String(), {
      description: 'Names of the nodes that block the migration.',
    }),
  } satisfies Described<MigrationProgress>,
  { description: 'Slot migration progress; absent if no slot is migrating.' },
);

export const PartitionsResponse = Type.Array(
  Type.Object({
    keyspace: Type.String(),
    state: Type.Enum([...PARTITION_STATES]),
    by: Type.Enum([...PARTITION_CHOOSERS], { description: 'Who chose the mode.' }),
    atMs: Type.Integer({ description: 'When the mode was chosen, in Unix milliseconds.' }),
    nodes: Type.Array(Type.String(), {
      description: 'The nodes that hold the whole keyspace after the current migration.',
    }),
  } satisfies Described<PartitionReport>),
  { description: 'The keyspaces for which a mode was chosen. All others are partitioned.' },
);

export const ClusterUuidResponse = Type.Optional(
  Type.String({
    description: 'Unique to the cluster; absent until all members have connected once.',
  }),
);

export const StatusResponse = Type.Object({
  clusterId: Type.String({ description: 'A digest of the initial configuration.' }),
  clusterUuid: ClusterUuidResponse,
  epoch: Count,
  self: Type.Object(
    { id: Type.String(), name: Type.String(), stage: Stage },
    { description: 'The responding node.' },
  ),
  isServing: Type.Boolean({ description: 'Whether every slot has a live replica.' }),
  hasQuorum: Type.Boolean({
    description: 'Whether every slot has enough live replicas for its read and write quorums.',
  }),
  reads: Extent,
  writes: Extent,
  warnings: Type.Array(Warning, { description: 'Conditions that an operator should know about.' }),
  members: Type.Array(Member),
  owners: Type.Array(Type.Array(Type.Union([Type.Integer(), Type.String()])), {
    description: 'Slot ranges and the node to contact for each: [from, to, name].',
  }),
  engine: Type.Record(Type.String(), Type.Unknown(), {
    description: 'Storage engine statistics; /metrics describes them.',
  }),
  sync: Type.Record(
    Type.String(),
    Type.Object({ inSyncMs: Type.Number(), slotsDiffering: Count, oldestSlotMs: Type.Number() }),
    {
      description:
        'For each node, the time at which its replicas were in sync (Unix ' + 'milliseconds).',
    },
  ),
  slotsRefilling: Count,
  moves: Type.Optional(MovesResponse),
  partitions: PartitionsResponse,
} satisfies Described<StatusPage>);

/**
 * Route options that serialize a response unchanged, even if it has more fields than its schema.
 */
export const SERIALIZE_UNCHANGED = {
  serializerCompiler: () => (response: unknown) => JSON.stringify(response),
};
