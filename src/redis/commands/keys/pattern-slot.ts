// Tells whether the keys that match a pattern are in one slot, for SORT and the listings of keys.

import { literalPrefix } from '../../../base/glob.ts';
import type { Slot } from '../../../base/ids.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';

/**
 * Returns the only slot that can hold keys matching a pattern with a hash tag, such as `{user1}:*`,
 * or undefined if the keys may be in any slot.
 */
export function onlySlotOf(pattern: Buffer): Slot | undefined {
  const prefix = literalPrefix(pattern);
  if (prefix.length === pattern.length) return slotOf(pattern);
  const opening = prefix.indexOf('{');
  const closing = opening < 0 ? -1 : prefix.indexOf('}', opening + 1);
  return closing > opening + 1 ? slotOf(prefix) : undefined;
}
