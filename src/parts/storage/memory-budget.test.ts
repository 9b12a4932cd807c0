import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { MEMTABLES_SHARE, MemoryBudget } from './memory-budget.ts';
import { BlockCache } from './sstable/block-cache.ts';

const MIB = 1024 * 1024;
const TOTAL_BYTES = 192 * MIB;

test('the memtables lend the cache up to a quarter of the budget for metadata', () => {
  const cache = new BlockCache(TOTAL_BYTES / 3);
  const budget = new MemoryBudget(TOTAL_BYTES, cache);
  const sizesFor = (metadataMib: number) => {
    budget.setMetadataNeed(metadataMib * MIB);
    const memtableBytes = Math.min(budget.memtablesBytesMax, TOTAL_BYTES * MEMTABLES_SHARE);
    budget.setUsage('memtables', Math.round(memtableBytes));
    return `${Math.round(memtableBytes / MIB)} + ${cache.bytesMax / MIB}`;
  };
  // A need that falls a little does not resize the memtables again.
  deepEqual([30, 45, 39, 1_000, 0].map(sizesFor), [
    '128 + 64',
    '116 + 76',
    '116 + 76',
    '80 + 112',
    '128 + 64',
  ]);
});
