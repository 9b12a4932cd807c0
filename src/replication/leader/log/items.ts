// Builds the items of log entries and checks, in the format of protocol/batch-items.ts.

import type { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { writeObject } from '../../../causality/object-format.ts';
import type { StoredObject } from '../../../causality/stored-object.ts';
import type { KeyAt } from '../../../protocol/addressing.ts';

/** The size of an item in addition to its key and its bytes. */
export const ITEM_HEAD_BYTES = 8;

export function writeItem(w: ByteWriter, slot: Slot, key: Buffer, bytes: Buffer): void {
  w.u16(slot);
  w.u16(key.length);
  w.u32(bytes.length);
  w.raw(key);
  w.raw(bytes);
}

/** Like writeItem(), but encodes the object in place. */
export function writeObjectItem(w: ByteWriter, { slot, key }: KeyAt, object: StoredObject): void {
  w.u16(slot);
  w.u16(key.length);
  const lengthAt = w.length;
  w.u32(0);
  w.raw(key);
  const from = w.length;
  writeObject(w, object);
  w.patchU32(lengthAt, w.length - from);
}
