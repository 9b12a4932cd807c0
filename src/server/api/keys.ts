// The JSON responses about keys: siblings, listings and explanations.

import Type from 'typebox';
import { boolean, integer, type Json, number, optional, text } from './schema.ts';

export const Encoding = Type.Enum(['utf8', 'base64']);

export const ConflictRule = Type.Enum(['latest', 'siblings', 'merge']);

export const SiblingsResponse = Type.Object({
  context: text(),
  siblings: Type.Array(
    Type.Object({
      value: text(),
      encoding: Encoding,
      expiresAt: Type.Union([integer(), Type.Null()], {
        description: 'Expiry time (Unix milliseconds); null if the value never expires.',
      }),
    }),
  ),
});

export const KeysResponse = Type.Object({
  keys: Type.Array(Type.Object({ key: text(), encoding: Encoding, slot: integer() })),
  next: Type.Union([text(), Type.Null()], {
    description: 'Cursor of the next page; null on the last page.',
  }),
});

export const CountResponse = Type.Object({
  keys: integer('Number of keys; may include keys that have just expired.'),
});

const Replicas = Type.Array(
  Type.Object({
    node: text(),
    dataCenter: text(),
    isAlive: boolean(),
    state: Type.Enum(['has', 'has-nothing', 'silent', 'refuses']),
    why: optional(text('Why the replica rejected the request.')),
    context: Type.Array(text(), { description: 'The replica has seen all writes up to these.' }),
    dots: Type.Array(text(), { description: 'Writes that the replica currently stores.' }),
  }),
);

export const ExplanationResponse = Type.Object({
  keyspace: text(),
  conflictRule: ConflictRule,
  slot: integer(),
  replicas: Replicas,
  standIns: Replicas,
  hintsFor: Type.Array(text(), { description: 'Nodes with a pending hint for the key.' }),
  writes: Type.Array(
    Type.Object({
      dot: text('The id of the write: node/incarnation:counter.'),
      fate: Type.Enum(['answered', 'deleted', 'expired', 'replaced', 'older', 'merged']),
      writtenMs: number('Since 1970.'),
      expiresAt: number('Expiry time (Unix milliseconds); 0 means never.'),
      nodes: Type.Array(text()),
    }),
  ),
  isAgreed: boolean('Whether all replicas responded with the same state.'),
  lease: optional(
    Type.Object(
      { holder: text(), isReadLocal: boolean('Whether the queried node reads the key alone.') },
      { description: "Set if the queried node holds or has granted the key's read lease." },
    ),
  ),
  transaction: optional(
    Type.Object(
      { id: text(), openMs: integer(), decidedBy: Type.Array(text()) },
      { description: 'Set if an open transaction across replica groups has locked the key.' },
    ),
  ),
  merge: optional(
    Type.Object(
      {
        entries: Type.Array(
          Type.Object({
            type: Type.Enum(['string', 'hash', 'set', 'zset']),
            element: text('The beginning of its name; empty for a string.'),
            dot: text(),
            writtenMs: number('Since 1970.'),
            fate: Type.Enum(['shown', 'added', 'older', 'hidden']),
            amount: optional(text('The sum of the increments of one node.')),
          }),
          { description: 'At most 50 entries, beginning with the concurrent entries.' },
        ),
        entryCount: integer(),
      },
      { description: 'Set if the value of an active-active key is derived from entries.' },
    ),
  ),
  collection: optional(
    Type.Object(
      { type: text(), elements: integer(), bytes: integer() },
      { description: 'Set if reads return a collection.' },
    ),
  ),
});

export type SiblingsResponse = Json<typeof SiblingsResponse>;
export type KeysResponse = Json<typeof KeysResponse>;
export type ExplanationResponse = Json<typeof ExplanationResponse>;
