// Drops the slots that this node has given up after they have migrated to other nodes. The local
// copies must be removed, because they would be mistaken for current data if the node got the slot
// back later.
//
// Before it drops a slot, the node switches to a new actor, because the slot contains writes of the
// current actor (own-actor.ts). Copies that are kept for an unreachable node stay until their hints
// are delivered.

import type { Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { listUsedSlots } from '../../local-data/local-keys.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { dropSlots, type OpenPurges } from './corruption-repair.ts';

/**
 * Call this function once all nodes that hold slots have adopted the topology. Returns whether
 * nothing is left to drop. Rejects with the errors of Engine.write.
 */
export async function dropReleased(
  context: ReplicationContext,
  purges: OpenPurges,
): Promise<boolean> {
  const { engine, log, view } = context;
  const wasMigrating = view.isMigrating;
  if (wasMigrating) engine.expectReleases(true);
  let isDone = true;
  for (const keyspace of view.keyspaces) {
    const givenUp = findReleasedSlots(context, keyspace);
    if (givenUp.length === 0) continue;
    const dropped = await dropInKeyspace(context, purges, keyspace, givenUp);
    if (dropped < givenUp.length) isDone = false;
    if (dropped > 0) log.info('given-up slots dropped', { keyspace: keyspace.name, dropped });
  }
  // Only the call after the end of a migration is sure to have seen its last tranche.
  if (!wasMigrating && !view.isMigrating) engine.expectReleases(false);
  return isDone;
}

/** Number of slots dropped in one event-loop tick, which takes at most a few milliseconds. */
const SLOTS_PER_TICK = 128;

/** Drops the released slots of one keyspace, and returns the number of dropped slots. */
async function dropInKeyspace(
  context: ReplicationContext,
  purges: OpenPurges,
  keyspace: Keyspace,
  givenUp: readonly Slot[],
): Promise<number> {
  const { actor, budget, hints, replica, view } = context;
  const record = replica.writtenSlots.begin(keyspace.number);
  try {
    await actor.renewed();
    const free: Slot[] = [];
    for (const slot of givenUp) if (!(await hints.mayHaveHints(slot))) free.push(slot);
    let dropped = 0;
    for (let from = 0; from < free.length; from += SLOTS_PER_TICK) {
      // In the meantime, hinted copies may have arrived, and the node may have regained slots.
      const written = replica.writtenSlots.slotsOf(record);
      const slots = free.slice(from, from + SLOTS_PER_TICK).filter((slot) => {
        return !written.has(slot) && !view.replicas(keyspace, slot).includes(view.self);
      });
      dropSlots(context, purges, keyspace, slots, 'release');
      dropped += slots.length;
      await budget.turn('transfer');
    }
    return dropped;
  } finally {
    replica.writtenSlots.end(record);
  }
}

/**
 * Returns the given-up slots that still have data, or that have no keys but still have a purge
 * watermark.
 */
function findReleasedSlots(
  { engine, view, watermarks }: ReplicationContext,
  keyspace: Keyspace,
): Slot[] {
  const others = SlotSet.ALL.without(view.heldBy(keyspace, view.self));
  const slots = watermarks.slotWatermarksIn(keyspace.number, others).map(({ slot }) => slot);
  const used = others.spans().flatMap((span) => listUsedSlots(engine, keyspace.number, span));
  return [...SlotSet.of([...slots, ...used])];
}
