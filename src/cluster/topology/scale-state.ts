// The settings and the input of the autoscaler (scaling.ts), what it remembers between two
// decisions, and the limits that follow from them.

import { computeMeasuringMs } from './disk-trend.ts';
import type { ClusterLoad, Trend, TrendRules } from './load-trend.ts';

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

/** The cluster before it last grew for lack of processor time. */
export interface GrowthStep {
  readonly nodes: number;
  readonly busy: number;
  /** Requests per second of the whole cluster. */
  readonly requests: number;
  /** The fraction of the requests that were rejected. */
  readonly rejectedShare: number;
  /** Whether the new nodes have not lowered the load. */
  readonly hasFailed?: boolean;
}

/** The last step of shrinking. */
export interface ShrinkStep {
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
export interface CalmState extends ScaleState {
  readonly trend: Trend;
}

/**
 * Cooldown after a change, in units of `upAfterMs`. It lets the load spread over the new members.
 */
const COOLDOWN_FACTOR = 2.5;
/** Request rates that differ by less than this factor count as the same load. */
export const SAME_LOAD_FACTOR = 1.25;
/** A failed shrink is tried again after a day, because the requests may have become cheaper. */
const SHRINK_RETRY_MS = 86_400_000;

export function limitsOf({ needed }: ScaledCluster, { min, max }: ScaleRules) {
  const minNodes = Math.max(min, needed);
  return { minNodes, maxNodes: Math.max(max, minNodes) };
}

export function cooldownLeftMs(
  { changedMs }: ScaleState,
  nowMs: number,
  rules: ScaleRules,
): number {
  return changedMs + COOLDOWN_FACTOR * rules.upAfterMs - nowMs;
}

/** Returns how long the load must be low. No node leaves before the growth of the data is known. */
export function shrinkDelayMs({ downAfterMs, upAfterMs }: ScaleRules): number {
  return Math.max(downAfterMs, computeMeasuringMs(upAfterMs));
}

export function isKnownTooFew({ shrink, trend }: CalmState, nodes: number): boolean {
  if (!shrink?.hasFailed || nodes > shrink.nodes) return false;
  const hasFallen = SAME_LOAD_FACTOR * trend.requests < shrink.requests;
  return !hasFallen && trend.atMs - shrink.atMs < SHRINK_RETRY_MS;
}
