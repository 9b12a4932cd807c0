// Measures what a simulated cluster spends on a piece of work.

import { GCProfiler, getHeapStatistics } from 'node:v8';
import { COMMANDS } from '../../src/server/resp/command-table.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { readTotalSteps, takeStepsByPlace } from './step-counter.ts';

export interface Totals {
  readonly steps: number;
  readonly handlerRuns: number;
  /** The allocations of the whole process, which include the simulator and the clients. */
  readonly heapBytes: number;
  readonly loggedBytes: number;
}

export interface Cost extends Totals {
  readonly stepsByPlace: Float64Array;
  /** The processor time is only reported, because it differs from run to run. */
  readonly cpuMs: number;
}

let handlerRuns = 0;

for (const command of COMMANDS.flatMap((each) => [each, ...(each.subcommands ?? [])])) {
  if (command.run === undefined) continue;
  const run = new Proxy(command.run, {
    apply(handler, self, args) {
      handlerRuns += 1;
      return Reflect.apply(handler, self, args);
    },
  });
  Object.assign(command, { run });
}

/** Returns the runs of all handlers since the start of the last measurement. */
export function readHandlerRuns(): number {
  return handlerRuns;
}

export async function measureCost(cluster: SimCluster, work: () => Promise<void>): Promise<Cost> {
  const loggedBytesBefore = countLoggedBytes(cluster);
  const stepsBefore = readTotalSteps();
  takeStepsByPlace();
  handlerRuns = 0;
  const cpuBefore = process.threadCpuUsage();
  const heapBytes = await countHeapBytes(work);
  return {
    cpuMs: process.threadCpuUsage(cpuBefore).user / 1_000,
    steps: readTotalSteps() - stepsBefore,
    stepsByPlace: takeStepsByPlace(),
    handlerRuns,
    heapBytes,
    loggedBytes: countLoggedBytes(cluster) - loggedBytesBefore,
  };
}

function countLoggedBytes(cluster: SimCluster): number {
  return cluster.running().reduce((sum, node) => sum + node.metrics().engine.logBytesWritten, 0);
}

/** Returns the growth of the heap, plus what the garbage collector has freed meanwhile. */
async function countHeapBytes(work: () => Promise<void>): Promise<number> {
  const profiler = new GCProfiler();
  profiler.start();
  let bytes = -getHeapStatistics().used_heap_size;
  try {
    await work();
  } finally {
    bytes += getHeapStatistics().used_heap_size;
    for (const { beforeGC, afterGC } of profiler.stop().statistics) {
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
  }
  return bytes;
}
