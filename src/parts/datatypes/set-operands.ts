// Visits the operands of a union, intersection or difference of sets or sorted sets. A command may
// have thousands of operands, so the steps (steps.ts) count the elements of all of them.

import { commandLimits } from './command-memory.ts';
import { forEachIndex, forEachRange, STEP_ELEMENTS, type Steps } from './steps.ts';

interface Sized {
  readonly size: number;
}

/** Looking each member up in this many sets is faster than collecting the members of those sets. */
const FEW_OPERANDS = 4;

/** Visits the elements of each operand in consecutive ranges of their indexes. */
export function forEachOperandRange<Operand>(
  operands: readonly Operand[],
  sizeOf: (operand: Operand) => number,
  visit: (operand: Operand, start: number, end: number) => void,
): Steps<void> {
  let visitedCount = 0;
  return forEachIndex(operands.length, function* (index) {
    if (visitedCount >= STEP_ELEMENTS) {
      visitedCount = 0;
      yield;
    }
    const operand = operands[index] as Operand;
    visitedCount += sizeOf(operand);
    yield* forEachRange(sizeOf(operand), (start, end) => visit(operand, start, end));
  });
}

/** Passes the elements through `keep` for each operand, until no element is left. */
export function* filterByOperands<Element, Operand>(
  elements: Element[],
  operands: readonly Operand[],
  keep: (kept: Element[], operand: Operand) => Element[],
): Steps<Element[]> {
  let kept = elements;
  let visitedCount = 0;
  for (const operand of operands) {
    if (kept.length === 0) break;
    if (visitedCount >= STEP_ELEMENTS) {
      visitedCount = 0;
      yield;
    }
    visitedCount += kept.length;
    kept = keep(kept, operand);
  }
  return kept;
}

export interface Subtrahends<Operand> {
  /** Returns whether one of the merged sets has this member. */
  readonly isExcluded: (member: Buffer) => boolean;
  /** The sets that were not merged, in which the caller must look up its members. */
  readonly remaining: readonly Operand[];
}

/**
 * Prepares a difference by merging the sets that are smaller than the first set, as far as memory
 * allows. Looking up each member of the first set in each small set would take quadratic time.
 */
export function* mergeSubtrahends<Operand extends Sized>(
  [first, ...others]: readonly (Operand | undefined)[],
  readMembers: (set: Operand, start: number, end: number) => readonly Buffer[],
): Steps<Subtrahends<Operand>> {
  const sets = others.filter((set) => set !== undefined);
  if (first === undefined || sets.length <= FEW_OPERANDS) {
    return { isExcluded: () => false, remaining: sets };
  }
  sets.sort((a, b) => a.size - b.size);
  let room = commandLimits().elementsMax;
  let mergedCount = 0;
  for (const { size } of sets) {
    if (size >= first.size || size > room) break;
    room -= size;
    mergedCount += 1;
  }
  const excluded = new Set<string>();
  const exclude = (set: Operand, start: number, end: number) => {
    for (const member of readMembers(set, start, end)) excluded.add(member.toString('latin1'));
  };
  yield* forEachOperandRange(sets.slice(0, mergedCount), ({ size }) => size, exclude);
  return {
    isExcluded: (member) => excluded.has(member.toString('latin1')),
    remaining: sets.slice(mergedCount),
  };
}
