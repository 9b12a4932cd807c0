// Inspects the parts of a backup, for exports, and for decisions that the CLI makes before it
// changes anything.

import { ByteReader } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { liveSiblings } from '../../../dynamo/causality/siblings.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import {
  type Chunk,
  type ChunkValue,
  readChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import { NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { SlotItem } from './slot-items.ts';
import { decodeParts } from './slot-part.ts';

/** The number of siblings that are neither deleted nor expired. Throws BAD_BYTES. */
export function countValues({ object }: SlotItem, wallMs: number): number {
  return liveSiblings(decodeObject(object), wallMs).length;
}

/** A key that needs no pages, with its values, newest first. */
export interface InlineKey {
  readonly key: Buffer;
  readonly values: readonly ChunkValue[];
}

/** Yields the chunks in the parts, and the other keys that had a value at `nowMs`. */
export function* readContents(
  keyspace: KeyspaceNumber,
  parts: Buffer,
  nowMs: number,
): Generator<Chunk | InlineKey, void> {
  for (const { isChunk, items } of decodeParts(parts)) {
    if (isChunk) {
      yield readChunk(new ByteReader(items));
      continue;
    }
    for (const item = new ItemReader(keyspace, items); item.next();) {
      if (isPageSpan(item.key)) continue;
      const values = liveSiblings(decodeObject(item.value.view()), nowMs);
      const [newest] = values;
      if (newest !== undefined && idOf(newest) === NO_PAGES) yield { key: item.key.view(), values };
    }
  }
}
