// Hands shared memory to a job, as a flush does, and then releases it. Prints by how many MiB the
// resident memory has fallen.

import { setTimeout as sleep } from 'node:timers/promises';
import { governMainHeap } from '../../../src/base/host/heap-governor.ts';
import { nodeJobs } from '../../../src/base/host/node-jobs.ts';

const MIB = 1024 * 1024;
const SHARED_BYTES = 128 * MIB;
/** The program gives up before an idle thread shrinks its heap by itself. */
const WAIT_MS_MAX = 12_000;

governMainHeap();
const modules = { test: new URL('./test-job.ts', import.meta.url).href };
const jobs = nodeJobs({ directory: undefined, modules });

async function shareMemory(): Promise<void> {
  const shared = new SharedArrayBuffer(SHARED_BYTES);
  new Uint8Array(shared).fill(1);
  await jobs.start('test', { kind: 'echo', bytes: Buffer.from('a'), shared }).done;
}

await shareMemory();
const peakBytes = process.memoryUsage.rss();
const measureFreedBytes = () => peakBytes - process.memoryUsage.rss();
jobs.releaseSharedMemory?.();
const endMs = performance.now() + WAIT_MS_MAX;
while (measureFreedBytes() < SHARED_BYTES / 2 && performance.now() < endMs) await sleep(50);
process.stdout.write(String(Math.round(measureFreedBytes() / MIB)));
await jobs.close();
