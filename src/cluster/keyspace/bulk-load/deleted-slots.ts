// Finds the slots in which keys may have been deleted since a restore began, so that a later run of
// its command does not take a deleted key for a key that is yet to be restored. An expired or
// evicted key counts as deleted.
//
// A tombstone has the time of its delete, but a purge erases it. Each purge, however, raises the
// watermark of its slot to new dots of the primaries. So a slot has lost no tombstone if the union
// of all watermarks from the beginning of the restore still covers its watermark.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import {
  descends,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import type { SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

export interface DeletedSlots {
  /** The slots with deleted keys whose versions tell whether the restore began before them. */
  readonly dated: SlotSet;
  /** The slots in which any absent key may have been deleted. */
  readonly doubtful: SlotSet;
}

export interface DeletesQuery {
  readonly keyspace: KeyspaceNumber;
  /** Covers the watermarks that the slots had when the restore began. */
  readonly purged: VersionVector;
}

/** Returns the union of this member's watermarks. */
export function mergeWatermarks(
  { watermarks }: ReplicationContext,
  keyspace: KeyspaceNumber,
): VersionVector {
  const ofSlots = watermarks.slotWatermarksIn(keyspace, SlotSet.ALL);
  const distinct = new Set(ofSlots.map(({ watermark }) => watermark));
  return distinct.values().reduce(mergeVectors, watermarks.keyspaceWatermarkOf(keyspace));
}

/** Returns the slots in which this member may have deleted or expired keys. */
export function listDeadSlots(
  { dead, engine, view }: ReplicationContext,
  keyspace: KeyspaceNumber,
): Slot[] {
  const words = engine.digests(keyspace)?.words;
  // After a start, the index assumes dead keys even in empty slots.
  const withDeadKeys = dead.allIn(keyspace).filter(({ deadFromMs, slot }) => {
    return deadFromMs <= view.wallMs() && Boolean(words?.[2 * slot] || words?.[2 * slot + 1]);
  });
  return withDeadKeys.map(({ slot }) => slot);
}

/** Returns what this member knows. The result holds for as long as no further purge begins. */
export function findDeletedSlots(
  context: ReplicationContext,
  { keyspace, purged }: DeletesQuery,
  isInPurge: (at: SlotAt) => boolean,
): DeletedSlots {
  const { view, watermarks } = context;
  if (!descends(purged, watermarks.keyspaceWatermarkOf(keyspace))) {
    return { dated: SlotSet.NONE, doubtful: SlotSet.ALL };
  }
  const raised = watermarks
    .slotWatermarksIn(keyspace, SlotSet.ALL)
    .filter(({ watermark }) => !descends(purged, watermark));
  const dead = listDeadSlots(context, keyspace);
  // The times of a linearizable keyspace are positions in its log.
  const { isLinearizable } = view.keyspace(keyspace);
  const undated = dead.filter((slot) => isLinearizable || isInPurge({ keyspace, slot }));
  const doubtful = SlotSet.of([...raised.map(({ slot }) => slot), ...undated]);
  return { dated: SlotSet.of(dead).without(doubtful), doubtful };
}
