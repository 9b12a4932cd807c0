import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { RANGES, type Range, SAMPLE_MS, SampleStore } from './history.ts';
import { coarsen, pointsOf, type Sample, summarizeLookups } from './samples.ts';

const DAY_MS = 86_400_000;

function sampleAt(atMs: number, changes: Partial<Sample> = {}): Sample {
  const sizes = { keys: 5, storedKeys: 10, dataBytes: 100, memoryBytes: 1_000, clients: 1 };
  const counts = { reads: [20], writes: [], failed: 0, cpuMs: 100, commands: {} };
  const cache = { hits: 0, misses: 0 };
  return { atMs, spanMs: SAMPLE_MS, cache, ...sizes, ...counts, ...changes };
}

test('every range has a bounded number of points with the same rate, after two days', () => {
  const store = new SampleStore();
  const endMs = 2 * DAY_MS + 7 * SAMPLE_MS;
  for (let atMs = SAMPLE_MS; atMs <= endMs; atMs += SAMPLE_MS) store.add(sampleAt(atMs));
  equal(store.recent.length, 360);
  for (const range of Object.keys(RANGES) as Range[]) {
    const points = pointsOf(store.select(range, endMs));
    const expected = RANGES[range].ms / RANGES[range].everyMs;
    ok(Math.abs(points.length - expected) <= 1, `${range}: ${points.length} points`);
    deepEqual(
      new Set(points.map((p) => `${p.reads} ${p.cpuPercent} ${p.keys}`)),
      new Set(['2 1 5']),
    );
  }
});

test('samples stay in order when the clock is set back', () => {
  const store = new SampleStore();
  for (const atMs of [DAY_MS, DAY_MS + SAMPLE_MS, 600_000, 610_000]) store.add(sampleAt(atMs));
  deepEqual(
    store.recent.map(({ atMs }) => atMs),
    [600_000, 610_000],
  );
  equal(store.select('24h', 610_000).length, 2);
});

test('the quantiles of the cluster weigh every request equally, not every node', () => {
  const busy = sampleAt(SAMPLE_MS, { reads: [10_000] });
  const slow = sampleAt(SAMPLE_MS, { reads: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 10] });
  const [cluster] = pointsOf([busy, slow]);
  equal(cluster?.reads, 1_001);
  equal(cluster?.keys, 10);
  ok(Number(cluster?.readP99Ms) <= 0.125);
  equal(cluster?.writeP99Ms, undefined);
  ok(Number(pointsOf([slow])[0]?.readP50Ms) > 64);
});

test('cache lookups add up, and there is no hit rate without lookups', () => {
  const idle = sampleAt(SAMPLE_MS);
  const cold = sampleAt(SAMPLE_MS, { cache: { hits: 0, misses: 100 }, storedKeys: 15 });
  const warm = sampleAt(2 * SAMPLE_MS, { cache: { hits: 300, misses: 0 } });
  const figuresOf = (...samples: Sample[]) => {
    return pointsOf(samples).map((p) => [p.diskReads, p.cacheHitPercent, p.storedKeys]);
  };
  deepEqual(figuresOf(idle), [[0, undefined, 10]]);
  deepEqual(figuresOf(cold), [[10, 0, 15]]);
  deepEqual(figuresOf(idle, cold), [[10, 0, 25]]);
  deepEqual(figuresOf(...coarsen([cold, warm], 3 * SAMPLE_MS)), [[5, 75, 10]]);
  deepEqual(summarizeLookups([cold, warm]), { diskReads: 5, hitPercent: 75 });
  deepEqual(summarizeLookups([]), { diskReads: 0, hitPercent: undefined });
});
