// Reads a collection from a snapshot, chunk by chunk (leader/maintenance/chunk-walk.ts).

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ChunkCursor } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { ANCHOR, pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { ChunkWalk, type WalkedChunk } from '../../../log/leader/maintenance/chunk-walk.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import { isFlushedHead } from '../../../log/leader/pages/flushed-heads.ts';
import type { CollectionId } from '../../../parts/datatypes/envelope.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { SnapshotSource } from './snapshot-source.ts';

/** Number of pages that one request asks for. An inner page has about as many children. */
export const PAGES_PER_REQUEST = 128;

/** Returns the chunk at the cursor, and the cursor of the next chunk unless it is the last. */
export async function readSnapshotChunk(
  source: SnapshotSource,
  keyspace: KeyspaceNumber,
  cursor: ChunkCursor,
): Promise<WalkedChunk> {
  const at = { keyspace, slot: slotOf(cursor.key), key: cursor.key };
  const value = await readValue(source, at);
  const walk = new ChunkWalk(cursor, value);
  if (value !== undefined) await addPages(source, { ...at, id: idOf(value) }, walk);
  return walk.finish();
}

/** Returns the newest value of the key, unless it has expired or a flush has ended it. */
async function readValue(source: SnapshotSource, at: KeyAt): Promise<Sibling | undefined> {
  const [value] = liveSiblings(await readObject(source, at), source.wallMs());
  return value === undefined || (await isFlushed(source, at, value)) ? undefined : value;
}

/** Whether the value is a head that a flush has ended. */
export async function isFlushed(source: SnapshotSource, at: SlotAt, value: Sibling) {
  const position = await source.findFlushedPosition(at.keyspace);
  if (position === 0) return false;
  const key = pageKey({ slot: at.slot, id: idOf(value), page: ANCHOR });
  const anchor = await readObject(source, { ...at, key });
  return isFlushedHead(value, at.slot, { position, pageOf: () => anchor });
}

async function readObject(source: SnapshotSource, at: KeyAt): Promise<StoredObject> {
  return (await source.readMerged(at, [at.key]))[0] as StoredObject;
}

async function addPages(
  source: SnapshotSource,
  collection: SlotAt & { readonly id: CollectionId },
  walk: ChunkWalk,
): Promise<void> {
  const { id, slot } = collection;
  const fetched = new Map<PageNumber, StoredObject>();
  for (let page = walk.nextPage; page !== undefined; page = walk.nextPage) {
    if (!fetched.has(page)) {
      const upcoming = walk.listUpcoming(PAGES_PER_REQUEST);
      const wanted = upcoming.filter((each) => !fetched.has(each));
      const keys = wanted.map((each) => pageKey({ slot, id, page: each }));
      const objects = await source.readMerged(collection, keys);
      for (const [index, object] of objects.entries()) fetched.set(wanted[index]!, object);
    }
    walk.add(fetched.get(page) as StoredObject);
  }
}
