// Frees the space of a dropped keyspace on this node, without waiting for other nodes. Copies may
// still arrive afterwards; the flush that ends the drop removes them (topology/keyspace-steps.ts).

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { NodeEngine } from '../../../dynamo/local-data/node-engine.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

/** Whether this node stores any object of the keyspace, a tombstone included. */
export function hasCopies(engine: NodeEngine, keyspace: KeyspaceNumber): boolean {
  return engine.digests(keyspace)?.words.some((word) => word !== 0) ?? false;
}

/** Throws the errors of Engine.drop. */
export function eraseCopies(
  { engine, replica }: ReplicationContext,
  keyspace: KeyspaceNumber,
): void {
  if (hasCopies(engine, keyspace)) replica.slots.drop(keyspace, SlotSet.ALL, 'flush');
}
