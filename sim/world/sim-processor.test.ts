// Checks that a slow processor lets time pass in synchronous work, and keeps events in order.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TimeSlices } from '../../src/base/host/time-slices.ts';
import { SimWorld } from './sim-host.ts';

function boot() {
  const world = new SimWorld(1);
  const machine = world.node('n1');
  return { world, processor: machine.processor, clock: machine.boot().clock };
}

test('a loop uses up its time slices only on a slow processor', async () => {
  const countPauses = async (stepMs: number) => {
    const { clock, processor, world } = boot();
    processor.stepMs = stepMs;
    let pauseCount = 0;
    const loop = async () => {
      const slices = new TimeSlices(clock);
      for (let item = 0; item < 30; item++) {
        const pause = slices.next();
        if (pause !== undefined) pauseCount += 1;
        await pause;
      }
    };
    await world.settle(world.sleep(1).then(loop));
    return pauseCount;
  };
  equal(await countPauses(0), 0);
  equal(await countPauses(1.5), 10);
});

test('a stall strikes at one step, and overdue timers then run in their order', async () => {
  const { clock, processor, world } = boot();
  const startMs = clock.monotonicMs();
  const seen: string[] = [];
  const note = (name: string) => seen.push(`${name} ${Math.round(clock.monotonicMs() - startMs)}`);
  clock.after(50, () => note('second timer'));
  clock.after(20, () => note('first timer'));
  clock.after(1, () => {
    processor.stall({ afterSteps: 1, ms: 70 });
    note('before');
    note('after');
    clock.after(0, () => note('next tick'));
  });
  await world.runFor(100);
  deepEqual(seen, ['before 1', 'after 71', 'first timer 71', 'second timer 71', 'next tick 71']);
  deepEqual([clock.busyMs(), clock.cpuMs()], [70, 0]);
});
