// Autoscaling: decides how many nodes a cluster should have, based on the load that its members
// report (load-trend.ts). The controller calls it once per tick; a machine provider starts and
// stops the machines.
//
//   grow     for `upAfterMs`, utilization is above 70 % or data fills more than 75 % of its disk
//            space; or busy nodes reject 0.5 % of the requests for a quarter of that time
//   shrink   by one node, if for `downAfterMs` the two figures would be below 50 % and 60 % without
//            it, no single member would be above 70 % and 75 %, and no request is rejected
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
// - Utilization and rejections add no nodes while a bottleneck dominates (bottlenecks.ts).
// - After a step, they add no further nodes until one of them has fallen, relative to the requests
//   that the cluster serves. So a rising load does not hide that a step has helped.
//
// A growing cluster gets enough nodes to bring the two figures to 55 % and 60 %, with the rejected
// requests included, but at most doubles. If utilization is proportional to the load, one node less
// would be above these goals, so the direction reverses only when the load does. Under a CPU quota
// it is not proportional, and two more rules apply:
//
// - Small batches keep nodes 40 to 75 % busy at a tenth of the rate that they can serve. So far
//   below the rate that has overloaded its nodes, a cluster shrinks while no member is above 70 %,
//   and grows only above 90 %.
// - Utilization can jump when a node leaves. If the same load overloads a cluster that has just
//   shrunk, the cluster takes the node back, and keeps it until the load falls.

import { countMachines } from '../../base/process-names.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { Member } from '../../dynamo/ring/ring.ts';
import { findBottleneck, percent, type ScaleAdvice } from './bottlenecks.ts';
import {
  type ClusterLoad,
  DISK_USAGE_THRESHOLDS,
  rejectedShareOf,
  rejectionsNeedNodes,
  rejectsForProcessorTime,
  type Trend,
  type TrendRules,
  timeUntilLasting,
  UTILIZATION_THRESHOLDS,
  updateTrend,
} from './load-trend.ts';

export interface ScaleRules extends TrendRules {
  /** Minimum and maximum node count. */
  readonly min: number;
  readonly max: number;
  /** How long the load must be low before the cluster shrinks by one node. */
  readonly downAfterMs: number;
}

/**
 * Default delays. Half an hour outlasts most dips in the load, and one surplus node costs little.
 */
export const DEFAULT_SCALE_DELAYS = { upAfterMs: 2 * 60_000, downAfterMs: 30 * 60_000 } as const;

/** The end of the explanation for a cluster whose size fits its load. */
export const NO_CHANGE = 'which calls for no change';

/** The cluster before it last grew for lack of processor time. */
export interface GrowthStep {
  readonly nodes: number;
  readonly busy: number;
  /** Requests per second of the whole cluster. */
  readonly requests: number;
  /** The fraction of the requests that were rejected. Release 0.4.0 leaves it out. */
  readonly rejectedShare?: number;
  /** Whether the new nodes have not lowered the load. */
  readonly hasFailed?: boolean;
}

/** The last step of shrinking. */
interface ShrinkStep {
  readonly atMs: number;
  /** The node count after the step. */
  readonly nodes: number;
  /** Requests per second of the whole cluster before the step. */
  readonly requests: number;
  /** Whether the same load has overloaded the remaining nodes after the step. */
  readonly hasFailed?: boolean;
}

export interface ScaledCluster extends ClusterLoad {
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
   * An explanation for operators, also of why nothing changes: `event loops are busy 91 % of the
   * time, but the maximum of 12 nodes is reached`.
   */
  readonly why: string;
  /**
   * Whether a member may leave now: no member is down or rebuilding, and no slots are migrating.
   */
  readonly isCalm: boolean;
  readonly advice?: ScaleAdvice | undefined;
  /** Whether the advice is to raise the maximum. Any other advice means that nodes do not help. */
  readonly isAtMaximum?: boolean;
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
  /** Since when the trend would allow one node less. */
  readonly lowSinceMs?: number | undefined;
  /** The last step of growth, until it is known to have helped. */
  readonly step?: GrowthStep | undefined;
  readonly shrink?: ShrinkStep | undefined;
  /**
   * The most requests per second that the average node has served in an overloaded cluster. Each
   * growth for overload resets it, because the requests may have become more costly.
   */
  readonly nodeRateMax?: number | undefined;
}

/** The state of a calm cluster. */
interface CalmState extends ScaleState {
  readonly trend: Trend;
}

/**
 * Cooldown after a change, in units of `upAfterMs`. It lets the load spread over the new members.
 */
const COOLDOWN_FACTOR = 2.5;
/**
 * Nodes with a low CPU quota stay slow for this long after a migration, while they compact tables
 * and compile code again. The wait for them is at most this multiple of a short `upAfterMs`.
 */
const RECOVERY = { ms: 30_000, factorMax: 4 };
/** Maximum growth factor of one step. It also bounds the effect of clients that retry at once. */
export const GROWTH_MAX = 2;
/**
 * A step has helped if it has brought this fraction of the ideal relief. It is small, because each
 * step also makes more requests take a second hop.
 */
const RELIEF_MIN = 0.2;
/** A step has also helped if at most this fraction of the rejections remains. */
const REJECTIONS_LEFT_MAX = 0.5;
/** Below this fraction of `nodeRateMax`, a node has room for more requests. */
const LOW_RATE_SHARE = 1 / 3;
/** At such a low rate, only a higher utilization shows that the requests have become costly. */
const LOW_RATE_BUSY_MAX = 0.9;
/** Request rates that differ by less than this factor count as the same load. */
const SAME_LOAD_FACTOR = 1.25;
/** An overload is blamed on a shrink for this long after its migration, in units of `upAfterMs`. */
const SHRINK_TRIAL_FACTOR = 5;
/** A failed shrink is tried again after a day, because the requests may have become cheaper. */
const SHRINK_RETRY_MS = 86_400_000;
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
  const { trend: known, lowSinceMs, ...lasting } = memory ?? { changedMs: nowMs };
  const allowed = Math.min(maxNodes, Math.max(minNodes, wanted));
  const isCooledDown = cooldownLeftMs(lasting, nowMs, rules) <= 0;
  const obstacle = findObstacle(cluster);
  const isCalm = obstacle === undefined;
  // A lower maximum waits for a calm cluster and the cooldown, because the operator who lowered it
  // is doing a rolling restart, which a migration would block.
  if (allowed > wanted || (allowed < wanted && isCalm && isCooledDown)) {
    const why = `the cluster size is limited to between ${minNodes} and ${maxNodes} nodes`;
    return { wanted: allowed, why, isCalm, memory: { ...lasting, changedMs: nowMs } };
  }
  if (!isCalm) return { wanted, why: `it waits while ${obstacle}`, isCalm, memory: lasting };
  const isFresh = known !== undefined && nowMs - known.atMs < PAUSE_MS;
  const before = isFresh ? known : undefined;
  const count = countMachines(cluster.members);
  const busyMax = chooseBusyMax({ ...lasting, trend: before }, count, rules);
  const trend = updateTrend(before, cluster, rules, busyMax);
  const settlingMs = Math.max(rules.upAfterMs, recoveryMs(rules));
  const isSettled = isCooledDown && nowMs - trend.sinceMs >= settlingMs;
  const step = isSettled ? checkStep(lasting.step, trend, count) : lasting.step;
  // A step that passes late does so because the load is changing, which a new cooldown waits out.
  const changedMs = lasting.step?.hasFailed && step === undefined ? nowMs : lasting.changedMs;
  const nodeRate = isOverloaded(trend, rules) ? measureNodeRate(trend, count) : 0;
  const nodeRateMax = Math.max(nodeRate, lasting.nodeRateMax ?? 0);
  const state = { ...lasting, changedMs, trend, step, nodeRateMax };
  if (!canSpareNode(state, count)) return decideFromTrend(state, cluster, rules);
  const sinceMs = (isFresh ? lowSinceMs : undefined) ?? nowMs;
  return decideFromTrend({ ...state, lowSinceMs: sinceMs }, cluster, rules);
}

function decideFromTrend(
  state: CalmState,
  cluster: ScaledCluster,
  rules: ScaleRules,
): ScaleDecision {
  const { step, trend } = state;
  const { nowMs, wanted } = cluster;
  const { minNodes, maxNodes } = limitsOf(cluster, rules);
  const count = countMachines(cluster.members);
  const load = describeLoad(trend, rules);
  const bottleneck = findBottleneck(trend, cluster, rules);
  const isUnproven = step !== undefined && count > step.nodes;
  const change = proposeChange(state, cluster, {
    ...rules,
    mayAddProcessors: !bottleneck?.isDominant && !isUnproven,
  });
  const within = Math.min(maxNodes, Math.max(minNodes, change?.nodes ?? wanted));
  // Until a node of the last step joins, the load is that of the same nodes, so the step may grow.
  const enlargesStep = step?.nodes === count && count < wanted && wanted < within;
  const mayChange = enlargesStep || cooldownLeftMs(state, nowMs, rules) <= 0;
  if (change !== undefined && within !== wanted && mayChange) {
    const isForOverload = within > wanted && isOverloaded(trend, rules);
    const nodeRateMax = isForOverload ? measureNodeRate(trend, count) : state.nodeRateMax;
    const memory = { changedMs: nowMs, nodeRateMax, step: change.step, shrink: change.shrink };
    return { wanted: within, why: load, isCalm: true, memory };
  }
  const unchanged = { wanted, isCalm: true, memory: state };
  const stepAdvice = step?.hasFailed ? adviseOnStep(step, trend, count) : undefined;
  const advice = bottleneck?.advice ?? stepAdvice;
  if (advice) return { ...unchanged, why: `${load}, but more nodes would not help`, advice };
  const why = `${load}, ${explainInaction(state, cluster, rules)}`;
  if (change === undefined || change.nodes <= count || count < maxNodes) {
    return { ...unchanged, why };
  }
  return { ...unchanged, why, advice: adviseOnMaximum(maxNodes), isAtMaximum: true };
}

function limitsOf({ needed }: ScaledCluster, { min, max }: ScaleRules) {
  const minNodes = Math.max(min, needed);
  return { minNodes, maxNodes: Math.max(max, minNodes) };
}

function cooldownLeftMs({ changedMs }: ScaleState, nowMs: number, rules: ScaleRules): number {
  return changedMs + COOLDOWN_FACTOR * rules.upAfterMs - nowMs;
}

function recoveryMs({ upAfterMs }: ScaleRules): number {
  return Math.min(RECOVERY.ms, RECOVERY.factorMax * upAfterMs);
}

/** Returns the utilization above which the cluster grows, or takes back a node that has left. */
function chooseBusyMax(
  { nodeRateMax = 0, shrink, trend }: ScaleState,
  count: number,
  rules: ScaleRules,
): number {
  const { high } = UTILIZATION_THRESHOLDS;
  if (trend === undefined || trend.requests / count >= LOW_RATE_SHARE * nodeRateMax) return high;
  const calmMs = trend.atMs - trend.sinceMs;
  // The trial ends early enough for hasShrunkTooFar() to blame the shrink.
  const trialEndMs = (SHRINK_TRIAL_FACTOR - 1) * rules.upAfterMs;
  const isOnTrial = shrink?.nodes === count && calmMs >= recoveryMs(rules) && calmMs < trialEndMs;
  return isOnTrial ? high : LOW_RATE_BUSY_MAX;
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

function canSpareNode({ nodeRateMax = 0, trend }: CalmState, count: number): boolean {
  const { busy, full, fullest, members, overload, requests } = trend;
  const withoutOne = count / (count - 1);
  const hasRoom =
    full * withoutOne < DISK_USAGE_THRESHOLDS.low &&
    fullest * withoutOne < DISK_USAGE_THRESHOLDS.high;
  if (overload !== undefined || !hasRoom) return false;
  const { high, low } = UTILIZATION_THRESHOLDS;
  const busiest = Math.max(...members.map((member) => member.busy));
  if (requests / (count - 1) < LOW_RATE_SHARE * nodeRateMax) return busiest < high;
  return busy * withoutOne < low && busiest * withoutOne < high;
}

/** Whether the cluster has lacked processor time for long enough to grow. */
function isOverloaded(trend: Trend, rules: ScaleRules): boolean {
  const { busy, overload } = trend;
  if (busy > UTILIZATION_THRESHOLDS.high && hasBeenHigh(trend, rules)) return true;
  const isLasting = overload !== undefined && timeUntilLasting(overload, rules) <= 0;
  return isLasting && rejectionsNeedNodes(trend);
}

function hasBeenHigh({ atMs, highSinceMs }: Trend, { upAfterMs }: ScaleRules): boolean {
  return highSinceMs !== undefined && atMs - highSinceMs >= upAfterMs;
}

/** A node count, and the steps to remember if the cluster changes to it. */
interface Change extends Pick<ScaleState, 'step' | 'shrink'> {
  readonly nodes: number;
}

/** Returns a higher node count, or one node less, or undefined if the load calls for neither. */
function proposeChange(
  state: CalmState,
  { members, nowMs, wanted }: ScaledCluster,
  rules: ScaleRules & { readonly mayAddProcessors: boolean },
): Change | undefined {
  const { lowSinceMs, shrink, step, trend } = state;
  const { full, requests } = trend;
  const count = countMachines(members);
  const isFull = full > DISK_USAGE_THRESHOLDS.high && hasBeenHigh(trend, rules);
  if (isFull || (rules.mayAddProcessors && isOverloaded(trend, rules))) {
    if (!isFull && shrink !== undefined && hasShrunkTooFar(shrink, trend, { ...rules, count })) {
      return { nodes: Math.max(wanted, count + 1), shrink: { ...shrink, hasFailed: true } };
    }
    const demand = rules.mayAddProcessors ? estimateDemand(trend) : 0;
    const factor = Math.max(
      demand / UTILIZATION_THRESHOLDS.goal,
      full / DISK_USAGE_THRESHOLDS.goal,
    );
    const most = members.every((each) => each.holdsUnpartitioned) ? count + 1 : GROWTH_MAX * count;
    const grown = Math.min(most, Math.max(count + 1, Math.ceil(count * factor)));
    const taken = demand > UTILIZATION_THRESHOLDS.goal ? measureStep(trend, count) : step;
    return { nodes: Math.max(wanted, grown), step: taken, shrink };
  }
  const isLow = lowSinceMs !== undefined && nowMs - lowSinceMs >= rules.downAfterMs;
  if (!isLow || isKnownTooFew(state, count - 1)) return undefined;
  const next = { atMs: nowMs, nodes: count - 1, requests };
  return { nodes: Math.min(wanted, count - 1), step, shrink: next };
}

/** Returns the utilization that the offered load would cause, which may be above 1. */
function estimateDemand(trend: Trend): number {
  const busy = Math.max(trend.busy, trend.highBusy);
  if (trend.overload === undefined || !rejectionsNeedNodes(trend)) return busy;
  // Nodes that reject requests are at their limit, whatever utilization they report.
  const served = Math.max(busy, trend.overload.busy, UTILIZATION_THRESHOLDS.high);
  return served / (1 - rejectedShareOf(trend));
}

/** Whether the load from before a recent shrink is overloading the remaining nodes. */
function hasShrunkTooFar(
  shrink: ShrinkStep,
  trend: Trend,
  { count, upAfterMs }: ScaleRules & { readonly count: number },
): boolean {
  const isRecent = trend.atMs - trend.sinceMs <= SHRINK_TRIAL_FACTOR * upAfterMs;
  const { requests } = trend.overload ?? trend;
  const offered = requests + (trend.overload?.rejections ?? 0);
  return isRecent && count === shrink.nodes && offered <= SAME_LOAD_FACTOR * shrink.requests;
}

function isKnownTooFew({ shrink, trend }: CalmState, nodes: number): boolean {
  if (!shrink?.hasFailed || nodes > shrink.nodes) return false;
  const hasFallen = SAME_LOAD_FACTOR * trend.requests < shrink.requests;
  return !hasFallen && trend.atMs - shrink.atMs < SHRINK_RETRY_MS;
}

function measureNodeRate(trend: Trend, count: number): number {
  return (trend.overload ?? trend).requests / count;
}

function measureStep(trend: Trend, nodes: number): GrowthStep {
  const { busy, requests } = trend.overload ?? trend;
  return { nodes, busy, requests, rejectedShare: rejectedShareOf(trend) };
}

/**
 * Returns undefined if the step has helped: the utilization has reached its goal, or has fallen
 * relative to the requests served, or most rejections have ended. Otherwise the step has failed,
 * unless no node has joined yet.
 */
function checkStep(
  step: GrowthStep | undefined,
  trend: Trend,
  count: number,
): GrowthStep | undefined {
  if (step === undefined) return undefined;
  const { busy, requests, rejectedShare = 0 } = measureStep(trend, count);
  if (rejectedShare === 0 && busy <= UTILIZATION_THRESHOLDS.goal) return undefined;
  if (count <= step.nodes) return { ...step, hasFailed: false };
  if (rejectedShare < REJECTIONS_LEFT_MAX * (step.rejectedShare ?? 0)) return undefined;
  const share = 1 - RELIEF_MIN * (1 - step.nodes / count);
  const growth = step.requests === 0 ? 1 : requests / step.requests;
  return busy <= share * step.busy * growth ? undefined : { ...step, hasFailed: true };
}

function adviseOnStep(step: GrowthStep, { busy }: Trend, count: number): ScaleAdvice {
  const loads = `${percent(step.busy)} before, ${percent(busy)} after`;
  return {
    name: 'cluster',
    problem: `growing from ${step.nodes} to ${count} nodes did not lower their load (${loads})`,
    remedy:
      'autoscaling adds no more nodes for this load; look for nodes that share processors or ' +
      'disks, for a low CPU limit, and for commands that involve every node, such as KEYS and ' +
      'PUBLISH, or raise the minimum of the setting scale',
  };
}

function adviseOnMaximum(maxNodes: number): ScaleAdvice {
  return {
    name: 'cluster',
    problem: `the load needs more than the maximum of ${maxNodes} nodes`,
    remedy: 'raise the maximum of the setting scale, or give the nodes more CPU or larger disks',
  };
}

function describeLoad(trend: Trend, { requestsMax }: ScaleRules): string {
  const { full, overload } = trend;
  const { busy } = overload ?? trend;
  const work =
    requestsMax === undefined
      ? `event loops are busy ${percent(busy)} of the time`
      : `nodes handle ${percent(busy)} of their limit of ${requestsMax} requests per second`;
  const isFull = full > DISK_USAGE_THRESHOLDS.high;
  const load = isFull ? `data uses ${percent(full)} of the disk space` : work;
  return overload === undefined ? load : `${load}, and requests are being rejected`;
}

/** Says why a calm cluster keeps its wanted count, in a clause that follows describeLoad(). */
function explainInaction(state: CalmState, cluster: ScaledCluster, rules: ScaleRules): string {
  const { lowSinceMs, step, trend } = state;
  const { nowMs, wanted } = cluster;
  const { minNodes, maxNodes } = limitsOf(cluster, rules);
  const count = countMachines(cluster.members);
  if (count < wanted) return `and only ${count} of ${wanted} nodes have joined`;
  if (count > wanted) return 'and a node has yet to leave';
  const cooldownMs = cooldownLeftMs(state, nowMs, rules);
  const cooldown = `but it waits ${formatWait(cooldownMs)} more after its start or its last change`;
  if (wanted > maxNodes) return cooldown;
  const growthMs = timeUntilGrowth(trend, rules);
  const isHigh = growthMs !== undefined;
  const shrinkMs = lowSinceMs === undefined ? undefined : lowSinceMs + rules.downAfterMs - nowMs;
  const leftMs = growthMs ?? shrinkMs;
  if (leftMs === undefined) {
    if (rejectsForProcessorTime(trend)) return 'but too few of them to add a node';
    return trend.overload ? 'but not for lack of processor time' : NO_CHANGE;
  }
  if (isHigh && wanted >= maxNodes) return `but the maximum of ${maxNodes} nodes is reached`;
  if (!isHigh && wanted <= rules.min) return `but the minimum of ${rules.min} nodes is reached`;
  if (!isHigh && wanted <= minNodes) return `but the replicas need ${minNodes} nodes`;
  if (!isHigh && isKnownTooFew(state, count - 1)) {
    return `but this load has overloaded ${count - 1} nodes`;
  }
  if (cooldownMs > Math.max(0, leftMs)) return cooldown;
  const action = isHigh ? 'grows' : 'shrinks';
  if (leftMs > 0) return `and the cluster ${action} if that lasts ${formatWait(leftMs)} more`;
  return step ? 'but it still checks its last step' : 'but more nodes would not help';
}

/** Returns undefined if the load is not high. */
function timeUntilGrowth(trend: Trend, rules: ScaleRules): number | undefined {
  const { atMs, highSinceMs, overload } = trend;
  const times = highSinceMs === undefined ? [] : [highSinceMs + rules.upAfterMs - atMs];
  if (overload && rejectionsNeedNodes(trend)) times.push(timeUntilLasting(overload, rules));
  return times.length === 0 ? undefined : Math.min(...times);
}

function formatWait(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}
