import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../base/host/host.ts';
import { LoadMeter } from './load-meter.ts';

/** Measures a node five times a second, whose thread is busy and runnable for these shares. */
function measure(busy: number, runnable: number | undefined, refusedAt = (_ms: number) => 0) {
  let nowMs = 0;
  const clock = {
    monotonicMs: () => nowMs,
    busyMs: () => busy * nowMs,
    ...(runnable !== undefined && { runnableMs: () => runnable * nowMs }),
  };
  const meter = new LoadMeter(clock as Clock);
  return Array.from({ length: 300 }, () => {
    nowMs += 200;
    return meter.measure(nowMs, { requests: nowMs, refused: refusedAt(nowMs) });
  });
}

test('the wait for a processor counts as busy, if the system tells it', () => {
  const busyPercentOf = (runnable?: number) => measure(0.4, runnable).at(-1)?.busyPercent;
  deepEqual([0.9, 0.1, 0, undefined].map(busyPercentOf), [90, 40, 40, 40]);
});

test('a single rejection shows for five seconds, and lasting rejections at their rate', () => {
  const single = measure(0, 0, (ms) => (ms < 10_000 ? 0 : 1));
  equal(single.filter(({ refusedPerSecond }) => refusedPerSecond === 1).length, 25);
  equal(single.at(-1)?.refusedPerSecond, 0);
  const lasting = measure(0, 0, (ms) => 3 * ms).slice(4);
  deepEqual([...new Set(lasting.map(({ refusedPerSecond }) => refusedPerSecond))], [3_000]);
});
