// Counts the keys that this node stores.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { sumOf } from '../../base/lists/sums.ts';
import { SlotSet, type SlotSpan } from '../../base/slot-set.ts';
import type { NodeEngine } from './node-engine.ts';

interface CountContext {
  readonly engine: NodeEngine;
  /** Knows how many of the keys that the engine counts have expired (expiry/expiring-keys.ts). */
  readonly expiring: { expiredIn(keyspace: KeyspaceNumber, slots: SlotSet): number };
}

/** Returns the number of live keys that this node stores in the given slots. */
export function countLocalKeys(
  { engine, expiring }: CountContext,
  keyspace: KeyspaceNumber,
  slots: SlotSet,
): number {
  const stored = countStoredKeys(engine, keyspace, slots.spans());
  return stored === 0 ? 0 : Math.max(0, stored - expiring.expiredIn(keyspace, slots));
}

/** Like countLocalKeys(), but includes the expired keys that are not erased yet. */
export function countStoredKeys(
  engine: Pick<NodeEngine, 'countIn' | 'digests'>,
  keyspace: KeyspaceNumber,
  spans: readonly SlotSpan[] = SlotSet.ALL.spans(),
): number {
  if (engine.digests(keyspace) === undefined) return 0;
  return sumOf(spans, ({ fromSlot, toSlot }) => engine.countIn({ keyspace, fromSlot, toSlot }));
}

/**
 * Returns the slots in which this node stores keys or tombstones. Reading the digests is several
 * times faster than asking the engine about each slot.
 */
export function listUsedSlots(
  engine: NodeEngine,
  keyspace: KeyspaceNumber,
  { fromSlot, toSlot }: SlotSpan,
): Slot[] {
  const words = engine.digests(keyspace)?.words;
  const slots: Slot[] = [];
  if (words === undefined) return slots;
  for (let slot = fromSlot; slot <= toSlot; slot++) {
    if (words[2 * slot] !== 0 || words[2 * slot + 1] !== 0) slots.push(slot);
  }
  return slots;
}
