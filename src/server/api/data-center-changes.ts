// The request that adds a data center, and the result of adding or removing it.

import Type from 'typebox';
import { ChangeResponse, QuorumsResponse } from './keyspaces.ts';
import { exactObject, type Json, optional, text } from './schema.ts';

export const NewDataCenterBody = exactObject({
  copies: optional(
    Type.Integer({
      minimum: 1,
      description:
        'Copies of each key in the data center. By default as many as the keyspace has in any ' +
        'other data center, if there are enough hosts.',
    }),
  ),
  keyspaces: optional(
    Type.Array(text(), { minItems: 1, description: 'Names or numbers; all keyspaces by default.' }),
  ),
  preset: optional(
    Type.Enum(['quorum', 'local-quorum', 'each-quorum'], {
      description:
        'Sets R and W of those keyspaces, unless they are linearizable or active-active.',
    }),
  ),
});

export const DataCenterChangeResponse = Type.Object({
  nodes: Type.Array(text(), { description: 'The nodes in the data center.' }),
  keyspaces: Type.Array(Type.Object({ name: text(), from: QuorumsResponse, to: QuorumsResponse }), {
    description: 'The named keyspaces whose copies, R or W change.',
  }),
  plan: Type.Omit(ChangeResponse.properties.plan, ['changes']),
});

export type NewDataCenterBody = Json<typeof NewDataCenterBody>;
export type DataCenterChangeResponse = Json<typeof DataCenterChangeResponse>;
