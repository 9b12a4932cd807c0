import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { IN_FLIGHT_MAX, type QueuedFile, ReadQueue } from './read-queue.ts';

/** A device that completes reads when the test says so. The byte at an offset is that offset. */
class ManualDevice implements QueuedFile {
  readonly prefetched: number[] = [];
  readonly poolCalls = new Map<number, PromiseWithResolvers<Buffer>>();
  readonly results = new Map<number, number | Error>();
  readonly #cached = new Set<number>();

  prefetch(offset: number): void {
    this.prefetched.push(offset);
  }

  isCached(offset: number): boolean {
    return this.#cached.has(offset);
  }

  readCached(into: Buffer, offset: number): boolean {
    if (this.#cached.has(offset)) into[0] = offset;
    return this.#cached.has(offset);
  }

  takeDirectDescriptor(): undefined {
    return undefined;
  }

  read(offset: number): Promise<Buffer> {
    const call = Promise.withResolvers<Buffer>();
    this.poolCalls.set(offset, call);
    return call.promise;
  }

  request(queue: ReadQueue, count: number): number[] {
    const offsets = Array.from({ length: count }, (_, offset) => offset);
    for (const offset of offsets) {
      queue.add(this, offset, 1, (result) => {
        ok(!this.results.has(offset), 'a read ends once');
        this.results.set(offset, result instanceof Error ? result : (result[0] as number));
      });
    }
    return offsets;
  }

  complete(offsets: readonly number[]): void {
    for (const offset of offsets) {
      this.#cached.add(offset);
      this.poolCalls.get(offset)?.resolve(Buffer.of(offset));
    }
  }
}

async function until(isDone: () => boolean): Promise<void> {
  while (!isDone()) await nextTick();
}

test('the reads of a tick share a pool call, and a bounded number is in flight', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const [device, queue] = [new ManualDevice(), new ReadQueue({ hasPageCache: true })];
  const offsets = device.request(queue, 3 * IN_FLIGHT_MAX);
  await nextTick();
  for (let round = 1; round <= 3; round++) {
    deepEqual(device.prefetched, offsets.slice(0, round * IN_FLIGHT_MAX));
    deepEqual([queue.isFull, device.poolCalls.size], [true, round]);
    device.complete(device.prefetched);
    await nextTick();
    equal(device.results.size, round * IN_FLIGHT_MAX);
  }
  for (const offset of offsets) equal(device.results.get(offset), offset);
  equal(queue.isFull, false);
});

test('a read from the page cache does not wait for room in flight', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const [device, queue] = [new ManualDevice(), new ReadQueue({ hasPageCache: true })];
  const cached = 2 * IN_FLIGHT_MAX;
  device.complete([cached]);
  device.request(queue, 3 * IN_FLIGHT_MAX);
  await nextTick();
  deepEqual([[...device.results.keys()], device.prefetched.length], [[cached], IN_FLIGHT_MAX]);
});

test('a slow read delays no other read, and a failed read reports its error', async () => {
  const [device, queue] = [new ManualDevice(), new ReadQueue({ hasPageCache: true })];
  const offsets = device.request(queue, 20);
  await until(() => device.poolCalls.size === 2);
  device.complete(offsets.slice(3));
  await until(() => device.results.size === 17);
  deepEqual([...device.poolCalls.keys()], [0, 1]);
  const error = new Error('bad sector');
  device.complete([0, 1]);
  await until(() => device.poolCalls.has(2));
  device.poolCalls.get(2)?.reject(error);
  await until(() => device.results.size === 20);
  equal(device.results.get(2), error);
});

test('without the page cache, a bounded number of reads uses the pool', async () => {
  const [device, queue] = [new ManualDevice(), new ReadQueue({ hasPageCache: false })];
  const offsets = device.request(queue, 40);
  await nextTick();
  equal(device.poolCalls.size, 16);
  await until(() => {
    device.complete([...device.poolCalls.keys()]);
    return device.results.size === offsets.length;
  });
  deepEqual(device.prefetched, []);
});
