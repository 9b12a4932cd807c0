// The bodies of the routes for the change feed and its consumers.

import Type from 'typebox';
import type { ValueType } from '../../base/data-types.ts';
import { boolean, exactObject, integer, type Json, number, optional, text } from './schema.ts';

export const ChangesRequest = exactObject({
  consumer: Type.String({
    pattern: '^[A-Za-z0-9_.:-]{1,64}$',
    description: 'A name that is unique in the cluster: up to 64 letters, digits and `_.:-`.',
  }),
  cursor: optional(text('The cursor of the previous page. Without it, the consumer starts over.')),
  from: optional(
    Type.Enum(['copy', 'now'], {
      description: 'Whether a start sends all existing keys first (`copy`, the default).',
    }),
  ),
  prefix: optional(
    Type.Union([text(), exactObject({ base64: text() })], {
      description: 'Only keys that begin with these bytes. A cursor is bound to its prefix.',
    }),
  ),
  values: optional(boolean('False for keys without their values.')),
  waitMs: optional(
    Type.Integer({ minimum: 0, maximum: 30_000, description: 'How long to wait for a change.' }),
  ),
  retentionSeconds: optional(
    Type.Integer({
      minimum: 60,
      maximum: 604_800,
      description: 'The lag at which the consumer is removed; a day by default. Set at a start.',
    }),
  ),
});
export type ChangesRequest = Json<typeof ChangesRequest>;

/** Valid UTF-8 is a string, and other bytes are base64. */
export type JsonBytes = string | { readonly base64: string };

/** Milliseconds since 1970, or ISO 8601 for a time that is thousands of years away. */
type Expiry = number | string;

interface AboutKey {
  readonly keyspace: string;
  readonly key: JsonBytes;
}

/** The consumer must discard its copy and its stored cursor. All existing keys follow. */
export interface ResetLine {
  readonly keyspace: string;
  readonly reset: 'start' | 'flush' | 'swap' | 'data-loss';
}

export interface StringLine extends AboutKey {
  readonly value: JsonBytes;
  readonly expiresAt?: Expiry;
  readonly siblings?: readonly { readonly value: JsonBytes; readonly expiresAt?: Expiry }[];
}

/** An existing key, for a consumer that wants no values. */
export interface KeyLine extends AboutKey {
  readonly type: ValueType;
  readonly expiresAt?: Expiry;
}

export interface CollectionLine extends KeyLine {
  readonly items: readonly unknown[];
  /** The pieces of a large collection are consecutive lines, numbered from 1. */
  readonly piece?: number;
  readonly more?: boolean;
}

export interface DeletedLine extends AboutKey {
  readonly deleted: true;
}

/** The last line of every complete page. */
export interface CursorLine {
  readonly cursor: string;
  /** Whether the copy is complete, and has all writes from before the previous such cursor. */
  readonly caughtUp: boolean;
}

export type ChangeLine =
  ResetLine | StringLine | KeyLine | CollectionLine | DeletedLine | CursorLine;

export const ConsumerStatus = Type.Object({
  name: text(),
  keyspace: Type.Union([Type.Null(), text()], { description: 'Null stands for all keyspaces.' }),
  user: text('The user who has registered the consumer.'),
  location: optional(text('Where the backups of this consumer are, once a backup has finished.')),
  lagSeconds: number('The consumer has confirmed the changes that are older than this.'),
  retentionSeconds: integer('The lag at which the consumer is removed.'),
});
export type ConsumerStatus = Json<typeof ConsumerStatus>;

export const ConsumersResponse = Type.Object({ consumers: Type.Array(ConsumerStatus) });
export type ConsumersResponse = Json<typeof ConsumersResponse>;
