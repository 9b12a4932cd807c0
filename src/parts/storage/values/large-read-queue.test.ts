import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { IN_FLIGHT_BYTES_MAX, LargeReadQueue } from './large-read-queue.ts';

test('large reads start in order within the limit, and a failed read frees its room', async () => {
  const queue = new LargeReadQueue();
  const numbers = Array.from({ length: 20 }, (_, number) => number);
  const started: number[] = [];
  let [inFlight, peak] = [0, 0];
  const read = async (number: number) => {
    started.push(number);
    peak = Math.max(peak, ++inFlight);
    await new Promise((resolve) => setImmediate(resolve));
    inFlight -= 1;
    if (number % 2 === 0) throw new Error('unreadable');
    return Buffer.of(number);
  };
  const results = await Promise.allSettled(
    numbers.map((number) => queue.run(IN_FLIGHT_BYTES_MAX / 4, () => read(number))),
  );
  deepEqual(started, numbers);
  equal(peak, 4);
  equal(results.filter(({ status }) => status === 'fulfilled').length, 10);
});
