// The search indexes of the cluster, with their state on each node.

import Type from 'typebox';
import { missing } from './reports.ts';
import { integer, type Json, optional, text } from './schema.ts';

const IndexCopy = Type.Object({
  node: text(),
  state: Type.Enum(['absent', 'building', 'ready', 'overflowed'], {
    description: 'An index is absent until its build begins, and overflowed if it does not fit.',
  }),
  documents: integer('As of the latest update, which may be a few seconds old.'),
  memoryBytes: integer(),
});

const IndexReport = Type.Object({
  name: text('Like all names here, with escapes for control characters and for binary bytes.'),
  encodedName: text('The exact name, in base64.'),
  database: integer(),
  keyspace: text('The name of the keyspace that has this database number.'),
  aliases: Type.Array(text()),
  keyType: Type.Enum(['hash', 'json']),
  prefixes: Type.Array(text(), { description: 'The empty prefix covers all keys.' }),
  fields: Type.Array(
    Type.Object({
      name: text(),
      encodedName: text('The exact name, in base64.'),
      identifier: text('The field of the hash, or the path in the document.'),
      kind: text(),
      options: Type.Array(text(), { description: 'Such as `SORTABLE` or `DIM 384`.' }),
    }),
  ),
  copies: Type.Array(IndexCopy, { description: 'An entry for each node that has reported.' }),
});

export const IndexesResponse = Type.Object({
  indexes: Type.Array(IndexReport, { description: 'The indexes that the user may describe.' }),
  nodes: optional(
    Type.Array(Type.Object({ name: text(), memoryBytes: integer(), memoryBytesMax: integer() }), {
      description: 'The memory of all indexes of each node, for a user with the right to INFO.',
    }),
  ),
  missing,
});

export type IndexesResponse = Json<typeof IndexesResponse>;
export type IndexReport = Json<typeof IndexReport>;
export type IndexCopy = Json<typeof IndexCopy>;
