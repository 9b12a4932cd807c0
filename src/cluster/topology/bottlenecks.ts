// Finds the causes of load that more nodes do not remove, and says what would help instead. The
// autoscaler (scaling.ts) shows the first cause that applies:
//
//   a hotspot       most requests go to one slot, one unpartitioned keyspace, or one keyspace whose
//                   clients lose by spreading (spreading-cost.ts)
//   one entry node  most clients are connected to one machine, which is therefore the busiest
//   one busy node   it is overloaded, but the cluster as a whole is not
//   waiting nodes   they reject requests although they have processor time to spare

import { sumOf } from '../../base/lists/sums.ts';
import { machineOf } from '../../base/process-names.ts';
import { HOME_NODE_MEMBERS_MAX } from '../../dynamo/ring/slot.ts';
import {
  type ClusterLoad,
  type Hotspot,
  type MemberTrend,
  meanOf,
  type Overload,
  rejectsForProcessorTime,
  type Trend,
  type TrendRules,
  timeUntilLasting,
  UTILIZATION_THRESHOLDS,
  utilizationOf,
} from './load-trend.ts';

/** Why the autoscaler does not relieve the cluster, and what would. */
export interface ScaleAdvice {
  /** The keyspace or the node concerned, or `cluster`. */
  readonly name: string;
  readonly problem: string;
  readonly remedy: string;
}

export interface Bottleneck {
  readonly advice: ScaleAdvice;
  /** Whether the bottleneck causes so much of the load that the cluster must not grow. */
  readonly isDominant: boolean;
}

/**
 * A hotspot or an entry node dominates with this fraction of the requests. Twice the nodes would
 * relieve it of an eighth of its load at most.
 */
const DOMINANT_SHARE = 0.75;
/**
 * An entry node limits the cluster if it is this many times as busy as the other nodes. Otherwise
 * the work lies with the replicas and the leaders, which more nodes do relieve.
 */
const ENTRY_BUSY_FACTOR = 1.1;
/** A node stands out if it is this many times as busy as the other nodes. */
const UNEVEN_BUSY_FACTOR = 1.5;

export function findBottleneck(
  trend: Trend,
  cluster: ClusterLoad,
  rules: TrendRules,
): Bottleneck | undefined {
  const { high, rejecting } = UTILIZATION_THRESHOLDS;
  const { highSinceMs, overload } = trend;
  const busyMin = overload === undefined ? high : rejecting;
  const found = findHotspot(trend, cluster, { ...rules, busyMin }) ?? findEntryNode(trend, busyMin);
  if (found !== undefined) return found;
  if (highSinceMs !== undefined || rejectsForProcessorTime(trend)) return undefined;
  const isLasting = overload !== undefined && timeUntilLasting(overload, rules) <= 0;
  const advice = adviseOnBusyNode(trend) ?? (isLasting ? adviseOnWaiting(overload) : undefined);
  return advice && { advice, isDominant: false };
}

/** Returns the hotspot if its replicas are overloaded, and mostly because of it. */
function findHotspot(
  trend: Trend,
  { hotspot, members }: ClusterLoad,
  { busyMin, requestsMax }: TrendRules & { readonly busyMin: number },
): Bottleneck | undefined {
  if (hotspot === undefined) return undefined;
  const isReplica = ({ name }: { readonly name: string }) => hotspot.nodes.includes(name);
  // The smoothed figures lag behind a new hotspot, and the latest figures fluctuate.
  const busy = Math.max(
    ...trend.members.filter(isReplica).map((member) => member.busy),
    ...members.filter(isReplica).map(({ load }) => utilizationOf(load, requestsMax)),
  );
  const share = Math.max(hotspot.share, trend.hotShare);
  const othersOnReplicas = ((1 - share) * hotspot.nodes.length) / members.length;
  if (busy <= busyMin || share <= othersOnReplicas) return undefined;
  const { remedy, target } = describeHotspot(hotspot);
  const cause = `${percent(hotspot.share)} of the requests go to ${target}`;
  const problem = `more nodes will not relieve ${hotspot.nodes.join(', ')}, because ${cause}`;
  const advice = { name: hotspot.keyspace, problem, remedy };
  return { advice, isDominant: share >= DOMINANT_SHARE };
}

function describeHotspot({ isSpread, keyspace, slot }: Hotspot) {
  if (slot !== undefined) {
    return {
      target: `one key or hash tag, in slot ${slot} of keyspace "${keyspace}"`,
      remedy:
        'split it into keys of different slots, or cache it in the clients; the Ring page of the ' +
        'console and GET /v1/load list the hot keys',
    };
  }
  if (isSpread) {
    return {
      target: `keyspace "${keyspace}", whose standalone clients get slower with more leaders`,
      remedy: 'use a cluster client, or move the busiest keys to a second keyspace',
    };
  }
  return {
    target: `keyspace "${keyspace}", which is not partitioned`,
    remedy:
      'move some keys to a second keyspace, or use a cluster client, with one hash tag for each ' +
      `transaction; if it then stays gathered, run kvorum keyspace spread ${keyspace}`,
  };
}

function findEntryNode({ members, requests }: Trend, busyMin: number): Bottleneck | undefined {
  const machines = Map.groupBy(members, ({ name }) => machineOf(name));
  if (machines.size === 1 || requests === 0) return undefined;
  const hasHomeNodes = members.length <= HOME_NODE_MEMBERS_MAX;
  for (const [name, processes] of machines) {
    const share = sumOf(processes, (each) => each.requests) / requests;
    const movable = hasHomeNodes ? sumOf(processes, (each) => each.kvorumClientRequests) : 0;
    if (share - movable / requests < DOMINANT_SHARE) continue;
    const others = members.filter((member) => !processes.includes(member));
    const limit = Math.max(busyMin, ENTRY_BUSY_FACTOR * meanBusyOf(others));
    if (busiestOf(processes).busy <= limit) return undefined;
    const cause = `${percent(share)} of the requests come from its own clients`;
    const problem = `more nodes will not relieve ${name}, because ${cause}`;
    const remedy = 'connect the clients to all nodes, with a cluster client or a load balancer';
    return { advice: { name, problem, remedy }, isDominant: true };
  }
  return undefined;
}

function adviseOnBusyNode({ members }: Trend): ScaleAdvice | undefined {
  const { name, busy } = busiestOf(members);
  const others = members.filter((member) => member.name !== name);
  const othersBusy = meanBusyOf(others);
  const limit = Math.max(UTILIZATION_THRESHOLDS.high, UNEVEN_BUSY_FACTOR * othersBusy);
  if (others.length === 0 || busy <= limit) return undefined;
  return {
    name,
    problem: `${name} is ${percent(busy)} busy, but the other nodes only ${percent(othersBusy)}`,
    remedy:
      'give it as much processor time as the others, or spread its clients, its hot keys or the ' +
      'keyspaces that it leads (kvorum_groups_led)',
  };
}

function adviseOnWaiting(overload: Overload): ScaleAdvice {
  const { names, rejectingBusy } = overload;
  const load = `${percent(rejectingBusy)} utilization`;
  return {
    name: 'cluster',
    problem: `requests are rejected by ${names.join(', ')} at only ${load}`,
    remedy:
      'look for a slow disk or network, and use a faster one; or let the clients send fewer ' +
      'requests at once',
  };
}

function busiestOf(members: readonly MemberTrend[]): MemberTrend {
  return members.reduce((busiest, member) => (member.busy > busiest.busy ? member : busiest));
}

function meanBusyOf(members: readonly MemberTrend[]): number {
  return meanOf(members, ({ busy }) => busy);
}

export function percent(share: number): string {
  return `${Math.round(100 * share)} %`;
}
