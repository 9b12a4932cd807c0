// Inspects the parts of a backup, for decisions that the CLI makes before it changes anything.

import { ByteReader } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { liveSiblings } from '../../causality/siblings.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import { isPageSpan } from '../../protocol/page-keys.ts';
import { readPart } from './slot-part.ts';

export interface SavedCopy {
  readonly key: Buffer;
  /** The encoded object: its values, and which node wrote them when. */
  readonly object: Buffer;
}

/** The copies in a sequence of encoded parts, as views of `parts`. Throws BAD_BYTES. */
export function* readCopies(keyspace: KeyspaceNumber, parts: Buffer): Generator<SavedCopy> {
  const reader = new ByteReader(parts);
  while (reader.left > 0) {
    const part = readPart(reader);
    if (part.isChunk) continue;
    for (const items = new ItemReader(keyspace, part.items); items.next(); ) {
      if (!isPageSpan(items.key)) yield { key: items.key.view(), object: items.value.view() };
    }
  }
}

/** The number of siblings that are neither deleted nor expired. Throws BAD_BYTES. */
export function countValues({ object }: SavedCopy, wallMs: number): number {
  return liveSiblings(decodeObject(object), wallMs).length;
}
