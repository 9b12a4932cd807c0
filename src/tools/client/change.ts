// The events of the change feed as an application sees them, and their decoding from JSON lines.

import {
  type CollectionType,
  forSingleValues,
  parseCollectionType,
} from '../../base/data-types.ts';
import type { KvorumError } from '../../base/errors.ts';
import type { Bytes, CancelSignal } from './kv-reply.ts';
import type { Key } from './request-options.ts';

export interface ChangesOptions {
  /** The last cursor that the application has stored. Without it, the consumer starts over. */
  readonly cursor?: string | undefined;
  /** Whether a start delivers all existing keys first (`copy`, the default). */
  readonly from?: 'copy' | 'now' | undefined;
  /** Only keys that begin with this. A cursor works only with the prefix that it started with. */
  readonly prefix?: Key | undefined;
  /** With false, an existing key arrives as an event of the kind `key`. */
  readonly values?: boolean | undefined;
  /** The lag at which the cursor expires: a minute to seven days, by default a day. */
  readonly retentionMs?: number | undefined;
  /** Ends the iteration once it has delivered all writes that were acknowledged before it began. */
  readonly untilCaughtUp?: boolean | undefined;
  /** Called with each failure after which the client tries again. */
  readonly onRetry?: ((error: KvorumError) => void) | undefined;
  readonly signal?: CancelSignal | undefined;
}

interface ExistingKey {
  readonly key: Bytes;
  /** Milliseconds since 1970, which may have passed; undefined if the key does not expire. */
  readonly expiresAt: number | undefined;
}

/** A large collection comes in consecutive pieces, which may start again after a failure. */
interface CollectionChange<Kind, Item> extends ExistingKey {
  readonly kind: Kind;
  readonly items: readonly Item[];
  /** Piece 1 replaces the key, and later pieces add to it. */
  readonly piece: number;
  readonly hasMore: boolean;
}

type AnyCollectionChange =
  | CollectionChange<'hash', { field: Bytes; value: Bytes; expiresAt: number | undefined }>
  | CollectionChange<'list', Bytes>
  | CollectionChange<'set', Bytes>
  | CollectionChange<'zset', { member: Bytes; score: number }>
  /** The entries, without consumer groups. In `fields`, names and values alternate. */
  | CollectionChange<'stream', { id: string; fields: Bytes[] }>
  /** The only item is the text of the document. */
  | CollectionChange<'json', Bytes>;

export type Change =
  /** Discard the copy and the stored cursor. All existing keys follow. */
  | { readonly kind: 'reset'; readonly reason: 'start' | 'flush' | 'swap' | 'data-loss' }
  /** `values` has all siblings, the newest first. */
  | (ExistingKey & {
      readonly kind: 'string';
      readonly value: Bytes;
      readonly values: readonly Bytes[];
    })
  | AnyCollectionChange
  | (ExistingKey & {
      readonly kind: 'key';
      readonly type: 'string' | AnyCollectionChange['kind'];
    })
  /** The key was deleted or evicted, or has expired. */
  | { readonly kind: 'deleted'; readonly key: Bytes }
  /** Store the cursor once the events before it are applied. The first `isCaughtUp` ends a copy. */
  | { readonly kind: 'cursor'; readonly cursor: string; readonly isCaughtUp: boolean };

type JsonBytes = string | { readonly base64: string };

/**
 * Decodes a line about a key, or a reset.
 *
 * @internal
 */
export function parseChange(text: string): Change {
  const line = JSON.parse(text);
  if (line.reset !== undefined) return { kind: 'reset', reason: line.reset };
  const key = decodeBytes(line.key);
  if (line.deleted) return { kind: 'deleted', key };
  const expiresAt =
    typeof line.expiresAt === 'string' ? Date.parse(line.expiresAt) : line.expiresAt;
  if (line.value !== undefined) {
    const values = [line, ...(line.siblings ?? [])].map(({ value }) => decodeBytes(value));
    return { kind: 'string', key, expiresAt, value: values[0] as Buffer, values };
  }
  const { type, items, piece = 1, more: hasMore = false } = line;
  if (items === undefined) return { kind: 'key', key, expiresAt, type };
  const decoded = ITEM_DECODERS[parseCollectionType(type)](items);
  return { kind: type, key, expiresAt, items: decoded, piece, hasMore } as Change;
}

type ItemDecoders = {
  readonly [Type in CollectionType]: (items: unknown) => Extract<Change, { kind: Type }>['items'];
};

const ITEM_DECODERS: ItemDecoders = {
  hash: (items) =>
    (items as [JsonBytes, JsonBytes, number?][]).map(([field, value, expiresAt]) => {
      return { field: decodeBytes(field), value: decodeBytes(value), expiresAt };
    }),
  set: (items) => (items as JsonBytes[]).map(decodeBytes),
  zset: (items) =>
    (items as [JsonBytes, number | string][]).map(([member, score]) => ({
      member: decodeBytes(member),
      score: Number(String(score).replace('inf', 'Infinity')),
    })),
  list: (items) => (items as JsonBytes[]).map(decodeBytes),
  stream: (items) =>
    (items as { kind: string; id: string; fields: JsonBytes[] }[])
      .filter(({ kind }) => kind === 'entry')
      .map(({ id, fields }) => ({ id, fields: fields.map(decodeBytes) })),
  ...forSingleValues(() => (items: unknown) => (items as JsonBytes[]).map(decodeBytes)),
};

function decodeBytes(json: JsonBytes): Buffer {
  return typeof json === 'string' ? Buffer.from(json) : Buffer.from(json.base64, 'base64');
}
