// Drops the slots that this node has given up after they have migrated to other nodes. The local
// copies must be removed, because they would be mistaken for current data if the node got the slot
// back later.
//
// Before it drops a slot, the node switches to a new actor, because the slot contains writes of the
// current actor (own-actor.ts). Copies that are kept for an unreachable node stay until their hints
// are delivered.

import type { Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { RoundMember } from '../tombstone-gc/round-member.ts';
import { dropSlots } from './corruption-repair.ts';

/**
 * Call this function once all nodes that hold slots have adopted the topology. Returns whether
 * nothing is left to drop. Rejects with the errors of Engine.write.
 */
export async function dropGivenUp(
  context: ReplicationContext,
  rounds: RoundMember,
): Promise<boolean> {
  const { log } = context;
  let isDone = true;
  for (const keyspace of context.keyspaces) {
    const given = givenUpIn(context, keyspace);
    if (given.length === 0) continue;
    const dropped = await dropIn(context, rounds, keyspace, given);
    if (dropped < given.length) isDone = false;
    if (dropped > 0) log.info('given-up slots dropped', { keyspace: keyspace.name, dropped });
  }
  return isDone;
}

/** Number of slots dropped in one event-loop tick, which takes at most a few milliseconds. */
const SLOTS_TOGETHER = 128;

/** Returns the number of dropped slots. */
async function dropIn(
  context: ReplicationContext,
  rounds: RoundMember,
  keyspace: Keyspace,
  given: readonly Slot[],
): Promise<number> {
  const { actor, clock, hints, replica, view } = context;
  const record = replica.beginRecord(keyspace.number);
  try {
    await actor.renewed();
    const free: Slot[] = [];
    for (const slot of given) if (!(await hints.isAny(slot))) free.push(slot);
    let dropped = 0;
    for (let from = 0; from < free.length; from += SLOTS_TOGETHER) {
      // In the meantime, hinted copies may have arrived, and the node may have regained slots.
      const written = replica.slotsWritten(record);
      const slots = free.slice(from, from + SLOTS_TOGETHER).filter((slot) => {
        return !written.has(slot) && !view.holders(keyspace, slot).includes(view.self);
      });
      dropSlots(context, rounds, keyspace, slots, 'giveUp');
      dropped += slots.length;
      await new Promise<void>((resolve) => clock.after(0, resolve));
    }
    return dropped;
  } finally {
    replica.endRecord(record);
  }
}

/**
 * Returns the given-up slots that still have data, or that have no keys but still have a purge
 * watermark.
 */
function givenUpIn({ engine, view, watermarks }: ReplicationContext, keyspace: Keyspace): Slot[] {
  const others = SlotSet.ALL.without(view.heldBy(keyspace, view.self));
  const slots = watermarks.ownIn(keyspace.number, others).map(({ slot }) => slot);
  const words = engine.digests(keyspace.number)?.words;
  if (words === undefined) return slots;
  for (const { fromSlot, toSlot } of others.spans()) {
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      if (words[2 * slot] !== 0 || words[2 * slot + 1] !== 0) slots.push(slot);
    }
  }
  return [...SlotSet.of(slots)];
}
