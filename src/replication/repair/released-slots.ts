// Drops the slots that this node has given up, after they have moved to others. Their copies must
// not stay: if the node gets the slot back later, they would be taken for current.
//
// Before it forgets a slot, the node continues as a new actor, because the slot contains writes of
// the present one (own-actor.ts). Copies that are kept for an absent node stay until their hints
// are delivered.

import type { Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { RoundMember } from '../tombstone-gc/round-member.ts';
import { dropSlots } from './corruption-repair.ts';

/**
 * Call this when all nodes that hold slots have taken the topology. Returns whether nothing is left
 * to be dropped. Rejects as Engine.write.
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

/** Slots that are dropped in one turn of the event loop: a few milliseconds, at most. */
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
      // Meanwhile copies may have come with hints, and the node may have got slots back.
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

/** Also those without a key that still have a purge watermark. */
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
