// Unions, intersections and differences of sorted sets. A plain set counts as a sorted set whose
// scores are 1. All results are in ascending order.

import { MemberSet } from './set.ts';
import { compareScored, memberOf, type Scored, type SortedSet } from './sorted-set.ts';

export interface Operand {
  /** Undefined for a missing key. */
  readonly set: SortedSet | MemberSet | undefined;
  readonly weight: number;
}

export type Aggregate = 'sum' | 'min' | 'max';

/** An intersection takes this many members at a time, so that it can stop at its limit. */
const INTERSECTION_STEP_MIN = 256;

export function uniteScored(operands: readonly Operand[], aggregate: Aggregate): Scored[] {
  const united = new Map<string, { member: Buffer; score: number }>();
  for (const { set, weight } of smallestFirst(operands)) {
    for (const { member, score } of sliceOf(set)) {
      const name = member.toString('latin1');
      const known = united.get(name);
      const weighted = orZero(score * weight);
      if (known === undefined) united.set(name, { member, score: weighted });
      else known.score = combine(known.score, weighted, aggregate);
    }
  }
  return [...united.values()].sort(compareScored);
}

export function intersectScored(operands: readonly Operand[], aggregate: Aggregate): Scored[] {
  const [smallest, ...others] = smallestFirst(operands) as [Operand, ...Operand[]];
  const first = sliceOf(smallest.set).map(({ member, score }) => {
    return { member, score: orZero(score * smallest.weight) };
  });
  return keepCommon(first, others, aggregate).sort(compareScored);
}

/** Returns the size of the intersection, but at most `limit`. */
export function countIntersection(operands: readonly Operand[], limit: number): number {
  const [smallest, ...others] = smallestFirst(operands) as [Operand, ...Operand[]];
  let count = 0;
  for (let start = 0; start < sizeOf(smallest) && count < limit; ) {
    const end = start + Math.max(start, INTERSECTION_STEP_MIN);
    count += keepCommon(sliceOf(smallest.set, start, end), others, 'sum').length;
    start = end;
  }
  return Math.min(count, limit);
}

export function subtractScored([first, ...others]: readonly Operand[]): Scored[] {
  let kept = sliceOf(first?.set);
  for (const { set } of others) {
    const scores = scoresIn(set, kept);
    kept = kept.filter((_, index) => scores[index] === undefined);
  }
  return kept.sort(compareScored);
}

function keepCommon(elements: Scored[], others: readonly Operand[], aggregate: Aggregate) {
  let kept = elements;
  for (const { set, weight } of others) {
    const scores = scoresIn(set, kept);
    kept = kept.flatMap(({ member, score }, index) => {
      const other = scores[index];
      return other === undefined ? [] : { member, score: combine(score, other * weight, aggregate) };
    });
  }
  return kept;
}

/** Redis adds the scores in this order, on which the rounding of a sum depends. */
function smallestFirst(operands: readonly Operand[]): Operand[] {
  return operands.toSorted((a, b) => sizeOf(a) - sizeOf(b));
}

function sizeOf({ set }: Operand): number {
  return set?.size ?? 0;
}

function sliceOf(set: Operand['set'], start?: number, end?: number): Scored[] {
  if (!(set instanceof MemberSet)) return set?.slice(start, end) ?? [];
  return set.slice(start, end).map((member) => ({ member, score: 1 }));
}

function scoresIn(set: Operand['set'], elements: readonly Scored[]): (number | undefined)[] {
  if (!(set instanceof MemberSet)) return set?.scoresOf(elements.map(memberOf)) ?? [];
  return set.hasEach(elements.map(memberOf)).map((isMember) => (isMember ? 1 : undefined));
}

function combine(known: number, score: number, aggregate: Aggregate): number {
  if (aggregate === 'sum') return orZero(known + score);
  return (aggregate === 'min' ? score < known : score > known) ? score : known;
}

/** Redis takes the sum of opposite infinities, and zero times infinity, to be 0. */
function orZero(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}
