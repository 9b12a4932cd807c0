// Parses a key request: the key that it addresses, the context that the client has seen, and the
// condition of a write.
//
//   X-Kvorum-Context: c         replaces what c covers; other values become siblings
//   If-Match: "c"               the same, but fails with 412 after any other write or an expiry
//   If-Match: *                 writes only if there is a value
//   If-None-Match: *            writes only if there is none
//
// A read accepts the last three as well: see readCondition. An entity tag is the response's context
// in quotes, because two responses with the same context are equal.

import { decodeClientContext, decodeContext } from '../../../dynamo/causality/context.ts';
import type { VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { ConsistencyLevel } from '../../../dynamo/protocol/consistency-level.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  describeValidLevels,
  parseConsistencyLevel,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import type { Condition } from '../../../dynamo/protocol/request.ts';
import { badRequest } from '../problem.ts';

export interface KeyAddress {
  readonly keyspace: Keyspace;
  readonly key: Buffer;
}

export type KeyHeaders = Readonly<Record<string, string | string[] | undefined>>;

export interface WriteGuard {
  readonly context: VersionVector | undefined;
  readonly condition: Condition | undefined;
  readonly valueCount?: number;
}

const BASE64URL = /^[A-Za-z0-9_-]*$/;

/** Decodes the key in a path into bytes. Throws BAD_REQUEST. */
export function parseKey(text: string, encoding: 'utf8' | 'base64url' = 'utf8'): Buffer {
  if (encoding === 'utf8') return Buffer.from(text);
  if (!BASE64URL.test(text)) {
    throw badRequest(
      'the key is not valid base64url',
      'Encode the key as base64url without padding.',
    );
  }
  return Buffer.from(text, 'base64url');
}

/** Parses the consistency level in the query parameter `r` or `w`. Throws BAD_REQUEST. */
export function parseLevelParameter(
  name: 'r' | 'w',
  text: string | undefined,
): ConsistencyLevel | undefined {
  const level = text === undefined ? undefined : parseConsistencyLevel(text);
  if (level !== undefined || text === undefined) return level;
  throw badRequest(`${name} cannot be "${text}"`, `${describeValidLevels(name)}.`);
}

/** Parses the context that the response to a read must cover. Throws BAD_CONTEXT. */
export function parseReadContext(
  headers: KeyHeaders,
  { number }: Keyspace,
): VersionVector | undefined {
  const context = headerOf(headers, 'x-kvorum-context');
  return context === undefined ? undefined : decodeContext(context, number);
}

/**
 * Parses the context and condition of a write. Throws BAD_CONTEXT, or BAD_REQUEST if headers
 * contradict each other.
 */
export function parseWriteGuard(headers: KeyHeaders, { number }: Keyspace): WriteGuard {
  const context = headerOf(headers, 'x-kvorum-context');
  const match = headerOf(headers, 'if-match');
  const noneMatch = headerOf(headers, 'if-none-match');
  if ([context, match, noneMatch].filter((each) => each !== undefined).length > 1) {
    const fix = 'Send only one of X-Kvorum-Context, If-Match and If-None-Match.';
    throw badRequest('the request has more than one context or condition header', fix);
  }
  if (context !== undefined) {
    return { context: decodeContext(context, number), condition: undefined };
  }
  if (match === '*') return { context: undefined, condition: 'present' };
  if (match !== undefined) {
    return { ...decodeClientContext(contextOfTag(match), number), condition: 'unchanged' };
  }
  if (noneMatch === undefined) return { context: undefined, condition: undefined };
  if (noneMatch === '*') return { context: undefined, condition: 'absent' };
  throw badRequest('a write supports only If-None-Match: *', 'Send If-Match with the entity tag.');
}

export function tagOf(context: string): string {
  return `"${context}"`;
}

/**
 * Throws BAD_REQUEST for headers that would otherwise be ignored: unknown X-Kvorum-* headers,
 * because with a misspelled context header a write would replace values that its client has not
 * seen, and standard headers that change the meaning of a PUT.
 */
export function rejectUnsupportedHeaders(headers: KeyHeaders): void {
  for (const name of Object.keys(headers)) {
    if (name.startsWith('x-kvorum-') && name !== 'x-kvorum-context') {
      throw badRequest(`unknown request header ${name}`, 'Did you mean X-Kvorum-Context?');
    }
  }
  if (headers['content-range'] !== undefined) {
    throw badRequest('Content-Range is not supported for writes', 'Send the whole value.');
  }
  const coding = headerOf(headers, 'content-encoding');
  if (coding !== undefined && coding.toLowerCase() !== 'identity') {
    const fix = 'Send the bytes exactly as they should be stored, without Content-Encoding.';
    throw badRequest(`Content-Encoding ${coding} is not supported`, fix);
  }
}

/**
 * Evaluates the conditions of a read in the order of RFC 9110, section 13.2.2: `failed` if the
 * client wants another version, `known` if it already has this one, undefined if it gets the value.
 */
export function readCondition(headers: KeyHeaders, tag: string): 'failed' | 'known' | undefined {
  const wanted = headerOf(headers, 'if-match');
  if (wanted !== undefined && !matchesTag(wanted, tag)) return 'failed';
  const known = headerOf(headers, 'if-none-match');
  return known !== undefined && matchesTag(known, tag) ? 'known' : undefined;
}

function matchesTag(tags: string, tag: string): boolean {
  return tags.split(',').some((each) => ['*', tag].includes(toStrongTag(each.trim())));
}

function contextOfTag(header: string): string {
  const tag = toStrongTag(header.trim());
  if (/^"[^"]*"$/.test(tag)) return tag.slice(1, -1);
  throw badRequest(
    'If-Match must be a single entity tag',
    'Send the ETag of the response, including the quotes.',
  );
}

/** Removes the weak-tag prefix, which proxies add when they compress a response. */
function toStrongTag(tag: string): string {
  return tag.startsWith('W/') ? tag.slice(2) : tag;
}

/** The value of a header; undefined if it was not sent. */
export function headerOf(headers: KeyHeaders, name: string): string | undefined {
  const value = headers[name];
  return Array.isArray(value) ? value.join(', ') : value;
}
