// Schemas of key requests and responses, and the encoding of values in response bodies. fastify
// validates and serializes with the schemas, and the OpenAPI document is generated from them.

import { isUtf8 } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import Type, { type Static } from 'typebox';
import { type Explanation, LEVEL_NAMES, type LiveValue } from '../../../node/store.ts';
import { bytePieces, encodedFieldPieces, type Pieces } from '../response-body.ts';
import type { Described } from '../response-schemas.ts';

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
    description: 'Encoding of the key in the path: percent-encoded UTF-8, or base64url.',
  }),
);
const Encoding = Type.Enum(['utf8', 'base64']);
const ConflictRule = Type.Enum(['latest', 'siblings', 'merge']);

export const KeyspaceParams = Type.Object({ keyspace: KeyspaceName });
export const KeyParams = Type.Object({
  keyspace: KeyspaceName,
  key: Type.String({ description: 'Up to 16 KiB; encode a slash as %2F.' }),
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
    w: Type.Optional(Level('Durable replicas to wait for, instead of the keyspace’s W.')),
    ttl: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: TTL_MS_MAX,
        description: 'Milliseconds until the value expires; defaults to the TTL of the keyspace.',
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
        maximum: 10_000,
        default: PAGE_KEYS,
        description: 'Approximate number of keys; a page may hold more, fewer, or none.',
      }),
    ),
    slot: Type.Optional(
      Type.Integer({ minimum: 0, maximum: SLOT_MAX, description: 'Only keys of this slot.' }),
    ),
    match: Type.Optional(
      Type.String({ description: 'Only keys that match this glob, as in SCAN: `user:*`.' }),
    ),
    permitted: Type.Optional(
      Type.Boolean({ description: 'Only keys that match a key pattern of the user.' }),
    ),
    cursor: Type.Optional(Type.String({ description: '`next` of the previous page.' })),
  },
  { additionalProperties: false },
);

export const WriteHeaders = Type.Object({
  'x-kvorum-context': Type.Optional(
    Type.String({ description: 'Context of a read. The write replaces only what that read saw.' }),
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
    Type.String({ description: 'Context seen earlier. The response is never older than it.' }),
  ),
  'if-match': Type.Optional(
    Type.String({ description: 'Returns 412 unless the key still has this ETag.' }),
  ),
  'if-none-match': Type.Optional(
    Type.String({ description: 'Returns 304 if the key still has this ETag.' }),
  ),
  range: Type.Optional(
    Type.String({ description: 'Returns 206 with this byte range, for example `bytes=0-99`.' }),
  ),
  'if-range': Type.Optional(
    Type.String({ description: 'Range applies only if the key still has this ETag.' }),
  ),
});

/** Schema for the raw bytes of a value. */
const BYTES = { schema: { type: 'string', format: 'binary' } } as const;

export const ValueBody = { content: { 'application/octet-stream': BYTES } } as const;

/** Headers of every response about a key. */
export const KEY_HEADERS = {
  'X-Kvorum-Context': Type.String({ description: 'Send it back with the next write or read.' }),
  ETag: Type.String({ description: 'The context in quotes, for conditional requests.' }),
  'X-Kvorum-Receipt': Type.String({
    description: 'JSON: the nodes that served the read or stored the write.',
  }),
} as const;

export const VALUE_HEADERS = {
  ...KEY_HEADERS,
  'X-Kvorum-Expires': Type.String({
    description: 'Expiry time of the value (Unix milliseconds); absent if it never expires.',
  }),
} as const;

export const SiblingsResponse = Type.Object({
  context: Type.String(),
  siblings: Type.Array(
    Type.Object({
      value: Type.String(),
      encoding: Encoding,
      expiresAt: Type.Union([Type.Integer(), Type.Null()], {
        description: 'Expiry time (Unix milliseconds); null if the value never expires.',
      }),
    }),
  ),
});

export const KeysResponse = Type.Object({
  keys: Type.Array(Type.Object({ key: Type.String(), encoding: Encoding, slot: Type.Integer() })),
  next: Type.Union([Type.String(), Type.Null()], {
    description: 'Cursor of the next page; null on the last page.',
  }),
});

export const CountResponse = Type.Object({
  keys: Type.Integer({ description: 'Number of keys; may include keys that have just expired.' }),
});

export const KeyspaceResponse = Type.Object({
  name: Type.String(),
  number: Type.Integer(),
  n: Type.Integer({ description: 'Replicas of each key, on distinct hosts.' }),
  copies: Type.Optional(
    Type.Record(Type.String(), Type.Integer(), {
      description: 'Replicas per data center; absent if placement ignores data centers.',
    }),
  ),
  r: Type.Union(LEVEL, { description: 'Responses that a read waits for: a number, or a level.' }),
  w: Type.Union(LEVEL, { description: 'Replicas that a write waits for: a number, or a level.' }),
  isLinearizable: Type.Boolean({
    description: 'Whether each request takes effect at a single point in time for all clients.',
  }),
  isSloppy: Type.Boolean({ description: 'Whether fallbacks substitute for unreachable nodes.' }),
  conflictRule: ConflictRule,
  merge: Type.Optional(
    Type.Object({
      name: Type.String({ description: 'The built-in function or module that merges siblings.' }),
      limitMs: Type.Integer({ description: 'Time limit of a merge module for one read.' }),
    }),
  ),
  durability: Type.String({ description: 'Durability that each of the W replicas must reach.' }),
  partition: Type.Optional(
    Type.String({ description: 'The configured setting, `slots` or `none`; absent for `auto`.' }),
  ),
  ttlMs: Type.Integer({ description: 'Default time to live of values; 0 means no expiry.' }),
  limits: Type.Object({
    siblingsWarned: Type.Integer(),
    siblingsMax: Type.Integer({
      description: 'A write that would leave more siblings is rejected.',
    }),
    objectBytesMax: Type.Integer({ description: 'Maximum total size of all siblings of a key.' }),
  }),
});

const Replicas = Type.Array(
  Type.Object({
    node: Type.String(),
    dataCenter: Type.String(),
    isAlive: Type.Boolean(),
    state: Type.Enum(['has', 'has-nothing', 'silent', 'refuses']),
    why: Type.Optional(Type.String({ description: 'Why the replica rejected the request.' })),
    context: Type.Array(Type.String(), {
      description: 'The replica has seen all writes up to these.',
    }),
    dots: Type.Array(Type.String(), { description: 'Writes that the replica currently stores.' }),
  } satisfies Described<Explanation['replicas'][number]>),
);

export const ExplanationResponse = Type.Object({
  keyspace: Type.String(),
  conflictRule: ConflictRule,
  slot: Type.Integer(),
  replicas: Replicas,
  standIns: Replicas,
  hintsFor: Type.Array(Type.String(), { description: 'Nodes with a pending hint for the key.' }),
  writes: Type.Array(
    Type.Object({
      dot: Type.String({ description: 'The id of the write: node/incarnation:counter.' }),
      fate: Type.Enum(['answered', 'deleted', 'expired', 'replaced', 'older']),
      writtenMs: Type.Number({ description: 'Since 1970.' }),
      expiresAt: Type.Number({ description: 'Expiry time (Unix milliseconds); 0 means never.' }),
      nodes: Type.Array(Type.String()),
    } satisfies Described<Explanation['writes'][number]>),
  ),
  isAgreed: Type.Boolean({ description: 'Whether all replicas responded with the same state.' }),
  collection: Type.Optional(
    Type.Object(
      { type: Type.String(), elements: Type.Integer(), bytes: Type.Integer() },
      { description: 'Set if reads return a collection.' },
    ),
  ),
} satisfies Described<Explanation>);

export type ParsedKeyParams = Static<typeof KeyParams>;
export type ParsedReadQuery = Static<typeof ReadQuery>;
export type ParsedWriteQuery = Static<typeof WriteQuery>;
export type ParsedListQuery = Static<typeof ListQuery>;

export interface TextJson {
  readonly text: string;
  readonly encoding: 'utf8' | 'base64';
}

export function jsonTextOf(bytes: Buffer): TextJson {
  if (isUtf8(bytes)) return { text: bytes.toString('utf8'), encoding: 'utf8' };
  return { text: bytes.toString('base64'), encoding: 'base64' };
}

/** Yields the body that SiblingsResponse describes. */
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
