// Measures how far each other data center is behind this node. The lag is the age of the oldest
// write of this node that no replica there has. Such a write is in one of four places:
//
//   the link's queue    until it has crossed (transport/)
//   the hints           if the queue was full, or the replicas were down
//   the log             until a follower there has the entry
//   nowhere             if a hint or an entry was dropped, until anti-entropy has repaired it
//
// A write that has not crossed is missing on all of its replicas there. So the hints for a single
// stopped node cause no lag, unless the data center has only one copy.

import type { Clock } from '../../base/host/host.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import type { FollowerLags } from '../../log/leader/log/follower-lags.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { RemotePeers } from './transport/remote-peers.ts';

/** The link from this node to another data center. */
export interface DataCenterLink {
  readonly name: string;
  /** The age of the oldest write of this node that has not crossed; 0 if all have. */
  readonly lagMs: number;
  /** The bytes that wait for the link, or are under way. */
  readonly queuedBytes: number;
  /** The bytes of all frames that this node has sent there, including gossip. */
  readonly bytesSent: number;
}

export interface LagSources {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly peers: Pick<RemotePeers, 'measureLink'>;
  readonly log: { readonly followerLags: FollowerLags };
  readonly hints: ReplicationContext['hints'];
}

/** Returns the links to the other data centers, ordered by name. */
export function listDataCenterLinks(sources: LagSources): DataCenterLink[] {
  const { clock, map, peers } = sources;
  const sites = Map.groupBy(map.present, (member) => map.dataCenterOf(member));
  sites.delete(map.dataCenterOf(map.self));
  return [...sites.keys()].sort().map((name) => {
    const { oldestWriteMs, queuedBytes, bytesSent } = peers.measureLink(name);
    const agesMs = (sites.get(name) ?? []).map((member) => measureMissedMs(sources, member));
    agesMs.sort((one, other) => other - one);
    const missedByAllMs = agesMs[Math.min(countFewestCopies(map, name), agesMs.length) - 1] ?? 0;
    const lagMs = Math.ceil(Math.max(clock.monotonicMs() - oldestWriteMs, missedByAllMs));
    return { name, lagMs, queuedBytes, bytesSent };
  });
}

/** Returns the age of the oldest write that the member has missed, or 0. */
function measureMissedMs({ clock, hints, log, map }: LagSources, member: MemberIndex): number {
  const pending = hints.pending.get(map.nodeNumber(member));
  const dropped = hints.dropped.get(map.nodeNumber(member));
  const hintedMs = pending === undefined ? 0 : clock.monotonicMs() - pending.monotonicSinceMs;
  // A wall clock that was set back must not hide dropped writes.
  const droppedMs = dropped === undefined ? 0 : Math.max(1, clock.wallMs() - dropped.sinceMs);
  const loggedMs = clock.monotonicMs() - log.followerLags.findOldestMs(member);
  return Math.max(hintedMs, droppedMs, loggedMs);
}

/** Returns the fewest replicas that a key has in the data center, if it has any. */
function countFewestCopies({ keyspaces }: ClusterMap, name: string): number {
  const counts = keyspaces.map(({ copies }) => (copies === undefined ? 1 : (copies[name] ?? 0)));
  return Math.min(...counts.filter((count) => count > 0));
}
