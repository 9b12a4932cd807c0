// Finds the heads of the collections in a part of a backup, without decoding its strings.

import { ByteReader } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import { type ChunkValue, readChunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import type { SlotPart } from '../slot-reads/slot-part.ts';

/** The keyspace is not part of an item. */
const ANY_KEYSPACE = 0 as KeyspaceNumber;

export interface SavedHead {
  readonly key: Buffer;
  readonly head: Pick<ChunkValue, 'isCollection' | 'value'>;
}

/** Throws BAD_BYTES. */
export function* listSavedHeads({ isChunk, items }: SlotPart): Generator<SavedHead> {
  if (isChunk) {
    const { key, value } = readChunk(new ByteReader(items));
    if (value !== undefined && isHead(value)) yield { key, head: value };
    return;
  }
  const plain = new PlainObject();
  for (const reader = new ItemReader(ANY_KEYSPACE, items); reader.next(); ) {
    const { key, value } = reader;
    // In a delta, an empty object removes its key.
    if (value.length === 0 || isPageSpan(key)) continue;
    if (plain.read(value.bytes, value.from, value.length)) continue;
    const { siblings } = decodeObject(value.view());
    for (const head of siblings.filter(isHead)) yield { key: key.view(), head };
  }
}

/** An expired collection may have lost its bytes. */
function isHead({ isCollection, value }: SavedHead['head']): boolean {
  return isCollection === true && value.length > 0;
}
