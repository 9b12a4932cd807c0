// Encodes the write set of a large transaction, with final positions in place of its provisional
// positions. No second copy of the objects is kept, because the garbage collection for so many
// objects would stop the node.

import { ByteWriter } from '../../../base/bytes.ts';
import { writeObject } from '../../../dynamo/causality/object-format.ts';
import { type Renumbering, renumbered } from '../../../dynamo/causality/renumbering.ts';
import { TRANSACTION_BYTES_MAX } from '../../../dynamo/protocol/execution.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';
import type { EncodedWrites } from '../write-set/overlay.ts';
import type { WriteSet } from '../write-set/write-set.ts';

/** New pages beyond this size are logged ahead of their transaction, in entries of this size. */
export const AHEAD_ENTRY_BYTES = 4 * 1024 * 1024;
/** Number of objects that are renumbered in one step. */
const STEP_OBJECTS = 1_024;

/** Returns the number of positions that other batches may need between the steps of renumber(). */
export function renumberingGapOf({ records }: WriteSet): number {
  return records.length - (records.length % STEP_OBJECTS);
}

/** Returns the entry with the positions after `last`. */
export function* renumber(writeSet: WriteSet, last: number): Steps<EncodedWrites> {
  const distance = writeSet.base - last;
  const renumbering = renumberingOf(writeSet, (position) => position - distance);
  const w = new ByteWriter(writeSet.bytes);
  // The keys that the transaction has only read are not kept until the entry is applied.
  const records = new Map<string, BatchRecord>();
  for (const record of writeSet.records) {
    if (record.written === undefined) continue;
    record.writeItem(w, renumbered(record.toObject(), renumbering), writeObject);
    record.object = undefined;
    records.set(record.name, record);
    if (records.size % STEP_OBJECTS === 0) yield;
  }
  return { position: writeSet.position - distance, items: w.view(), records, renumbering };
}

/** Yields the pages of new collections, in parts that each fit into an entry. */
export function* newPagesOf({ records }: WriteSet): Generator<BatchRecord[]> {
  let pages: BatchRecord[] = [];
  let partBytes = 0;
  for (const record of records) {
    if (!record.isNew || record.written === undefined) continue;
    if (partBytes >= AHEAD_ENTRY_BYTES || partBytes + record.entryBytes > TRANSACTION_BYTES_MAX) {
      yield pages;
      pages = [];
      partBytes = 0;
    }
    pages.push(record);
    partBytes += record.entryBytes;
  }
  yield pages;
}

/** Returns the items of an entry at `position` with the pages. */
export function encodeAhead(writeSet: WriteSet, pages: BatchRecord[], position: number): Buffer {
  const w = new ByteWriter(AHEAD_ENTRY_BYTES);
  const renumbering = renumberingOf(writeSet, () => position);
  for (const page of pages) {
    page.writeItem(w, renumbered(page.toObject(), renumbering), writeObject);
  }
  return w.view();
}

function renumberingOf({ base, keyspace }: WriteSet, finalOf: Renumbering['finalOf']): Renumbering {
  return {
    finalOf: (position) => (position > base ? finalOf(position) : position),
    hasTimes: keyspace.isLinearizable,
  };
}
