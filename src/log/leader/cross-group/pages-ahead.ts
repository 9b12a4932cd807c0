// Has the leaders log the pages of large new collections ahead of a transaction across groups, as
// locking/log-ahead.ts does within a group. Each request also locks the anchors of its pages, which
// keeps the sweeper away until the transaction has ended.

import { ByteWriter } from '../../../base/bytes.ts';
import { writeObject } from '../../../dynamo/causality/object-format.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import { ANCHOR, type PageAt, pageAt, pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { newPagesOf } from '../locking/large-entry.ts';
import { type BatchRecord, nameOfPage } from '../write-set/batch-record.ts';
import type { WriteSet } from '../write-set/write-set.ts';
import type { RemoteReads, RetryCause } from './remote-reads.ts';

/** Removes the pages from the write set. Resolves with a cause if the transaction must abort. */
export async function logPagesAhead(
  writeSet: WriteSet,
  reads: RemoteReads,
): Promise<RetryCause | undefined> {
  for (const part of newPagesOf(writeSet)) {
    for (const [group, pages] of Map.groupBy(part, ({ slot }) => reads.groupOf(slot))) {
      const w = new ByteWriter();
      for (const page of pages) page.writeItem(w, page.toObject(), writeObject);
      const anchors = anchorsOf(pages);
      const reply = await group.lock(anchors, w.view());
      if (reply === undefined) return group.failure === undefined ? 'conflict' : 'failure';
      const locked = reply.keys.filter(({ obstacle }) => obstacle === undefined);
      if (locked.length < anchors.length) return 'failure';
      for (const page of pages) writeSet.forget(page);
    }
  }
  return undefined;
}

function anchorsOf(pages: readonly BatchRecord[]): SlotKey[] {
  const anchors = new Map<string, PageAt>();
  for (const { at } of pages) {
    const anchor = { ...(pageAt(at) as PageAt), page: ANCHOR };
    anchors.set(nameOfPage(anchor), anchor);
  }
  return Array.from(anchors.values(), (anchor) => ({ slot: anchor.slot, key: pageKey(anchor) }));
}
