// Frees the space of a dropped keyspace on this node, without waiting for other nodes. Copies may
// still arrive afterwards; the flush that ends the drop removes them (topology/keyspace-steps.ts).

import { ALL_SLOTS, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Engine } from '../../../parts/storage/engine.ts';

/** Whether this node stores any object of the keyspace, a tombstone included. */
export function hasCopies(engine: Engine, keyspace: KeyspaceNumber): boolean {
  return engine.digests(keyspace)?.words.some((word) => word !== 0) ?? false;
}

/** Throws the errors of Engine.drop. */
export function eraseCopies(
  { dead, engine, expiring, replica }: ReplicationContext,
  keyspace: KeyspaceNumber,
): void {
  if (!hasCopies(engine, keyspace)) return;
  engine.drop({ keyspace, ...ALL_SLOTS });
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) dead.clear({ keyspace, slot });
  expiring.recount(keyspace);
  replica.observers.onChange?.(undefined);
}
