// The requests and responses of keyspace-routes.ts.

import Type, { type Static } from 'typebox';
import { KeyspaceResponse } from './keys/key-schemas.ts';

const WaitsFor = Type.Array(Type.String(), {
  description: 'Names of the nodes that are down and delay the change.',
});

export const ReportResponse = Type.Object({
  ...KeyspaceResponse.properties,
  definedBy: Type.Enum(['configuration', 'cluster'], {
    description: 'After a command has changed a keyspace, no configuration applies to it.',
  }),
  options: Type.Record(Type.String(), Type.Unknown(), {
    description: 'The whole definition, as the options with which a keyspace is created.',
  }),
  change: Type.Optional(
    Type.Object(
      {
        to: Type.Pick(KeyspaceResponse, ['n', 'copies', 'r', 'w']),
        state: Type.Enum(['waiting', 'moving']),
        slotsTotal: Type.Integer(),
        slotsLeft: Type.Integer(),
        waitsFor: WaitsFor,
      },
      { description: 'Present while N, R or W change.' },
    ),
  ),
});

const Dropped = { number: Type.Integer(), name: Type.String(), waitsFor: WaitsFor };

export const ListResponse = Type.Object({
  keyspaces: Type.Array(ReportResponse),
  dropping: Type.Array(Type.Object(Dropped), {
    description: 'Dropped keyspaces that not all nodes have erased yet.',
  }),
});

export const DropResponse = Type.Object({
  ...Dropped,
  keys: Type.Optional(Type.Integer({ description: 'Absent if they could not be counted.' })),
});

export const ChangeResponse = Type.Object({
  keyspace: ReportResponse,
  existed: Type.Optional(Type.Boolean({ description: 'An equal request has created it before.' })),
  plan: Type.Object({
    changes: Type.Array(
      Type.Object({ option: Type.String(), from: Type.String(), to: Type.String() }),
    ),
    slots: Type.Integer({ description: 'Number of slots that migrate.' }),
    bytes: Type.Optional(Type.Integer({ description: 'Bytes to copy, as this node estimates.' })),
    durationMs: Type.Optional(Type.Integer({ description: 'A rough estimate.' })),
    waitsFor: WaitsFor,
    warnings: Type.Array(Type.String()),
    copyLoss: Type.Array(Type.String(), {
      description: 'Replicas that are discarded. If there are any, the change needs force=true.',
    }),
  }),
});

const dryRun = Type.Optional(Type.Boolean({ description: 'Only returns what would happen.' }));

export const ChangeQuery = Type.Object(
  { dryRun, force: Type.Optional(Type.Boolean({ description: 'Accepts fewer copies.' })) },
  { additionalProperties: false },
);

export const DropQuery = Type.Object(
  { dryRun, confirm: Type.Optional(Type.String({ description: 'The name of the keyspace.' })) },
  { additionalProperties: false },
);

export type ReportResponse = Static<typeof ReportResponse>;
export type ListResponse = Static<typeof ListResponse>;
export type ChangeResponse = Static<typeof ChangeResponse>;
export type DropResponse = Static<typeof DropResponse>;
