// Each node knows only how far a data center is behind its own writes (data-center-lag.ts). It
// reports that in its heartbeats, so that any node can tell the largest lag.

import type { ReportedLag } from '../../../dynamo/membership/gossip-message.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { listDataCenters } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { DataCenterLink } from '../data-center-lag.ts';
import { isDataCenterAway } from '../reachability.ts';

/** A lag below a second is ordinary, and is left out so that it costs no traffic. */
export const REPORTED_LAG_MS_MIN = 1_000;

export function reportLags(map: ClusterMap, links: readonly DataCenterLink[]): ReportedLag[] {
  return links
    .filter(({ lagMs }) => lagMs >= REPORTED_LAG_MS_MIN)
    .map(({ lagMs, name }) => {
      const member = map.present.find((each) => map.dataCenterOf(each) === name) as MemberIndex;
      return { node: map.nodeNumber(member), seconds: Math.floor(lagMs / 1_000) };
    });
}

/**
 * Returns the largest lag that a running node reports for the data center, in whole seconds. It is
 * undefined instead of 0 while another data center is away, because its nodes cannot report.
 */
export function findLagSeconds(map: ClusterMap, name: string): number | undefined {
  const lags = map.present
    .filter((member) => map.isRunning(member))
    .flatMap((member) => map.loadOf(member).report?.lags ?? [])
    .filter(({ node }) => {
      const member = map.memberNumbered(node);
      return member !== undefined && map.dataCenterOf(member) === name;
    });
  if (lags.length > 0) return Math.max(...lags.map(({ seconds }) => seconds));
  const senders = listDataCenters(map.members).filter((each) => each !== name);
  const isAnySilent = senders.some((each) => isDataCenterAway(map, each));
  return isAnySilent ? undefined : 0;
}
