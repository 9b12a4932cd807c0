// Sorts a table in place with Sedgewick's median-of-three quicksort ("Implementing Quicksort
// Programs", 1978). The sort is not stable, and scripts see how it orders equal items, so the tests
// check that this variant gives the same order as redis-server.

import { libraryError } from '../runtime/errors.ts';
import { spend } from '../runtime/meter.ts';
import type { LuaTable } from '../runtime/table.ts';
import type { LuaValue } from '../runtime/values.ts';

type Order = (a: LuaValue, b: LuaValue) => boolean;

const WORK_PER_COMPARISON = 25;

export function sortTable(table: LuaTable, isLess: Order): void {
  const ranges = [1, table.length()];
  while (ranges.length > 0) {
    const high = ranges.pop() as number;
    const low = ranges.pop() as number;
    if (low >= high) continue;
    const middle = Math.floor((low + high) / 2);
    spend(3 * WORK_PER_COMPARISON);
    orderPair(table, low, high, isLess);
    if (middle === low) continue;
    if (!orderPair(table, low, middle, isLess)) orderPair(table, middle, high, isLess);
    if (high - low === 2) continue;
    swap(table, middle, high - 1);
    const split = partition(table, low, high, isLess);
    // The smaller part is sorted first, which keeps the list of ranges short.
    if (split - low < high - split) ranges.push(split + 1, high, low, split - 1);
    else ranges.push(low, split - 1, split + 1, high);
  }
}

/** Swaps two items if they are out of order, and returns whether it did. */
function orderPair(table: LuaTable, first: number, second: number, isLess: Order): boolean {
  const isReversed = isLess(table.get(second), table.get(first));
  if (isReversed) swap(table, first, second);
  return isReversed;
}

function swap(table: LuaTable, first: number, second: number): void {
  const value = table.get(first);
  table.set(first, table.get(second));
  table.set(second, value);
}

/**
 * Partitions around the pivot at `high - 1`, and returns its final position. The items at both ends
 * stop the scans, unless the order is inconsistent.
 */
function partition(table: LuaTable, low: number, high: number, isLess: Order): number {
  const pivot = table.get(high - 1);
  let up = low;
  let down = high - 1;
  for (;;) {
    while (isLess(table.get(++up), pivot)) checkScan(up <= high);
    while (isLess(pivot, table.get(--down))) checkScan(down >= low);
    spend(2 * WORK_PER_COMPARISON);
    if (down < up) break;
    swap(table, up, down);
  }
  swap(table, high - 1, up);
  return up;
}

function checkScan(isInRange: boolean): void {
  if (!isInRange) throw libraryError('invalid order function for sorting');
  spend(WORK_PER_COMPARISON);
}
