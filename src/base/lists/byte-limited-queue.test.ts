import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteLimitedQueue } from './byte-limited-queue.ts';

test('large tasks start in order as capacity frees up, even after failures', async () => {
  const queue = new ByteLimitedQueue({ bytesMax: 4_000, exemptBytes: 101 });
  const numbers = [...Array(20).keys()];
  const started: number[] = [];
  let [running, runningMax] = [0, 0];
  const results = numbers.map((number) => {
    return queue.run(1_000, async () => {
      started.push(number);
      runningMax = Math.max(runningMax, ++running);
      await new Promise((resolve) => setImmediate(resolve));
      running -= 1;
      if (number % 2 === 1) throw new Error('failed');
    });
  });
  equal(
    queue.run(100, () => 'small'),
    'small',
  );
  const outcomes = await Promise.allSettled(results);
  deepEqual(
    outcomes.map(({ status }) => status),
    numbers.map((number) => (number % 2 === 1 ? 'rejected' : 'fulfilled')),
  );
  deepEqual([started, runningMax], [numbers, 4]);
});
