// When the batches of a primary begin.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../../../../../src/base/host/host.ts';
import { DirectWaves } from '../../../../../src/log/leader/direct/direct-waves.ts';
import { WAVE_MS_MAX } from '../../../../../src/log/leader/pacing/pacer.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

interface Batch {
  readonly readyMs: number;
  readonly runMs: number;
}

/** Returns the simulated times at which the batches begin. */
function runBatches(batches: readonly Batch[]): Promise<number[]> {
  const world = new SimWorld(1);
  const { clock } = world.node('n1').boot();
  const waves = new DirectWaves(clock);
  const startMs = clock.monotonicMs();
  const runs = batches.map(async ({ readyMs, runMs }) => {
    if (readyMs > 0) await sleep(clock, readyMs);
    const joining = waves.join();
    const wave = joining instanceof Promise ? await joining : joining;
    const beganMs = Math.round(clock.monotonicMs() - startMs);
    await sleep(clock, runMs);
    waves.leave(wave);
    return beganMs;
  });
  return world.settle(Promise.all(runs));
}

const crowdOf = (runMs: number): Batch[] => Array(10).fill({ readyMs: 0, runMs });
const LATER = [2, 4].map((readyMs) => ({ readyMs, runMs: 5 }));

test('a few batches do not wait for each other', async () => {
  deepEqual(await runBatches([{ readyMs: 0, runMs: 9 }, ...LATER]), [0, 2, 4]);
});

test('behind many batches, further batches begin together when those have ended', async () => {
  deepEqual(await runBatches([...crowdOf(9), ...LATER]), [...Array(10).fill(0), 9, 9]);
});

test('slow batches hold up one wave for a limited time, and no later wave', async () => {
  const starts = await runBatches([...crowdOf(500), ...LATER, { readyMs: 100, runMs: 1 }]);
  deepEqual(starts.slice(10), [2 + WAVE_MS_MAX, 2 + WAVE_MS_MAX, 100]);
});
