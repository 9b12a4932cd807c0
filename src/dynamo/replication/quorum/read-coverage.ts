// Determines whether the quorum read before a write is guaranteed to see all acknowledged writes of
// the key.

import type { SlotAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import {
  fromAny,
  intersects,
  type QuorumRequirement,
  requirementOf,
} from '../../protocol/quorum-requirement.ts';
import type { ReadCoverage } from '../replica/change.ts';

const ANYWHERE = ['anywhere'];

/**
 * Whether every quorum that satisfies `read` intersects the write quorums of clients in every data
 * center.
 */
function intersectsAllWrites(keyspace: Keyspace, read: QuorumRequirement): boolean {
  for (const home of keyspace.copies === undefined ? ANYWHERE : Object.keys(keyspace.copies)) {
    const write = requirementOf(keyspace, { letter: 'W', level: keyspace.w, home });
    if (!intersects(read, write, keyspace)) return false;
  }
  return true;
}

export function coverageOf(
  view: ClusterView,
  { keyspace, at }: { readonly keyspace: Keyspace; readonly at: SlotAt },
  read: QuorumRequirement,
): ReadCoverage {
  if (!intersectsAllWrites(keyspace, read)) return 'some';
  const hasFallbacks = keyspace.isSloppy && view.fallbacks(keyspace, at.slot).length > 0;
  return hasFallbacks ? 'all-but-sloppy' : 'all';
}

/** Whether the quorum reads of a transaction can miss an acknowledged write. */
export function mayMissWrites(keyspace: Keyspace): boolean {
  if (keyspace.isLinearizable || keyspace.conflictRule !== 'latest') return false;
  return !intersectsAllWrites(keyspace, fromAny(majority(keyspace.n)));
}
