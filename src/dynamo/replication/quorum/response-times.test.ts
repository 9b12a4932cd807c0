import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LatencyQuantile } from '../../admission/latency-quantile.ts';
import { createSeededRng } from '../../ring/quota.ts';
import { HedgeBudget } from './hedger.ts';
import { ResponseTimes } from './response-times.ts';

const QUICK = 0;
const OTHER = 1;

/**
 * Response times of a member that is compared with a fast member, and whether it counts as late
 * afterwards.
 */
const RESPONSE_CASES: readonly (readonly [
  what: string,
  tookMs: readonly number[],
  isLate: boolean,
])[] = [
  ['as fast as the fastest', many(50, 1), false],
  ['three times slower', many(50, 3), false],
  ['once after a second', [...many(50, 1), 1_000], false],
  ['three times in a row after a second', [...many(50, 1), ...many(3, 1_000)], true],
  ['after 100 ms every time', many(50, 100), true],
  ['late, then quickly twice', [...many(10, 100), 1, 1], true],
  ['late, then quickly eight times', [...many(10, 100), ...many(8, 1)], false],
];

function many(count: number, ms: number): number[] {
  return new Array<number>(count).fill(ms);
}

for (const [what, tookMs, isLate] of RESPONSE_CASES) {
  test(`a member that responds ${what} is ${isLate ? '' : 'not '}avoided`, () => {
    const times = timesOfTwoMembers();
    for (const ms of many(50, 1)) times.recordResponse(QUICK, ms, false);
    for (const ms of tookMs) times.recordResponse(OTHER, ms, false);
    assert.equal(times.isLate(OTHER, 0), isLate);
    assert.equal(times.isLate(QUICK, 0), false);
  });
}

test('if all members are slow, reads avoid none of them', () => {
  const times = timesOfTwoMembers();
  for (const ms of many(50, 400)) {
    times.recordResponse(QUICK, ms, false);
    times.recordResponse(OTHER, ms + 100, false);
  }
  assert.equal(times.isLate(QUICK, 0), false);
  assert.equal(times.isLate(OTHER, 0), false);
});

test('reads avoid a silent member until it responds or no request is pending', () => {
  const times = timesOfTwoMembers();
  times.recordRequest(OTHER, 1_000);
  times.recordRequest(OTHER, 1_040);
  assert.equal(times.isLate(OTHER, 1_050), false);
  assert.equal(times.isLate(OTHER, 1_051), true);
  times.recordLoss(OTHER);
  assert.equal(times.isLate(OTHER, 1_051), false);
  times.recordRequest(OTHER, 2_000);
  times.recordResponse(OTHER, 60, false);
  assert.equal(times.isLate(OTHER, 9_000), false);
});

test('a member that reads avoid is probed ten times a second', () => {
  const times = timesOfTwoMembers();
  let probes = 0;
  for (let nowMs = 0; nowMs < 1_000; nowMs++) if (times.maybeProbe(OTHER, nowMs)) probes += 1;
  assert.equal(probes, 10);
});

test('a replica that turns slow does not delay later hedges', () => {
  const times = timesOfTwoMembers();
  for (const ms of many(512, 2)) times.recordResponse(OTHER, ms, false);
  const before = times.hedgeAfterMs(OTHER);
  for (const ms of many(25, 900)) times.recordResponse(OTHER, ms, true);
  assert.ok(times.hedgeAfterMs(OTHER) <= 1.25 * before, `${times.hedgeAfterMs(OTHER)} ms`);
});

test('one read in twenty may be hedged, plus a saved-up burst', () => {
  const budget = new HedgeBudget();
  let hedges = 0;
  for (let read = 0; read < 10_000; read++) {
    budget.earn();
    if (budget.isSpent) continue;
    budget.spend();
    hedges += 1;
  }
  assert.ok(hedges >= 500 && hedges <= 520, `${hedges}`);
});

/**
 * Samples as `[count, milliseconds]` pairs, which are shuffled, followed by a lower bound for the
 * 95th percentile.
 */
const STREAMS: readonly (readonly [what: string, [number, number][], p95Ms: number])[] = [
  ['equal samples', [[512, 1]], 1],
  ['samples below the first bucket', [[512, 0]], 0],
  [
    'a few slow samples',
    [
      [500, 1],
      [12, 100],
    ],
    1,
  ],
  [
    '10 % slow samples',
    [
      [460, 1],
      [52, 100],
    ],
    100,
  ],
  [
    '50 % slow samples',
    [
      [256, 3],
      [256, 40],
    ],
    40,
  ],
  ['samples above the last bucket', [[512, 1_000_000]], 16_000],
];

for (const [what, parts, p95Ms] of STREAMS) {
  test(`the p95 estimate is at most 25 % too high with ${what}`, () => {
    const rng = createSeededRng(1);
    const stream = parts.flatMap(([count, ms]) => new Array<number>(count).fill(ms));
    const mixed = stream.map((ms) => ({ ms, at: rng(1_000_000) })).sort((a, b) => a.at - b.at);
    const quantile = new LatencyQuantile(0.95);
    for (const { ms } of mixed) quantile.add(ms);
    const found = quantile.ms ?? Number.NaN;
    assert.ok(found >= p95Ms && found <= p95Ms * 1.25 + 1 / 32, `${found}, not ${p95Ms}`);
  });
}

test('the quantile is undefined until there are enough samples', () => {
  const quantile = new LatencyQuantile(0.95);
  for (let i = 0; i < 31; i++) quantile.add(1);
  assert.equal(quantile.ms, undefined);
  quantile.add(1);
  assert.ok((quantile.ms ?? 0) > 1);
});

test('old samples decay within three windows, whether latency rises or falls', () => {
  const quantile = new LatencyQuantile(0.95);
  const feed = (ms: number) => {
    for (let i = 0; i < 1_536; i++) quantile.add(ms);
    return quantile.ms ?? Number.NaN;
  };
  for (const ms of [1, 80, 1]) {
    const found = feed(ms);
    assert.ok(found >= ms && found <= ms * 1.25, `${found} after ${ms}`);
  }
});

function timesOfTwoMembers(): ResponseTimes {
  const times = new ResponseTimes();
  times.add('here');
  times.add('here');
  return times;
}
