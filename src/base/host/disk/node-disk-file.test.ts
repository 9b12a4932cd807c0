import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { InlineReads } from './node-disk-file.ts';

test('a device wait sends reads to the thread pool for fifty times as long', () => {
  let deviceReads = 0;
  const reads = new InlineReads(() => deviceReads);
  equal(reads.allows(0, 8192), true);
  reads.recordRead(0, 0.01);
  equal(reads.allows(0.01, 8192), true, 'from memory');
  deviceReads += 16;
  reads.recordRead(1, 1.2);
  equal(reads.allows(1.2, 8192), false);
  equal(reads.allows(11.1, 8192), false);
  equal(reads.allows(11.3, 8192), true);
});

test('a slow read without device I/O does not disable synchronous reads', () => {
  const reads = new InlineReads(() => 0);
  reads.recordRead(0, 5);
  equal(reads.allows(5, 8192), true);
});

test('a large read is never synchronous', () => {
  equal(new InlineReads(() => 0).allows(0, 65_537), false);
});
