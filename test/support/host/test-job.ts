// A background job for tests. It executes a TestRequest and returns what it observed.

import { getPriority } from 'node:os';
import { parentPort } from 'node:worker_threads';
import { KvorumError } from '../../../src/base/errors.ts';
import type { Disk, JobPace } from '../../../src/base/host/host.ts';

export type TestRequest =
  | { readonly kind: 'echo'; readonly bytes: Uint8Array }
  | { readonly kind: 'priority' }
  /** Sets the first byte of the memory to 1. */
  | { readonly kind: 'mark'; readonly memory: SharedArrayBuffer }
  /** In each step, appends a letter to the file and calls pace.spend(). */
  | {
      readonly kind: 'steps';
      readonly file: string;
      readonly steps: number;
      readonly bytes: number;
    }
  /** Posts a message to the parent of the thread, as a foreign module may. */
  | { readonly kind: 'post'; readonly message: unknown }
  | { readonly kind: 'fail' }
  | { readonly kind: 'bug' }
  /** Never returns. */
  | { readonly kind: 'hang' }
  /** Terminates the thread, so it works only on a thread of its own. */
  | { readonly kind: 'die' };

export async function runJob(disk: Disk, order: unknown, pace: JobPace): Promise<unknown> {
  const request = order as TestRequest;
  switch (request.kind) {
    case 'echo':
      return { isBuffer: Buffer.isBuffer(request.bytes), bytes: request.bytes };
    case 'priority':
      return getPriority();
    case 'mark':
      new Uint8Array(request.memory)[0] = 1;
      return undefined;
    case 'steps':
      return steps(disk, request, pace);
    case 'post':
      parentPort?.postMessage(request.message);
      return 'posted';
    case 'fail':
      throw new KvorumError('DISK_FULL', 'no space left for a', 'Free some.');
    case 'bug':
      throw new Error('assertion failed: a test');
    case 'hang':
      return new Promise(() => undefined);
    case 'die':
      process.exit(7);
  }
}

async function steps(
  disk: Disk,
  { file: name, steps, bytes }: TestRequest & { kind: 'steps' },
  pace: JobPace,
): Promise<string> {
  const file = await disk.create(name);
  for (let step = 0; step < steps && !pace.isCancelled; step++) {
    await file.append(Buffer.from('x'));
    await pace.spend(bytes);
  }
  const size = file.size();
  await file.close();
  return pace.isCancelled ? `cancelled after ${size}` : `did ${size}`;
}
