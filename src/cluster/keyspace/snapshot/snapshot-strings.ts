// Puts the bytes of paged strings into a portion of an export. Merge functions and siblings need
// whole values.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject, encodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import type { SlotAt } from '../../../dynamo/protocol/addressing.ts';
import { pageKey } from '../../../dynamo/protocol/page-keys.ts';
import { bytesOfPage, idOf } from '../../../log/leader/pages/anchor.ts';
import { PAGE_MISSING } from '../../../log/leader/write-set/write-set-pages.ts';
import { type PagedString, StringBuilder } from '../../../parts/datatypes/strings/paged-string.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { CopiesPortion } from '../slot-reads/quorum-copies.ts';
import { decodeItems, encodeItems } from '../slot-reads/slot-items.ts';
import { readPart, writePart } from '../slot-reads/slot-part.ts';
import { withWholeStrings } from '../slot-reads/whole-strings.ts';
import { isFlushed, PAGES_PER_REQUEST } from './snapshot-chunks.ts';
import type { SnapshotSource } from './snapshot-source.ts';

/** A portion ends early once its assembled strings have this size. */
const ASSEMBLED_BYTES_MAX = 1024 * 1024;

const plain = new PlainObject();

/** The digests and key counts of the parts remain those of the stored objects. */
export async function assembleStrings(
  source: SnapshotSource,
  keyspace: KeyspaceNumber,
  { next, parts }: CopiesPortion,
): Promise<CopiesPortion> {
  const w = new ByteWriter(parts.length);
  let assembledBytes = 0;
  for (const r = new ByteReader(parts); r.left > 0;) {
    const part = readPart(r);
    const items = decodeItems(part.items);
    for (const [index, { key, object, slot }] of items.entries()) {
      if (plain.read(object, 0, object.length)) continue;
      const stored = decodeObject(object);
      const whole = await withWholeStrings(stored, source.wallMs(), (head, string) => {
        return readString(source, { keyspace, slot }, head, string);
      });
      if (whole === stored) continue;
      const encoded = encodeObject(whole);
      items[index] = { slot, key, object: encoded };
      assembledBytes += encoded.length;
      if (assembledBytes < ASSEMBLED_BYTES_MAX) continue;
      writePart(w, { ...part, isLast: false, items: encodeItems(items.slice(0, index + 1)) });
      return { parts: w.view(), next: { slot, after: key } };
    }
    writePart(w, { ...part, items: encodeItems(items) });
  }
  return { parts: w.view(), next };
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
