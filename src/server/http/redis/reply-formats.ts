// Encodes the replies of Redis commands for HTTP, piece by piece, in the formats of Upstash's REST
// API. All formats show a reply as RESP2 would: a map is a flat array, a boolean is 1 or 0, and a
// double is text.
//
//   utf8      {"result": "hello"}   {"error": "ERR syntax error"}
//   base64    the same, with every string in base64 except a result that is the status OK
//   resp2     $5\r\nhello\r\n       -ERR syntax error\r\n

import type { IncomingHttpHeaders } from 'node:http';
import { assert } from '../../../base/assert.ts';
import { isError, type Reply } from '../../../redis/commands/replies/reply.ts';
import type { ReplyPart } from '../../resp/connection/http-session.ts';
import { badRequest } from '../problem.ts';
import { bytePieces, JSON_TYPE, jsonStringPieces, type Pieces } from '../response-body.ts';

export type ReplyFormat = 'utf8' | 'base64' | 'resp2';

/** Returns the reply format that a request asks for. Throws BAD_REQUEST. */
export function parseReplyFormat(headers: IncomingHttpHeaders): ReplyFormat {
  const format = String(headers['upstash-response-format'] || 'json').toLowerCase();
  const isBase64 = String(headers['upstash-encoding']).toLowerCase() === 'base64';
  if (format === 'json') return isBase64 ? 'base64' : 'utf8';
  if (format !== 'resp2') {
    throw badRequest(`unknown Upstash-Response-Format "${format}"`, 'Use json or resp2.');
  }
  if (!isBase64) return 'resp2';
  throw badRequest('resp2 cannot be encoded as base64', 'Remove the Upstash-Encoding header.');
}

/** Encodes the replies of one request. */
export class ReplyEncoder {
  readonly #format: ReplyFormat;
  /** Whether the replies are wrapped in a JSON array. */
  readonly #isList: boolean;
  #replies = 0;

  constructor(format: ReplyFormat, form: 'command' | 'list') {
    this.#format = format;
    this.#isList = form === 'list' && format !== 'resp2';
  }

  get contentType(): string {
    return this.#format === 'resp2' ? 'application/octet-stream' : JSON_TYPE;
  }

  *encode(part: ReplyPart): Pieces {
    if (this.#isList && part.kind !== 'item') yield this.#replies++ === 0 ? '[' : ',';
    if (this.#format !== 'resp2') yield* jsonPart(part, this.#format);
    else if (part.kind === 'array') yield `*${part.count}\r\n`;
    else yield* resp2Value(part.reply);
  }

  /** Returns the pieces that follow the last reply. */
  end(): Pieces {
    if (!this.#isList) return [];
    return [this.#replies === 0 ? '[]' : ']'];
  }
}

function* jsonPart(part: ReplyPart, encoding: 'utf8' | 'base64'): Pieces {
  if (part.kind === 'array') {
    yield part.count === 0 ? '{"result":[]}' : '{"result":[';
    return;
  }
  const { reply } = part;
  if (isError(reply)) {
    // In an array, an error object cannot be mistaken for the value that could not be read.
    yield '{"error":';
    yield* jsonStringPieces(Buffer.from(reply.text), 'utf8');
    yield '}';
  } else if (part.kind === 'item') yield* jsonValue(reply, encoding);
  else if (isOk(reply)) yield '{"result":"OK"}';
  else {
    yield '{"result":';
    yield* jsonValue(reply, encoding);
    yield '}';
  }
  if (part.kind === 'item') yield part.isLast ? ']}' : ',';
}

function isOk(reply: Reply): boolean {
  if (typeof reply !== 'object' || reply === null || !('kind' in reply)) return false;
  return reply.kind === 'simple' && reply.text === 'OK';
}

/**
 * Encodes a reply as JSON. JSON.stringify() is not used, so 64-bit integers keep all their digits.
 */
function* jsonValue(reply: Reply, encoding: 'utf8' | 'base64'): Pieces {
  let isFirst = true;
  for (const token of tokensOf(reply)) {
    if (!isFirst && token.type !== 'end') yield ',';
    isFirst = token.type === 'array';
    if (token.type === 'array') yield '[';
    else if (token.type === 'end') yield ']';
    else if (token.type === 'null') yield 'null';
    else if (token.type === 'integer') yield token.digits;
    else yield* jsonStringPieces(token.bytes, encoding);
  }
}

function* resp2Value(reply: Reply): Pieces {
  for (const token of tokensOf(reply)) {
    if (token.type === 'array') yield `*${token.items.length}\r\n`;
    else if (token.type === 'null') yield `${token.mark}-1\r\n`;
    else if (token.type === 'integer') yield `:${token.digits}\r\n`;
    else if (token.type === 'text') {
      const { mark, bytes } = token;
      yield mark === '$' ? `$${bytes.length}\r\n` : mark;
      for (const piece of bytePieces(bytes)) yield mark === '$' ? piece : withoutLineEnds(piece);
      yield '\r\n';
    }
  }
}

/** Replaces line breaks with spaces, because a status or an error must be a single line. */
function withoutLineEnds(bytes: Buffer): Buffer {
  return Buffer.from(bytes.toString('latin1').replace(/[\r\n]+/g, ' '), 'latin1');
}

/** A RESP2 value, or the end of an array. `mark` is the first byte of its encoding. */
type Token =
  | { readonly type: 'array'; readonly items: readonly Reply[] }
  | { readonly type: 'end' }
  | { readonly type: 'null'; readonly mark: '$' | '*' }
  | { readonly type: 'integer'; readonly digits: string }
  | { readonly type: 'text'; readonly mark: '$' | '+' | '-'; readonly bytes: Buffer };

/** Yields the tokens of a reply, using an explicit stack because a script controls the depth. */
function* tokensOf(reply: Reply): Generator<Token> {
  const open: Iterator<Reply>[] = [[reply].values()];
  while (open.length > 0) {
    const next = (open.at(-1) as Iterator<Reply>).next();
    if (next.done) {
      open.pop();
      if (open.length > 0) yield { type: 'end' };
      continue;
    }
    const token = tokenOf(next.value);
    if (token.type === 'array') open.push(token.items.values());
    yield token;
  }
}

function tokenOf(reply: Reply): Token {
  if (reply === null) return { type: 'null', mark: '$' };
  if (typeof reply === 'string') return { type: 'text', mark: '$', bytes: Buffer.from(reply) };
  if (typeof reply !== 'object') return { type: 'integer', digits: String(reply) };
  if (Buffer.isBuffer(reply)) return { type: 'text', mark: '$', bytes: reply };
  if (!('kind' in reply)) return { type: 'array', items: reply };
  assert(reply.kind !== 'streamed-array' && reply.kind !== 'silence', 'a complete reply');
  assert(
    reply.kind !== 'encoded' && reply.kind !== 'encoded-span',
    'only Redis connections get encoded replies',
  );
  switch (reply.kind) {
    case 'simple':
      return { type: 'text', mark: '+', bytes: Buffer.from(reply.text) };
    case 'error':
      return { type: 'text', mark: '-', bytes: Buffer.from(reply.text) };
    case 'map':
      return { type: 'array', items: reply.entries.flat() };
    case 'set':
      return { type: 'array', items: reply.items };
    case 'pushes':
      return { type: 'array', items: reply.messages };
    case 'boolean':
      return tokenOf(reply.value ? 1 : 0);
    case 'null-array':
      return { type: 'null', mark: '*' };
    default:
      return tokenOf(reply.text);
  }
}
