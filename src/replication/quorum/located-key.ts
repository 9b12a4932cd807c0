// Where a key belongs, and how many of those nodes are there for a request at the moment.

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { availableFallbacks, type ClusterView } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { counts, type Progress, type Share } from '../../protocol/quorum-requirement.ts';

/** A key with its keyspace, its primaries and its holders. */
export interface LocatedKey {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  /** They coordinate requests of the key and answer its reads. */
  readonly primaries: readonly MemberIndex[];
  /** They must get its writes. While the slot moves, these are more than the primaries. */
  readonly holders: readonly MemberIndex[];
}

/**
 * How many nodes could take a write of the key at the moment, out of those that `share` counts: the
 * primaries that seem alive, and one fallback for each of the others. If the keyspace places its
 * copies by data center, a fallback replaces only primaries of its own data center.
 */
export function availableFor(view: ClusterView, located: LocatedKey, share: Share): Progress {
  return { ...share, got: countAvailable(view, located, share) };
}

/** Number of primaries that the share counts and that seem alive. */
export function countAlive(view: ClusterView, primaries: LocatedKey['primaries'], share: Share) {
  let alive = 0;
  for (const member of primaries) {
    if (counts(share, view, member) && view.isAlive(member)) alive += 1;
  }
  return alive;
}

function countAvailable(view: ClusterView, located: LocatedKey, share: Share): number {
  const { keyspace, at, holders } = located;
  const { dataCenter } = share;
  const { copies } = keyspace;
  const alive = countAlive(view, holders, share);
  const most = holders.filter((member) => counts(share, view, member)).length;
  if (alive === most) return alive;
  if (dataCenter === undefined && copies !== undefined) {
    const each = Object.keys(copies).map((name) => ({ ...share, dataCenter: name }));
    return each.reduce((sum, there) => sum + countAvailable(view, located, there), 0);
  }
  const own = !holders.includes(view.self) && isInPlace(share, view) ? 1 : 0;
  const others = [...availableFallbacks(view, keyspace, at.slot, dataCenter)];
  return Math.min(most, alive + own + others.length);
}

/** Whether this node is where the share counts answers, so that it could stand in for a holder. */
function isInPlace({ dataCenter }: Share, view: ClusterView): boolean {
  return dataCenter === undefined || view.dataCenterOf(view.self) === dataCenter;
}
