// The entries of an export and of the change feed, and their decoding from stored values.

import type { CollectionType } from '../../base/data-types.ts';
import { Collection } from '../../parts/datatypes/collection.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  isLivePart,
} from '../../parts/datatypes/collection-part.ts';
import { partsOf } from '../../parts/datatypes/content.ts';
import { decodeEnvelope } from '../../parts/datatypes/envelope.ts';
import { isStringHead } from '../../parts/datatypes/head.ts';
import { PagedString } from '../../parts/datatypes/strings/paged-string.ts';
import type { Pages } from '../../parts/datatypes/tree/pages.ts';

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

/**
 * Yields the pieces of a collection, without the fields that have expired by `nowMs`. A paged
 * string yields the entry of an ordinary string.
 */
export function* decodeCollection(
  { keyspace, key, value, expiresAt }: StoredCollection,
  pages: Pages,
  nowMs: number,
): Generator<CollectionPiece | Entry, void> {
  const { head } = decodeEnvelope(value);
  if (isStringHead(head)) {
    const whole = new PagedString(head).read(undefined, pages);
    yield { keyspace, key, values: [{ value: whole.value, expiresAt }] };
    return;
  }
  const collection = Collection.open(head, pages);
  const pieces = new PieceSequence({ keyspace, key, type: collection.type, expiresAt });
  const live = partsOf(collection).filter((part) => isLivePart(part, nowMs));
  for (const parts of batchesOf(live, BATCH_LIMITS)) yield* pieces.add(parts);
  yield* pieces.finish();
}

type PieceHeader = Pick<CollectionPiece, 'keyspace' | 'key' | 'type' | 'expiresAt'>;

/** Numbers the pieces of a key. Each piece waits for the next, which shows that more follow. */
export class PieceSequence {
  readonly #header: PieceHeader;
  #held: CollectionPiece | undefined;

  constructor(header: PieceHeader) {
    this.#header = header;
  }

  get isEmpty(): boolean {
    return this.#held === undefined;
  }

  /** Returns the previous piece, if there is any. */
  add(parts: readonly CollectionPart[]): CollectionPiece[] {
    const previous = this.#held;
    this.#held = { ...this.#header, parts, number: (previous?.number ?? 0) + 1, hasMore: false };
    return previous === undefined ? [] : [{ ...previous, hasMore: true }];
  }

  /** Returns the last piece, if there is any. */
  finish(): CollectionPiece[] {
    return this.#held === undefined ? [] : [this.#held];
  }
}
