// Prepares a saved slot for a restore. A backup has the pages of collections as they were stored,
// including the pages that were waiting for the sweeper. The restorer takes each collection as
// chunks, with only the pages of its trees. Backups can only be read sequentially, so this takes
// passes over the slot: for the heads, for the shapes of their trees, and for the pages.

import { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { EMPTY_OBJECT, newestLive } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { hashWords } from '../../../dynamo/protocol/key-digest.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import {
  CHUNK_BYTES,
  type Chunk,
  writeChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import {
  ANCHOR,
  isPage,
  isPageSpan,
  keyAfterPages,
  pageAt,
} from '../../../dynamo/protocol/page-keys.ts';
import { bytesOfPage, idOf } from '../../../log/leader/pages/anchor.ts';
import { isFlushedHead } from '../../../log/leader/pages/flushed-heads.ts';
import { type CollectionId, decodeEnvelope, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { pagesOfHead } from '../../../parts/datatypes/head.ts';
import { StringBuilder } from '../../../parts/datatypes/strings/paged-string.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import {
  ANY_KEYSPACE,
  filterItems,
  type ItemStream,
  packItems,
  type SlotItem,
} from '../slot-reads/slot-items.ts';
import { NO_DIGEST, type SlotPart, toChunkPart } from '../slot-reads/slot-part.ts';
import { hasPagedSibling, withWholeStrings } from '../slot-reads/whole-strings.ts';
import { hasPagedHead } from './restore-counts.ts';

/** If the heads of a slot need more memory, its pages are read again for the further heads. */
const HEADS_BYTES_MAX = 64 * 1024 * 1024;
/** The approximate memory of a Collection, besides its key and head. */
const COLLECTION_BYTES = 1_024;

export interface SavedSlot {
  readonly slot: Slot;
  /** The time of the snapshot. The pages of a collection that had expired may be gone. */
  readonly savedAtMs: number;
  /** See SurveyReply.flushed. */
  readonly flushed: number;
  /** Begins a pass over the objects of the slot. */
  read(): ItemStream;
  /** Is called for a collection that is left out because a page is missing. */
  onDamaged(key: Buffer): void;
}

/**
 * Whether encoded items have pages of collections. The restorer accepts other items as they are.
 */
export function hasPages(items: Buffer): boolean {
  for (const reader = new ItemReader(ANY_KEYSPACE, items); reader.next();) {
    if (isPageSpan(reader.key)) return true;
  }
  return false;
}

/** Yields the parts of the slot without pages, and then the chunks of its collections. */
export async function* prepareForRestore(saved: SavedSlot): AsyncGenerator<SlotPart> {
  const { slot } = saved;
  let hasHeads = false;
  const keys = filterItems(saved.read(), (item) => {
    if (isPage(item)) return false;
    hasHeads ||= isPagedHead(item);
    return true;
  });
  yield* packItems(assembleSiblings(saved, keys), { slot, keys: 0, digest: NO_DIGEST });
  if (!hasHeads) return;
  for await (const chunk of readChunks(saved)) {
    const w = new ByteWriter();
    writeChunk(w, chunk);
    yield toChunkPart(slot, w.view());
  }
}

const plain = new PlainObject();

function isPagedHead({ object }: SlotItem): boolean {
  if (plain.read(object, 0, object.length)) return false;
  return hasPagedHead(decodeObject(object));
}

function needsAssembly({ savedAtMs }: SavedSlot, item: SlotItem): boolean {
  return isPagedHead(item) && hasPagedSibling(decodeObject(item.object), savedAtMs);
}

/** Makes paged strings whole if they have siblings. That is rare, and takes a pass for each. */
async function* assembleSiblings(saved: SavedSlot, keys: ItemStream): ItemStream {
  for await (const items of keys) {
    let from = 0;
    for (const [index, item] of items.entries()) {
      if (!needsAssembly(saved, item)) continue;
      yield items.slice(from, index);
      yield [await assembleItem(saved, item)];
      from = index + 1;
    }
    yield items.slice(from);
  }
}

async function assembleItem(saved: SavedSlot, item: SlotItem): Promise<SlotItem> {
  const stored = decodeObject(item.object);
  const whole = await withWholeStrings(stored, saved.savedAtMs, async (head, string) => {
    const pages = new Map<PageNumber, StoredObject>();
    for await (const { page, object } of readPages(saved, new Map([[idOf(head), head]]))) {
      pages.set(page, decodeObject(Buffer.from(object)));
    }
    const flush = { position: saved.flushed, pageOf: () => pages.get(ANCHOR) ?? EMPTY_OBJECT };
    if (saved.flushed > 0 && isFlushedHead(head, saved.slot, flush)) return undefined;
    const lookUp = (page: PageNumber) => bytesOfPage(pages.get(page) ?? EMPTY_OBJECT);
    const builder = new StringBuilder(string, undefined);
    if (builder.fill(lookUp, 1).length === 0) return builder.finish().value;
    saved.onDamaged(item.key);
    return undefined;
  });
  // The restorer skips a key with heads, but would delete a key without values.
  return whole.siblings.length === 0 ? item : { ...item, object: encodeObject(whole) };
}

async function* readChunks(saved: SavedSlot): AsyncGenerator<Chunk> {
  const collections = new Map<CollectionId, Collection>();
  let bytes = 0;
  for await (const heads of filterItems(
    saved.read(),
    (item) => !isPage(item) && isPagedHead(item) && !needsAssembly(saved, item),
  )) {
    for (const { key, object } of heads) {
      // The copies keep the buffers of the pass from staying in memory.
      const value = newestLive(decodeObject(Buffer.from(object)), saved.savedAtMs);
      if (value === undefined || idOf(value) === NO_PAGES) {
        yield createChunkWithoutPages(key, value);
        continue;
      }
      collections.set(idOf(value), new Collection(Buffer.from(key), value, saved.slot));
      bytes += COLLECTION_BYTES + key.length + object.length;
    }
    if (bytes < HEADS_BYTES_MAX) continue;
    yield* readCollections(saved, collections);
    collections.clear();
    bytes = 0;
  }
  if (collections.size > 0) yield* readCollections(saved, collections);
}

/** Without a value, the chunk tells the restorer that the key did not exist. */
function createChunkWithoutPages(key: Buffer, value: Sibling | undefined): Chunk {
  return { key, token: 0, isFirst: true, isLast: true, pages: [], value };
}

async function* readCollections(
  saved: SavedSlot,
  collections: Map<CollectionId, Collection>,
): AsyncGenerator<Chunk> {
  for await (const { collection, page, object } of readPages(saved, collections)) {
    collection.notePage(page, object);
  }
  for (const [id, collection] of collections) {
    const flush = { position: saved.flushed, pageOf: () => collection.anchor };
    if (saved.flushed > 0 && isFlushedHead(collection.head, saved.slot, flush)) {
      collections.delete(id);
      yield createChunkWithoutPages(collection.key, undefined);
    } else collection.walkTrees();
  }
  for await (const { collection, page, object } of readPages(saved, collections)) {
    const chunk = collection.addPage(page, object);
    if (chunk !== undefined) yield chunk;
  }
  for (const collection of collections.values()) {
    if (collection.missingCount > 0) saved.onDamaged(collection.key);
    else if (!collection.isBegun) yield collection.takeChunk();
  }
}

async function* readPages<Owner>(saved: SavedSlot, collections: ReadonlyMap<CollectionId, Owner>) {
  const end = keyAfterPages(saved.slot);
  for await (const items of saved.read()) {
    for (const item of items) {
      const at = pageAt(item);
      if (at === undefined && Buffer.compare(item.key, end) > 0) return;
      const collection = at && collections.get(at.id);
      if (at && collection) yield { collection, page: at.page, object: item.object };
    }
  }
}

class Collection {
  readonly key: Buffer;
  readonly head: Sibling;
  anchor: StoredObject = EMPTY_OBJECT;
  /** Number of pages of the trees that have not been added yet. */
  missingCount = 0;
  isBegun = false;
  readonly #token: number;
  readonly #childrenOf = new Map<PageNumber, readonly PageNumber[]>();
  /** A sparse bitmap of the pages of the trees, in words of 32 bits. */
  readonly #reachable = new Map<number, number>();
  #pages: [PageNumber, Buffer][] = [];
  #bytes = 0;

  constructor(key: Buffer, head: Sibling, slot: Slot) {
    this.key = key;
    this.head = head;
    // The new id is the sum of the token and a time, so tokens must be spread over their 50 bits.
    const high = Math.floor(idOf(head) / 2 ** 32);
    const low = idOf(head) | 0;
    this.#token = hashWords(slot, high, low) * 2 ** 18 + (hashWords(~slot, low, high) >>> 14);
  }

  notePage(page: PageNumber, object: Buffer): void {
    if (page === ANCHOR) {
      this.anchor = decodeObject(Buffer.from(object));
      return;
    }
    const bytes = bytesOfPage(decodeObject(object));
    const children = bytes === undefined ? [] : childPagesOf(bytes);
    if (children.length > 0) this.#childrenOf.set(page, children);
  }

  walkTrees(): void {
    const unread = pagesOfHead(decodeEnvelope(this.head.value).head);
    for (let page = unread.pop(); page !== undefined; page = unread.pop()) {
      const word = Math.floor(page / 32);
      this.#reachable.set(word, (this.#reachable.get(word) ?? 0) | (1 << (page % 32)));
      this.missingCount += 1;
      unread.push(...(this.#childrenOf.get(page) ?? []));
      this.#childrenOf.delete(page);
    }
  }

  /** Returns a chunk if the page completes it. */
  addPage(page: PageNumber, object: Buffer): Chunk | undefined {
    const word = this.#reachable.get(Math.floor(page / 32)) ?? 0;
    const isReachable = (word & (1 << (page % 32))) !== 0;
    const bytes = isReachable ? bytesOfPage(decodeObject(object)) : undefined;
    if (bytes === undefined) return undefined;
    this.#pages.push([page, bytes]);
    this.#bytes += bytes.length;
    this.missingCount -= 1;
    return this.missingCount === 0 || this.#bytes >= CHUNK_BYTES ? this.takeChunk() : undefined;
  }

  takeChunk(): Chunk {
    const isLast = this.missingCount === 0;
    const chunk = {
      key: this.key,
      token: this.#token,
      isFirst: !this.isBegun,
      isLast,
      pages: this.#pages,
      value: isLast ? this.head : undefined,
    };
    this.isBegun = true;
    this.#pages = [];
    this.#bytes = 0;
    return chunk;
  }
}
