// Reads and writes keys and values for the console, over the HTTP API. Keys are sent as base64url,
// because a URL path cannot carry every key.

import type { ExplanationResponse, KeysResponse, SiblingsResponse } from '../../api/keys.ts';
import { base64Of, bytesOfBase64, bytesOfText, textOfBytes } from '../text/value-text.ts';
import { NodeError, requestCluster, requestJson } from './node-api.ts';
import { unseenChangeError } from './unseen-change.ts';

/** A key as it appears in a listing: text, or base64 for binary keys. */
export interface KeyName {
  readonly key: string;
  readonly encoding: 'utf8' | 'base64';
}

export interface LoadedValue {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The value as text; undefined if it is binary. */
  readonly text: string | undefined;
  /** Size of the whole value, of which `bytes` may be only the beginning. */
  readonly size: number;
  /** Expiry time in Unix milliseconds; undefined if the value never expires. */
  readonly expiresAt: number | undefined;
}

export interface LoadedKey {
  /** The values, newest first: none if the key does not exist, several if it has siblings. */
  readonly values: readonly LoadedValue[];
  /** The context with which a write replaces exactly what was read. */
  readonly context: string | undefined;
  /** Set if the key holds a collection instead of values. */
  readonly collectionType?: string;
}

/**
 * Maximum number of bytes shown. Larger values are truncated, and can only be replaced as a whole.
 */
const SHOWN_BYTES_MAX = 256 * 1024;
/** Number of keys that one request scans. */
const SCANNED_KEYS = 5_000;
export const SLOTS = 16_384;

export function bytesOfKey({ key, encoding }: KeyName): Uint8Array<ArrayBuffer> {
  return encoding === 'base64' ? bytesOfBase64(key) : bytesOfText(key);
}

/** Encodes a key as base64url, for request paths and page URLs. */
export function encodeKeyName({ key, encoding }: KeyName): string {
  const base64 = encoding === 'base64' ? key : base64Of(bytesOfText(key));
  return base64.replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

/** Decodes a key from base64url. Throws if the URL was mistyped. */
export function decodeKeyName(code: string): KeyName {
  const base64 = code.replaceAll('-', '+').replaceAll('_', '/');
  if (!/^[\w+/]*$/.test(base64) || base64.length % 4 === 1) {
    throw new Error('The URL of this page does not contain a valid key');
  }
  const key = textOfBytes(bytesOfBase64(base64));
  return key === undefined ? { key: base64, encoding: 'base64' } : { key, encoding: 'utf8' };
}

export function keyspacePath(name: string): string {
  return `/v1/keyspaces/${encodeURIComponent(name)}`;
}

function pathOf(keyspace: string, code: string, suffix = ''): string {
  return `${keyspacePath(keyspace)}/keys/${code}${suffix}?encoding=base64url`;
}

export async function loadKey(keyspace: string, code: string): Promise<LoadedKey> {
  const path = pathOf(keyspace, code);
  const headers = { range: `bytes=0-${SHOWN_BYTES_MAX - 1}` };
  const response = await requestCluster(path, { headers }).catch(async (error: unknown) => {
    if (!(error instanceof NodeError)) throw error;
    if (error.code === 'NO_SUCH_KEY') return undefined;
    if (error.code === 'WRONG_TYPE')
      return /holds a (\w+)/.exec(error.message)?.[1] ?? 'collection';
    // A range request fails for an empty value, because it has no first byte.
    if (error.status === 416) return requestCluster(path);
    throw error;
  });
  if (response === undefined) return { context: undefined, values: [] };
  if (typeof response === 'string')
    return { context: undefined, values: [], collectionType: response };
  const context = response.headers.get('x-kvorum-context') ?? undefined;
  if (response.status === 300) return { context, values: parseSiblings(await response.json()) };
  const bytes = new Uint8Array(await response.arrayBuffer());
  const [, whole] = /\/(\d+)$/.exec(response.headers.get('content-range') ?? '') ?? [];
  const expires = response.headers.get('x-kvorum-expires');
  const expiresAt = expires === null ? undefined : Number(expires);
  return { context, values: [loadedValue(bytes, expiresAt, Number(whole ?? bytes.length))] };
}

function loadedValue(
  bytes: Uint8Array<ArrayBuffer>,
  expiresAt: number | undefined,
  size = bytes.length,
): LoadedValue {
  return { bytes, text: textOfBytes(bytes, size > bytes.length), size, expiresAt };
}

/** Fetches a complete value, however large. */
export async function fetchWholeValue(keyspace: string, code: string): Promise<Blob> {
  const response = await requestCluster(pathOf(keyspace, code));
  return response.blob();
}

function parseSiblings({ siblings }: SiblingsResponse): LoadedValue[] {
  return siblings.map(({ value, encoding, expiresAt }) => {
    const bytes = encoding === 'utf8' ? bytesOfText(value) : bytesOfBase64(value);
    return loadedValue(bytes, expiresAt ?? undefined);
  });
}

/** Sends a write that fails if the key has changed since it was read. */
async function sendConditionalWrite(
  path: string,
  { context }: Pick<LoadedKey, 'context'>,
  request: { readonly method: string; readonly body?: Blob },
): Promise<void> {
  const headers: Record<string, string> =
    context === undefined ? { 'if-none-match': '*' } : { 'if-match': `"${context}"` };
  await requestCluster(path, { ...request, headers }).catch((error: unknown) => {
    if (!(error instanceof NodeError) || error.status !== 412) throw error;
    throw unseenChangeError('changed this key', 'Copy your changes, then reload the key.');
  });
}

export async function saveKey(
  keyspace: string,
  code: string,
  before: Pick<LoadedKey, 'context'>,
  { value, ttlMs }: { readonly value: BlobPart; readonly ttlMs: number | 'keep' | undefined },
): Promise<void> {
  const ttl = ttlMs === 'keep' ? '&keepTtl=true' : ttlMs === undefined ? '' : `&ttl=${ttlMs}`;
  const body = new Blob([value]);
  await sendConditionalWrite(pathOf(keyspace, code) + ttl, before, { method: 'PUT', body });
}

/** Deletes a string unless it has changed since it was read. */
export async function deleteValue(
  keyspace: string,
  code: string,
  before: Pick<LoadedKey, 'context'>,
): Promise<void> {
  await sendConditionalWrite(pathOf(keyspace, code), before, { method: 'DELETE' });
}

export function explainKey(keyspace: string, code: string): Promise<ExplanationResponse> {
  return requestJson(pathOf(keyspace, code, '/explanation'));
}

/** Scans the next keys on the server, and returns those that match and that the user may access. */
export function listKeys(
  keyspace: string,
  { match, cursor, signal }: { match: string; cursor: string | undefined; signal: AbortSignal },
): Promise<KeysResponse> {
  const query = new URLSearchParams({ count: String(SCANNED_KEYS), match, permitted: 'true' });
  if (cursor !== undefined) query.set('cursor', cursor);
  return requestJson(`${keyspacePath(keyspace)}/keys?${query}`, { signal });
}

/** Returns the share of the keyspace that lies before a cursor, which begins with a slot. */
export function scannedShare(cursor: string | null | undefined): number {
  return cursor === null ? 1 : Number.parseInt(cursor ?? '0', 10) / SLOTS;
}
