// Determines whether the quorum read before a write is guaranteed to see all acknowledged writes of
// the key.

import type { SlotAt } from '../protocol/addressing.ts';
import type { ClusterView } from '../protocol/cluster-view.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import {
  intersects,
  type QuorumRequirement,
  requirementOf,
} from '../protocol/quorum-requirement.ts';
import type { ReadCoverage } from './change.ts';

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
