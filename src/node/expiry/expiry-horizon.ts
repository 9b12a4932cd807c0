// The time up to which the engine may remove expired values. A node decides that on its own and
// cannot undo it, so the time is the earliest of these:
//
// - The time on the clocks of a majority of all members, minus a grace period. A minority of wrong
//   clocks, this node's included, therefore destroys nothing. The clock of a member that is down
//   still counts, extrapolated from its last reading.
// - The time up to which `expired` events were published, because a stub has lost its expiry.
//
// Nothing is removed while a member may run release 967a4e78, which can merge a stub and a counter
// into a live, empty value.

import type { ReplicationContext } from '../../replication/replica/context.ts';
import type { ClusterTime } from '../cluster-time.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';

/**
 * The grace period. A node uses its own clock while that is up to 3 s behind cluster time, and must
 * not find a stub for a value that it still considers live.
 */
const GRACE_MS = 5_000;

export function startExpiryHorizon(
  { engine, expiring, peers }: ReplicationContext,
  { time, identity }: { readonly time: ClusterTime; readonly identity: ClusterIdentity },
  graceMs = GRACE_MS,
): void {
  engine.setExpiryHorizon(() => {
    // The release of a member that has been down since this node started is unknown. The cluster
    // gets its UUID only when all members are upgraded, and the UUID survives restarts.
    const isUpgraded = peers.allSupport('origins') ?? identity.uuid !== undefined;
    if (!isUpgraded) return 0;
    const horizonMs = Math.min(time.majorityMs() - graceMs, expiring.ended.publishedUntilMs);
    return Math.max(0, horizonMs);
  });
}
