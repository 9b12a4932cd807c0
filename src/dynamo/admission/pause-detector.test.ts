import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { PauseDetector } from './pause-detector.ts';

/** Ticks after each gap, and returns the gaps after which the node has resumed from a pause. */
async function findPauses(gapsMs: readonly number[], hasPeers: boolean): Promise<number[]> {
  const world = new SimWorld(1);
  const { clock } = world.node('n1').boot();
  const pauses = new PauseDetector(clock);
  const found: number[] = [];
  for (const gapMs of [...Array<number>(11).fill(100), ...gapsMs]) {
    await world.runFor(gapMs);
    pauses.recordTick(clock.monotonicMs(), { hasPeers });
    if (pauses.resumption !== undefined) found.push(gapMs);
  }
  return found;
}

test('a gap of about a second is a pause, except on a single node', async () => {
  const gapsMs = [500, 850, 1_000, 100, 1_100, 100, 3_500];
  deepEqual(await findPauses(gapsMs, true), [1_000, 1_100, 3_500]);
  deepEqual(await findPauses(gapsMs, false), [3_500]);
});

test('a slow start is no pause', async () => {
  const world = new SimWorld(1);
  const { clock } = world.node('n1').boot();
  const pauses = new PauseDetector(clock);
  pauses.recordTick(clock.monotonicMs(), { hasPeers: true });
  await world.runFor(3_500);
  equal(pauses.resumption, undefined);
});

test('consecutive pauses are noticed, until the ticks are always late', async () => {
  const gapsMs = [1_000, 1_100, 1_200, 1_300, 1_400, 100, 1_500];
  deepEqual(await findPauses(gapsMs, true), [1_000, 1_100, 1_200, 1_500]);
});

test('a stall is measured from the last request, unless the tick is overdue', async () => {
  const world = new SimWorld(1);
  const { clock } = world.node('n1').boot();
  const pauses = new PauseDetector(clock);
  for (let tick = 0; tick < 20; tick++) pauses.recordTick(clock.monotonicMs(), { hasPeers: true });
  const isResuming: boolean[] = [];
  for (const gapMs of [450, 600, 600]) {
    await world.runFor(gapMs);
    isResuming.push(pauses.resumption !== undefined);
  }
  deepEqual(isResuming, [false, false, true]);
});
