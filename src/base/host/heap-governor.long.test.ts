import { deepEqual, ok } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { HEAP_FLAGS } from '../../../bin/start-settings.js';

const PROGRAM = fileURLToPath(
  new URL('../../../test/support/host/test-garbage.ts', import.meta.url),
);
const IDLE_PROGRAM = fileURLToPath(
  new URL('../../../test/support/host/test-idle-heap.ts', import.meta.url),
);
const MARKING_PROGRAM = fileURLToPath(
  new URL('../../../test/support/host/test-marking.ts', import.meta.url),
);
const SHARING_PROGRAM = fileURLToPath(
  new URL('../../../test/support/host/test-shared-memory.ts', import.meta.url),
);
const YOUNG_PROGRAM = fileURLToPath(
  new URL('../../../test/support/host/test-young-growth.ts', import.meta.url),
);

function runNode(args: readonly string[]): Promise<{ readonly stdout: string }> {
  return promisify(execFile)(process.execPath, args);
}

/** Returns the peak of five runs, because the timing of V8's threads varies a peak by half. */
async function measureGrowthMib(mode: string, flags: readonly string[]): Promise<number> {
  let peakMib = 0;
  for (let run = 0; run < 5; run++) {
    const { stdout } = await runNode([...flags, PROGRAM, mode]);
    peakMib = Math.max(peakMib, Number(stdout));
  }
  return peakMib;
}

test('the heap governor frees unused buffers sooner than V8 does on its own', async () => {
  const governed = await measureGrowthMib('governed', HEAP_FLAGS);
  const alone = await measureGrowthMib('alone', []);
  ok(governed < 0.75 * alone, `${governed} MiB with the governor, ${alone} MiB without it`);
});

test('the heap governor lets each marking finish without a forced pause', async () => {
  const { stdout } = await runNode([...HEAP_FLAGS, MARKING_PROGRAM]);
  deepEqual(new Set(JSON.parse(stdout)), new Set(['incremental']), stdout);
});

test('the young generation stays small until the governor lets it grow', async () => {
  const { stdout } = await runNode([...HEAP_FLAGS, YOUNG_PROGRAM]);
  const { paused, governed } = JSON.parse(stdout);
  ok(paused <= 8 && governed > paused, stdout);
});

test('released shared memory returns to the system, although the threads are idle', async () => {
  const { stdout } = await runNode([...HEAP_FLAGS, SHARING_PROGRAM]);
  ok(Number(stdout) >= 64, `${stdout} of 128 MiB were freed`);
});

test('the heap is shrunk when a node has become idle, and never under a light load', async () => {
  const { stdout } = await runNode([...HEAP_FLAGS, IDLE_PROGRAM]);
  const { atStart, underLoad, idle } = JSON.parse(stdout);
  ok(underLoad > 0.75 * atStart && idle <= 0.5 * atStart, stdout);
});
