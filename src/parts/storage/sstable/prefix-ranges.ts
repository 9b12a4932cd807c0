// The keys that a scan by prefix looks for. Tables are sorted by slot first, so these keys form one
// range in each slot:
//
//   slot 7                    slot 8                    slot 9
//   cart:3 [user:1 user:5]    cart:1 [] zone:2          [user:2] zone:7
//
// A cursor reads only the blocks that overlap one of these ranges. If the table has a prefix index
// (prefix-index.ts), only the slots that the index names have a range.

import { type ByteSpan, NO_BYTES } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { REMOVAL, TABLE_KEY_PREFIX_BYTES, type TableEntry, type TableKey } from '../table-entry.ts';

export class PrefixRanges {
  readonly keyspace: number;
  readonly prefix: Buffer;
  readonly slots: SlotSet;

  constructor(keyspace: number, prefix: Buffer, slots: SlotSet) {
    this.keyspace = keyspace;
    this.prefix = prefix;
    this.slots = slots;
  }

  /**
   * Whether a range may have a key between the table keys `lowest` and `highest`, both inclusive.
   * They may be separators, which can end before the slot does. Without `highest` there is no end.
   */
  overlaps(lowest: ByteSpan, highest: ByteSpan | undefined): boolean {
    const isPassed = this.#compareWithPrefix(lowest) > 0;
    const from = this.#slotOf(lowest) + (isPassed ? 1 : 0);
    const slot = this.slots.findFrom(Math.max(0, from) as Slot);
    if (slot === undefined) return false;
    if (highest === undefined) return true;
    const lastSlot = this.#slotOf(highest);
    return slot < lastSlot || (slot === lastSlot && this.#compareWithPrefix(highest) >= 0);
  }

  /** The result is below all slots for an earlier keyspace, and above them for a later keyspace. */
  #slotOf({ bytes, from, length }: ByteSpan): number {
    const keyspace = length > 0 ? (bytes[from] as number) : 0;
    const high = length > 1 ? (bytes[from + 1] as number) : 0;
    const low = length > 2 ? (bytes[from + 2] as number) : 0;
    return (keyspace - this.keyspace) * 2 ** 16 + ((high << 8) | low);
  }

  /** Returns whether the key lies before the range of its slot (< 0), in it (0), or after it. */
  #compareWithPrefix({ bytes, from, length }: ByteSpan): number {
    const { prefix } = this;
    for (let index = 0, at = TABLE_KEY_PREFIX_BYTES; index < prefix.length; index++, at++) {
      if (at >= length) return -1;
      const difference = (bytes[from + at] as number) - (prefix[index] as number);
      if (difference !== 0) return difference;
    }
    return 0;
  }
}

/** Whether the key that follows the keyspace and the slot begins with the prefix. */
export function hasPrefix(key: TableKey, prefix: Buffer): boolean {
  for (let index = 0; index < prefix.length; index++) {
    if (key[TABLE_KEY_PREFIX_BYTES + index] !== prefix[index]) return false;
  }
  return true;
}

const PROGRESS_SEQUENCE = -1;

/**
 * Returns the entry with which a source reports that it has searched up to `key`. A source may
 * search for long without a match, and these entries let the merge end a portion meanwhile. The key
 * must lack the prefix, so that no real entry of the scan has the same key.
 */
export function progressAt(key: TableKey): TableEntry {
  const missingBytes = Math.max(0, TABLE_KEY_PREFIX_BYTES - key.length);
  const whole = Buffer.concat([key], key.length + missingBytes);
  return { key: whole, kind: REMOVAL, sequence: PROGRESS_SEQUENCE, value: NO_BYTES };
}

export function isProgress({ sequence }: TableEntry): boolean {
  return sequence === PROGRESS_SEQUENCE;
}
