// A program for heap-governor.long.test.ts. It turns old objects into garbage under a steady
// traffic, and prints the kinds of the first full collections.

import { constants, PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { governMainHeap, noteTraffic } from '../../../src/base/host/heap-governor.ts';

const COLLECTIONS = 3;
/** The objects that are alive at a time. They live long enough to reach the old generation. */
const LIVE_OBJECTS = 500_000;
/** At this rate, a marking ends long before it is overdue. */
const OBJECTS_PER_TICK = 500;
/** This traffic makes the governor check the heap in every tick. */
const BYTES_PER_TICK = 256 * 1024;

const live = Array.from({ length: LIVE_OBJECTS }, (_, count) => ({ count }));
await sleep(1);
governMainHeap();
const kinds: string[] = [];
new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) {
    const { kind, flags } = (entry as { detail?: unknown }).detail as Record<
      'kind' | 'flags',
      number
    >;
    if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) continue;
    kinds.push(flags & constants.NODE_PERFORMANCE_GC_FLAGS_FORCED ? 'forced' : 'incremental');
  }
}).observe({ entryTypes: ['gc'] });

for (let count = 0; kinds.length < COLLECTIONS; count++) {
  live[count % LIVE_OBJECTS] = { count };
  if (count % OBJECTS_PER_TICK !== 0) continue;
  noteTraffic(BYTES_PER_TICK);
  await sleep(1);
}
process.stdout.write(JSON.stringify(kinds));
