// Autoscaling: decides how many nodes a cluster should have, based on the load that its members
// report (load-trend.ts). The controller calls it once per tick; a machine provider starts and
// stops the machines.
//
//   grow     for `upAfterMs`, utilization is above 70 % or data fills more than 75 % of its disk
//            space; or busy nodes reject 0.5 % of the requests for a quarter of that time; or
//            at once, if a disk would be full before a later move could end (disk-trend.ts)
//   shrink   by one node, if for `downAfterMs` the two figures would be below 50 % and 60 % without
//            it, no single member would be above 70 % and 75 %, no request is rejected, and the
//            forecast for the disks would stay far from the next growth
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
import { countHosts } from '../../dynamo/ring/replica-rule.ts';
import type { Member } from '../../dynamo/ring/ring.ts';
import { findBottleneck } from './bottlenecks.ts';
import { isRunningOut } from './disk-trend.ts';
import {
  DISK_USAGE_THRESHOLDS,
  rejectedShareOf,
  rejectionsNeedNodes,
  type Trend,
  timeUntilLasting,
  UTILIZATION_THRESHOLDS,
  updateTrend,
} from './load-trend.ts';
import { describeLoad, explainUnchangedCount, type ScaleExplanation } from './scale-explanation.ts';
import {
  type CalmState,
  cooldownLeftMs,
  type GrowthStep,
  isKnownTooFew,
  limitsOf,
  SAME_LOAD_FACTOR,
  type ScaledCluster,
  type ScaleRules,
  type ScaleState,
  type ShrinkStep,
  shrinkDelayMs,
} from './scale-state.ts';

export interface ScaleDecision extends ScaleExplanation {
  readonly wanted: number;
  /**
   * Whether a member may leave now: no member is down or rebuilding, and no slots are migrating.
   */
  readonly isCalm: boolean;
  /** The state to pass to the next decision. */
  readonly memory: ScaleState;
}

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
/** The disks must be forecast to stay below this usage without a node. At 1, the cluster grows. */
const SHRUNK_FORECAST_MAX = 0.85;
/** An overload is blamed on a shrink for this long after its migration, in units of `upAfterMs`. */
const SHRINK_TRIAL_FACTOR = 5;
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
  const bottleneck = findBottleneck(trend, cluster, rules);
  const isUnproven = step !== undefined && count > step.nodes;
  const change = proposeChange(state, cluster, {
    ...rules,
    mayAddProcessors: !bottleneck?.isDominant && !isUnproven,
  });
  const within = Math.min(maxNodes, Math.max(minNodes, change?.nodes ?? wanted));
  // Until a node of the last step joins, the load is that of the same nodes, so the step may grow.
  const enlargesStep = step?.nodes === count && count < wanted && wanted < within;
  const mayChange =
    enlargesStep || isRunningOut(trend.disks) || cooldownLeftMs(state, nowMs, rules) <= 0;
  if (change !== undefined && within !== wanted && mayChange) {
    const isForOverload = within > wanted && isOverloaded(trend, rules);
    const nodeRateMax = isForOverload ? measureNodeRate(trend, count) : state.nodeRateMax;
    const memory = { changedMs: nowMs, nodeRateMax, step: change.step, shrink: change.shrink };
    return { wanted: within, why: describeLoad(trend, rules), isCalm: true, memory };
  }
  const findings = { state, bottleneckAdvice: bottleneck?.advice, proposedNodes: change?.nodes };
  return {
    wanted,
    isCalm: true,
    memory: state,
    ...explainUnchangedCount(findings, cluster, rules),
  };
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
  const { busy, disks, full, fullest, members, overload, requests } = trend;
  const withoutOne = count / (count - 1);
  const hasRoom =
    full * withoutOne < DISK_USAGE_THRESHOLDS.low &&
    fullest * withoutOne < DISK_USAGE_THRESHOLDS.high &&
    disks.fullestLater * withoutOne < SHRUNK_FORECAST_MAX;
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
  const { disks, requests } = trend;
  const count = countMachines(members);
  const isUrgent = isRunningOut(disks);
  const full = isUrgent ? Math.min(1, disks.fullLater) : trend.full;
  const isFull = isUrgent || (full > DISK_USAGE_THRESHOLDS.high && hasBeenHigh(trend, rules));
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
  const isLow = lowSinceMs !== undefined && nowMs - lowSinceMs >= shrinkDelayMs(rules);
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
  const { busy, requests, rejectedShare } = measureStep(trend, count);
  if (rejectedShare === 0 && busy <= UTILIZATION_THRESHOLDS.goal) return undefined;
  if (count <= step.nodes) return { ...step, hasFailed: false };
  if (rejectedShare < REJECTIONS_LEFT_MAX * step.rejectedShare) return undefined;
  const share = 1 - RELIEF_MIN * (1 - step.nodes / count);
  const growth = step.requests === 0 ? 1 : requests / step.requests;
  return busy <= share * step.busy * growth ? undefined : { ...step, hasFailed: true };
}
