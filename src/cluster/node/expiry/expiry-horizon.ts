// The time up to which the engine may remove expired values. A node decides that on its own and
// cannot undo it, so the time is the earliest of these:
//
// - The time on the clocks of a majority of all members, minus a grace period. A minority of wrong
//   clocks, this node's included, therefore destroys nothing. The clock of a member that is down
//   still counts, extrapolated from its last reading.
// - The time up to which `expired` events were published, because a stub has lost its expiry.

import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ClusterTime } from '../time/cluster-time.ts';

/**
 * The grace period. A node whose time lags, because it has been cut off, must not find a stub for a
 * value that it still considers live.
 */
const GRACE_MS = 5_000;

export function startExpiryHorizon(
  { engine, expiring }: ReplicationContext,
  time: ClusterTime,
  graceMs = GRACE_MS,
): void {
  engine.setExpiryHorizon(() => {
    const horizonMs = Math.min(time.majorityMs() - graceMs, expiring.ended.publishedUntilMs);
    return Math.max(0, horizonMs);
  });
}
