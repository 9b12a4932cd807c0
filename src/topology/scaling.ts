// Decides how many nodes a cluster should have, from what its members say about their load. The
// steward asks once a tick; others start and stop the machines.
//
//   more    event loops work for more than 70 % of the time, or data takes more than 75 % of its
//           room, for `upAfterMs`; or all nodes refuse requests for a quarter of that time
//   fewer   one, if also without it less than 50 % and 60 % were in use, and no member would be
//           above 70 % and 75 %, for `downAfterMs`
//   same    while slots move, or a member is away or being rebuilt: what its figures say is not
//           what they will be; and for a while after each change
//
// A cluster that grows gets as many nodes as bring it to 55 % and 60 %, at most twice as many. With
// one node less it would be above that, so it never shrinks because it has grown, nor the other way
// round: the direction turns only when the load does.

import { assert } from '../base/assert.ts';
import type { Load } from '../membership/gossip-message.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { Member } from '../ring/ring.ts';

export interface ScaleRules {
  /** The fewest and the most nodes that may be wanted. */
  readonly min: number;
  readonly max: number;
  /** For how long the load must be high before more nodes are wanted. */
  readonly upAfterMs: number;
  /** For how long it must be low before one less is. */
  readonly downAfterMs: number;
  /**
   * Requests per second with which a node counts as fully at work, whatever its event loop says:
   * for trials with nodes that share a processor.
   */
  readonly requestsMax?: number | undefined;
}

/** Half an hour outlasts most pauses of the load, and a node too many costs little. */
export const USUAL_SCALE_TIMES = { upAfterMs: 2 * 60_000, downAfterMs: 30 * 60_000 } as const;

export interface ScaledMember {
  readonly name: string;
  readonly isAlive: boolean;
  readonly load: Load;
}

export interface ScaledCluster {
  /** Monotonic clock. */
  readonly nowMs: number;
  /** Members that hold slots and do not leave. */
  readonly members: readonly ScaledMember[];
  /** How many nodes the newest topology wants. */
  readonly wanted: number;
  /** With fewer nodes a keyspace could not have all its copies. */
  readonly needed: number;
  /** Whether slots move, or wait for it. */
  readonly isMoving: boolean;
}

export interface ScaleDecision {
  readonly wanted: number;
  /** For operators, also when nothing changes: `event loops work for 61 % of the time`. */
  readonly why: string;
  /** Whether a member may leave now: none is away or being rebuilt, and no slots move. */
  readonly isCalm: boolean;
  /** To be handed to the next decision. */
  readonly memory: ScaleMemory;
}

export interface ScaleMemory {
  /** When the wanted number changed last, or the first decision was asked for. */
  readonly changedMs: number;
  /** Absent while the cluster is not calm, since figures of such a time say nothing about later. */
  readonly trend?: Trend | undefined;
}

/** Shares from 0 to 1 of all members together, smoothed. */
interface Trend {
  readonly atMs: number;
  readonly busy: number;
  readonly full: number;
  /** Share of the members that refuse requests. */
  readonly refusing: number;
  /** How near the fullest or busiest member is to what makes a cluster grow, which is 1. */
  readonly peak: number;
  readonly highSinceMs: number | undefined;
  readonly lowSinceMs: number | undefined;
}

/** Above `high` a cluster grows until it is at `goal`; it shrinks if that leaves it below `low`. */
const BUSY = { high: 0.7, goal: 0.55, low: 0.5 } as const;
/** Compaction needs room for what it writes anew. */
const FULL = { high: 0.75, goal: 0.6, low: 0.6 } as const;
/** Reached by all members in half of the time over which figures are smoothed, by a third never. */
const REFUSING = 0.4;
/** Pause after a change, in units of `upAfterMs`: in it the load spreads over the new members. */
const REST = 2.5;
const GROWTH_MAX = 2;
/** For how long one look at the figures counts, in units of `upAfterMs`, however late it is. */
const LOOK_MAX = 1 / 12;
/** The steward looks once a second. After such a pause, as of a process, the trend begins anew. */
const PAUSE_MS = 30_000;

/**
 * With how many nodes all keyspaces have their copies, if `leaver` is the one that would leave
 * these members next. Two copies never share a host, so nodes that do count once.
 */
export function nodesNeeded(
  members: readonly Member[],
  keyspaces: readonly Keyspace[],
  leaver: Member | undefined,
): number {
  const most = Math.max(...keyspaces.map(({ n }) => n));
  const others = members.filter((member) => member !== leaver);
  if (leaver === undefined || others.some(({ host }) => host === leaver.host)) return most;
  const nearby = others.filter(({ dataCenter }) => dataCenter === leaver.dataCenter);
  const isSpared = keyspaces.every(({ n, copies }) => {
    if (copies === undefined) return hostsOf(others) >= n;
    return hostsOf(nearby) >= (copies[leaver.dataCenter] ?? 0);
  });
  return isSpared ? most : Math.max(most, members.length);
}

function hostsOf(members: readonly Member[]): number {
  return new Set(members.map(({ host }) => host)).size;
}

/** `memory` is that of the previous decision of this steward; a new one has none, and rests. */
export function decideScale(
  memory: ScaleMemory | undefined,
  cluster: ScaledCluster,
  rules: ScaleRules,
): ScaleDecision {
  const { nowMs, wanted } = cluster;
  const least = Math.max(rules.min, cluster.needed);
  const most = Math.max(rules.max, least);
  const changedMs = memory?.changedMs ?? nowMs;
  const allowed = Math.min(most, Math.max(least, wanted));
  const isRested = nowMs - changedMs >= REST * rules.upAfterMs;
  const obstacle = obstacleIn(cluster);
  const isCalm = obstacle === undefined;
  // Who lowers a limit restarts the nodes one by one. Slots that move would hold that up.
  if (allowed > wanted || (allowed < wanted && isCalm && isRested)) {
    const why = `there may be ${least} to ${most} nodes`;
    return { wanted: allowed, why, isCalm, memory: { changedMs: nowMs } };
  }
  if (!isCalm) return { wanted, why: obstacle, isCalm, memory: { changedMs } };
  const known = memory?.trend;
  const isFresh = known !== undefined && nowMs - known.atMs < PAUSE_MS;
  const trend = trendAfter(isFresh ? known : undefined, cluster, rules);
  const why = whyOf(trend, rules);
  if (isRested) {
    const next = nextCount(trend, cluster, rules);
    const within = Math.min(most, Math.max(least, next ?? wanted));
    if (within !== wanted) return { wanted: within, why, isCalm, memory: { changedMs: nowMs } };
  }
  return { wanted, why, isCalm, memory: { changedMs, trend } };
}

function obstacleIn({ members, isMoving }: ScaledCluster): string | undefined {
  if (isMoving) return 'slots are moving';
  const away = members.find(({ isAlive }) => !isAlive);
  if (away !== undefined) return `${away.name} is away`;
  const rebuilding = members.find(({ load }) => load.isRebuilding);
  if (rebuilding !== undefined) return `${rebuilding.name} is being rebuilt`;
  const silent = members.find(({ load }) => load.busyPercent === undefined);
  return silent && `${silent.name} does not say how busy it is: upgrade it`;
}

/** More nodes than there are, or one less; undefined if the load asks for neither. */
function nextCount(
  trend: Trend,
  { nowMs, members, wanted }: ScaledCluster,
  { upAfterMs, downAfterMs }: ScaleRules,
): number | undefined {
  const { busy, full, refusing, highSinceMs, lowSinceMs } = trend;
  const count = members.length;
  const isHigh = highSinceMs !== undefined && nowMs - highSinceMs >= upAfterMs;
  // Idle nodes that refuse requests wait for a disk or are asked one by one: more do not help.
  if (isHigh || (refusing > REFUSING && busy > BUSY.goal)) {
    const enough = Math.ceil(count * Math.max(busy / BUSY.goal, full / FULL.goal));
    const grown = Math.min(GROWTH_MAX * count, Math.max(count + 1, enough));
    return Math.max(wanted, grown);
  }
  const isLow = lowSinceMs !== undefined && nowMs - lowSinceMs >= downAfterMs;
  return isLow ? Math.min(wanted, count - 1) : undefined;
}

function trendAfter(
  before: Trend | undefined,
  { nowMs, members }: ScaledCluster,
  { upAfterMs, requestsMax }: ScaleRules,
): Trend {
  assert(members.length > 0, 'a cluster has members');
  const loads = members.map(({ load }) => load);
  const busyShare = ({ busyPercent = 0, requestsPerSecond }: Load) => {
    return requestsMax === undefined ? busyPercent / 100 : requestsPerSecond / requestsMax;
  };
  const peaks = loads.map((load) => {
    return Math.max(busyShare(load) / BUSY.high, fullShare([load]) / FULL.high);
  });
  const seen = {
    busy: meanOf(loads, busyShare),
    full: fullShare(loads),
    peak: Math.max(...peaks),
    refusing: meanOf(loads, ({ refusedPerSecond }) => (refusedPerSecond > 0 ? 1 : 0)),
  };
  const passedMs = Math.min(LOOK_MAX * upAfterMs, nowMs - (before?.atMs ?? nowMs));
  const weight = 1 - Math.exp(-passedMs / (upAfterMs / 2));
  const smoothed = (was: number | undefined, is: number) => {
    return was === undefined ? is : was + (is - was) * weight;
  };
  const busy = smoothed(before?.busy, seen.busy);
  const full = smoothed(before?.full, seen.full);
  const peak = smoothed(before?.peak, seen.peak);
  // One refusal proves nothing, so this figure begins at 0.
  const refusing = smoothed(before?.refusing ?? 0, seen.refusing);
  const withoutOne = members.length / (members.length - 1);
  const isHigh = busy > BUSY.high || full > FULL.high;
  const isLow =
    busy * withoutOne < BUSY.low && full * withoutOne < FULL.low && peak * withoutOne < 1;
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
 * What the data takes of the room that it could have. What others store on the disks is left out:
 * more nodes would not remove it.
 */
function fullShare(loads: readonly Load[]): number {
  const known = loads.filter(({ freePercent }) => freePercent <= 100);
  const data = meanOf(known, ({ dataPercent }) => dataPercent);
  const free = meanOf(known, ({ freePercent }) => freePercent);
  return data === 0 ? 0 : data / (data + free);
}

function meanOf(loads: readonly Load[], value: (load: Load) => number): number {
  return loads.reduce((sum, load) => sum + value(load), 0) / Math.max(1, loads.length);
}

function whyOf({ busy, full, refusing }: Trend, { requestsMax }: ScaleRules): string {
  const percent = (share: number) => `${Math.round(100 * share)} %`;
  if (full > FULL.high) return `data takes ${percent(full)} of the room on the disks`;
  const work =
    requestsMax === undefined
      ? `event loops work for ${percent(busy)} of the time`
      : `nodes take ${percent(busy)} of ${requestsMax} requests per second`;
  return refusing > REFUSING ? `${work}, and requests are refused` : work;
}
