// Puts the bytes of paged strings into a portion of an export. Merge functions and siblings need
// whole values.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import type { SlotAt } from '../../../dynamo/protocol/addressing.ts';
import { pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { bytesOfPage, idOf } from '../../../log/leader/pages/anchor.ts';
import { PAGE_MISSING } from '../../../log/leader/write-set/write-set-pages.ts';
import { type PagedString, StringBuilder } from '../../../parts/datatypes/strings/paged-string.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { Copies } from '../slot-reads/quorum-copies.ts';
import { replacePagedStrings, withWholeStrings } from '../slot-reads/whole-strings.ts';
import { isFlushed, PAGES_PER_REQUEST } from './snapshot-chunks.ts';
import type { SnapshotSource } from './snapshot-source.ts';

/** See replacePagedStrings(). */
export function assembleStrings(
  source: SnapshotSource,
  keyspace: KeyspaceNumber,
  copies: Copies,
): Promise<Copies> {
  return replacePagedStrings(copies, source.wallMs(), ({ slot }, stored) => {
    return withWholeStrings(stored, source.wallMs(), (head, string) => {
      return readString(source, { keyspace, slot }, head, string);
    });
  });
}

async function readString(source: SnapshotSource, at: SlotAt, head: Sibling, string: PagedString) {
  if (await isFlushed(source, at, head)) return undefined;
  const pages = new Map<PageNumber, Buffer>();
  const lookUp = (page: PageNumber) => pages.get(page);
  const builder = new StringBuilder(string, undefined);
  for (;;) {
    const missing = builder.fill(lookUp, PAGES_PER_REQUEST);
    if (missing.length === 0) return builder.finish().value;
    const keys = missing.map((page) => pageKey({ slot: at.slot, id: idOf(head), page }));
    for (const [index, object] of (await source.readMerged(at, keys)).entries()) {
      const bytes = bytesOfPage(object);
      if (bytes === undefined) throw PAGE_MISSING;
      pages.set(missing[index] as PageNumber, bytes);
    }
  }
}
