// Forecasts how full the disks will be when a node that is ordered at this moment has taken over
// its slots, so that the autoscaler (scaling.ts) grows before they are full.
//
// The rate of growth is the lower of those in two consecutive periods. So a single jump, as from a
// short import or a late estimate of dead data, forecasts nothing.

import { sumOf } from '../../base/lists/sums.ts';
import type { Load } from '../../dynamo/membership/gossip-message.ts';

/** `load` counts dead data as free space, if the member has reported it. */
export interface MemberDisk {
  readonly name: string;
  readonly load: Pick<Load, 'dataPercent' | 'freePercent'>;
  /** The part of the disk that moves leave free, and that the forecast does not count on. */
  readonly reservePercent?: number;
}

/** Usages are fractions of the space that the data may take, and can exceed 1. */
export interface DiskTrend {
  /** The data of each member at the ends of the last two periods, and at their start. */
  readonly samples: readonly DataSample[];
  /** The present mean usage. */
  readonly full: number;
  /** The mean and the highest usage after the lead time. */
  readonly fullLater: number;
  readonly fullestLater: number;
  /** The time until the first disk is full; infinite if no data grows. */
  readonly leftMs: number;
  /** The time in which a new node should start and receive its slots. */
  readonly leadMs: number;
}

interface DataSample {
  readonly atMs: number;
  readonly percents: ReadonlyMap<string, number>;
}

interface Timing {
  readonly nowMs: number;
  readonly upAfterMs: number;
  /** How long one more node would take to receive its slots. */
  readonly moveMs: number;
}

/** The length of a period in units of `upAfterMs`, and its minimum, which covers a few samples. */
const PERIOD = { factor: 1 / 4, minMs: 3_000 };
/** A machine is expected to start within `upAfterMs`, but no sooner than this. */
const START_MS_MIN = 60_000;
/** Busy nodes move their slots more slowly, and the load may still rise. */
const LEAD_FACTOR = 2;
/**
 * Below this mean usage, no forecast adds nodes. Most imports end before the disks are full, and a
 * disk that is much fuller than the others has other files, or a large slot.
 */
const FULL_MIN = 0.4;

export function updateDiskTrend(
  before: DiskTrend | undefined,
  members: readonly MemberDisk[],
  timing: Timing,
): DiskTrend {
  const known = members.filter(({ load }) => load.freePercent <= 100 && load.dataPercent > 0);
  const samples = addSample(before?.samples ?? [], known, timing);
  const leadMs = LEAD_FACTOR * (Math.max(START_MS_MIN, timing.upAfterMs) + timing.moveMs);
  const disks = known.map(({ load: { dataPercent, freePercent }, name, reservePercent = 0 }) => {
    const space = Math.max(dataPercent, dataPercent + freePercent - reservePercent);
    const full = dataPercent / space;
    const perMs = measureGrowth(samples, name) / space;
    const leftMs = perMs > 0 ? (1 - full) / perMs : Infinity;
    return { full, fullLater: full + perMs * leadMs, leftMs };
  });
  const meanOf = (field: 'full' | 'fullLater') => {
    return sumOf(disks, (disk) => disk[field] / disks.length);
  };
  return {
    samples,
    full: meanOf('full'),
    fullLater: meanOf('fullLater'),
    fullestLater: Math.max(0, ...disks.map(({ fullLater }) => fullLater)),
    leftMs: Math.min(...disks.map(({ leftMs }) => leftMs)),
    leadMs,
  };
}

/** Whether a node must be ordered at once, so that its move ends before a disk is full. */
export function isRunningOut(trend: DiskTrend): boolean {
  return trend.full > FULL_MIN && trend.leftMs < trend.leadMs;
}

/** Returns the time after which a new trend knows the rate of growth, even with late samples. */
export function computeMeasuringMs(upAfterMs: number): number {
  return 3 * computePeriodMs(upAfterMs);
}

function computePeriodMs(upAfterMs: number): number {
  return Math.max(PERIOD.minMs, PERIOD.factor * upAfterMs);
}

function addSample(
  samples: readonly DataSample[],
  members: readonly MemberDisk[],
  { nowMs, upAfterMs }: Timing,
): readonly DataSample[] {
  const periodMs = computePeriodMs(upAfterMs);
  if (nowMs - (samples.at(-1)?.atMs ?? -Infinity) < periodMs) return samples;
  const percents = new Map(members.map(({ load, name }) => [name, load.dataPercent]));
  return [...samples.slice(-2), { atMs: nowMs, percents }];
}

/** Returns the growth of a member's data in per cent of its disk for each millisecond. */
function measureGrowth([first, second, third]: readonly DataSample[], name: string): number {
  const rateIn = (from: DataSample | undefined, to: DataSample | undefined) => {
    const start = from?.percents.get(name);
    const end = to?.percents.get(name);
    if (from === undefined || to === undefined || start === undefined || end === undefined)
      return 0;
    return (end - start) / (to.atMs - from.atMs);
  };
  return Math.max(0, Math.min(rateIn(first, second), rateIn(second, third)));
}
