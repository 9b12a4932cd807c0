// The entries of an export and of the change feed, and their decoding from stored values.

import type { CollectionType } from '../../base/data-types.ts';
import { Collection } from '../../datatypes/collection.ts';
import { batchesOf, type CollectionPart, isLivePart } from '../../datatypes/collection-part.ts';
import { partsOf } from '../../datatypes/content.ts';
import { decodeEnvelope } from '../../datatypes/envelope.ts';
import type { Pages } from '../../datatypes/tree/pages.ts';

const PIECE_LIMITS = { count: 1_000, bytes: 1024 * 1024 } as const;

/** A value and its expiry time in Unix milliseconds; 0 means no expiry. */
export interface MovedValue {
  readonly value: Buffer;
  readonly expiresAt: number;
}

export interface Entry {
  /** Name or number of the keyspace. */
  readonly keyspace: string;
  readonly key: Buffer;
  /** The key's values, newest first. Never empty. */
  readonly values: readonly MovedValue[];
}

/** A collection in an export, or one of the pieces into which a large collection is split. */
export interface CollectionPiece {
  readonly keyspace: string;
  readonly key: Buffer;
  readonly type: CollectionType;
  readonly expiresAt: number;
  readonly parts: readonly CollectionPart[];
  /** The pieces of a key are numbered from 1. */
  readonly number: number;
  readonly hasMore: boolean;
}

/** The value of a collection's key, which is its head. */
export interface StoredCollection extends MovedValue {
  readonly keyspace: string;
  readonly key: Buffer;
}

/** Yields the pieces of a collection, without the fields that have expired by `nowMs`. */
export function* decodeCollection(
  { keyspace, key, value, expiresAt }: StoredCollection,
  pages: Pages,
  nowMs: number,
): Generator<CollectionPiece, void> {
  const collection = Collection.open(decodeEnvelope(value).head, pages);
  const about = { keyspace, key, type: collection.type, expiresAt };
  const live = partsOf(collection).filter((part) => isLivePart(part, nowMs));
  // Each piece waits for the next piece, which shows that it is not the last.
  let held: CollectionPart[] | undefined;
  let number = 0;
  for (const parts of batchesOf(live, PIECE_LIMITS)) {
    if (held !== undefined) yield { ...about, parts: held, number, hasMore: true };
    held = parts;
    number += 1;
  }
  if (held !== undefined) yield { ...about, parts: held, number, hasMore: false };
}
