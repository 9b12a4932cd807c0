// Divides the slots among copysets of given sizes. It is a greedy solution of a transportation
// problem: ranges go first to the copysets that cost them nothing, then to the next cheapest.
//
// Among equally cheap choices, a range joins the copyset of a neighbouring range, and long ranges
// are placed before short ranges. So the short ranges move and merge, and the slot map that clients
// read stays small through any number of changes.

import { assert } from '../../../base/assert.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';

const UNALLOCATED = 0xffff;

/** The slots from `start` up to but excluding `end`, with the cost of a slot in each copyset. */
export interface PricedRange {
  start: number;
  end: number;
  readonly costs: readonly number[];
}

/** Returns the index of each slot's copyset. The ranges and the sizes must both cover all slots. */
export function allocateSlots(
  ranges: readonly PricedRange[],
  sizes: readonly number[],
): Uint16Array {
  const listOf = new Uint16Array(SLOT_COUNT).fill(UNALLOCATED);
  const room = [...sizes];
  const allocate = (range: PricedRange, copyset: number, side: 'start' | 'end') => {
    const count = Math.min(lengthOf(range), room[copyset] as number);
    const first = side === 'start' ? range.start : range.end - count;
    listOf.fill(copyset, first, first + count);
    range[side] += side === 'start' ? count : -count;
    (room[copyset] as number) -= count;
  };
  const joinNeighbours = (range: PricedRange, cost: number) => {
    const before = listOf[range.start - 1] ?? UNALLOCATED;
    const after = listOf[range.end] ?? UNALLOCATED;
    if (range.costs[before] === cost) allocate(range, before, 'start');
    if (range.costs[after] === cost) allocate(range, after, 'end');
  };
  let open = ranges.map((range) => ({ ...range }));
  for (const cost of listCosts(ranges)) {
    open.sort((a, b) => lengthOf(b) - lengthOf(a));
    for (const range of open.toReversed()) joinNeighbours(range, cost);
    for (const range of open) {
      joinNeighbours(range, cost);
      while (lengthOf(range) > 0) {
        const copyset = findRoom(range, cost, room);
        if (copyset === undefined) break;
        allocate(range, copyset, 'start');
      }
    }
    open = open.filter((range) => lengthOf(range) > 0);
  }
  assert(open.length === 0, 'the copysets have room for all slots');
  return listOf;
}

/** Returns a copyset of this cost that the range fills exactly, or else that has the most room. */
function findRoom(range: PricedRange, cost: number, room: readonly number[]): number | undefined {
  let best: number | undefined;
  let bestRoom = 0;
  for (let copyset = 0; copyset < room.length; copyset++) {
    if (range.costs[copyset] !== cost) continue;
    const slots = room[copyset] as number;
    if (slots === lengthOf(range)) return copyset;
    if (slots > bestRoom) {
      best = copyset;
      bestRoom = slots;
    }
  }
  return best;
}

/** Returns the distinct costs in ascending order. */
function listCosts(ranges: readonly PricedRange[]): number[] {
  const distinct = new Set<number>();
  for (const costs of new Set(ranges.map((range) => range.costs))) {
    for (const cost of costs) distinct.add(cost);
  }
  return [...distinct].sort((a, b) => a - b);
}

function lengthOf({ start, end }: PricedRange): number {
  return end - start;
}
