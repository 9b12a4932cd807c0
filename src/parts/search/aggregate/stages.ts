// The stages of APPLY, FILTER, LIMIT and SORTBY.

import { BinaryHeap } from '../../../base/lists/binary-heap.ts';
import { compareKeys } from '../hits.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';
import type { Computation, Sorting, Stage } from './plan.ts';
import { Row, type RowStream, type StageContext } from './rows.ts';
import { compareForSorting, isTrue, readCell, type Value } from './values.ts';

/** Returns false if the row is filtered out. */
export function applyComputation({ evaluate, slot }: Computation, row: Row, meter: WorkMeter) {
  meter.charge(COSTS.visit);
  const value = evaluate(row.cells, meter);
  if (slot === undefined) return isTrue(value);
  row.cells[slot] = value;
  return true;
}

export function* computeRows(
  input: RowStream,
  stage: Computation,
  context: StageContext,
): RowStream {
  for (const item of input) {
    if (!(item instanceof Row) || applyComputation(stage, item, context.meter)) yield item;
    else context.total -= 1;
  }
}

export function* skipRows(input: RowStream, count: number): RowStream {
  let seen = 0;
  for (const item of input) if (!(item instanceof Row) || ++seen > count) yield item;
}

export function* takeRows(
  input: RowStream,
  { count, countsAll }: Extract<Stage, { kind: 'take' }>,
  context: StageContext,
): RowStream {
  let seen = 0;
  for (const item of input) {
    if (!(item instanceof Row) || ++seen <= count) yield item;
    if (seen === count && !countsAll) {
      context.isCutShort = true;
      return;
    }
  }
}

/** Takes all rows before it passes on any, so that their number is known. */
export function* collectRows(input: RowStream, context: StageContext): RowStream {
  const rows: Row[] = [];
  for (const item of input) {
    if (!(item instanceof Row)) yield item;
    else {
      context.memory.add(item.measure());
      rows.push(item);
    }
  }
  yield* releaseRows(rows.reverse(), context);
}

/** Keeps only the rows that it passes on. */
export function* sortRows(input: RowStream, stage: Sorting, context: StageContext): RowStream {
  const { meter, memory } = context;
  const order = chooseOrder(stage, meter);
  const worstFirst = new BinaryHeap<Row>((one, other) => order(other, one));
  for (const item of input) {
    if (!(item instanceof Row)) yield item;
    else if (worstFirst.size < stage.count || order(item, worstFirst.first as Row) < 0) {
      if (worstFirst.size === stage.count) memory.add(-(worstFirst.takeFirst() as Row).measure());
      memory.add(item.measure());
      worstFirst.add(item);
    }
  }
  const rows: Row[] = [];
  while (worstFirst.size > 0) {
    rows.push(worstFirst.takeFirst() as Row);
    if (meter.isStepOver()) yield;
  }
  yield* releaseRows(rows, context);
}

/** Passes on the rows from the last to the first. */
function* releaseRows(rows: Row[], { meter, memory }: StageContext): RowStream {
  for (let row = rows.pop(); row !== undefined; row = rows.pop()) {
    memory.add(-row.measure());
    yield row;
    meter.charge(COSTS.visit);
    if (meter.isStepOver()) yield;
  }
}

/** As in FT.SEARCH, missing values come last in both directions, and ties are broken by key. */
function chooseOrder({ keys }: Sorting, meter: WorkMeter): (one: Row, other: Row) => number {
  const lastSign = keys.at(-1)?.sign ?? 1;
  return (one, other) => {
    for (const { slot, sign } of keys) {
      const left = readCell(one.cells[slot]);
      const right = readCell(other.cells[slot]);
      // Equal bytes are compared many at a time.
      meter.charge(4 * COSTS.clause + (typeof left === 'string' ? left.length >> 6 : 0));
      const order =
        isMissing(left) || isMissing(right)
          ? Number(isMissing(left)) - Number(isMissing(right))
          : sign * compareForSorting(left as Value, right as Value);
      if (order !== 0) return order;
    }
    return lastSign * compareKeys(one, other) || one.serial - other.serial;
  };
}

function isMissing(value: Value | undefined): boolean {
  return value === undefined || Number.isNaN(value);
}
