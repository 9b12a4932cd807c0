import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { nodeClock } from './node-clock.ts';
import { SLICE_MS, TimeSlices } from './time-slices.ts';

test('all tasks share one time slice per tick, and every task makes progress', async () => {
  // The clock advances only when a task takes a step, by one millisecond per step.
  let nowMs = 0;
  const slices = TimeSlices.oncePerTick({ ...nodeClock(), monotonicMs: () => nowMs });
  const steps: number[] = [];
  const tasks = Array.from({ length: 20 }, async (_, task) => {
    for (let step = 0; step < 40; step++) {
      const paused = slices.next();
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
  const slices = TimeSlices.oncePerTick({ ...nodeClock(), monotonicMs: () => nowMs });
  const runsInThisTick = () => {
    return Promise.race([slices.next()?.then(() => true), new Promise(setImmediate)]);
  };
  equal(await runsInThisTick(), true);
  equal(slices.next(), undefined);
  await new Promise(setImmediate);
  nowMs += 1_000;
  equal(await runsInThisTick(), true);
});

test('a generator waits for its scheduler, and is closed when it is given up', async () => {
  let nowMs = 0;
  const events: string[] = [];
  const slices = TimeSlices.scheduledBy({ ...nodeClock(), monotonicMs: () => nowMs }, async () => {
    events.push('slice');
    return 2;
  });
  function* steps(): Generator<void, void> {
    try {
      for (; ; nowMs += 1) {
        events.push('step');
        yield;
      }
    } finally {
      events.push('closed');
    }
  }
  const checkActive = () => ok(nowMs < 4, 'given up');
  await rejects(slices.run(steps(), checkActive), /given up/);
  deepEqual(events, ['slice', 'step', 'step', 'step', 'slice', 'step', 'step', 'slice', 'closed']);
});

test('a task of many short runs gets as much time from a scheduler as one long run', async () => {
  let nowMs = 0;
  const slices = TimeSlices.scheduledBy({ ...nodeClock(), monotonicMs: () => nowMs }, async () => {
    await new Promise(setImmediate);
    return 10;
  });
  function* takeSteps(count: number): Generator<void, void> {
    for (let step = 0; step < count; step++) {
      nowMs += 1;
      yield;
    }
  }
  const longRun = slices.run(takeSteps(2_000));
  for (let run = 0; run < 100; run++) await slices.run(takeSteps(1));
  ok(nowMs <= 220, `the short runs ended after ${nowMs} ms`);
  await longRun;
});
