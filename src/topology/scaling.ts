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
// A machine with several processes counts as one node, but each process reports its own load.
//
// Nodes are added only where they help:
//
// - More nodes do not relieve an unpartitioned keyspace. So the two figures are those of the
//   members that hold none. If every member holds one, the cluster grows by a single node. A
//   keyspace that is about to spread (partition-decision.ts) counts as partitioned.
// - Utilization adds no nodes while most requests go to one slot, one unpartitioned keyspace, or
//   one keyspace whose clients lose by spreading (spreading-cost.ts).
// - After a step, utilization adds no further nodes until it has fallen, relative to the requests
//   that the cluster serves. So a rising load does not hide that a step has helped.
//
// A growing cluster gets enough nodes to bring the two figures to 55 % and 60 %, but at most
// doubles. With one node less it would be above these goals, so growing never triggers shrinking,
// nor vice versa: the direction reverses only when the load does.

import { assert } from '../base/assert.ts';
import { countMachines } from '../base/process-names.ts';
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
  /** Whether the member holds unpartitioned keyspaces with many of the requests or bytes. */
  readonly holdsUnpartitioned?: boolean;
  readonly load: Load;
}

/** The slot or keyspace that gets the most requests, and that more nodes do not relieve. */
export interface Hotspot {
  readonly keyspace: string;
  /** Undefined for a whole keyspace. */
  readonly slot: number | undefined;
  /** Whether it is a whole keyspace that is spread. */
  readonly isSpread?: boolean;
  /** Its fraction of all requests. */
  readonly share: number;
  /** The names of its replicas. */
  readonly nodes: readonly string[];
}

/** Why more nodes do not help. */
export interface ScaleAdvice {
  /** The keyspace concerned, or `cluster`. */
  readonly name: string;
  readonly problem: string;
  readonly remedy: string;
}

/** The cluster before it last grew because of its utilization. */
export interface GrowthStep {
  readonly nodes: number;
  readonly busy: number;
  /** Requests per second of the whole cluster. */
  readonly requests: number;
  /** Whether the new nodes have not lowered the utilization. */
  readonly hasFailed?: boolean;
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
  readonly hotspot?: Hotspot | undefined;
}

export interface ScaleDecision {
  readonly wanted: number;
  /**
   * An explanation for operators, also of why nothing changes: `event loops are busy 91 % of the
   * time, but the maximum of 12 nodes is reached`.
   */
  readonly why: string;
  /**
   * Whether a member may leave now: no member is down or rebuilding, and no slots are migrating.
   */
  readonly isCalm: boolean;
  readonly advice?: ScaleAdvice | undefined;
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
  /** The last step of growth, until it is known to have helped. */
  readonly step?: GrowthStep | undefined;
}

/** The smoothed load of the members that more nodes would relieve, as fractions from 0 to 1. */
interface Trend {
  /** The times of the first and of the latest sample. */
  readonly sinceMs: number;
  readonly atMs: number;
  readonly busy: number;
  readonly full: number;
  /** Fraction of the members that reject requests. */
  readonly refusing: number;
  /** Load of the fullest or busiest member, relative to the threshold for growth, which is 1. */
  readonly peak: number;
  /** Requests per second of all members. */
  readonly requests: number;
  /** The hotspot's fraction of the requests, and the utilization of its busiest replica. */
  readonly hotShare: number;
  readonly hotBusy: number;
  readonly highSinceMs: number | undefined;
  /**
   * The mean utilization since `highSinceMs`. It decides the size of a step, because `busy` still
   * reflects the time before a sudden rise.
   */
  readonly highBusy: number;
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
export const GROWTH_MAX = 2;
/**
 * The cluster does not grow for a hotspot with this fraction of the requests. Twice the nodes would
 * relieve its replicas of an eighth of their load at most.
 */
const HOT_SHARE_MAX = 0.75;
/**
 * A step has helped if it has brought this fraction of the ideal relief. It is small, because each
 * step also makes more requests take a second hop.
 */
const RELIEF_MIN = 0.2;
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
  const { minNodes, maxNodes } = limitsOf(cluster, rules);
  const changedMs = memory?.changedMs ?? nowMs;
  const allowed = Math.min(maxNodes, Math.max(minNodes, wanted));
  const isCooledDown = nowMs - changedMs >= COOLDOWN_FACTOR * rules.upAfterMs;
  const obstacle = findObstacle(cluster);
  const isCalm = obstacle === undefined;
  const unchecked = memory?.step && { step: memory.step };
  // A lower maximum waits for a calm cluster and the cooldown, because the operator who lowered it
  // is doing a rolling restart, which a migration would block.
  if (allowed > wanted || (allowed < wanted && isCalm && isCooledDown)) {
    const why = `the cluster size is limited to between ${minNodes} and ${maxNodes} nodes`;
    return { wanted: allowed, why, isCalm, memory: { changedMs: nowMs, ...unchecked } };
  }
  if (!isCalm) {
    const why = `it waits while ${obstacle}`;
    return { wanted, why, isCalm, memory: { changedMs, ...unchecked } };
  }
  const known = memory?.trend;
  const isFresh = known !== undefined && nowMs - known.atMs < PAUSE_MS;
  const trend = updateTrend(isFresh ? known : undefined, cluster, rules);
  const count = countMachines(cluster.members);
  const isSettled = isCooledDown && nowMs - trend.sinceMs >= rules.upAfterMs;
  const step = isSettled ? checkStep(memory?.step, trend, count) : memory?.step;
  const load = describeLoad(trend, rules);
  // A step that passes late does so because the load is changing, which a new cooldown waits out.
  if (memory?.step?.hasFailed && step === undefined) {
    return { wanted, why: load, isCalm, memory: { changedMs: nowMs, trend } };
  }
  const bottleneck = findBottleneck(trend, cluster);
  if (isCooledDown) {
    // The smoothed share lags behind a new hotspot, and the latest share fluctuates.
    const isHot = bottleneck && Math.max(bottleneck.share, trend.hotShare) >= HOT_SHARE_MAX;
    const isUnproven = step !== undefined && count > step.nodes;
    const busy = isHot || isUnproven ? 0 : trend.busy;
    const next = nextCount(
      { ...trend, busy, highBusy: busy === 0 ? 0 : trend.highBusy },
      cluster,
      rules,
    );
    const within = Math.min(maxNodes, Math.max(minNodes, next ?? wanted));
    if (within !== wanted) {
      const isForBusy = within > wanted && busy > UTILIZATION_THRESHOLDS.goal;
      const taken = isForBusy ? { nodes: count, busy, requests: trend.requests } : step;
      return { wanted: within, why: load, isCalm, memory: { changedMs: nowMs, step: taken } };
    }
  }
  const stepAdvice = step?.hasFailed ? adviseOnStep(step, trend, count) : undefined;
  const advice = bottleneck === undefined ? stepAdvice : adviseOnHotspot(bottleneck);
  const state = { changedMs, trend, step };
  const reason = advice ? 'but more nodes would not help' : explainInaction(state, cluster, rules);
  return { wanted, why: `${load}, ${reason}`, isCalm, advice, memory: state };
}

function limitsOf({ needed }: ScaledCluster, { min, max }: ScaleRules) {
  const minNodes = Math.max(min, needed);
  return { minNodes, maxNodes: Math.max(max, minNodes) };
}

/** Says why a calm cluster keeps its wanted count, in a clause that follows describeLoad(). */
function explainInaction(
  { changedMs, step, trend }: ScaleState & { readonly trend: Trend },
  cluster: ScaledCluster,
  rules: ScaleRules,
): string {
  const { nowMs, wanted } = cluster;
  const { minNodes, maxNodes } = limitsOf(cluster, rules);
  const count = countMachines(cluster.members);
  if (count < wanted) return `and only ${count} of ${wanted} nodes have joined`;
  if (count > wanted) return 'and a node has yet to leave';
  const isHigh = trend.highSinceMs !== undefined;
  const sinceMs = trend.highSinceMs ?? trend.lowSinceMs;
  const cooldownMs = changedMs + COOLDOWN_FACTOR * rules.upAfterMs - nowMs;
  const cooldown = `but it waits ${formatWait(cooldownMs)} more after its start or its last change`;
  if (wanted > maxNodes) return cooldown;
  if (sinceMs === undefined) return 'which calls for no change';
  if (isHigh && wanted >= maxNodes) return `but the maximum of ${maxNodes} nodes is reached`;
  if (!isHigh && wanted <= rules.min) return `but the minimum of ${rules.min} nodes is reached`;
  if (!isHigh && wanted <= minNodes) return `but the replicas need ${minNodes} nodes`;
  const leftMs = sinceMs + (isHigh ? rules.upAfterMs : rules.downAfterMs) - nowMs;
  if (cooldownMs > Math.max(0, leftMs)) return cooldown;
  const action = isHigh ? 'grows' : 'shrinks';
  if (leftMs > 0) return `and the cluster ${action} if that lasts ${formatWait(leftMs)} more`;
  return step ? 'but it still checks its last step' : 'but more nodes would not help';
}

function formatWait(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}

/**
 * Returns undefined if the step has helped: the utilization has reached its goal, or has fallen
 * relative to the requests served. Otherwise the step has failed, unless no node has joined yet.
 */
function checkStep(
  step: GrowthStep | undefined,
  { busy, requests }: Trend,
  count: number,
): GrowthStep | undefined {
  if (step === undefined || busy <= UTILIZATION_THRESHOLDS.goal) return undefined;
  if (count <= step.nodes) return { ...step, hasFailed: false };
  const share = 1 - RELIEF_MIN * (1 - step.nodes / count);
  const growth = step.requests === 0 ? 1 : requests / step.requests;
  return busy <= share * step.busy * growth ? undefined : { ...step, hasFailed: true };
}

/** Returns the hotspot if its replicas are overloaded, and mostly because of it. */
function findBottleneck(trend: Trend, { hotspot, members }: ScaledCluster): Hotspot | undefined {
  if (hotspot === undefined) return undefined;
  const { goal, high } = UTILIZATION_THRESHOLDS;
  const isOverloaded = trend.hotBusy > (trend.refusing > REJECTION_THRESHOLD ? goal : high);
  const share = Math.max(hotspot.share, trend.hotShare);
  const othersOnReplicas = ((1 - share) * hotspot.nodes.length) / members.length;
  return isOverloaded && share > othersOnReplicas ? hotspot : undefined;
}

function adviseOnHotspot(hotspot: Hotspot): ScaleAdvice {
  const { keyspace, nodes, share } = hotspot;
  const { remedy, target } = describeHotspot(hotspot);
  const cause = `${percent(share)} of the requests go to ${target}`;
  const problem = `more nodes will not relieve ${nodes.join(', ')}, because ${cause}`;
  return { name: keyspace, problem, remedy };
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

function adviseOnStep(step: GrowthStep, { busy }: Trend, count: number): ScaleAdvice {
  const loads = `${percent(step.busy)} before, ${percent(busy)} after`;
  return {
    name: 'cluster',
    problem: `growing from ${step.nodes} to ${count} nodes did not lower their load (${loads})`,
    remedy:
      'autoscaling adds no more nodes for this load; look for nodes that share processors, and ' +
      'for commands that involve every node, such as KEYS and PUBLISH, or raise the minimum of ' +
      'the setting scale',
  };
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

/**
 * Returns a higher node count, or one node less, or undefined if the load calls for neither. The
 * caller sets `busy` and `highBusy` to 0 if more nodes would not lower them.
 */
function nextCount(
  trend: Trend,
  { nowMs, members, wanted }: ScaledCluster,
  { upAfterMs, downAfterMs }: ScaleRules,
): number | undefined {
  const { busy, full, refusing, highSinceMs, lowSinceMs } = trend;
  const count = countMachines(members);
  const isAbove = busy > UTILIZATION_THRESHOLDS.high || full > DISK_USAGE_THRESHOLDS.high;
  const isHigh = isAbove && highSinceMs !== undefined && nowMs - highSinceMs >= upAfterMs;
  // Rejections count only on busy nodes. Idle nodes that reject requests are waiting for a disk or
  // are hit one at a time, so more nodes would not help.
  if (isHigh || (refusing > REJECTION_THRESHOLD && busy > UTILIZATION_THRESHOLDS.goal)) {
    const demand = Math.max(busy, trend.highBusy);
    const enough = Math.ceil(
      count * Math.max(demand / UTILIZATION_THRESHOLDS.goal, full / DISK_USAGE_THRESHOLDS.goal),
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
  { hotspot, nowMs, members }: ScaledCluster,
  { upAfterMs, requestsMax }: ScaleRules,
): Trend {
  assert(members.length > 0, 'a cluster must have at least one member');
  const others = members.filter(({ holdsUnpartitioned }) => !holdsUnpartitioned);
  const loads = (others.length > 0 ? others : members).map(({ load }) => load);
  const busyShare = (load: Load) => utilizationOf(load, requestsMax);
  const peaks = members.map(({ load }) => {
    return Math.max(
      busyShare(load) / UTILIZATION_THRESHOLDS.high,
      diskUsageFraction([load]) / DISK_USAGE_THRESHOLDS.high,
    );
  });
  const replicas = members.filter(({ name }) => hotspot?.nodes.includes(name));
  const sample = {
    requests: members.reduce((sum, { load }) => sum + load.requestsPerSecond, 0),
    hotBusy: Math.max(0, ...replicas.map(({ load }) => busyShare(load))),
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
  const count = countMachines(members);
  const withoutOne = count / (count - 1);
  const isHigh = busy > UTILIZATION_THRESHOLDS.high || full > DISK_USAGE_THRESHOLDS.high;
  const isLow =
    busy * withoutOne < UTILIZATION_THRESHOLDS.low &&
    full * withoutOne < DISK_USAGE_THRESHOLDS.low &&
    peak * withoutOne < 1;
  const highSinceMs = isHigh ? (before?.highSinceMs ?? nowMs) : undefined;
  const highMs = nowMs - (highSinceMs ?? nowMs);
  const highBusy =
    before === undefined || highMs === 0
      ? busy
      : before.highBusy + ((sample.busy - before.highBusy) * passedMs) / highMs;
  return {
    sinceMs: before?.sinceMs ?? nowMs,
    atMs: nowMs,
    busy,
    full,
    refusing,
    peak,
    requests: smoothed(before?.requests, sample.requests),
    hotShare: smoothed(before?.hotShare, hotspot?.share ?? 0),
    hotBusy: smoothed(before?.hotBusy, sample.hotBusy),
    highSinceMs,
    highBusy,
    lowSinceMs: isLow ? (before?.lowSinceMs ?? nowMs) : undefined,
  };
}

/**
 * Returns the fraction of its available disk space that the data uses. Other files on the disks are
 * excluded, because more nodes would not remove them.
 */
export function diskUsageFraction(loads: readonly Load[]): number {
  const known = loads.filter(({ freePercent }) => freePercent <= 100);
  const data = meanOf(known, ({ dataPercent }) => dataPercent);
  const free = meanOf(known, ({ freePercent }) => freePercent);
  return data === 0 ? 0 : data / (data + free);
}

/** For `requestsMax`, see ScaleRules. */
export function utilizationOf(load: Load, requestsMax: number | undefined): number {
  const { busyPercent = 0, requestsPerSecond } = load;
  return requestsMax === undefined ? busyPercent / 100 : requestsPerSecond / requestsMax;
}

function meanOf(loads: readonly Load[], value: (load: Load) => number): number {
  return loads.reduce((sum, load) => sum + value(load), 0) / Math.max(1, loads.length);
}

function describeLoad({ busy, full, refusing }: Trend, { requestsMax }: ScaleRules): string {
  if (full > DISK_USAGE_THRESHOLDS.high) return `data uses ${percent(full)} of the disk space`;
  const work =
    requestsMax === undefined
      ? `event loops are busy ${percent(busy)} of the time`
      : `nodes handle ${percent(busy)} of their limit of ${requestsMax} requests per second`;
  return refusing > REJECTION_THRESHOLD ? `${work}, and requests are being rejected` : work;
}

function percent(share: number): string {
  return `${Math.round(100 * share)} %`;
}
