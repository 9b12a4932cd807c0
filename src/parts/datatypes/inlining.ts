// Prepares the collections of imports and restores for an active-active keyspace, which keeps a
// hash, set or sorted set in its head (elements.ts). The head alone tells whether that is possible,
// so a command can refuse its source before it writes a key.

import { assert } from '../../base/assert.ts';
import { badBytes } from '../../base/bytes.ts';
import { Collection } from './collection.ts';
import { isMergeableType, listElements, mergeableTypeOf, valueOfElements } from './elements.ts';
import { decodeValue, typeOfValue } from './envelope.ts';
import { ABSENT_PAGES, type PageNumber } from './tree/pages.ts';
import { ELEMENT_BYTES_MAX } from './unpaged-heads.ts';

const LIMIT_KIB = ELEMENT_BYTES_MAX / 1024;
const TOO_LARGE = `collection over the ${LIMIT_KIB} KiB of an active-active keyspace`;
const EXPIRING_FIELDS = 'hash with expiring fields, which an active-active keyspace does not have';

/** Whether the value of a collection (envelope.ts) should be mergeable, but is not. */
export function needsInlining(value: Buffer): boolean {
  const type = typeOfValue({ value, isCollection: true });
  return type !== 'string' && isMergeableType(type) && mergeableTypeOf(value) === undefined;
}

/**
 * Returns why an active-active keyspace cannot store a collection, or undefined if it can. A head
 * without pages may have any size, because a merge can exceed the limit. Throws BAD_BYTES.
 */
export function findInliningObstacle(value: Buffer): string | undefined {
  if (!needsInlining(value)) return undefined;
  const { expiries, roots } = decodeValue(value).head;
  if (expiries !== undefined) return EXPIRING_FIELDS;
  return (roots[0]?.bytes ?? 0) > ELEMENT_BYTES_MAX ? TOO_LARGE : undefined;
}

/** Returns a value without pages. The collection must need inlining, and have no obstacle. */
export function inlineCollection(
  value: Buffer,
  pages: readonly (readonly [PageNumber, Buffer])[],
): Buffer {
  const { head } = decodeValue(value);
  assert(isMergeableType(head.type), 'only hashes, sets and sorted sets are inlined');
  const byNumber = new Map(pages);
  const read = (page: PageNumber) => {
    const bytes = byNumber.get(page);
    if (bytes === undefined) throw badBytes(`page ${page} of a collection is missing`);
    return bytes;
  };
  const collection = new Collection(head, { ...ABSENT_PAGES, read, prefetch: () => true });
  return valueOfElements(head.type, listElements(collection));
}
