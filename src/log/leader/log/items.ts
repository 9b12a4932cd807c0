// Builds the items of log entries and checks, in the format of protocol/messages/batch-items.ts.

import type { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';

/** The size of an item in addition to its key and its bytes. */
export const ITEM_HEAD_BYTES = 8;

export function writeItem(w: ByteWriter, slot: Slot, key: Buffer, bytes: Buffer): void {
  w.u16(slot);
  w.u16(key.length);
  w.u32(bytes.length);
  w.raw(key);
  w.raw(bytes);
}
