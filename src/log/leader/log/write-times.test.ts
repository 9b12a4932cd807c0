import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { fromMillis } from '../../../dynamo/causality/hybrid-clock.ts';
import { WriteTimes } from './write-times.ts';

test('a position has the time that was last recorded for it', () => {
  const times = new WriteTimes();
  const listTimes = () => [10, 11, 20, 21, 31].map((position) => times.timeOf(position));
  times.recordAfter(10, fromMillis(650));
  times.recordAfter(20, fromMillis(320));
  times.recordAfter(30, fromMillis(960));
  deepEqual(listTimes(), [undefined, ...[640, 640, 320, 960].map(fromMillis)]);
  times.recordAfter(15, fromMillis(1_280));
  deepEqual(listTimes(), [undefined, ...[640, 1_280, 1_280, 1_280].map(fromMillis)]);
});

test('the positions before the first record have the times of the earlier records', () => {
  const logged = new WriteTimes();
  logged.recordAfter(10, fromMillis(320));
  const times = new WriteTimes(logged);
  times.recordAfter(20, fromMillis(640));
  deepEqual(
    [10, 20, 21].map((position) => times.timeOf(position)),
    [undefined, fromMillis(320), fromMillis(640)],
  );
});

test('only old writes are forgotten', () => {
  const times = new WriteTimes();
  for (let ms = 1; ms <= 2_000_000; ms += 8) times.recordAfter(ms, fromMillis(ms));
  equal(times.timeOf(100_000), undefined);
  equal(times.timeOf(1_600_002), fromMillis(1_600_000));
});
