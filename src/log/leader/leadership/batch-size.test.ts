// Tests how batches shrink after wasted work, and grow again.

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { BATCH_PROPOSALS_MAX, type EndedBatch, nextBatchSize } from './batch-size.ts';

/** Returns the sizes after each of five full batches with the same end. */
function sizesAfter(first: number, end: EndedBatch['end']): number[] {
  let size = first;
  return Array.from({ length: 5 }, () => {
    size = nextBatchSize(size, { end, keptCount: size, hasLoadedInVain: false });
    return size;
  });
}

test('batches that fail because of some key shrink until a proposal is alone', () => {
  deepEqual(sizesAfter(12, 'untrusted'), [6, 3, 1, 1, 1]);
  deepEqual(sizesAfter(12, 'unreadable'), [6, 3, 1, 1, 1]);
});

test('batches grow back to the maximum', () => {
  deepEqual(sizesAfter(100, 'checked'), [200, 400, 800, BATCH_PROPOSALS_MAX, BATCH_PROPOSALS_MAX]);
});

test('after wasted work, the size follows what the batch has kept, and is never zero', () => {
  equal(nextBatchSize(500, { end: 'checked', keptCount: 7, hasLoadedInVain: true }), 14);
  equal(nextBatchSize(500, { end: 'interrupted', keptCount: 7, hasLoadedInVain: false }), 7);
  equal(nextBatchSize(500, { end: 'interrupted', keptCount: 0, hasLoadedInVain: false }), 1);
});
