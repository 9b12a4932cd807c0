// Encodes collections for DUMP, each beginning with its type byte (rdb-types.ts). It chooses the
// encodings without packed lists, which only streams lack.

import { type CollectionType, forSingleValues } from '../../base/data-types.ts';
import { type CollectionPart, expiryOf, type PartOf } from '../datatypes/collection-part.ts';
import { encodeModuleValue } from './module-data.ts';
import { encodeStream, encodeTime, writtenGenerationOf } from './rdb-stream.ts';
import { encodeLength, encodeString } from './rdb-string.ts';
import { WORD_BYTES } from './rdb-types.ts';

const LIST = 1;
const SET = 2;
const HASH = 4;
const SORTED_SET = 5;
const STREAM = 19;
const HASH_WITH_EXPIRIES = 24;
const STREAM_WITH_PRODUCERS = 26;

type Pieces = Generator<Buffer, void>;
type Encoder = (parts: readonly CollectionPart[]) => Pieces;

export const COLLECTION_ENCODERS: Readonly<Record<CollectionType, Encoder>> = {
  hash: (parts) => encodeHash(parts as PartOf<'field'>[]),
  set: (parts) => encodeElements(SET, parts as PartOf<'element'>[]),
  zset: (parts) => encodeSortedSet(parts as PartOf<'member'>[]),
  list: (parts) => encodeElements(LIST, parts as PartOf<'element'>[]),
  *stream(parts) {
    yield Buffer.of(writtenGenerationOf(parts) === 4 ? STREAM_WITH_PRODUCERS : STREAM);
    yield* encodeStream(parts);
  },
  ...forSingleValues((type): Encoder => {
    return ([part]) => encodeModuleValue(type, (part as PartOf<'element'>).value);
  }),
};

function* encodeElements(typeByte: number, parts: readonly PartOf<'element'>[]): Pieces {
  yield Buffer.of(typeByte);
  yield encodeLength(parts.length);
  for (const { value } of parts) yield* encodeString(value);
}

function* encodeHash(parts: readonly PartOf<'field'>[]): Pieces {
  const firstMs = firstExpiryOf(parts);
  yield Buffer.of(firstMs === undefined ? HASH : HASH_WITH_EXPIRIES);
  if (firstMs !== undefined) yield encodeTime(firstMs);
  yield encodeLength(parts.length);
  for (const { field, value, expiresAt } of parts) {
    if (firstMs !== undefined) {
      yield encodeLength(expiresAt === undefined ? 0 : expiresAt - firstMs + 1);
    }
    yield* encodeString(field);
    yield* encodeString(value);
  }
}

function* encodeSortedSet(parts: readonly PartOf<'member'>[]): Pieces {
  yield Buffer.of(SORTED_SET);
  yield encodeLength(parts.length);
  for (const { member, score } of parts) {
    yield* encodeString(member);
    const bytes = Buffer.allocUnsafe(WORD_BYTES);
    bytes.writeDoubleLE(score);
    yield bytes;
  }
}

/** Returns undefined unless the parts are those of a hash with expiring fields. */
export function firstExpiryOf(parts: readonly CollectionPart[]): number | undefined {
  let firstMs = Number.POSITIVE_INFINITY;
  for (const part of parts) firstMs = Math.min(firstMs, expiryOf(part) ?? firstMs);
  return Number.isFinite(firstMs) ? firstMs : undefined;
}
