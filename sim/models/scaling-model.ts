// A cluster of nodes under CPU quotas that follows the decisions of the autoscaler, with
// noise. A load is given in units of the rate that one node can serve. The curves are fitted to
// real nodes with a quarter of a core:
//
//   load of a node                       5 %    10 %   40 %   80 %   overload
//   busy, with the wait for the quota    29 %   37 %   61 %   78 %   85 %
//   busy, as release 0.4.0 reports it    18 %   23 %   37 %   47 %   51 %

import {
  DEFAULT_SCALE_DELAYS,
  type ScaledCluster,
} from '../../src/cluster/topology/scale-state.ts';
import { decideScale, type ScaleDecision } from '../../src/cluster/topology/scaling.ts';
import { IDLE, type Load } from '../../src/dynamo/membership/gossip-message.ts';
import { SimRandom } from '../world/sim-random.ts';

export const NODE_RATE = 4_000;
const TICK_MS = 5_000;
const NOISE = 0.1;

/** Returns the figures of a node that is offered `load`. */
export type NodeModel = (load: number) => Partial<Load>;

export interface ScalingScenario {
  readonly seed: number;
  readonly minutes: number;
  readonly load: (minute: number) => number;
  readonly nodes?: number;
  readonly max?: number;
  /** By default, underQuota(). */
  readonly node?: NodeModel;
  /** Changes the figures of the node with this index, in a cluster of `count` nodes. */
  readonly skew?: (load: number, index: number, count: number) => Partial<Load>;
  readonly cluster?: (count: number) => Partial<ScaledCluster>;
}

export interface ScalingRun {
  /** The wanted node counts, without consecutive duplicates. */
  readonly counts: readonly number[];
  /** The explanations that were given while a node rejected requests. */
  readonly reasonsUnderOverload: ReadonlySet<string>;
  readonly isRejectingAtEnd: boolean;
  readonly last: ScaleDecision;
}

export function underQuota(load: number): Partial<Load> {
  const served = Math.min(1, load);
  return {
    busyPercent: 85 * served ** 0.36,
    lateMs: 1 + 9 * served ** 2,
    requestsPerSecond: NODE_RATE * served,
    refusedPerSecond: NODE_RATE * (load - served),
  };
}

export function ofOldRelease(load: number): Partial<Load> {
  return { ...underQuota(load), busyPercent: 51 * Math.min(1, load) ** 0.35 };
}

export function withoutQuota(load: number): Partial<Load> {
  return { ...underQuota(load), busyPercent: 100 * Math.min(1, load), lateMs: 1 };
}

export function runScaling(scenario: ScalingScenario): ScalingRun {
  const { nodes = 3, max = 24, node = underQuota, skew } = scenario;
  const random = new SimRandom(scenario.seed);
  const vary = () => 1 + NOISE * (2 * random.unit() - 1);
  const rules = { min: 3, max, ...DEFAULT_SCALE_DELAYS };
  const counts = [nodes];
  const reasonsUnderOverload = new Set<string>();
  let count = nodes;
  let movesUntilMs = 0;
  let isRejectingAtEnd = false;
  let last: ScaleDecision | undefined;
  for (let nowMs = 0; nowMs < 60_000 * scenario.minutes; nowMs += TICK_MS) {
    const wanted = counts.at(-1) as number;
    const isMoving = nowMs < movesUntilMs;
    if (!isMoving) count = wanted;
    const load = scenario.load(nowMs / 60_000) * vary();
    const members = Array.from({ length: count }, (_, index) => {
      const figures = { ...IDLE, ...node(load / count), ...skew?.(load, index, count) };
      const busyPercent = Math.min(100, (figures.busyPercent ?? 0) * vary());
      return { name: `n${index + 1}`, isAlive: true, load: { ...figures, busyPercent } };
    });
    const cluster = { nowMs, members, wanted, needed: 3, isMoving, ...scenario.cluster?.(count) };
    last = decideScale(last?.memory, cluster, rules);
    isRejectingAtEnd = members.some((member) => member.load.refusedPerSecond > 0);
    if (isRejectingAtEnd) reasonsUnderOverload.add(last.why);
    if (last.wanted === wanted) continue;
    counts.push(last.wanted);
    movesUntilMs = nowMs + 20_000 + 280_000 * random.unit();
  }
  return { counts, reasonsUnderOverload, isRejectingAtEnd, last: last as ScaleDecision };
}
