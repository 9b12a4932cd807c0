import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { fromMillis, millisOf } from '../../../dynamo/causality/hybrid-clock.ts';
import { WriteTimes } from './write-times.ts';

test('a position has the time that was last recorded for it', () => {
  const times = new WriteTimes();
  const listMs = () => [10, 11, 20, 21, 31].map((position) => millisOf(times.timeOf(position)));
  times.recordAfter(10, fromMillis(650));
  times.recordAfter(20, fromMillis(320));
  times.recordAfter(30, fromMillis(960));
  deepEqual(listMs(), [0, 640, 640, 320, 960]);
  times.recordAfter(15, fromMillis(1_280));
  deepEqual(listMs(), [0, 640, 1_280, 1_280, 1_280]);
});

test('only old writes are forgotten', () => {
  const times = new WriteTimes();
  for (let ms = 1; ms <= 2_000_000; ms += 8) times.recordAfter(ms, fromMillis(ms));
  equal(times.timeOf(100_000), 0);
  equal(times.timeOf(1_600_002), fromMillis(1_600_000));
});
