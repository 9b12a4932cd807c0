import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RequestDeduplicator } from './request-deduplicator.ts';

const SENDER = 1;

test('only the first of two equal requests counts, even after many others', () => {
  const deduplicator = new RequestDeduplicator();
  for (let id = 0; id < 100_000; id++) {
    assert.ok(deduplicator.isFirst(SENDER, id));
    if (id >= 30_000) assert.ok(!deduplicator.isFirst(SENDER, id - 30_000));
  }
  assert.ok(deduplicator.isFirst(SENDER + 1, 99_999));
});
