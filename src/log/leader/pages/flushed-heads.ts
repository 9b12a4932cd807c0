// A flush erases all logged writes up to a position, but neither at one moment nor on all replicas
// at once. A leader may therefore change a collection whose pages are about to be erased, and the
// head that it writes outlives them. Such a write is concurrent with the flush, so it is ordered
// before it: a collection that was created before a flush does not exist after it.

import type { Slot } from '../../../base/ids.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { TOKEN_COUNT } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { ANCHOR, type PageAt } from '../../../dynamo/protocol/page-keys.ts';
import { NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { idOf } from './anchor.ts';

export interface LastFlush {
  /** The position up to which the last flush that this node knows has erased the log's writes. */
  readonly position: number;
  /** Returns the current object of a page. */
  pageOf(at: PageAt): StoredObject;
}

/** Whether the sibling is the head of a collection that the flush has ended. */
export function isFlushedHead(sibling: Sibling, slot: Slot, flush: LastFlush): boolean {
  if (!sibling.isCollection) return false;
  const isErased = ({ dot }: Sibling) => dot.actor === LOG && dot.counter <= flush.position;
  if (isErased(sibling)) return true;
  const id = idOf(sibling);
  if (id === NO_PAGES) return false;
  // The id is the position at which the collection got its first page, unless it was restored.
  if (id > TOKEN_COUNT) return id <= flush.position;
  return flush.pageOf({ slot, id, page: ANCHOR }).siblings.every(isErased);
}
