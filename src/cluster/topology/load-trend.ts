// Condenses the load that the members report into the figures from which the autoscaler decides
// (scaling.ts). Three signals show that nodes lack processor time:
//
//   utilization   the share of time in which a node computes, or waits for a processor
//   delay         how late its timers fire, which needs no help from the operating system
//   rejections    the requests that it refuses with OVERLOADED
//
// The use of a CPU quota is no signal. Batches grow with the load, so a node uses its whole quota
// at a tenth of the rate that it can serve.

import { assert } from '../../base/assert.ts';
import { sumOf } from '../../base/lists/sums.ts';
import type { Load } from '../../dynamo/membership/gossip-message.ts';
import { type DiskTrend, type MemberDisk, updateDiskTrend } from './disk-trend.ts';

export interface ScaledMember extends MemberDisk {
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
  /** Whether the hotspot is a whole keyspace that is spread over the nodes. */
  readonly isSpread?: boolean;
  /** The hotspot's fraction of all requests. */
  readonly share: number;
  /** The names of the nodes that hold the hotspot's replicas. */
  readonly nodes: readonly string[];
}

export interface ClusterLoad {
  /** The current time on the monotonic clock. */
  readonly nowMs: number;
  /** Members that hold slots and are not leaving. */
  readonly members: readonly ScaledMember[];
  readonly hotspot?: Hotspot | undefined;
  /** The commands per second that each node gets from Kvorum's own client. */
  readonly kvorumClientRates?: ReadonlyMap<string, number>;
  /** Whether one busy node leads a whole keyspace only because the cluster has just N nodes. */
  readonly lacksLeaders?: boolean;
  /** How long one more node would take to receive its slots. */
  readonly moveMs?: number;
}

export interface TrendRules {
  /** How long the load must be high before the cluster grows. */
  readonly upAfterMs: number;
  /**
   * Requests per second at which a node counts as fully utilized, regardless of its event loop.
   * Meant for trials with nodes that share a processor.
   */
  readonly requestsMax?: number | undefined;
}

/** The smoothed load. Utilizations and shares are fractions from 0 to 1. */
export interface Trend {
  /** The times of the first and of the latest sample. */
  readonly sinceMs: number;
  readonly atMs: number;
  readonly members: readonly MemberTrend[];
  /** The utilization and the disk usage of the members that more nodes would relieve. */
  readonly busy: number;
  readonly full: number;
  /** The highest disk usage of any member. */
  readonly fullest: number;
  /** The forecast for the disks of the members that more nodes would relieve. */
  readonly disks: DiskTrend;
  /** Requests per second that all members serve. */
  readonly requests: number;
  /** The hotspot's fraction of the requests. */
  readonly hotShare: number;
  /** Since when `busy` or `full` is above its threshold for growth. */
  readonly highSinceMs: number | undefined;
  /**
   * The mean utilization since `highSinceMs`. It decides the size of a step, because `busy` still
   * reflects the time before a sudden rise.
   */
  readonly highBusy: number;
  /** Absent unless a member rejects requests. */
  readonly overload: Overload | undefined;
}

export interface MemberTrend {
  readonly name: string;
  readonly busy: number;
  /** Requests per second of the clients that are connected to the member. */
  readonly requests: number;
  /** The part of `requests` that Kvorum's own client is estimated to send. */
  readonly kvorumClientRequests: number;
}

/** A period in which requests are rejected. Its figures are means over this period only. */
export interface Overload {
  /** The times of the first and of the latest sample with rejections. */
  readonly sinceMs: number;
  readonly atMs: number;
  readonly sampleCount: number;
  /** The members that rejected requests in the latest sample with rejections. */
  readonly names: readonly string[];
  /** The utilization of the rejecting members. */
  readonly rejectingBusy: number;
  /** Trend.busy and Trend.requests, averaged over the overload only. */
  readonly busy: number;
  readonly requests: number;
  /** Requests per second that all members reject. */
  readonly rejections: number;
}

/**
 * Utilization thresholds. Above `high` a cluster grows until it is at `goal`; it shrinks if it
 * would stay below `low`. Nodes that reject requests below `rejecting` wait for something other
 * than a processor. That threshold is low because nodes under a quota also wait for each other.
 */
export const UTILIZATION_THRESHOLDS = { high: 0.7, goal: 0.55, low: 0.5, rejecting: 0.4 } as const;
/** Disk usage thresholds. They leave compaction room for the files that it rewrites. */
export const DISK_USAGE_THRESHOLDS = { high: 0.75, goal: 0.6, low: 0.6 } as const;
/**
 * A node whose timers are this late counts as fully utilized. The timers of a node that keeps up
 * are 1 to 3 ms late, also under a quota. But slow commands delay them on a half-idle node too, so
 * a short delay counts only together with rejections.
 */
const SATURATED_LATE_MS = { rejecting: 25, serving: 100 } as const;
/** Maximum time that one sample counts for, however late it is, in units of `upAfterMs`. */
const SAMPLE_WEIGHT_MAX = 1 / 12;
/** An overload ends after this time without rejections. */
const OVERLOAD_GAP_MS = 3_000;
/** Rejections count as lasting after this time, in units of `upAfterMs`. */
const OVERLOAD_DURATION = 1 / 4;
/** A smaller fraction of rejected requests comes from bursts, which do not justify a node. */
const REJECTED_SHARE_MIN = 0.005;
/** With a smaller share of rejecting members, the cause may lie in these members alone. */
const REJECTING_SHARE_MIN = 0.4;

/** A utilization above `busyMax` counts as high. */
export function updateTrend(
  before: Trend | undefined,
  cluster: ClusterLoad,
  { upAfterMs, requestsMax }: TrendRules,
  busyMax: number,
): Trend {
  const { nowMs, members, kvorumClientRates, moveMs = 0 } = cluster;
  assert(members.length > 0, 'a cluster must have at least one member');
  const passedMs = Math.min(SAMPLE_WEIGHT_MAX * upAfterMs, nowMs - (before?.atMs ?? nowMs));
  const weight = 1 - Math.exp(-passedMs / (upAfterMs / 2));
  const sample = takeSample(cluster, requestsMax);
  const busy = smooth(before?.busy, sample.busy, weight);
  const full = smooth(before?.full, sample.full, weight);
  const isHigh = busy > busyMax || full > DISK_USAGE_THRESHOLDS.high;
  const highSinceMs = isHigh ? (before?.highSinceMs ?? nowMs) : undefined;
  const highMs = nowMs - (highSinceMs ?? nowMs);
  const known = new Map(before?.members.map((member) => [member.name, member]));
  return {
    sinceMs: before?.sinceMs ?? nowMs,
    atMs: nowMs,
    members: members.map(({ name, load }) => ({
      name,
      busy: smooth(known.get(name)?.busy, utilizationOf(load, requestsMax), weight),
      requests: smooth(known.get(name)?.requests, load.requestsPerSecond, weight),
      kvorumClientRequests: smooth(
        known.get(name)?.kvorumClientRequests,
        Math.min(load.requestsPerSecond, kvorumClientRates?.get(name) ?? 0),
        weight,
      ),
    })),
    busy,
    full,
    fullest: smooth(before?.fullest, sample.fullest, weight),
    disks: updateDiskTrend(before?.disks, listRelievable(members), { nowMs, moveMs, upAfterMs }),
    requests: smooth(before?.requests, sample.requests, weight),
    hotShare: smooth(before?.hotShare, cluster.hotspot?.share ?? 0, weight),
    highSinceMs,
    highBusy: highMs === 0 ? busy : smooth(before?.highBusy, sample.busy, passedMs / highMs),
    overload: updateOverload(before?.overload, sample, weight),
  };
}

type Sample = ReturnType<typeof takeSample>;

function takeSample(
  { lacksLeaders, members, nowMs }: ClusterLoad,
  requestsMax: number | undefined,
) {
  const busyOf = ({ load }: ScaledMember) => utilizationOf(load, requestsMax);
  const relievable = listRelievable(members);
  const rejecting = members.filter(({ load }) => load.refusedPerSecond > 0);
  return {
    atMs: nowMs,
    busy: lacksLeaders ? Math.max(...members.map(busyOf)) : meanOf(relievable, busyOf),
    full: diskUsageFraction(relievable.map(({ load }) => load)),
    fullest: Math.max(...members.map(({ load }) => diskUsageFraction([load]))),
    requests: sumOf(members, ({ load }) => load.requestsPerSecond),
    rejections: sumOf(rejecting, ({ load }) => load.refusedPerSecond),
    names: rejecting.map(({ name }) => name),
    rejectingBusy: meanOf(rejecting, busyOf),
  };
}

function listRelievable(members: readonly ScaledMember[]): readonly ScaledMember[] {
  const others = members.filter(({ holdsUnpartitioned }) => !holdsUnpartitioned);
  return others.length > 0 ? others : members;
}

function updateOverload(
  before: Overload | undefined,
  sample: Sample,
  weightMin: number,
): Overload | undefined {
  const { atMs, names } = sample;
  if (names.length === 0) {
    return before !== undefined && atMs - before.atMs < OVERLOAD_GAP_MS ? before : undefined;
  }
  const sampleCount = (before?.sampleCount ?? 0) + 1;
  const weight = Math.max(weightMin, 1 / sampleCount);
  return {
    sinceMs: before?.sinceMs ?? atMs,
    atMs,
    sampleCount,
    names,
    rejectingBusy: smooth(before?.rejectingBusy, sample.rejectingBusy, weight),
    busy: smooth(before?.busy, sample.busy, weight),
    requests: smooth(before?.requests, sample.requests, weight),
    rejections: smooth(before?.rejections, sample.rejections, weight),
  };
}

/** Returns the time until an overload counts as lasting, which is 0 or less once it does. */
export function timeUntilLasting({ atMs, sinceMs }: Overload, { upAfterMs }: TrendRules): number {
  return sinceMs + OVERLOAD_DURATION * upAfterMs - atMs;
}

/** Whether a significant share of the requests is rejected for lack of processor time. */
export function rejectionsNeedNodes(trend: Trend): boolean {
  return rejectedShareOf(trend) >= REJECTED_SHARE_MIN && rejectsForProcessorTime(trend);
}

/** Whether requests are rejected because the cluster as a whole lacks processor time. */
export function rejectsForProcessorTime({ members, overload }: Trend): boolean {
  if (overload === undefined) return false;
  const { goal, rejecting } = UTILIZATION_THRESHOLDS;
  const isWidespread = overload.names.length >= REJECTING_SHARE_MIN * members.length;
  return overload.rejectingBusy > rejecting && overload.busy > (isWidespread ? rejecting : goal);
}

/** Returns the fraction of the offered requests that are rejected. */
export function rejectedShareOf({ overload }: Trend): number {
  return overload ? overload.rejections / (overload.requests + overload.rejections) : 0;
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

/**
 * The delay stands in for the time that a node waits for a processor, which some systems
 * leave out of `busyPercent`. For `requestsMax`, see TrendRules.
 */
export function utilizationOf(load: Load, requestsMax: number | undefined): number {
  const { busyPercent = 0, lateMs, refusedPerSecond, requestsPerSecond } = load;
  if (requestsMax !== undefined) return requestsPerSecond / requestsMax;
  const saturatedMs = SATURATED_LATE_MS[refusedPerSecond > 0 ? 'rejecting' : 'serving'];
  return Math.max(busyPercent / 100, Math.min(1, lateMs / saturatedMs));
}

function smooth(before: number | undefined, sample: number, weight: number): number {
  return before === undefined ? sample : before + (sample - before) * weight;
}

export function meanOf<Item>(items: readonly Item[], value: (item: Item) => number): number {
  return sumOf(items, value) / Math.max(1, items.length);
}
