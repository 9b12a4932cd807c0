// Schemas of key requests and responses, and the encoding of values in response bodies. fastify
// validates and serializes with the schemas, and the OpenAPI document is generated from them.

import { isUtf8 } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import Type, { type Static } from 'typebox';
import { type Explanation, LEVEL_NAMES, type LiveValue } from '../../../node/store.ts';
import type { Described } from '../answer-schemas.ts';
import { bytePieces, encodedFieldPieces, type Pieces } from '../response-body.ts';

const SLOT_MAX = 16_383;
/** Maximum TTL: 100 years. A larger number is a mistake, such as a Unix time. */
const TTL_MS_MAX = 100 * 365 * 86_400_000;
/** Approximate number of keys in a page of a listing. */
export const PAGE_KEYS = 100;

const KeyspaceName = Type.String({ description: 'Name or number of the keyspace.' });
const Level = (description: string) =>
  Type.String({ description: `${description} A number, or ${LEVEL_NAMES.join(', ')}.` });
const LEVEL = [Type.Integer(), Type.Enum([...LEVEL_NAMES])];
const KeyEncoding = Type.Optional(
  Type.Enum(['utf8', 'base64url'], {
    default: 'utf8',
    description: 'How the key stands in the path: as percent-encoded UTF-8, or as base64url.',
  }),
);
const Encoding = Type.Enum(['utf8', 'base64']);
const ConflictRule = Type.Enum(['latest', 'siblings', 'merge']);

export const KeyspaceParams = Type.Object({ keyspace: KeyspaceName });
export const KeyParams = Type.Object({
  keyspace: KeyspaceName,
  key: Type.String({ description: 'Up to 16 KiB; a slash is written %2F.' }),
});

export const ReadQuery = Type.Object(
  {
    r: Type.Optional(Level('Replicas to read from, instead of the keyspace’s R.')),
    encoding: KeyEncoding,
  },
  { additionalProperties: false },
);

export const WriteQuery = Type.Object(
  {
    w: Type.Optional(Level('Durable copies to wait for, instead of the keyspace’s W.')),
    ttl: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: TTL_MS_MAX,
        description: 'Milliseconds until the value expires; without it as the keyspace says.',
      }),
    ),
    encoding: KeyEncoding,
  },
  { additionalProperties: false },
);

export const DeleteQuery = Type.Object(
  { w: WriteQuery.properties.w, encoding: KeyEncoding },
  { additionalProperties: false },
);

export const ExplainQuery = Type.Object({ encoding: KeyEncoding }, { additionalProperties: false });

export const ListQuery = Type.Object(
  {
    count: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: 1_000,
        default: PAGE_KEYS,
        description: 'Roughly how many keys; a page may hold more, fewer, or none.',
      }),
    ),
    slot: Type.Optional(
      Type.Integer({ minimum: 0, maximum: SLOT_MAX, description: 'Only keys of this slot.' }),
    ),
    match: Type.Optional(
      Type.String({ description: 'Only keys that match this glob, as SCAN takes it: `user:*`.' }),
    ),
    cursor: Type.Optional(Type.String({ description: '`next` of the page before.' })),
  },
  { additionalProperties: false },
);

export const WriteHeaders = Type.Object({
  'x-kvorum-context': Type.Optional(
    Type.String({ description: 'What was read: the write replaces it, and nothing newer.' }),
  ),
  'if-match': Type.Optional(
    Type.String({ description: 'Write only if the key still has this ETag; `*`: if it exists.' }),
  ),
  'if-none-match': Type.Optional(
    Type.String({ description: '`*`: write only if there is no value.' }),
  ),
});

export const ReadHeaders = Type.Object({
  'x-kvorum-context': Type.Optional(
    Type.String({ description: 'What was seen before: the answer is never older than that.' }),
  ),
  'if-match': Type.Optional(
    Type.String({ description: 'ETag: answers 412 when the key has another one by now.' }),
  ),
  'if-none-match': Type.Optional(
    Type.String({ description: 'ETag of what is known: answers 304 when that still stands.' }),
  ),
  range: Type.Optional(
    Type.String({ description: 'A part of the value, `bytes=0-99` for example: answers 206.' }),
  ),
  'if-range': Type.Optional(
    Type.String({ description: 'ETag: the part only if that still stands, else the whole value.' }),
  ),
});

/** Schema for the raw bytes of a value. */
const BYTES = { schema: { type: 'string', format: 'binary' } } as const;

export const ValueBody = { content: { 'application/octet-stream': BYTES } } as const;

/** Headers of every response about a key. */
export const KEY_HEADERS = {
  'X-Kvorum-Context': Type.String({ description: 'Hand it back with the next write or read.' }),
  ETag: Type.String({ description: 'The context in quotes, for If-Match and its like.' }),
  'X-Kvorum-Receipt': Type.String({
    description: 'JSON: the nodes that answered a read, or that have the write.',
  }),
} as const;

export const VALUE_HEADERS = {
  ...KEY_HEADERS,
  'X-Kvorum-Expires': Type.String({
    description: 'When the value expires, in milliseconds since 1970; absent: never.',
  }),
} as const;

export const SiblingsAnswer = Type.Object({
  context: Type.String(),
  siblings: Type.Array(
    Type.Object({
      value: Type.String(),
      encoding: Encoding,
      expiresAt: Type.Union([Type.Integer(), Type.Null()], {
        description: 'Milliseconds since 1970; null: never.',
      }),
    }),
  ),
});

export const KeysAnswer = Type.Object({
  keys: Type.Array(Type.Object({ key: Type.String(), encoding: Encoding, slot: Type.Integer() })),
  next: Type.Union([Type.String(), Type.Null()], {
    description: 'Cursor of the next page; null: that was the last one.',
  }),
});

export const CountAnswer = Type.Object({
  keys: Type.Integer({ description: 'Just expired ones may be among them.' }),
});

export const KeyspaceAnswer = Type.Object({
  name: Type.String(),
  number: Type.Integer(),
  n: Type.Integer({ description: 'Copies of each key, on distinct hosts.' }),
  copies: Type.Optional(
    Type.Record(Type.String(), Type.Integer(), {
      description: 'So many of them in each data center; absent: wherever they fall.',
    }),
  ),
  r: Type.Union(LEVEL, { description: 'Answers that a read waits for: a number, or a level.' }),
  w: Type.Union(LEVEL, { description: 'Copies that a write waits for: a number, or a level.' }),
  isLinearizable: Type.Boolean({
    description: 'Whether each request happens at one moment for everybody.',
  }),
  isSloppy: Type.Boolean({ description: 'Whether fallbacks stand in for nodes that are away.' }),
  conflictRule: ConflictRule,
  merge: Type.Optional(
    Type.Object({
      name: Type.String({ description: 'What merges siblings: a built-in function or a module.' }),
      limitMs: Type.Integer({ description: 'For one read, of a module.' }),
    }),
  ),
  durability: Type.String({ description: 'What each of the W copies has reached by then.' }),
  ttlMs: Type.Integer({ description: 'Of values whose writer says nothing of it; 0: never.' }),
  limits: Type.Object({
    siblingsWarned: Type.Integer(),
    siblingsMax: Type.Integer({ description: 'A write that leaves more is refused.' }),
    objectBytesMax: Type.Integer({ description: 'Of all siblings of a key together.' }),
  }),
});

export const KeyspacesAnswer = Type.Object({ keyspaces: Type.Array(KeyspaceAnswer) });

const Replicas = Type.Array(
  Type.Object({
    node: Type.String(),
    dataCenter: Type.String(),
    isAlive: Type.Boolean(),
    state: Type.Enum(['has', 'has-nothing', 'silent', 'refuses']),
    why: Type.Optional(Type.String({ description: 'Why it refuses.' })),
    context: Type.Array(Type.String(), { description: 'It knows every write up to these.' }),
    dots: Type.Array(Type.String(), { description: 'Writes that stand there.' }),
  } satisfies Described<Explanation['replicas'][number]>),
);

export const ExplanationAnswer = Type.Object({
  keyspace: Type.String(),
  conflictRule: ConflictRule,
  slot: Type.Integer(),
  replicas: Replicas,
  standIns: Replicas,
  hintsFor: Type.Array(Type.String(), { description: 'Nodes that are yet to be brought it.' }),
  writes: Type.Array(
    Type.Object({
      dot: Type.String({ description: 'The name of the write: node/incarnation:counter.' }),
      fate: Type.Enum(['answered', 'deleted', 'expired', 'replaced', 'older']),
      writtenMs: Type.Number({ description: 'Since 1970.' }),
      expiresAt: Type.Number({ description: 'Milliseconds since 1970; 0: never.' }),
      nodes: Type.Array(Type.String()),
    } satisfies Described<Explanation['writes'][number]>),
  ),
  isAgreed: Type.Boolean({ description: 'All replicas answered, and with the same.' }),
} satisfies Described<Explanation>);

export type KeyParamsOf = Static<typeof KeyParams>;
export type ReadQueryOf = Static<typeof ReadQuery>;
export type WriteQueryOf = Static<typeof WriteQuery>;
export type ListQueryOf = Static<typeof ListQuery>;

export interface TextJson {
  readonly text: string;
  readonly encoding: 'utf8' | 'base64';
}

export function jsonTextOf(bytes: Buffer): TextJson {
  if (isUtf8(bytes)) return { text: bytes.toString('utf8'), encoding: 'utf8' };
  return { text: bytes.toString('base64'), encoding: 'base64' };
}

/** The body that SiblingsAnswer describes. */
export function* siblingsJson(values: readonly LiveValue[], context: string): Pieces {
  yield `{"context":${JSON.stringify(context)},"siblings":[`;
  for (const [index, { value, expiresAt }] of values.entries()) {
    yield index === 0 ? '{' : ',{';
    yield* encodedFieldPieces('value', value);
    yield `,"expiresAt":${expiresAt === 0 ? null : expiresAt}}`;
  }
  yield ']}';
}

/**
 * Yields the siblings as multipart/mixed, with the bytes of one value per part. No value may
 * contain `boundary`.
 */
export function* multipartOf(values: readonly LiveValue[], boundary: string): Pieces {
  for (const { value, expiresAt } of values) {
    const expiry = expiresAt === 0 ? '' : `X-Kvorum-Expires: ${expiresAt}\r\n`;
    yield `--${boundary}\r\nContent-Type: application/octet-stream\r\n${expiry}\r\n`;
    yield* bytePieces(value);
    yield '\r\n';
  }
  yield `--${boundary}--\r\n`;
}

/**
 * Returns a multipart boundary with 122 random bits. The values were written before it is
 * generated, so none of them contains it.
 */
export function randomBoundary(): string {
  return `kvorum-sibling-${randomUUID()}`;
}
