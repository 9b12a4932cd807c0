// Reads the pages of a string from this node's storage. Only committed pages become copies, and a
// head determines the revision of each page. So a local page of the right revision needs no
// confirmation by other replicas, and no lock.

import type { CollectionId } from '../../parts/datatypes/envelope.ts';
import { type PageLookup, revisionOf } from '../../parts/datatypes/strings/paged-string.ts';
import type { PageNumber } from '../../parts/datatypes/tree/pages.ts';
import { KeySpan, StoredSpan } from '../../parts/storage/engine.ts';
import { PlainObject } from '../causality/plain-object.ts';
import type { SlotAt } from '../protocol/addressing.ts';
import type { PageCopy } from '../protocol/messages/string-messages.ts';
import { ANCHOR, PAGE_KEY_BYTES, pageAt, pageKey, writePageKey } from '../protocol/page-keys.ts';
import type { NodeEngine } from './node-engine.ts';

/** Fewer pages are looked up faster than a scan can position itself in all tables. */
const SCANNED_PAGES_MIN = 8;
/** A chunk with its key and its metadata is smaller than this. */
const PAGE_BYTES_MAX = 5 * 1024;

/** Scratch objects that are reused for each page. */
const keyBytes = Buffer.alloc(PAGE_KEY_BYTES);
const keySpan = new KeySpan();
const found = new StoredSpan();
const plain = new PlainObject();

export interface StringAt extends SlotAt {
  readonly id: CollectionId;
}

/**
 * Returns a look-up that neither waits nor copies. Its result is valid until the next call to the
 * engine. Once a page needs the device it finds nothing, because loadPages() is then cheaper.
 */
export function peekPages(engine: NodeEngine, { id, keyspace, slot }: StringAt): PageLookup {
  let needsDevice = false;
  return (page, revision) => {
    if (needsDevice) return undefined;
    keySpan.keyspace = keyspace;
    keySpan.slot = slot;
    keySpan.pointAt(writePageKey(keyBytes, { slot, id, page }));
    const peeked = engine.peek(keySpan, found);
    needsDevice = peeked === 'on-disk';
    if (peeked !== 'found' || !plain.read(found.bytes, found.from, found.length)) return undefined;
    const node = found.bytes.subarray(plain.valueFrom, plain.valueFrom + plain.valueLength);
    return revisionOf(node) === revision ? node : undefined;
  };
}

/** Returns the copies that exist. Rejects with the errors of the engine. */
export async function loadPages(
  engine: NodeEngine,
  at: StringAt,
  pages: readonly PageNumber[],
): Promise<PageCopy[]> {
  const copies: PageCopy[] = [];
  const unread = new Set(pages);
  for (const entry of await scanAdjacentPages(engine, at, pages)) {
    const address = pageAt(entry);
    if (address?.id !== at.id || !unread.delete(address.page)) continue;
    copies.push({ page: address.page, object: entry.value });
  }
  const reads = Array.from(unread, async (page) => {
    const stored = await readPage(engine, at, page);
    if (stored !== undefined) copies.push({ page, object: stored.value });
  });
  await Promise.all(reads);
  return copies;
}

export function readPage(engine: NodeEngine, { id, keyspace, slot }: StringAt, page: PageNumber) {
  return engine.get({ keyspace, slot, key: pageKey({ slot, id, page }) });
}

/** Adjacent pages are stored side by side, so a scan gets many of them with each disk read. */
async function scanAdjacentPages(engine: NodeEngine, at: StringAt, pages: readonly PageNumber[]) {
  const { id, keyspace, slot } = at;
  const first = pages[0] ?? ANCHOR;
  const adjacent = pages.filter((page, index) => page >= first && page <= first + 2 * index + 1);
  if (first === ANCHOR || adjacent.length < SCANNED_PAGES_MIN) return [];
  const after = pageKey({ slot, id, page: first - 1 });
  const entriesMax = Math.max(...adjacent) - first + 1;
  const limits = { entriesMax, bytesMax: entriesMax * PAGE_BYTES_MAX, copiesLazily: true };
  return (await engine.scan({ keyspace, fromSlot: slot, toSlot: slot, after }, limits)).entries;
}
