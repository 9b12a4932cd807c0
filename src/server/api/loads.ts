// The bodies of the routes through which imports and restores load tables.

import Type from 'typebox';
import { boolean, integer, type Json, number, optional, text } from './schema.ts';

const BegunLoad = Type.Object({
  time: integer('Identifies the load. Writes and deletes after this time win against its keys.'),
  name: text('The name of the keyspace.'),
  keys: integer('The keys that the keyspace has on its fullest node.'),
  fromSlot: integer('All slots from this slot on are empty.'),
  sizeLimitBytes: integer('The size limit of the keyspace, or 0. A batch may exceed it.'),
  usedBytes: number('What counts toward that limit.'),
  acceptsStoredFormats: boolean('Whether the user may send pages and the items of backups.'),
});
export type BegunLoad = Json<typeof BegunLoad>;

export const LoadResponse = Type.Object({
  load: optional(BegunLoad),
  refusal: optional(text('Why no load has begun, so that the keys must be written one by one.')),
  leaseTime: optional(integer('With a refusal: renewing this time makes purges wait anyway.')),
});
export type LoadResponse = Json<typeof LoadResponse>;

export const BatchResponse = Type.Object({
  keys: integer('The keys in the batch.'),
  exceptions: Type.Array(Type.Array(Type.Unknown()), {
    description: 'The index and the reason for each key that was not written as it was sent.',
  }),
});

export const LastImport = Type.Object({
  source: optional(
    Type.String({
      minLength: 1,
      maxLength: 100,
      description: 'A text that identifies the imported keys. Without it, there is no record.',
    }),
  ),
});
export type LastImport = Json<typeof LastImport>;

export const RestoreSources = Type.Record(text(), Type.String({ minLength: 1, maxLength: 100 }), {
  description: 'For each keyspace, a text that identifies the keys that are restored into it.',
});

export const UnfinishedRestoresResponse = Type.Object({ sources: RestoreSources });
export type UnfinishedRestoresResponse = Json<typeof UnfinishedRestoresResponse>;

export const RestoreSurveyResponse = Type.Object({
  time: integer('The time at which the restore began.'),
  dated: text('The slots whose deleted keys still have versions, as a bitmap in base64.'),
  doubtful: text('The slots in which any absent key may have been deleted, in the same form.'),
});
export type RestoreSurveyResponse = Json<typeof RestoreSurveyResponse>;
