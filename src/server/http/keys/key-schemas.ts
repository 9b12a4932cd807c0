// The parameters and headers of the routes for one key, and the encodings of its siblings.

import { randomUUID } from 'node:crypto';
import Type from 'typebox';
import { LEVEL_NAMES } from '../../../dynamo/protocol/consistency-level.ts';
import type { LiveValue } from '../../../dynamo/protocol/request.ts';
import { boolean, exactObject, optional, text } from '../../api/schema.ts';
import { TTL_MS_MAX } from '../../resp/commands/kv-commands.ts';
import { bytePieces, encodedFieldPieces, type Pieces } from '../response-body.ts';
import { KeyspaceParams } from '../route.ts';

const level = (about: string) => text(`${about} A number, or ${LEVEL_NAMES.join(', ')}.`);
const KeyEncoding = optional(
  Type.Enum(['utf8', 'base64url'], {
    default: 'utf8',
    description: 'Encoding of the key in the path: percent-encoded UTF-8, or base64url.',
  }),
);

export const KeyParams = Type.Object({
  ...KeyspaceParams.properties,
  key: text('Up to 16 KiB; encode a slash as %2F.'),
});

export const ReadQuery = exactObject({
  r: optional(level('Replicas to read from, instead of the keyspace’s R.')),
  encoding: KeyEncoding,
});

export const WriteQuery = exactObject({
  w: optional(level('Durable replicas to wait for, instead of the keyspace’s W.')),
  ttl: optional(
    Type.Integer({
      minimum: 1,
      maximum: TTL_MS_MAX,
      description: 'Milliseconds until the value expires; defaults to the TTL of the keyspace.',
    }),
  ),
  keepTtl: optional(boolean('Keeps the expiry of the existing value, as KEEPTTL does.')),
  encoding: KeyEncoding,
});

export const DeleteQuery = exactObject({ w: WriteQuery.properties.w, encoding: KeyEncoding });

export const ExplainQuery = exactObject({ encoding: KeyEncoding });

export const WriteHeaders = Type.Object({
  'x-kvorum-context': optional(
    text('Context of a read. The write replaces only what that read saw.'),
  ),
  'if-match': optional(text('Write only if the key still has this ETag; `*`: if it exists.')),
  'if-none-match': optional(text('`*`: write only if there is no value.')),
});

export const ReadHeaders = Type.Object({
  'x-kvorum-context': optional(text('Context seen earlier. The response is never older than it.')),
  'if-match': optional(text('Returns 412 unless the key still has this ETag.')),
  'if-none-match': optional(text('Returns 304 if the key still has this ETag.')),
  range: optional(text('Returns 206 with this byte range, for example `bytes=0-99`.')),
  'if-range': optional(text('Range applies only if the key still has this ETag.')),
});

/** Headers of every response about a key. */
export const KEY_HEADERS = {
  'X-Kvorum-Context': text('Send it back with the next write or read.'),
  ETag: text('The context in quotes, for conditional requests.'),
  'X-Kvorum-Receipt': text('JSON: the nodes that served the read or stored the write.'),
} as const;

export const VALUE_HEADERS = {
  ...KEY_HEADERS,
  'X-Kvorum-Expires': text(
    'Expiry time of the value (Unix milliseconds); absent if it never expires.',
  ),
} as const;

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
