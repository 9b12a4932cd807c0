import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { nodeClock } from '../base/host/node-clock.ts';
import { SLICE_MS } from '../redis/commands/time-slices.ts';
import { SharedTimeSlice } from './shared-time-slice.ts';

test('all tasks share one time slice per tick, and every task makes progress', async () => {
  // The clock advances only when a task takes a step, by one millisecond per step.
  let nowMs = 0;
  const slice = new SharedTimeSlice({ ...nodeClock(), monotonicMs: () => nowMs });
  const steps: number[] = [];
  const tasks = Array.from({ length: 20 }, async (_, task) => {
    for (let step = 0; step < 40; step++) {
      const paused = slice.pause();
      if (paused !== undefined) await paused;
      nowMs += 1;
      steps.push(task);
    }
  });
  for (let before = 0; steps.length < 800;) {
    ok(steps.length - before <= SLICE_MS, `${steps.length - before} steps in one tick`);
    before = steps.length;
    await new Promise(setImmediate);
  }
  await Promise.all(tasks);
  equal(new Set(steps.slice(0, 21 * SLICE_MS)).size, 20);
});

test('time between ticks is not charged', async () => {
  let nowMs = 0;
  const slice = new SharedTimeSlice({ ...nodeClock(), monotonicMs: () => nowMs });
  const first = slice.pause();
  await new Promise(setImmediate);
  nowMs += 1_000;
  deepEqual([first, slice.pause()], [undefined, undefined]);
});
