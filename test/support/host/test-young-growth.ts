// A program for heap-governor.long.test.ts. It allocates objects that survive, as loading modules
// does, and prints the size of the young generation in MiB: before the governor, and with it.

import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapSpaceStatistics } from 'node:v8';
import { governMainHeap, pauseYoungGrowth } from '../../../src/base/host/heap-governor.ts';

const kept: unknown[] = [];

function allocateSurvivors(): number {
  for (let count = 0; count < 2_000_000; count++) kept[count % 100_000] = { count };
  const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
  return Math.round((young?.space_size ?? 0) / 2 ** 20);
}

pauseYoungGrowth();
const paused = allocateSurvivors();
governMainHeap();
await sleep(200);
process.stdout.write(JSON.stringify({ paused, governed: allocateSurvivors() }));
