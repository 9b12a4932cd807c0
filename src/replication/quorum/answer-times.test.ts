import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diceOf } from '../../ring/quota.ts';
import { LatencyQuantile } from '../load/latency-quantile.ts';
import { AnswerTimes } from './answer-times.ts';
import { HedgeBudget } from './hedger.ts';

const QUICK = 0;
const OTHER = 1;

/** A quick member, and another one that has answered so; whether that one is late then. */
const ANSWERS: readonly (readonly [what: string, tookMs: readonly number[], isLate: boolean])[] = [
  ['as quickly', many(50, 1), false],
  ['three times as long', many(50, 3), false],
  ['once after a second', [...many(50, 1), 1_000], false],
  ['three times in a row after a second', [...many(50, 1), ...many(3, 1_000)], true],
  ['always after 100 ms', many(50, 100), true],
  ['late, then quickly twice', [...many(10, 100), 1, 1], true],
  ['late, then quickly eight times', [...many(10, 100), ...many(8, 1)], false],
];

function many(count: number, ms: number): number[] {
  return new Array<number>(count).fill(ms);
}

for (const [what, tookMs, isLate] of ANSWERS) {
  test(`one who answered ${what} is ${isLate ? '' : 'not '}left out`, () => {
    const times = new AnswerTimes(['here', 'here']);
    for (const ms of many(50, 1)) times.answered(QUICK, ms, false);
    for (const ms of tookMs) times.answered(OTHER, ms, false);
    assert.equal(times.isLate(OTHER, 0), isLate);
    assert.equal(times.isLate(QUICK, 0), false);
  });
}

test('if all members are slow, reads avoid none of them', () => {
  const times = new AnswerTimes(['here', 'here']);
  for (const ms of many(50, 400)) {
    times.answered(QUICK, ms, false);
    times.answered(OTHER, ms + 100, false);
  }
  assert.equal(times.isLate(QUICK, 0), false);
  assert.equal(times.isLate(OTHER, 0), false);
});

test('reads avoid a silent member until it answers or no question is open', () => {
  const times = new AnswerTimes(['here', 'here']);
  times.asked(OTHER, 1_000);
  times.asked(OTHER, 1_040);
  assert.equal(times.isLate(OTHER, 1_050), false);
  assert.equal(times.isLate(OTHER, 1_051), true);
  times.lost(OTHER);
  assert.equal(times.isLate(OTHER, 1_051), false);
  times.asked(OTHER, 2_000);
  times.answered(OTHER, 60, false);
  assert.equal(times.isLate(OTHER, 9_000), false);
});

test('a member that reads avoid is probed ten times a second', () => {
  const times = new AnswerTimes(['here', 'here']);
  let probes = 0;
  for (let nowMs = 0; nowMs < 1_000; nowMs++) if (times.maybeProbe(OTHER, nowMs)) probes += 1;
  assert.equal(probes, 10);
});

test('a replica that turns slow does not delay later hedges', () => {
  const times = new AnswerTimes(['here', 'here']);
  for (const ms of many(512, 2)) times.answered(OTHER, ms, false);
  const before = times.hedgeAfterMs(OTHER);
  for (const ms of many(25, 900)) times.answered(OTHER, ms, true);
  assert.ok(times.hedgeAfterMs(OTHER) <= 1.25 * before, `${times.hedgeAfterMs(OTHER)} ms`);
});

test('one read in twenty may be hedged, and some more that were saved up', () => {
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

/** `[how many, of how many milliseconds]`, mixed by dice; then the 95th percentile, at least. */
const STREAMS: readonly (readonly [what: string, [number, number][], p95Ms: number])[] = [
  ['all alike', [[512, 1]], 1],
  ['faster than a bucket', [[512, 0]], 0],
  [
    'a few late ones',
    [
      [500, 1],
      [12, 100],
    ],
    1,
  ],
  [
    'one in ten is late',
    [
      [460, 1],
      [52, 100],
    ],
    100,
  ],
  [
    'half of them are late',
    [
      [256, 3],
      [256, 40],
    ],
    40,
  ],
  ['beyond all measure', [[512, 1_000_000]], 16_000],
];

for (const [what, parts, p95Ms] of STREAMS) {
  test(`of a stream, ${what}: at most a quarter above its 95th percentile`, () => {
    const dice = diceOf(1);
    const stream = parts.flatMap(([count, ms]) => new Array<number>(count).fill(ms));
    const mixed = stream.map((ms) => ({ ms, at: dice(1_000_000) })).sort((a, b) => a.at - b.at);
    const quantile = new LatencyQuantile(0.95);
    for (const { ms } of mixed) quantile.add(ms);
    const found = quantile.ms ?? Number.NaN;
    assert.ok(found >= p95Ms && found <= p95Ms * 1.25 + 1 / 32, `${found}, not ${p95Ms}`);
  });
}

test('the quantile is undefined before there are enough answers', () => {
  const quantile = new LatencyQuantile(0.95);
  for (let i = 0; i < 31; i++) quantile.add(1);
  assert.equal(quantile.ms, undefined);
  quantile.add(1);
  assert.ok((quantile.ms ?? 0) > 1);
});

test('old answers lose their weight within three windows, in both directions', () => {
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
