// Explains the decisions of the autoscaler (scaling.ts) to operators: the load that it sees, why it
// changes nothing, and what to do if more nodes do not help.

import { countMachines } from '../../base/process-names.ts';
import { percent, type ScaleAdvice } from './bottlenecks.ts';
import { isRunningOut } from './disk-trend.ts';
import {
  DISK_USAGE_THRESHOLDS,
  rejectionsNeedNodes,
  rejectsForProcessorTime,
  type Trend,
  timeUntilLasting,
} from './load-trend.ts';
import {
  type CalmState,
  cooldownLeftMs,
  type GrowthStep,
  isKnownTooFew,
  limitsOf,
  type ScaledCluster,
  type ScaleRules,
  shrinkDelayMs,
} from './scale-state.ts';

/** The end of the explanation for a cluster whose size fits its load. */
export const NO_CHANGE = 'which calls for no change';

export interface ScaleExplanation {
  /**
   * An explanation for operators, also of why nothing changes: `event loops are busy 91 % of the
   * time, but the maximum of 12 nodes is reached`.
   */
  readonly why: string;
  readonly advice?: ScaleAdvice | undefined;
  /** Whether the advice is to raise the maximum. Any other advice means that nodes do not help. */
  readonly isAtMaximum?: boolean;
}

/** What a decision has found that keeps the wanted count. */
interface Findings {
  readonly state: CalmState;
  readonly bottleneckAdvice: ScaleAdvice | undefined;
  /** The node count that the load calls for, before the limits and the cooldown apply. */
  readonly proposedNodes: number | undefined;
}

export function explainUnchangedCount(
  { bottleneckAdvice, proposedNodes = 0, state }: Findings,
  cluster: ScaledCluster,
  rules: ScaleRules,
): ScaleExplanation {
  const { step, trend } = state;
  const { maxNodes } = limitsOf(cluster, rules);
  const count = countMachines(cluster.members);
  const load = describeLoad(trend, rules);
  const stepAdvice = step?.hasFailed ? adviseOnStep(step, trend, count) : undefined;
  const advice = bottleneckAdvice ?? stepAdvice;
  if (advice) return { why: `${load}, but more nodes would not help`, advice };
  const why = `${load}, ${explainInaction(state, cluster, rules)}`;
  if (proposedNodes <= count || count < maxNodes) return { why };
  return { why, advice: adviseOnMaximum(maxNodes), isAtMaximum: true };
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

export function describeLoad(trend: Trend, { requestsMax }: ScaleRules): string {
  const { disks, full, overload } = trend;
  const { busy } = overload ?? trend;
  const work =
    requestsMax === undefined
      ? `event loops are busy ${percent(busy)} of the time`
      : `nodes handle ${percent(busy)} of their limit of ${requestsMax} requests per second`;
  const usage = `data uses ${percent(full)} of the disk space`;
  let load = full > DISK_USAGE_THRESHOLDS.high ? usage : work;
  if (isRunningOut(disks)) load = `${usage} and will fill it in ${formatWait(disks.leftMs)}`;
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
  const shrinkMs = lowSinceMs === undefined ? undefined : lowSinceMs + shrinkDelayMs(rules) - nowMs;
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
  const { atMs, disks, highSinceMs, overload } = trend;
  if (isRunningOut(disks)) return 0;
  const times = highSinceMs === undefined ? [] : [highSinceMs + rules.upAfterMs - atMs];
  if (overload && rejectionsNeedNodes(trend)) times.push(timeUntilLasting(overload, rules));
  return times.length === 0 ? undefined : Math.min(...times);
}

function formatWait(ms: number): string {
  const seconds = Math.ceil(ms / 1_000);
  return seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
}
