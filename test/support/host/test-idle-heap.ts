// A program for heap-governor.long.test.ts. It spends an hour of mocked time under a light load,
// then becomes idle, and prints the size of its heap in MiB after each stage.

import { mock } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { governMainHeap, noteTraffic } from '../../../src/base/host/heap-governor.ts';

/** Marking runs on other threads, in real time. */
const MARKING_MS = 300;
const MARKING_WAITS_MAX = 100;

const heapMib = () => Math.round(getHeapStatistics().total_heap_size / 2 ** 20);

function spend(seconds: number, operationsPerSecond: number): void {
  for (let second = 0; second < seconds; second++) {
    for (let count = 0; count < operationsPerSecond; count++) noteTraffic(100);
    mock.timers.tick(1_000);
  }
}

// Objects that survive make the young generation grow, and only shrinking returns that memory.
const kept: unknown[] = [];
for (let count = 0; count < 2_000_000; count++) kept[count % 100_000] = { count };
kept.length = 0;

mock.timers.enable({ apis: ['setInterval'] });
governMainHeap(2 ** 30);
const atStart = heapMib();
spend(3_600, 200);
await sleep(MARKING_MS);
const underLoad = heapMib();
spend(200, 40);
for (let waits = 0; waits < MARKING_WAITS_MAX && heapMib() > atStart / 2; waits++) {
  await sleep(MARKING_MS);
}
process.stdout.write(JSON.stringify({ atStart, underLoad, idle: heapMib() }));
