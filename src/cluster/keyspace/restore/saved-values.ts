// Finds the heads of the collections, and the tables of active-active keys, in a part of a backup.
// It decodes no plain string.

import { ByteReader } from '../../../base/bytes.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import { type ChunkValue, readChunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import { ANY_KEYSPACE } from '../slot-reads/slot-items.ts';
import type { SlotPart } from '../slot-reads/slot-part.ts';

export interface SavedValue {
  readonly key: Buffer;
  readonly saved: ChunkValue & Pick<Sibling, 'table'>;
}

/** Yields at least the heads, and the siblings with a table. Throws BAD_BYTES. */
export function* listSavedValues({ isChunk, items }: SlotPart): Generator<SavedValue, undefined> {
  if (isChunk) {
    const { key, value } = readChunk(new ByteReader(items));
    if (value !== undefined) yield { key, saved: value };
    return;
  }
  const plain = new PlainObject();
  for (const reader = new ItemReader(ANY_KEYSPACE, items); reader.next();) {
    const { key, value } = reader;
    // In a delta, an empty object removes its key.
    if (value.length === 0 || isPageSpan(key)) continue;
    if (plain.read(value.bytes, value.from, value.length)) continue;
    const { siblings } = decodeObject(value.view());
    for (const saved of siblings) yield { key: key.view(), saved };
  }
}

/** An expired collection may have lost its bytes. */
export function isHead({ isCollection, value }: ChunkValue): boolean {
  return isCollection === true && value.length > 0;
}
