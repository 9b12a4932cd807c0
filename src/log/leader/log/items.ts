// Builds the items of log entries and checks, in the format of protocol/messages/batch-items.ts.

import type { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { CheckRequest } from '../../../dynamo/protocol/messages/log-messages.ts';

/** The size of an item in addition to its key and its bytes. */
export const ITEM_HEAD_BYTES = 8;

export function writeItem(w: ByteWriter, slot: Slot, key: Buffer, bytes: Buffer): void {
  w.u16(slot);
  w.u16(key.length);
  w.u32(bytes.length);
  w.raw(key);
  w.raw(bytes);
}

/** Returns the items of a check that follow the first `count`, or undefined if there are none. */
export function itemsAfter({ keyspace, items }: CheckRequest, count: number): Buffer | undefined {
  for (const reader = new ItemReader(keyspace, items); reader.next();) {
    if (reader.index === count) return reader.fromCurrent();
  }
  return undefined;
}
