// Schemas of the node and cluster responses, and of all errors, for the OpenAPI document. The types
// themselves are defined elsewhere; `satisfies Described<…>` ensures that no field is missing.

import Type from 'typebox';
import {
  type ClusterWarning,
  EXTENTS,
  type MemberHealth,
  type MemberStatus,
  type Moves,
  STANDINGS,
} from '../../node/store.ts';
import type { Readiness, StatusPage } from './readiness.ts';

/** The body of every error. The OpenAPI document defines it once, under this name. */
export const ProblemAnswer = Type.Object(
  {
    code: Type.String({ description: 'See docs/reference/errors.md.' }),
    message: Type.String(),
    cause: Type.Optional(Type.String()),
    fix: Type.String({ description: 'What to do about it.' }),
    docs: Type.String(),
  },
  { $id: 'Problem', description: 'What went wrong, and what to do about it.' },
);

export type Answers = Readonly<Record<string, object>>;

const RETRY_AFTER = { 'Retry-After': Type.String({ description: 'Seconds.' }) };

/** The description of a status code at a route, with its headers if it has any. */
type ResponseText = string | { readonly description: string; readonly headers: object };

/** Returns a route's error responses: its own `meanings` plus the errors common to all routes. */
export function problems(meanings: Readonly<Record<number, ResponseText>> = {}): Answers {
  const all: Record<string, ResponseText> = {
    400: 'A parameter or header is misspelt or malformed; `fix` says which.',
    401: 'It needs a password, or another one.',
    403: 'The user has no right to it.',
    503: 'Not now: the node is starting, or too few replicas answered. Nothing was changed.',
    ...meanings,
    '4xx': 'The same request will fail again.',
    '5xx': 'A fault of the node; its log says more.',
  };
  const answers = Object.entries(all).map(([status, meaning]) => {
    const headers = status === '503' ? { headers: RETRY_AFTER } : {};
    const about = typeof meaning === 'string' ? { description: meaning, ...headers } : meaning;
    return [status, { ...about, $ref: 'Problem#' }];
  });
  return Object.fromEntries(answers);
}

/** A schema for every field of a response. */
export type Described<Answer> = Readonly<Record<keyof Answer, Type.TSchema>>;

const Extent = Type.Enum([...EXTENTS]);
const Stage = Type.Enum(['starting', 'serving', 'suspended', 'stopping']);
const Count = Type.Integer();

export const HealthAnswer = Type.Object({ isAlive: Type.Boolean(), node: Type.String() });

export const ReadinessAnswer = Type.Object({
  isReady: Type.Boolean(),
  stage: Stage,
  hasQuorum: Type.Boolean(),
  reads: Extent,
  writes: Extent,
  reason: Type.Optional(Type.String({ description: 'Why it is not ready.' })),
} satisfies Described<Readiness>);

const Health = Type.Object({
  state: Type.Enum(['unheard', 'alive', 'suspect', 'down', 'left']),
  phi: Type.Number({ description: 'Suspicion; from 8 on it counts as down.' }),
  silentMs: Type.Optional(Type.Number({ description: 'Since its last sign of life.' })),
  answerMs: Type.Optional(Type.Number({ description: 'How long it usually takes to answer.' })),
  isSlow: Type.Boolean(),
  isDiskFull: Type.Boolean({ description: 'It takes no writes.' }),
  clockAheadMs: Type.Optional(
    Type.Number({ description: 'Of its clock, against the time of the cluster.' }),
  ),
  keyspacesDiffering: Type.Array(Type.Integer(), {
    description: 'Keyspaces that it defines differently.',
  }),
  epoch: Count,
  load: Type.Object({
    isDiskFull: Type.Boolean(),
    freePercent: Type.Integer({ description: 'Of its disk; 255: not known.' }),
    lateMs: Type.Number({ description: 'How late its timers run.' }),
    requestsPerSecond: Type.Number(),
    busyPercent: Type.Optional(
      Type.Integer({ description: 'Share of the time in which its event loop works.' }),
    ),
    dataPercent: Type.Integer({ description: 'What its data takes of its disk.' }),
    refusedPerSecond: Type.Number({ description: 'Reads and writes refused with OVERLOADED.' }),
    isRebuilding: Type.Boolean({ description: 'Copies of it are being rebuilt after a loss.' }),
    hints: Type.Integer({ description: 'Writes that it keeps for nodes that missed them.' }),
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
  slots: Type.Integer({ description: 'Of which it is the first replica.' }),
} satisfies Described<MemberStatus>);

const Warning = Type.Object({
  kind: Type.String(),
  name: Type.String({ description: 'Of the node or keyspace that it is about.' }),
  message: Type.String(),
} satisfies Described<ClusterWarning>);

export const MovesAnswer = Type.Object(
  {
    slotsTotal: Count,
    slotsLeft: Count,
    bytesLeft: Type.Optional(Type.Integer({ description: 'Estimated by this node.' })),
    bytesPerSecond: Type.Optional(Type.Integer({ description: 'Estimated in the same way.' })),
    leftMs: Type.Optional(Type.Integer({ description: 'Until it ends, if it goes on like this.' })),
    slotsWaiting: Type.Integer({ description: 'That cannot go on without nodes that are down.' }),
    waitsFor: Type.Array(Type.String(), { description: 'The names of these nodes.' }),
  } satisfies Described<Moves>,
  { description: 'Slots on their way to other nodes; missing while all rest.' },
);

export const ClusterUuidAnswer = Type.Optional(
  Type.String({ description: 'Unique to the cluster; missing until all members have met once.' }),
);

export const StatusAnswer = Type.Object({
  clusterId: Type.String({ description: 'A digest of the first configuration.' }),
  clusterUuid: ClusterUuidAnswer,
  epoch: Count,
  self: Type.Object(
    { id: Type.String(), name: Type.String(), stage: Stage },
    { description: 'The node that answers.' },
  ),
  isServing: Type.Boolean({ description: 'Every slot has a replica alive.' }),
  hasQuorum: Type.Boolean({ description: 'Every slot has as many as reads and writes wait for.' }),
  reads: Extent,
  writes: Extent,
  warnings: Type.Array(Warning, { description: 'What an operator should know all the same.' }),
  members: Type.Array(Member),
  owners: Type.Array(Type.Array(Type.Union([Type.Integer(), Type.String()])), {
    description: 'Runs of slots and who should be asked for them: [from, to, name].',
  }),
  engine: Type.Record(Type.String(), Type.Unknown(), {
    description: 'Figures of the storage; /metrics explains them.',
  }),
  sync: Type.Record(
    Type.String(),
    Type.Object({ inSyncMs: Type.Number(), slotsDiffering: Count, oldestSlotMs: Type.Number() }),
    { description: 'By node: since when its copies are the same, in milliseconds since 1970.' },
  ),
  slotsRefilling: Count,
  moves: Type.Optional(MovesAnswer),
} satisfies Described<StatusPage>);

/**
 * Route options that serialize a response unchanged, even if it has more fields than its schema.
 */
export const AS_IT_IS = { serializerCompiler: () => (answer: unknown) => JSON.stringify(answer) };
