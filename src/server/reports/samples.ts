// Samples of a node's traffic and size. Samples keep whole latency histograms instead of quantiles,
// so that they can be added up over time and over nodes without distorting the quantiles.

import { sum } from '../../base/lists/sums.ts';
import { LATENCY_BOUNDS_MS } from '../../dynamo/admission/latency-histogram.ts';
import type { CommandCalls, HistoryPoint } from '../api/reports.ts';

/** What happened in one interval, and the size of the node at its end. */
export interface Sample {
  /** The end of the interval, in Unix milliseconds. */
  readonly atMs: number;
  /** How much of the interval was observed; less than all of it after a start. */
  readonly spanMs: number;
  /** Number of reads in each latency bucket (LATENCY_BOUNDS_MS). */
  readonly reads: readonly number[];
  readonly writes: readonly number[];
  readonly failed: number;
  /** Processor time of all threads. */
  readonly cpuMs: number;
  readonly commands: CommandCalls;
  /** Lookups in the block cache. */
  readonly cache: CacheLookups;
  readonly keys: number;
  readonly storedKeys: number;
  readonly dataBytes: number;
  readonly memoryBytes: number;
  readonly clients: number;
}

export interface CacheLookups {
  readonly hits: number;
  readonly misses: number;
}

/** Adds arrays element by element. They may differ in length. */
export function addCounts(arrays: readonly (readonly number[])[]): number[] {
  const sums: number[] = [];
  for (const counts of arrays) {
    for (const [index, count] of counts.entries()) sums[index] = (sums[index] ?? 0) + count;
  }
  return sums;
}

export function addCalls(all: readonly CommandCalls[]): CommandCalls {
  const sums = new Map<string, readonly [number, number]>();
  for (const [name, [calls, failed]] of all.flatMap((each) => Object.entries(each))) {
    const [callsBefore, failedBefore] = sums.get(name) ?? [0, 0];
    sums.set(name, [callsBefore + calls, failedBefore + failed]);
  }
  return Object.fromEntries(sums);
}

function addLookups(samples: readonly Sample[]): CacheLookups {
  return {
    hits: sum(samples.map(({ cache }) => cache.hits)),
    misses: sum(samples.map(({ cache }) => cache.misses)),
  };
}

/** Returns the reads from disk per second and the hit rate, over the samples of one node. */
export function summarizeLookups(samples: readonly Sample[]) {
  const cache = addLookups(samples);
  const spanMs = sum(samples.map((sample) => sample.spanMs));
  return {
    diskReads: spanMs === 0 ? 0 : round((1_000 * cache.misses) / spanMs),
    hitPercent: hitPercentOf(cache),
  };
}

function hitPercentOf({ hits, misses }: CacheLookups): number | undefined {
  return hits + misses === 0 ? undefined : round((100 * hits) / (hits + misses));
}

/** Combines the samples of one node into intervals that end at multiples of `everyMs`. */
export function coarsen(samples: readonly Sample[], everyMs: number): Sample[] {
  const groups = Map.groupBy(samples, ({ atMs }) => Math.ceil(atMs / everyMs) * everyMs);
  return Array.from(groups, ([atMs, group]) => ({
    ...(group.at(-1) as Sample),
    atMs,
    spanMs: sum(group.map(({ spanMs }) => spanMs)),
    reads: addCounts(group.map(({ reads }) => reads)),
    writes: addCounts(group.map(({ writes }) => writes)),
    failed: sum(group.map(({ failed }) => failed)),
    cpuMs: sum(group.map(({ cpuMs }) => cpuMs)),
    commands: addCalls(group.map(({ commands }) => commands)),
    cache: addLookups(group),
  }));
}

/** Returns one point for each time, oldest first, which sums up the samples of all given nodes. */
export function pointsOf(samples: readonly Sample[]): HistoryPoint[] {
  const groups = Map.groupBy(samples, ({ atMs }) => atMs);
  const points = Array.from(groups, ([atMs, group]): HistoryPoint => {
    const total = (figure: (sample: Sample) => number) => sum(group.map(figure));
    const rate = (count: (sample: Sample) => number) => {
      return round(total((sample) => (1_000 * count(sample)) / sample.spanMs));
    };
    const reads = addCounts(group.map((sample) => sample.reads));
    const writes = addCounts(group.map((sample) => sample.writes));
    return {
      atMs,
      reads: rate((sample) => sum(sample.reads)),
      writes: rate((sample) => sum(sample.writes)),
      failed: rate(({ failed }) => failed),
      readP50Ms: quantileOf(reads, 0.5),
      readP99Ms: quantileOf(reads, 0.99),
      writeP50Ms: quantileOf(writes, 0.5),
      writeP99Ms: quantileOf(writes, 0.99),
      cpuPercent: rate(({ cpuMs }) => cpuMs / 10),
      diskReads: rate(({ cache }) => cache.misses),
      cacheHitPercent: hitPercentOf(addLookups(group)),
      keys: total(({ keys }) => keys),
      storedKeys: total(({ storedKeys }) => storedKeys),
      dataBytes: total(({ dataBytes }) => dataBytes),
      memoryBytes: total(({ memoryBytes }) => memoryBytes),
      clients: total(({ clients }) => clients),
    };
  });
  return points.sort((a, b) => a.atMs - b.atMs);
}

/** Estimates a latency quantile by interpolating within its bucket; undefined without requests. */
export function quantileOf(counts: readonly number[], quantile: number): number | undefined {
  const wanted = quantile * sum(counts);
  let seen = 0;
  for (const [index, count] of counts.entries()) {
    if (count > 0 && seen + count >= wanted) {
      const from = LATENCY_BOUNDS_MS[index - 1] ?? 0;
      const to = LATENCY_BOUNDS_MS[index] ?? 2 * from;
      return round(from + ((to - from) * (wanted - seen)) / count);
    }
    seen += count;
  }
  return undefined;
}

function round(value: number): number {
  return Math.round(value * 1_000) / 1_000;
}
