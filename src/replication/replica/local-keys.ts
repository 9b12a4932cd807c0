// Counts the keys that this node stores.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import type { ReplicationContext } from './context.ts';

/** Returns the number of live keys that this node stores in the given slots. */
export function countLocalKeys(
  { engine, expiring }: ReplicationContext,
  keyspace: KeyspaceNumber,
  slots: SlotSet,
): number {
  if (engine.digests(keyspace) === undefined) return 0;
  let sum = -expiring.expiredIn(keyspace, slots);
  for (const { fromSlot, toSlot } of slots.spans()) {
    for (let slot = fromSlot; slot <= toSlot; slot++) sum += engine.countOf(keyspace, slot);
  }
  return Math.max(0, sum);
}
