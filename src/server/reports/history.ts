// The node's own record of its last day, which the console charts without Prometheus. It is kept in
// memory: one sample every 10 seconds for an hour, and one every 5 minutes for a day.

import { isUtf8 } from 'node:buffer';
import { sum } from '../../base/lists/sums.ts';
import type { NodeMetrics } from '../../cluster/node/metrics.ts';
import { CALLS_PER_TIMED, type CallCounts } from '../../redis/diagnostics/counters.ts';
import { type SampledKey, sumFrequentKeys } from '../../redis/diagnostics/hot-key-sampler.ts';
import { readResidentBytes } from '../../redis/services/machine/memory-usage.ts';
import type { CommandCalls, KeyLoad } from '../api/reports.ts';
import { dataBytesOf, type KeyCounter, nameKeyspace } from './node-report.ts';
import type { ProcessView } from './process-view.ts';
import { addCounts, coarsen, type Sample, summarizeLookups } from './samples.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
export const SAMPLE_MS = 10_000;
const COARSE_MS = 5 * MINUTE_MS;
const HOT_KEYS = 20;
/** Number of recent samples from which the load is computed: one minute. */
const LOAD_SAMPLES = 6;

/** The time ranges that can be requested. Each has at most 144 points. */
export const RANGES = {
  '10m': { ms: 10 * MINUTE_MS, everyMs: SAMPLE_MS },
  '1h': { ms: HOUR_MS, everyMs: 3 * SAMPLE_MS },
  '6h': { ms: 6 * HOUR_MS, everyMs: COARSE_MS },
  '24h': { ms: 24 * HOUR_MS, everyMs: 2 * COARSE_MS },
} as const;

export type Range = keyof typeof RANGES;

/** The samples of one node at two resolutions, within a fixed amount of memory. */
export class SampleStore {
  /** The samples of the last hour, oldest first. */
  #recent: readonly Sample[] = [];
  #coarse: readonly Sample[] = [];

  get recent(): readonly Sample[] {
    return this.#recent;
  }

  add(sample: Sample): void {
    // The filters also drop samples from the future, which remain if the clock is set back.
    const within = (samples: readonly Sample[], ms: number, endMs: number) => {
      return samples.filter(({ atMs }) => atMs > endMs - ms && atMs <= endMs);
    };
    const recent = within(this.#recent, HOUR_MS, sample.atMs);
    this.#recent = [...recent.slice(0, -1), ...coarsen([...recent.slice(-1), sample], SAMPLE_MS)];
    const coarse = within(
      this.#coarse,
      24 * HOUR_MS,
      Math.ceil(sample.atMs / COARSE_MS) * COARSE_MS,
    );
    this.#coarse = [...coarse.slice(0, -1), ...coarsen([...coarse.slice(-1), sample], COARSE_MS)];
  }

  /** Returns the samples of the range that ends at `endMs`. The last interval may be incomplete. */
  select(range: Range, endMs: number): Sample[] {
    const { ms, everyMs } = RANGES[range];
    const isInRange = ({ atMs }: Sample) => atMs > endMs - ms;
    const samples =
      everyMs < COARSE_MS
        ? this.#recent.filter(({ atMs }) => atMs <= endMs)
        : this.#coarse.filter(({ atMs }) => atMs < endMs + COARSE_MS);
    return coarsen(samples.filter(isInRange), everyMs);
  }
}

/** One reading of the cumulative counters. */
type Totals = Pick<Sample, 'reads' | 'writes' | 'failed' | 'cpuMs' | 'commands' | 'cache'> & {
  readonly monotonicMs: number;
};

interface LoadSample {
  readonly spanMs: number;
  readonly keys: readonly SampledKey[];
  readonly sectors: readonly number[];
}

export class History {
  readonly samples = new SampleStore();
  readonly #view: ProcessView;
  readonly #keys: KeyCounter;
  #load: readonly LoadSample[] = [];
  #last: Totals;
  #timer: NodeJS.Timeout | undefined;

  constructor(view: ProcessView, keys: KeyCounter) {
    this.#view = view;
    this.#keys = keys;
    const monotonicMs = performance.now();
    const counts = { reads: [], writes: [], failed: 0, cache: { hits: 0, misses: 0 } };
    this.#last = { ...counts, cpuMs: cpuMs(), commands: {}, monotonicMs };
  }

  /** Samples at multiples of SAMPLE_MS of cluster time, so that the samples of all nodes align. */
  start(): void {
    const nowMs = this.#view.store.wallMs();
    const atMs = Math.ceil((nowMs + SAMPLE_MS / 10) / SAMPLE_MS) * SAMPLE_MS;
    this.#timer = setTimeout(() => {
      this.#sample(atMs);
      this.start();
    }, atMs - nowMs).unref();
  }

  close(): void {
    clearTimeout(this.#timer);
  }

  /** Returns the keys that Redis clients requested most often from this node in the last minute. */
  hotKeys(): KeyLoad[] {
    const loads = sumFrequentKeys(this.#load.flatMap(({ keys }) => keys)).map(
      ({ keyspace, key, count }): KeyLoad => {
        const encoding = isUtf8(key) ? 'utf8' : 'base64';
        const text = key.toString(encoding);
        const name = nameKeyspace(this.#view, keyspace);
        return { keyspace: name, key: text, encoding, perSecond: this.#perSecond(count) };
      },
    );
    return hottestOf(loads);
  }

  /** Returns the Redis requests per second of the last minute for each sector of the ring. */
  sectorLoads(): number[] {
    return addCounts(this.#load.map(({ sectors }) => sectors)).map((count) => {
      return this.#perSecond(count);
    });
  }

  /** Returns the reads from disk and the hit rate of the block cache in the last minute. */
  cacheLookups(): ReturnType<typeof summarizeLookups> {
    return summarizeLookups(this.samples.recent.slice(-LOAD_SAMPLES));
  }

  #perSecond(sampledCalls: number): number {
    return (1_000 * sampledCalls * CALLS_PER_TIMED) / sum(this.#load.map(({ spanMs }) => spanMs));
  }

  #sample(atMs: number): void {
    const metrics = this.#view.running()?.metrics();
    if (metrics === undefined) return;
    const { info } = this.#view.resp;
    const before = this.#last;
    const now = totalsOf(metrics, info.counters.byCommand);
    const spanMs = Math.max(1, Math.round(now.monotonicMs - before.monotonicMs));
    this.#last = now;
    const counts = this.#keys.estimate(metrics);
    this.samples.add({
      atMs,
      spanMs,
      reads: subtractCounts(now.reads, before.reads),
      writes: subtractCounts(now.writes, before.writes),
      failed: now.failed - before.failed,
      cpuMs: now.cpuMs - before.cpuMs,
      commands: subtractCalls(now.commands, before.commands),
      cache: {
        hits: now.cache.hits - before.cache.hits,
        misses: now.cache.misses - before.cache.misses,
      },
      keys: sum(counts.map(({ keys }) => keys)),
      storedKeys: sum(counts.map(({ storedKeys }) => storedKeys)),
      dataBytes: dataBytesOf(metrics),
      memoryBytes: readResidentBytes(),
      clients: info.connectionCount(),
    });
    const { hotKeys } = info.diagnostics;
    const load = { spanMs, keys: hotKeys.take(HOT_KEYS), sectors: hotKeys.takeSectors() };
    this.#load = [...this.#load, load].slice(-LOAD_SAMPLES);
  }
}

/** Adds up the loads of equal keys, and returns the hottest keys first. */
export function hottestOf(loads: readonly KeyLoad[]): KeyLoad[] {
  const byKey = Map.groupBy(
    loads,
    ({ keyspace, encoding, key }) => `${keyspace} ${encoding} ${key}`,
  );
  const summed = Array.from(byKey.values(), (each) => {
    return { ...(each[0] as KeyLoad), perSecond: sum(each.map(({ perSecond }) => perSecond)) };
  });
  return summed.sort((a, b) => b.perSecond - a.perSecond).slice(0, HOT_KEYS);
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return Math.round((user + system) / 1_000);
}

function totalsOf(
  { engine, gets, writes, getLatency, writeLatency }: NodeMetrics,
  byCommand: ReadonlyMap<string, CallCounts>,
): Totals {
  const commands = Array.from(byCommand, ([name, { calls, failed, rejected }]) => {
    return [name, [calls, failed + rejected]] as const;
  });
  return {
    reads: Array.from(getLatency.counts),
    writes: Array.from(writeLatency.counts),
    failed:
      gets['no-answer'] + gets.error + writes['not-applied'] + writes.indeterminate + writes.error,
    cpuMs: cpuMs(),
    commands: Object.fromEntries(commands),
    cache: { hits: engine.blockCacheHits, misses: engine.blockCacheMisses },
    monotonicMs: performance.now(),
  };
}

/** Returns the differences without trailing zeros, so that an idle sample is small. */
function subtractCounts(now: readonly number[], before: readonly number[]): number[] {
  const counts = now.map((count, index) => count - (before[index] ?? 0));
  return counts.slice(0, counts.findLastIndex((count) => count > 0) + 1);
}

function subtractCalls(now: CommandCalls, before: CommandCalls): CommandCalls {
  const changed = Object.entries(now).flatMap(([name, [calls, failed]]) => {
    const earlier = before[name] ?? [0, 0];
    // CONFIG RESETSTAT sets the counters back to zero.
    const [callsBefore, failedBefore] =
      calls < earlier[0] || failed < earlier[1] ? [0, 0] : earlier;
    const difference = [calls - callsBefore, failed - failedBefore] as const;
    return sum(difference) === 0 ? [] : [[name, difference] as const];
  });
  return Object.fromEntries(changed);
}
