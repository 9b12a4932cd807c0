// The definitions of keyspaces, the results of changing them, and the settings of the cluster.

import Type from 'typebox';
import { ConflictRule } from './keys.ts';
import { RoomFields } from './members.ts';
import { boolean, integer, type Json, optional, text } from './schema.ts';

const level = (description: string) =>
  Type.Union([integer(), Type.Enum(['one', 'quorum', 'local-quorum', 'each-quorum', 'all'])], {
    description,
  });

const KeyspaceResponse = Type.Object({
  name: text(),
  number: integer(),
  n: integer('Replicas of each key, on distinct hosts.'),
  copies: optional(
    Type.Record(text(), integer(), {
      description: 'Replicas per data center; absent if placement ignores data centers.',
    }),
  ),
  r: level('Responses that a read waits for: a number, or a level.'),
  w: level('Replicas that a write waits for: a number, or a level.'),
  isLinearizable: boolean(
    'Whether each request takes effect at a single point in time for all clients.',
  ),
  isActiveActive: optional(
    boolean('Present if each data center serves the mergeable commands by itself.'),
  ),
  isSloppy: boolean('Whether fallbacks substitute for unreachable nodes.'),
  conflictRule: ConflictRule,
  merge: optional(
    Type.Object({
      name: text('The built-in function or module that merges siblings.'),
      limitMs: integer('Time limit of a merge module for one read.'),
    }),
  ),
  durability: text('Durability that each of the W replicas must reach.'),
  partition: optional(text('The configured setting, `slots` or `none`; absent for `auto`.')),
  order: optional(text('`key` if only the order of each key is kept; absent for `connection`.')),
  ttlMs: integer('Default time to live of values; 0 means no expiry.'),
  limits: Type.Object({
    siblingsWarned: integer(),
    siblingsMax: integer('A write that would leave more siblings is rejected.'),
    objectBytesMax: integer('Maximum total size of all siblings of a key.'),
  }),
});

export const QuorumsResponse = Type.Pick(KeyspaceResponse, ['n', 'copies', 'r', 'w']);

const WaitsFor = Type.Array(text(), {
  description: 'Names of the nodes that are down and delay the change.',
});

export const ReportResponse = Type.Object({
  ...KeyspaceResponse.properties,
  definedBy: Type.Enum(['configuration', 'cluster'], {
    description: 'After a command has changed a keyspace, no configuration applies to it.',
  }),
  options: Type.Record(text(), Type.Unknown(), {
    description: 'The whole definition, as the options with which a keyspace is created.',
  }),
  change: optional(
    Type.Object(
      {
        to: QuorumsResponse,
        state: Type.Enum(['waiting', 'moving']),
        slotsTotal: integer(),
        slotsLeft: integer(),
        waitsFor: WaitsFor,
      },
      { description: 'Present while N, R or W change.' },
    ),
  ),
});

const Dropped = { number: integer(), name: text(), waitsFor: WaitsFor };

export const ListResponse = Type.Object({
  keyspaces: Type.Array(ReportResponse),
  dropping: Type.Array(Type.Object(Dropped), {
    description: 'Dropped keyspaces that not all nodes have erased yet.',
  }),
});

export const DropResponse = Type.Object({
  ...Dropped,
  keys: optional(integer('Absent if they could not be counted.')),
});

export const ChangeResponse = Type.Object({
  keyspace: ReportResponse,
  existed: optional(boolean('An equal request has created it before.')),
  plan: Type.Object({
    changes: Type.Array(Type.Object({ option: text(), from: text(), to: text() })),
    slots: integer('Number of slots that migrate.'),
    bytes: optional(integer('Bytes to copy, as this node estimates.')),
    durationMs: optional(integer('A rough estimate.')),
    waitsFor: WaitsFor,
    warnings: Type.Array(text()),
    copyLoss: Type.Array(text(), {
      description: 'Replicas that are discarded. If there are any, the change needs force=true.',
    }),
    ...RoomFields,
  }),
});

export const SettingsResponse = Type.Object({
  settings: Type.Array(
    Type.Object({
      name: text(),
      value: text(),
      source: Type.Enum(['cluster', 'node'], {
        description: '`node`: the default or the configuration of this node, which nobody changed.',
      }),
      description: text(),
    }),
  ),
});

export type ReportResponse = Json<typeof ReportResponse>;
export type ListResponse = Json<typeof ListResponse>;
export type DropResponse = Json<typeof DropResponse>;
export type ChangeResponse = Json<typeof ChangeResponse>;
export type SettingsResponse = Json<typeof SettingsResponse>;
