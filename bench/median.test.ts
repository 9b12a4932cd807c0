import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { median } from './median.ts';

test('the median of an even number of rounds is the mean of the two middle values', () => {
  equal(median([3, 1]), 2);
  equal(median([9, 1, 2]), 2);
  equal(median([4, 1, 3, 100]), 3.5);
  equal(median([]), Number.NaN);
});
