// Reads whole collections without their leaders, so that one slow node delays no urgent reader. All
// collections of a batch share one round for each level of their trees.
//
// A head that a majority has is committed, so a later read of a majority finds no page that is
// older than the head. Every change of a collection writes its head last. So a page belongs to the
// head unless it was written at a later position of the log.
//
// Replicas keep old pages only for the reads at a cut. In any other read, a collection that has
// changed since its head was read is left to its leader, which can freeze it (key-events.ts).

import { LOG, positionIn } from '../../../dynamo/causality/position.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import { type Chunk, TOKEN_COUNT } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { ANCHOR, pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { bytesOfPage, idOf } from '../../../log/leader/pages/anchor.ts';
import { isFlushedHead } from '../../../log/leader/pages/flushed-heads.ts';
import { decodeEnvelope, sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import { pagesOfHead } from '../../../parts/datatypes/head.ts';
import { childPagesOf } from '../../../parts/datatypes/tree/node.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { ChangedKey } from './change-listing.ts';
import {
  hasCompleteMajority,
  hasCompletePrimaries,
  type KeyRead,
  type ReadOptions,
  readMerged,
} from './merged-read.ts';
import type { Participants } from './participants.ts';

/** This many pages of the usual size fill one reply. */
const PAGES_PER_ROUND = 1_000;
/** Sending this many bytes from two further replicas takes longer than a second round. */
const BULK_BYTES = 256 * 1024;

export interface PagedHead extends Pick<ChangedKey, 'slot'> {
  readonly head: Sibling;
}

interface WantedPage extends ChangedKey {
  readonly collection: PagedHead;
  readonly number: PageNumber;
}

/** Returns all pages of the collections that need no leader. Rejects with NO_ANSWER. */
export async function readPagesOfReplicas<Head extends PagedHead>(
  participants: Participants,
  collections: readonly Head[],
  { isBulk }: ReadOptions,
): Promise<ReadonlyMap<Head, Chunk['pages']>> {
  const readable = await omitFlushed(participants, collections);
  const totalBytes = readable.reduce((sum, { head }) => sum + sizeOfValue(head), 0);
  const options = { isBulk: isBulk || totalBytes >= BULK_BYTES };
  const found = new Map<PagedHead, Chunk['pages'][number][]>(readable.map((each) => [each, []]));
  let unread = readable.flatMap((each) => {
    return namePages(each, pagesOfHead(decodeEnvelope(each.head.value).head));
  });
  while (unread.length > 0) {
    const reads = await readMerged(participants, unread.slice(0, PAGES_PER_ROUND), options);
    const children = reads.flatMap((read, index) => {
      const { collection, number } = unread[index] as WantedPage;
      const bytes = findPageOf(participants, collection.head, read);
      if (bytes === undefined) {
        found.delete(collection);
        return [];
      }
      found.get(collection)?.push([number, bytes]);
      return namePages(collection, childPagesOf(bytes));
    });
    unread = [...unread.slice(reads.length), ...children].filter((page) => {
      return found.has(page.collection);
    });
  }
  return found as Map<Head, Chunk['pages'][number][]>;
}

function namePages(collection: PagedHead, numbers: readonly PageNumber[]): WantedPage[] {
  if (numbers.length === 0) return [];
  const { head, slot } = collection;
  const id = idOf(head);
  return numbers.map((number) => {
    return { slot, key: pageKey({ slot, id, page: number }), reporters: [], collection, number };
  });
}

/** Returns the bytes of a page, unless they may not belong to the head. */
function findPageOf(participants: Participants, head: Sibling, read: KeyRead): Buffer | undefined {
  const [page, ...others] = read.merged.siblings;
  if (page === undefined || others.length > 0) return undefined;
  // A page from outside the log was loaded with the first head of its collection.
  const isLater =
    page.dot.actor === LOG && (head.dot.actor !== LOG || page.dot.counter > head.dot.counter);
  // The primaries have all writes of a cut, even while the new replicas of their slot are filled.
  const isComplete = participants.cut === undefined ? hasCompleteMajority : hasCompletePrimaries;
  return isLater || !isComplete(participants, read) ? undefined : bytesOfPage(read.merged);
}

/** Leaves the heads that may have outlived a flush to the leader (pages/flushed-heads.ts). */
async function omitFlushed<Head extends PagedHead>(
  participants: Participants,
  collections: readonly Head[],
): Promise<readonly Head[]> {
  const { context, scope } = participants;
  const position = positionIn(context.watermarks.keyspaceWatermarkOf(scope.keyspace));
  if (position === 0) return collections;
  // Only the anchor tells the age of a restored collection.
  const restored = collections.filter(({ head }) => idOf(head) <= TOKEN_COUNT);
  const anchors = restored.flatMap((each) => namePages(each, [ANCHOR]));
  const reads =
    anchors.length > 0 ? await readMerged(participants, anchors, { isBulk: false }) : [];
  const objects = new Map(reads.map(({ merged }, index) => [restored[index], merged]));
  return collections.filter((each) => {
    const pageOf = () => objects.get(each) ?? EMPTY_OBJECT;
    return !isFlushedHead(each.head, each.slot, { position, pageOf });
  });
}
