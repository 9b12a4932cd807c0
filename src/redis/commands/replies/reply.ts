// The reply of a Redis command as plain values, which the writer encodes as RESP2 or RESP3.
//
//   Buffer, string → bulk string     number, bigint → integer     null → null     array → array

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';

export type Reply = Buffer | string | number | bigint | null | readonly Reply[] | ReplyNode;

export type ReplyNode =
  /**
   * A simple string. `encoded` is the whole line as it is sent, if it is cached or differs from the
   * UTF-8 of `text`.
   */
  | { readonly kind: 'simple'; readonly text: string; readonly encoded?: Buffer }
  /** An error reply. `text` begins with the word that clients match: `ERR …`, `WRONGTYPE …`. */
  | {
      readonly kind: 'error';
      readonly text: string;
      readonly encoded?: Buffer;
      /** Set if INFO errorstats has counted the error, when a script received it. */
      readonly isCounted?: true;
    }
  /** A map in RESP3, a flat array in RESP2. */
  | { readonly kind: 'map'; readonly entries: readonly (readonly [Reply, Reply])[] }
  /** A set in RESP3, an array in RESP2. */
  | { readonly kind: 'set'; readonly items: readonly Reply[] }
  /** Plain text: verbatim in RESP3, a bulk string in RESP2. */
  | { readonly kind: 'verbatim'; readonly text: string; readonly format?: string }
  /** True or false in RESP3, 1 or 0 in RESP2. */
  | { readonly kind: 'boolean'; readonly value: boolean }
  /** A number as text: `double` and `big-number` in RESP3, a bulk string in RESP2. */
  | { readonly kind: 'double' | 'big-number'; readonly text: string }
  /** A null array: `*-1` in RESP2, null in RESP3. */
  | { readonly kind: 'null-array' }
  | StreamedArray
  | EncodedReply
  | EncodedSpan
  /** Out-of-band messages: pushes in RESP3, arrays in RESP2. */
  | { readonly kind: 'pushes'; readonly messages: readonly (readonly Reply[])[] }
  /** No reply is sent (CLIENT REPLY OFF). */
  | { readonly kind: 'silence' };

/** A reply that is encoded already. Its large parts are not copied. It is never an error. */
export interface EncodedReply {
  readonly kind: 'encoded';
  readonly resp2: readonly Uint8Array[];
  /** Empty if `resp2` is right for the client, whichever protocol that uses. */
  readonly resp3: readonly Uint8Array[];
}

/** A short reply that is encoded already, as a range of a buffer that it shares with others. */
export interface EncodedSpan {
  readonly kind: 'encoded-span';
  readonly bytes: Buffer;
  readonly from: number;
  readonly to: number;
}

/** An array of any size, whose items are produced as fast as the client reads them. */
export interface StreamedArray {
  readonly kind: 'streamed-array';
  /** Total number of items. */
  readonly count: number;
  /** Returns the next items, or undefined after the last. A failed item is an error reply. */
  next(): Promise<readonly Reply[] | undefined>;
}

/**
 * Returns an ordinary array if the first part contains all items. Otherwise it returns a promise of
 * a streamed array, because a connection takes a command with a synchronous reply to be finished.
 */
export function streamedArray(
  count: number,
  next: () => MaybePromise<readonly Reply[] | undefined>,
): MaybePromise<Reply> {
  return thenOrNow(next(), (first): MaybePromise<Reply> => {
    // Nothing is sent yet, so a failed item still fails the whole command.
    const failed = first?.find(isError);
    if (failed !== undefined) return failed;
    if (first === undefined || first.length === count) return first ?? [];
    let isFirst = true;
    const all = async () => {
      if (!isFirst) return next();
      isFirst = false;
      return first;
    };
    return Promise.resolve({ kind: 'streamed-array', count, next: all });
  });
}

/** Returns the approximate memory of a reply: the bytes of its values. */
export function bytesOf(reply: Reply): number {
  if (typeof reply === 'string') return reply.length;
  if (reply === null || typeof reply !== 'object') return 0;
  let bytes = 0;
  if (isArray(reply))
    for (let at = 0; at < reply.length; at++) bytes += bytesOf(reply[at] as Reply);
  else if (!isNode(reply)) bytes = reply.length;
  else if (reply.kind === 'encoded-span') bytes = reply.to - reply.from;
  else if (reply.kind === 'map') bytes = bytesOf(reply.entries);
  else if (reply.kind === 'set') bytes = bytesOf(reply.items);
  else if (reply.kind === 'encoded') for (const { length } of reply.resp2) bytes += length;
  else if (reply.kind === 'pushes') bytes = bytesOf(reply.messages);
  else if ('text' in reply) bytes = reply.text.length;
  return bytes;
}

export const OK: Reply = { kind: 'simple', text: 'OK' };

export function simple(text: string): Reply {
  return { kind: 'simple', text };
}

export function error(text: string): Reply {
  return { kind: 'error', text };
}

/**
 * Returns an error that echoes bytes of the request unchanged, as Redis does. `byteString` has one
 * character per byte. Line breaks become spaces, because an error is one line.
 */
export function errorWithBytes(byteString: string): Reply {
  return lineWithBytes('error', byteString);
}

/** Returns a one-line reply (status or error) that echoes `byteString` unchanged. */
export function lineWithBytes(kind: 'simple' | 'error', byteString: string): Reply {
  const line = byteString.replace(/[\r\n]/g, ' ');
  const encoded = Buffer.from(`${kind === 'error' ? '-' : '+'}${line}\r\n`, 'latin1');
  return { kind, text: encoded.toString('utf8', 1, encoded.length - 2), encoded };
}

/**
 * Returns an error with a cached encoding, for errors that are sent often. `text` must be one line.
 */
export function commonError(text: string): Reply {
  return { kind: 'error', text, encoded: Buffer.from(`-${text}\r\n`) };
}

export function map(entries: readonly (readonly [Reply, Reply])[]): Reply {
  return { kind: 'map', entries };
}

/** Returns the map whose keys and values alternate in `items`. */
export function mapOfItems(items: readonly Reply[]): Reply {
  const entries: [Reply, Reply][] = [];
  for (let at = 0; at < items.length; at += 2) {
    entries.push([items[at] as Reply, items[at + 1] as Reply]);
  }
  return map(entries);
}

/** Returns the items of pairs in one array. Array.flat() is not optimized by V8. */
export function flatten(pairs: readonly Reply[]): Reply[] {
  const items: Reply[] = [];
  for (const pair of pairs as readonly (readonly [Reply, Reply])[]) items.push(pair[0], pair[1]);
  return items;
}

export function isArray(reply: Reply): reply is readonly Reply[] {
  return Array.isArray(reply);
}

/** Replies have so many shapes that `'kind' in reply` would be a slow, generic look-up in V8. */
export function isNode(reply: Reply): reply is ReplyNode {
  if (typeof reply !== 'object' || reply === null) return false;
  return !Array.isArray(reply) && !ArrayBuffer.isView(reply);
}

export function isError(reply: Reply): reply is Extract<Reply, { readonly kind: 'error' }> {
  return isNode(reply) && reply.kind === 'error';
}

export function isPushes(reply: Reply): reply is Extract<ReplyNode, { kind: 'pushes' }> {
  return isNode(reply) && reply.kind === 'pushes';
}

export function isStreamed(reply: Reply): reply is StreamedArray {
  return isNode(reply) && reply.kind === 'streamed-array';
}

/** The result of a step that can end its command with an error reply. */
export interface Refused {
  readonly refused: Reply;
}
