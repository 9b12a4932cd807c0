// Reads a collection from a snapshot, chunk by chunk (protocol/messages/collection-chunks.ts). It
// follows the tree from the head, so it leaves out the pages that were waiting for the sweeper.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { liveSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { type CollectionId, decodeEnvelope, NO_PAGES } from '../../datatypes/envelope.ts';
import { pagesOfHead } from '../../datatypes/head.ts';
import { pagesOfPage } from '../../datatypes/tree/node.ts';
import type { PageNumber } from '../../datatypes/tree/pages.ts';
import { bytesOfPage, idOf } from '../../leader/pages/anchor.ts';
import { isFlushedHead } from '../../leader/pages/flushed-heads.ts';
import { PAGE_MISSING } from '../../leader/write-set/write-set-pages.ts';
import type { KeyAt, SlotAt } from '../../protocol/addressing.ts';
import {
  CHUNK_BYTES,
  type Chunk,
  type ChunkCursor,
} from '../../protocol/messages/collection-chunks.ts';
import { ANCHOR, pageKey } from '../../protocol/page-keys.ts';
import { slotOf } from '../../ring/slot.ts';
import type { SnapshotSource } from './snapshot-source.ts';

/** Number of pages that one request asks for. An inner page has about as many children. */
const PAGES_PER_REQUEST = 128;

/** Returns the chunk at the cursor, and the cursor of the next chunk unless it is the last. */
export async function readSnapshotChunk(
  source: SnapshotSource,
  keyspace: KeyspaceNumber,
  cursor: ChunkCursor,
): Promise<{ readonly chunk: Chunk; readonly next: ChunkCursor | undefined }> {
  const { key, token } = cursor;
  const at = { keyspace, slot: slotOf(key), key };
  const isFirst = cursor.unread.length === 0;
  const value = await readValue(source, at);
  let unread: PageNumber[] = [];
  let pages: Chunk['pages'] = [];
  if (value !== undefined && idOf(value) !== NO_PAGES) {
    const { id, head } = decodeEnvelope(value.value);
    unread = isFirst ? pagesOfHead(head) : [...cursor.unread];
    pages = await readPages(source, { ...at, id }, unread);
  }
  const isLast = unread.length === 0;
  const chunk = { key, token, isFirst, isLast, pages, value };
  return { chunk, next: isLast ? undefined : { key, token, unread } };
}

/** Returns the newest value of the key, unless it has expired or a flush has ended it. */
async function readValue(source: SnapshotSource, at: KeyAt): Promise<Sibling | undefined> {
  const read = async (key: Buffer) => (await source.readMerged(at, [key]))[0] as StoredObject;
  const [value] = liveSiblings(await read(at.key), source.wallMs());
  const position = await source.findFlushedPosition(at.keyspace);
  if (value === undefined || position === 0) return value;
  const anchor = await read(pageKey({ slot: at.slot, id: idOf(value), page: ANCHOR }));
  return isFlushedHead(value, at.slot, { position, pageOf: () => anchor }) ? undefined : value;
}

/** Takes pages from `unread`, depth first, which keeps it short enough for a URL. */
async function readPages(
  source: SnapshotSource,
  collection: SlotAt & { readonly id: CollectionId },
  unread: PageNumber[],
): Promise<Chunk['pages']> {
  const { id, slot } = collection;
  const fetched = new Map<PageNumber, StoredObject>();
  const pages: [PageNumber, Buffer][] = [];
  for (let bytes = 0; bytes < CHUNK_BYTES && unread.length > 0; ) {
    const page = unread.at(-1) as PageNumber;
    if (!fetched.has(page)) {
      const upcoming = unread.slice(-PAGES_PER_REQUEST).reverse();
      const wanted = upcoming.filter((each) => !fetched.has(each));
      const keys = wanted.map((each) => pageKey({ slot, id, page: each }));
      const objects = await source.readMerged(collection, keys);
      for (const [index, object] of objects.entries()) fetched.set(wanted[index]!, object);
    }
    const found = bytesOfPage(fetched.get(page) as StoredObject);
    if (found === undefined) throw PAGE_MISSING;
    unread.splice(-1, 1, ...pagesOfPage(found));
    pages.push([page, found]);
    bytes += found.length;
  }
  return pages;
}
