// Lists the objects of a range of slots for a backup or an export.

import { BatchItems } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { CopiesReply, CopyRequest } from '../../../dynamo/protocol/messages/messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import {
  KeySpan,
  type Reader,
  type ScanPortion,
  type ScanRange,
} from '../../../parts/storage/engine.ts';

/** Maximum size of a response, excluding its last object. */
const RESPONSE_BYTES = 1024 * 1024;
/** Number of entries read from the engine at a time, which takes a fraction of a millisecond. */
const SCAN_ENTRIES = 256;
/** Room for the heads of the last portion's items, and for a last object of a usual size. */
const SPARE_BYTES = 32 * 1024;
/**
 * A response ends after this many portions that removed keys have cut short. Otherwise a request
 * would pass over all purged keys of a large slot, and time out.
 */
const SHORT_PORTIONS_MAX = 8;

/** Handles a `copy-slots` request. Rejects with the errors of Engine.scan. */
export async function listCopies(
  { budget, engine, view }: ReplicationContext,
  { keyspace, from, toSlot }: Omit<CopyRequest, 'kind'>,
  reader: Reader = engine,
): Promise<CopiesReply> {
  const items = new BatchItems();
  const key = new KeySpan();
  const { slot: fromSlot, after } = from;
  let range: ScanRange | undefined = { keyspace, fromSlot, toSlot, ...(after && { after }) };
  let last = 0;
  let shortPortions = 0;
  while (
    range !== undefined &&
    items.length < RESPONSE_BYTES &&
    shortPortions < SHORT_PORTIONS_MAX
  ) {
    await budget.turn('backup');
    const portion: ScanPortion = await reader.scan(range, {
      entriesMax: SCAN_ENTRIES,
      bytesMax: RESPONSE_BYTES - items.length,
      copiesLazily: true,
      isSinglePass: true,
    });
    if (portion.next !== undefined) items.reserve(RESPONSE_BYTES + SPARE_BYTES);
    for (const entry of portion.entries) {
      const { length } = entry.value;
      const at = items.begin(key.of(entry), length);
      items.buffer.set(entry.value, at);
      items.end(at, at + length);
      last = Math.max(last, entry.sequence);
    }
    if (portion.entries.length < SCAN_ENTRIES) shortPortions += 1;
    range = portion.next;
  }
  if (view.keyspace(keyspace).durability === 'fsync') await engine.whenDurable(last);
  const next = range && { slot: range.fromSlot, after: range.after };
  return { kind: 'copies', items: items.view(), next };
}
