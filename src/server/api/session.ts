// What the user of a request may do.

import Type from 'typebox';
import { boolean, integer, type Json, optional, text } from './schema.ts';

export const SessionResponse = Type.Object({
  user: text(),
  node: text('The name of the responding node.'),
  clusterName: text(),
  isAdmin: boolean('Whether the user may run all commands of @admin.'),
  isReadOnly: optional(boolean('Whether the user can change no data and affect no other client.')),
  devControlUrl: optional(text('For administrators of `kvorum dev`: where faults are injected.')),
  isOpen: boolean('Whether requests without a password are accepted.'),
  commands: Type.Array(text(), { description: 'Allowed commands, such as `client|list`.' }),
  keyPatterns: Type.Array(text(), { description: 'The keys that the user may access.' }),
  mayReadAllKeys: optional(
    boolean('Whether the user may read all keys of the `keyspace`, or else of the cluster.'),
  ),
  keyspaces: Type.Array(Type.Object({ name: text(), number: integer(), ttlMs: integer() }), {
    description: 'The keyspaces that the user may use.',
  }),
});

export const CommandsResponse = Type.Object({
  commands: Type.Array(Type.Object({ name: text(), syntax: text(), summary: text() })),
});

export type SessionResponse = Json<typeof SessionResponse>;
export type CommandsResponse = Json<typeof CommandsResponse>;
