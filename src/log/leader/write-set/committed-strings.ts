// Reads many bytes of a paged string for a batch. The batch has claimed and will check the key,
// whose head determines all pages. So the committed pages that this node has at hand are copied
// straight from storage, and only the other pages get a record, a lock and a check.

import type { Slot } from '../../../base/ids.ts';
import { peekPages } from '../../../dynamo/local-data/string-pages.ts';
import type { StoredPages } from '../../../dynamo/protocol/execution.ts';
import {
  type ByteRange,
  countBytes,
  resolveRanges,
  type StringValue,
} from '../../../parts/datatypes/strings/excerpt.ts';
import {
  CHUNK_BYTES,
  type PagedString,
  StringBuilder,
} from '../../../parts/datatypes/strings/paged-string.ts';
import type { Reads } from './reads.ts';
import type { WriteSet } from './write-set.ts';

interface StringRead {
  readonly ranges: readonly ByteRange[] | undefined;
  readonly pages: StoredPages & { readonly slot: Slot };
  readonly writeSet: WriteSet;
}

/** What all runs of a batch know about the pages of one string. */
interface KnownString {
  /** The length of the longest read, which Reads.bytes includes. */
  countedLength: number;
  /** The last whole value without pages of this batch, so that no undo can change it. */
  whole?: { readonly root: Buffer; readonly value: Buffer };
}

const stringsOfBatches = new WeakMap<Reads, Map<string, KnownString>>();

/** Returns and throws like PagedString.read(). */
export function readCommittedString(string: PagedString, read: StringRead): StringValue {
  const { pages, ranges, writeSet } = read;
  const length = countBytes(resolveRanges(ranges, string.length));
  // An edit needs the records of the few pages that it reads.
  if (length <= CHUNK_BYTES) return string.read(ranges, pages);
  const known = findKnownString(read);
  const { whole } = known;
  const isWhole = length === string.length;
  if (isWhole && whole?.value.length === length && whole.root.equals(string.root)) {
    return { value: whole.value };
  }
  const isCounted = length <= known.countedLength;
  if (!isCounted) writeSet.checkReadBytes();
  const { context, keyspace, reads } = writeSet;
  const peek = peekPages(context.engine, {
    keyspace: keyspace.number,
    slot: pages.slot,
    id: pages.id,
  });
  const builder = new StringBuilder(string, ranges);
  const missing = builder.fill(peek);
  if (!isCounted) {
    reads.bytes += Math.min(builder.copiedBytes, length - known.countedLength);
    known.countedLength = length;
  }
  const bytes = missing.length === 0 ? builder.finish() : builder.finishFrom(pages);
  const isUndoable = missing.length > 0 && !writeSet.isEmpty;
  // The zeros of a sparse string are not counted, and so they must not be kept.
  const isSparse = 2 * builder.copiedBytes < length;
  if (isWhole && !isUndoable && !isSparse) known.whole = { root: string.root, value: bytes.value };
  return bytes;
}

function findKnownString({ pages, writeSet }: StringRead): KnownString {
  const strings = stringsOfBatches.getOrInsertComputed(writeSet.reads, () => new Map());
  return strings.getOrInsert(`${pages.slot}:${pages.id}`, { countedLength: 0 });
}
