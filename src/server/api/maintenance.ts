// The bodies of backups, restores and repairs. The names, rules and code of definitions are byte
// strings, with one character per byte.

import Type from 'typebox';
import { ReportResponse } from './keyspaces.ts';
import { boolean, integer, type Json, optional, text } from './schema.ts';

export const SnapshotResponse = Type.Object({
  id: integer(),
  takenAtMs: integer('The time of the snapshot, in Unix milliseconds.'),
  renewEveryMs: integer('The interval at which the lease must be renewed.'),
  keyspaces: Type.Array(ReportResponse),
  withoutMajority: Type.Array(text(), {
    description:
      'Keyspaces whose last transactions may be missing, because too many nodes are down.',
  }),
  unseenDataCenters: Type.Array(text(), {
    description: 'Data centers that are away, and whose last plain writes may be missing.',
  }),
  isBaseRetained: Type.Optional(
    Type.Boolean({ description: 'Whether the snapshot has all deletes since `baseAtMs`.' }),
  ),
});

export const RestoreResponse = Type.Object({
  written: integer('Keys whose values were restored.'),
  deleted: integer(),
  left: integer('Keys that were identical or had to be kept.'),
  expired: optional(integer('How many of the keys in `left` have expired.')),
  dryRun: optional(boolean('True in the response to a dry run.')),
});

const Bytes = Type.String({ pattern: '^[\\u0000-\\u00ff]*$' });

const SavedIndex = Type.Object({
  keyspace: text(),
  words: Type.Array(Bytes, { description: 'The arguments of FT.CREATE.' }),
  aliases: optional(Type.Array(Bytes)),
});

export const Definitions = Type.Object({
  users: Type.Array(Type.Object({ name: Bytes, rules: Bytes }), {
    description:
      'Users with their rules, as in ACL LIST. The built-in passwordless user is omitted.',
  }),
  libraries: Type.Array(Bytes, { description: 'The code of each function library.' }),
  indexes: optional(Type.Array(SavedIndex, { description: 'The search indexes.' })),
  settings: optional(
    Type.Record(text(), text(), { description: 'The settings that commands have changed.' }),
  ),
});

export const ExistingPolicy = Type.Enum(['refuse', 'keep', 'replace'], {
  description:
    'What happens if the cluster defines the same name differently, or has deleted the user.',
});

const DefinitionOutcome = Type.Object({
  name: text(),
  result: Type.Enum(['written', 'identical', 'kept', 'refused']),
  why: optional(text('Why the definition was kept or refused.')),
});

export const DefinitionOutcomes = Type.Object({
  users: Type.Array(DefinitionOutcome),
  libraries: Type.Array(DefinitionOutcome),
  indexes: optional(Type.Array(DefinitionOutcome)),
  aliases: optional(Type.Array(DefinitionOutcome)),
  settings: optional(Type.Array(DefinitionOutcome)),
});

export const RepairResponse = Type.Object({
  id: integer(),
  isRunning: boolean(),
  fromSlot: integer(),
  toSlot: integer(),
  slotsTotal: integer('Each slot counts once for each other replica.'),
  slotsDone: integer(),
  keys: integer('Keys that differed.'),
  bytes: integer('Size of the objects transferred, in both directions.'),
  tookMs: integer(),
  leftMs: optional(integer('Time remaining at the current rate.')),
  missed: Type.Array(text(), {
    description: 'Nodes that could not be compared completely. Empty until the repair has ended.',
  }),
});

export const SyncResponse = Type.Object({
  slots: Type.Array(
    Type.Object({
      fromSlot: integer(),
      toSlot: integer(),
      inSyncMs: integer(
        'When the slots were last in sync on all replicas (Unix milliseconds); 0 if never.',
      ),
    }),
  ),
});

export type SavedIndex = Json<typeof SavedIndex>;
export type Definitions = Json<typeof Definitions>;
export type ExistingPolicy = Json<typeof ExistingPolicy>;
export type DefinitionOutcome = Json<typeof DefinitionOutcome>;
export type DefinitionOutcomes = Json<typeof DefinitionOutcomes>;
export type RepairResponse = Json<typeof RepairResponse>;
export type SnapshotResponse = Json<typeof SnapshotResponse>;
