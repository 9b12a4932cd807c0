// Autoscaling: decides how many nodes a cluster should have, based on the load that its members
// report. The controller calls it once per tick; a machine provider starts and stops the machines.
//
//   grow     for `upAfterMs`, event-loop utilization is above 70 % or data fills more than 75 % of
//            its disk space; or all nodes reject requests for a quarter of that time
//   shrink   by one node, if for `downAfterMs` the two figures would be below 50 % and 60 % without
//            it, and no single member would be above 70 % and 75 %
//   wait     while slots migrate or a member is down or rebuilding, because the load will differ
//            afterwards; and during the cooldown after each change
//
// More nodes do not relieve an unpartitioned keyspace. So the two figures are those of the members
// that hold none. If every member holds one, the cluster grows by a single node, whose load then
// shows how much of the load is partitioned.
//
// A growing cluster gets enough nodes to bring the two figures to 55 % and 60 %, but at most
// doubles. With one node less it would be above these goals, so growing never triggers shrinking,
// nor vice versa: the direction reverses only when the load does.

import { assert } from '../base/assert.ts';
import type { Load } from '../membership/gossip-message.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { Member } from '../ring/ring.ts';

export interface ScaleRules {
  /** Minimum and maximum node count. */
  readonly min: number;
  readonly max: number;
  /** How long the load must be high before the cluster grows. */
  readonly upAfterMs: number;
  /** How long the load must be low before the cluster shrinks by one node. */
  readonly downAfterMs: number;
  /**
   * Requests per second at which a node counts as fully utilized, regardless of its event loop.
   * Meant for trials with nodes that share a processor.
   */
  readonly requestsMax?: number | undefined;
}

/**
 * Default delays. Half an hour outlasts most dips in the load, and one surplus node costs little.
 */
export const DEFAULT_SCALE_DELAYS = { upAfterMs: 2 * 60_000, downAfterMs: 30 * 60_000 } as const;

export interface ScaledMember {
  readonly name: string;
  readonly isAlive: boolean;
  /** Whether the member is a replica of an unpartitioned keyspace. */
  readonly holdsUnpartitioned?: boolean;
  readonly load: Load;
}

export interface ScaledCluster {
  /** The current time on the monotonic clock. */
  readonly nowMs: number;
  /** Members that hold slots and are not leaving. */
  readonly members: readonly ScaledMember[];
  /** The wanted node count in the latest topology. */
  readonly wanted: number;
  /** Minimum node count at which every keyspace can have all its replicas. */
  readonly needed: number;
  /** Whether a slot migration is running or pending. */
  readonly isMoving: boolean;
}

export interface ScaleDecision {
  readonly wanted: number;
  /**
   * An explanation for operators, even when nothing changes: `event loops are busy 61 % of the
   * time`.
   */
  readonly why: string;
  /**
   * Whether a member may leave now: no member is down or rebuilding, and no slots are migrating.
   */
  readonly isCalm: boolean;
  /** The state to pass to the next decision. */
  readonly memory: ScaleState;
}

export interface ScaleState {
  /** The time of the last change of the wanted count, or else of the first decision. */
  readonly changedMs: number;
  /**
   * The smoothed load. Absent while a member is down or rebuilding or slots are migrating, because
   * load measured then does not predict later load.
   */
  readonly trend?: Trend | undefined;
}

/** The smoothed load of the members that more nodes would relieve, as fractions from 0 to 1. */
interface Trend {
  readonly atMs: number;
  readonly busy: number;
  readonly full: number;
  /** Fraction of the members that reject requests. */
  readonly refusing: number;
  /** Load of the fullest or busiest member, relative to the threshold for growth, which is 1. */
  readonly peak: number;
  readonly highSinceMs: number | undefined;
  readonly lowSinceMs: number | undefined;
}

/**
 * Utilization thresholds. Above `high` a cluster grows until it is at `goal`; it shrinks if it
 * would stay below `low`.
 */
const UTILIZATION_THRESHOLDS = { high: 0.7, goal: 0.55, low: 0.5 } as const;
/** Disk usage thresholds. They leave compaction room for the files that it rewrites. */
const DISK_USAGE_THRESHOLDS = { high: 0.75, goal: 0.6, low: 0.6 } as const;
/**
 * Threshold for the smoothed fraction of rejecting members. It is reached after half the smoothing
 * time if all members reject, and never if only a third do.
 */
const REJECTION_THRESHOLD = 0.4;
/**
 * Cooldown after a change, in units of `upAfterMs`. It lets the load spread over the new members.
 */
const COOLDOWN_FACTOR = 2.5;
const GROWTH_MAX = 2;
/** Maximum time that one sample counts for, however late it is, in units of `upAfterMs`. */
const SAMPLE_WEIGHT_MAX = 1 / 12;
/**
 * The controller samples once a second. After a gap this long, such as a process pause, the trend
 * starts over.
 */
const PAUSE_MS = 30_000;

/**
 * Returns the minimum node count at which all keyspaces have their replicas, given that `leaver`
 * would leave next. Nodes on the same host count once, because two replicas never share a host.
 */
export function nodesNeeded(
  members: readonly Member[],
  keyspaces: readonly Keyspace[],
  leaver: Member | undefined,
): number {
  const maxNodes = Math.max(...keyspaces.map(({ n }) => n));
  const others = members.filter((member) => member !== leaver);
  if (leaver === undefined || others.some(({ host }) => host === leaver.host)) return maxNodes;
  const nearby = others.filter(({ dataCenter }) => dataCenter === leaver.dataCenter);
  const isSpared = keyspaces.every(({ n, copies }) => {
    if (copies === undefined) return countHosts(others) >= n;
    return countHosts(nearby) >= (copies[leaver.dataCenter] ?? 0);
  });
  return isSpared ? maxNodes : Math.max(maxNodes, members.length);
}

function countHosts(members: readonly Member[]): number {
  return new Set(members.map(({ host }) => host)).size;
}

/**
 * Decides the wanted node count. `memory` comes from this controller's previous decision; a new
 * controller has none and starts with a cooldown.
 */
export function decideScale(
  memory: ScaleState | undefined,
  cluster: ScaledCluster,
  rules: ScaleRules,
): ScaleDecision {
  const { nowMs, wanted } = cluster;
  const minNodes = Math.max(rules.min, cluster.needed);
  const maxNodes = Math.max(rules.max, minNodes);
  const changedMs = memory?.changedMs ?? nowMs;
  const allowed = Math.min(maxNodes, Math.max(minNodes, wanted));
  const isCooledDown = nowMs - changedMs >= COOLDOWN_FACTOR * rules.upAfterMs;
  const obstacle = findObstacle(cluster);
  const isCalm = obstacle === undefined;
  // A lower maximum waits for a calm cluster and the cooldown, because the operator who lowered it
  // is doing a rolling restart, which a migration would block.
  if (allowed > wanted || (allowed < wanted && isCalm && isCooledDown)) {
    const why = `the cluster size is limited to between ${minNodes} and ${maxNodes} nodes`;
    return { wanted: allowed, why, isCalm, memory: { changedMs: nowMs } };
  }
  if (!isCalm) return { wanted, why: obstacle, isCalm, memory: { changedMs } };
  const known = memory?.trend;
  const isFresh = known !== undefined && nowMs - known.atMs < PAUSE_MS;
  const trend = updateTrend(isFresh ? known : undefined, cluster, rules);
  const why = describeLoad(trend, rules);
  if (isCooledDown) {
    const next = nextCount(trend, cluster, rules);
    const within = Math.min(maxNodes, Math.max(minNodes, next ?? wanted));
    if (within !== wanted) return { wanted: within, why, isCalm, memory: { changedMs: nowMs } };
  }
  return { wanted, why, isCalm, memory: { changedMs, trend } };
}

function findObstacle({ members, isMoving }: ScaledCluster): string | undefined {
  if (isMoving) return 'slots are moving';
  const downMembers = members.find(({ isAlive }) => !isAlive);
  if (downMembers !== undefined) return `${downMembers.name} is down`;
  const rebuilding = members.find(({ load }) => load.isRebuilding);
  if (rebuilding !== undefined) return `${rebuilding.name} is being rebuilt`;
  const silent = members.find(({ load }) => load.busyPercent === undefined);
  return silent && `${silent.name} has not reported its load yet`;
}

/** Returns a higher node count, or one node less, or undefined if the load calls for neither. */
function nextCount(
  trend: Trend,
  { nowMs, members, wanted }: ScaledCluster,
  { upAfterMs, downAfterMs }: ScaleRules,
): number | undefined {
  const { busy, full, refusing, highSinceMs, lowSinceMs } = trend;
  const count = members.length;
  const isHigh = highSinceMs !== undefined && nowMs - highSinceMs >= upAfterMs;
  // Rejections count only on busy nodes. Idle nodes that reject requests are waiting for a disk or
  // are hit one at a time, so more nodes would not help.
  if (isHigh || (refusing > REJECTION_THRESHOLD && busy > UTILIZATION_THRESHOLDS.goal)) {
    const enough = Math.ceil(
      count * Math.max(busy / UTILIZATION_THRESHOLDS.goal, full / DISK_USAGE_THRESHOLDS.goal),
    );
    const most = members.every((each) => each.holdsUnpartitioned) ? count + 1 : GROWTH_MAX * count;
    const grown = Math.min(most, Math.max(count + 1, enough));
    return Math.max(wanted, grown);
  }
  const isLow = lowSinceMs !== undefined && nowMs - lowSinceMs >= downAfterMs;
  return isLow ? Math.min(wanted, count - 1) : undefined;
}

function updateTrend(
  before: Trend | undefined,
  { nowMs, members }: ScaledCluster,
  { upAfterMs, requestsMax }: ScaleRules,
): Trend {
  assert(members.length > 0, 'a cluster must have at least one member');
  const others = members.filter(({ holdsUnpartitioned }) => !holdsUnpartitioned);
  const loads = (others.length > 0 ? others : members).map(({ load }) => load);
  const busyShare = ({ busyPercent = 0, requestsPerSecond }: Load) => {
    return requestsMax === undefined ? busyPercent / 100 : requestsPerSecond / requestsMax;
  };
  const peaks = members.map(({ load }) => {
    return Math.max(
      busyShare(load) / UTILIZATION_THRESHOLDS.high,
      diskUsageFraction([load]) / DISK_USAGE_THRESHOLDS.high,
    );
  });
  const sample = {
    busy: meanOf(loads, busyShare),
    full: diskUsageFraction(loads),
    peak: Math.max(...peaks),
    refusing: meanOf(loads, ({ refusedPerSecond }) => (refusedPerSecond > 0 ? 1 : 0)),
  };
  const passedMs = Math.min(SAMPLE_WEIGHT_MAX * upAfterMs, nowMs - (before?.atMs ?? nowMs));
  const weight = 1 - Math.exp(-passedMs / (upAfterMs / 2));
  const smoothed = (was: number | undefined, is: number) => {
    return was === undefined ? is : was + (is - was) * weight;
  };
  const busy = smoothed(before?.busy, sample.busy);
  const full = smoothed(before?.full, sample.full);
  const peak = smoothed(before?.peak, sample.peak);
  // The smoothed rejection fraction starts at 0, because a single rejection proves nothing.
  const refusing = smoothed(before?.refusing ?? 0, sample.refusing);
  const withoutOne = members.length / (members.length - 1);
  const isHigh = busy > UTILIZATION_THRESHOLDS.high || full > DISK_USAGE_THRESHOLDS.high;
  const isLow =
    busy * withoutOne < UTILIZATION_THRESHOLDS.low &&
    full * withoutOne < DISK_USAGE_THRESHOLDS.low &&
    peak * withoutOne < 1;
  return {
    atMs: nowMs,
    busy,
    full,
    refusing,
    peak,
    highSinceMs: isHigh ? (before?.highSinceMs ?? nowMs) : undefined,
    lowSinceMs: isLow ? (before?.lowSinceMs ?? nowMs) : undefined,
  };
}

/**
 * Returns the fraction of its available disk space that the data uses. Other files on the disks are
 * excluded, because more nodes would not remove them.
 */
function diskUsageFraction(loads: readonly Load[]): number {
  const known = loads.filter(({ freePercent }) => freePercent <= 100);
  const data = meanOf(known, ({ dataPercent }) => dataPercent);
  const free = meanOf(known, ({ freePercent }) => freePercent);
  return data === 0 ? 0 : data / (data + free);
}

function meanOf(loads: readonly Load[], value: (load: Load) => number): number {
  return loads.reduce((sum, load) => sum + value(load), 0) / Math.max(1, loads.length);
}

function describeLoad({ busy, full, refusing }: Trend, { requestsMax }: ScaleRules): string {
  const percent = (share: number) => `${Math.round(100 * share)} %`;
  if (full > DISK_USAGE_THRESHOLDS.high) return `data uses ${percent(full)} of the disk space`;
  const work =
    requestsMax === undefined
      ? `event loops are busy ${percent(busy)} of the time`
      : `nodes handle ${percent(busy)} of their limit of ${requestsMax} requests per second`;
  return refusing > REJECTION_THRESHOLD ? `${work}, and requests are being rejected` : work;
}
