// What an active-active keyspace allows of a hash, set or sorted set. Such a collection is one head
// without pages (elements.ts), which every write sends to all replicas, so its size is limited. A
// merge may exceed the limit. Only a command that makes such a collection even larger is refused.

import { KvorumError } from '../../base/errors.ts';
import type { Collection } from './collection.ts';
import { PAGE_SIZES, type PageSizes } from './tree/pages.ts';

/** Counts the names and values, and 2 to 12 further bytes for each element. */
export const ELEMENT_BYTES_MAX = 128 * 1024;

/**
 * Returns the page sizes for a command on a collection whose elements have `bytesBefore`. The head
 * has room to spare, because a command may grow a collection before it shrinks it. Beyond that, the
 * tree gets pages in memory, so that a huge command reaches its refusal in O(n log n).
 */
export function unpagedSizes(bytesBefore = 0): PageSizes {
  const inlineBytes = Math.max(bytesBefore, ELEMENT_BYTES_MAX) + ELEMENT_BYTES_MAX;
  return { pageBytes: PAGE_SIZES.pageBytes, inlineBytes };
}

/**
 * Checks a changed collection that was opened with unpagedSizes(), before it is saved. Throws
 * VALUE_TOO_LARGE, or BAD_OPTION for an expiring field.
 */
export function checkMergeable(collection: Collection, keyspace: string, bytesBefore = 0): void {
  if (collection.expiries !== undefined) {
    throw new KvorumError(
      'BAD_OPTION',
      `keyspace "${keyspace}" is active-active, so the fields of its hashes cannot expire`,
      'Nothing was written. Let the whole key expire, or use a keyspace without this preset.',
    );
  }
  const { bytes, isInline } = collection.tree(0);
  if (isInline && bytes <= Math.max(bytesBefore, ELEMENT_BYTES_MAX)) return;
  throw new KvorumError(
    'VALUE_TOO_LARGE',
    `the ${collection.type} would have ${bytes} bytes, but keyspace "${keyspace}" is ` +
      `active-active, where the limit is ${ELEMENT_BYTES_MAX}`,
    'Nothing was written. Split it over several keys, or use a keyspace without this preset.',
  );
}
