// How a command opens and saves a hash, set or sorted set in an active-active keyspace, where that
// is one head without pages (elements.ts). Every write sends the head to all replicas, so its size
// is limited. A merge may exceed the limit, and then only a command that enlarges it is refused.
//
// Each look-up in such a head takes linear time. So a command with many elements works on ordinary
// pages in memory instead, which become a head again when it saves them.

import { NO_BYTES } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { Collection } from './collection.ts';
import type { Head } from './head.ts';
import { SortedSet } from './sorted-sets/sorted-sets.ts';
import { finish } from './steps.ts';
import { MemoryPages } from './tree/memory-pages.ts';
import { ABSENT_PAGES, PAGE_SIZES, type Pages, UNPAGED_SIZES } from './tree/pages.ts';

/** Counts the names and values, and 2 to 12 further bytes for each element. */
export const ELEMENT_BYTES_MAX = 128 * 1024;
/** Up to this many look-ups in a head cost less than its conversion to pages and back. */
const LINEAR_LOOKUPS_MAX = 128;

export function bytesOfElements({ roots }: Head): number {
  return roots[0]?.bytes ?? 0;
}

/** Opens a head for a command that names at most `elementCount` elements. No page is used. */
export function openUnpaged(head: Head, pages: Pages, elementCount: number): Collection {
  const collection = new Collection(head, pages, UNPAGED_SIZES);
  const isLarge = bytesOfElements(head) > PAGE_SIZES.inlineBytes;
  if (!isLarge || elementCount <= LINEAR_LOOKUPS_MAX) return collection;
  const paged = new Collection({ ...head, roots: [] }, new MemoryPages());
  if (head.type === 'zset') finish(new SortedSet(paged).fill(new SortedSet(collection).slice()));
  else paged.tree(0).append(collection.tree(0).slice());
  paged.encoding = head.encoding;
  paged.savePages();
  return paged;
}

interface SaveOptions {
  /** The name of the keyspace. */
  readonly keyspace: string;
  readonly bytesBefore: number;
}

/**
 * Returns the new head of a collection that openUnpaged() has returned, or that was created on
 * MemoryPages. Throws VALUE_TOO_LARGE, or BAD_OPTION for an expiring field.
 */
export function saveUnpaged(collection: Collection, options: SaveOptions): Head {
  checkMergeable(collection, options);
  const head = collection.savePages();
  const elements = collection.tree(0);
  if (head.nextPage === 1) return head;
  // The index of a sorted set is left behind, with the metadata that belongs to it.
  const metadata = head.type === 'zset' ? NO_BYTES : head.metadata;
  const emptyHead = { ...head, metadata, nextPage: 1, roots: [] };
  const unpaged = new Collection(emptyHead, ABSENT_PAGES, UNPAGED_SIZES);
  unpaged.tree(0).append(elements.slice());
  return unpaged.savePages();
}

function checkMergeable(collection: Collection, { bytesBefore, keyspace }: SaveOptions): void {
  if (collection.expiries !== undefined) {
    throw new KvorumError(
      'BAD_OPTION',
      `keyspace "${keyspace}" is active-active, so the fields of its hashes cannot expire`,
      'Nothing was written. Let the whole key expire, or use a keyspace without this preset.',
    );
  }
  const { bytes } = collection.tree(0);
  if (bytes <= Math.max(bytesBefore, ELEMENT_BYTES_MAX)) return;
  throw new KvorumError(
    'VALUE_TOO_LARGE',
    `the ${collection.type} would have ${bytes} bytes, but keyspace "${keyspace}" is ` +
      `active-active, where the limit is ${ELEMENT_BYTES_MAX}`,
    'Nothing was written. Split it over several keys, or use a keyspace without this preset.',
  );
}
