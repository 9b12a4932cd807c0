// Unions, intersections and differences of sorted sets. A plain set counts as a sorted set whose
// scores are 1. All results are in ascending order.

import { checkHeld } from '../command-memory.ts';
import { filterByOperands, forEachOperandRange, mergeSubtrahends } from '../set-operands.ts';
import { MemberSet } from '../sets.ts';
import { collectRanges, forEachRange, type Steps, sortInSteps } from '../steps.ts';
import { compareScored, memberOf, type Scored, type SortedSet } from './sorted-sets.ts';

export interface Operand {
  /** Undefined for a missing key. */
  readonly set: SortedSet | MemberSet | undefined;
  readonly weight: number;
}

/** `count` is the sum of the weights, as if every score were 1. */
export const AGGREGATES = ['sum', 'min', 'max', 'count'] as const;

export type Aggregate = (typeof AGGREGATES)[number];

type Operands = readonly Operand[];

export function* uniteScored(operands: Operands, aggregate: Aggregate): Steps<Scored[]> {
  const united = new Map<string, { member: Buffer; score: number }>();
  yield* forEachOperandRange(smallestFirst(operands), sizeOf, (operand, start, end) => {
    for (const element of weightedSlice(operand, { start, end }, aggregate)) {
      const name = element.member.toString('latin1');
      const known = united.get(name);
      if (known === undefined) united.set(name, element);
      else known.score = combine(known.score, element.score, aggregate);
    }
    checkHeld(united.size);
  });
  return yield* sortInSteps([...united.values()], compareScored);
}

export function* intersectScored(operands: Operands, aggregate: Aggregate): Steps<Scored[]> {
  const [smallest, ...others] = smallestFirst(operands) as [Operand, ...Operand[]];
  const common = yield* collectRanges(sizeOf(smallest), (start, end) => {
    return keepCommon(weightedSlice(smallest, { start, end }, aggregate), others, aggregate);
  });
  return yield* sortInSteps(common, compareScored);
}

/** Returns the size of the intersection, but at most `limit`. */
export function* countIntersection(operands: Operands, limit: number): Steps<number> {
  const [smallest, ...others] = smallestFirst(operands) as [Operand, ...Operand[]];
  let count = 0;
  yield* forEachRange(sizeOf(smallest), function* (start, end) {
    count += (yield* keepCommon(sliceOf(smallest.set, start, end), others, 'sum')).length;
    return count >= limit && 'stop';
  });
  return Math.min(count, limit);
}

export function* subtractScored(operands: Operands): Steps<Scored[]> {
  const first = operands[0] as Operand;
  const { isExcluded, remaining } = yield* mergeSubtrahends(
    operands.map(({ set }) => set),
    (set, start, end) => sliceOf(set, start, end).map(memberOf),
  );
  const difference = yield* collectRanges(sizeOf(first), (start, end) => {
    const elements = sliceOf(first.set, start, end).filter(({ member }) => !isExcluded(member));
    return filterByOperands(elements, remaining, (kept, set) => {
      const scores = scoresIn(set, kept);
      return kept.filter((_, index) => scores[index] === undefined);
    });
  });
  return yield* sortInSteps(difference, compareScored);
}

function weightedSlice(
  { set, weight }: Operand,
  { start, end }: { readonly start: number; readonly end: number },
  aggregate: Aggregate,
) {
  return sliceOf(set, start, end).map(({ member, score }) => {
    return { member, score: orZero(weigh(score, weight, aggregate)) };
  });
}

function keepCommon(elements: Scored[], others: readonly Operand[], aggregate: Aggregate) {
  return filterByOperands(elements, others, (kept, { set, weight }) => {
    const scores = scoresIn(set, kept);
    return kept.flatMap(({ member, score }, index) => {
      const other = scores[index];
      return other === undefined
        ? []
        : { member, score: combine(score, weigh(other, weight, aggregate), aggregate) };
    });
  });
}

/** Redis adds the scores in this order, on which the rounding of a sum depends. */
function smallestFirst(operands: readonly Operand[]): Operand[] {
  return operands.toSorted((a, b) => sizeOf(a) - sizeOf(b));
}

function sizeOf({ set }: Operand): number {
  return set?.size ?? 0;
}

function sliceOf(set: Operand['set'], start: number, end: number): Scored[] {
  if (!(set instanceof MemberSet)) return set?.slice(start, end) ?? [];
  return set.slice(start, end).map((member) => ({ member, score: 1 }));
}

function scoresIn(set: Operand['set'], elements: readonly Scored[]): (number | undefined)[] {
  if (!(set instanceof MemberSet)) return set?.scoresOf(elements.map(memberOf)) ?? [];
  return set.hasEach(elements.map(memberOf)).map((isMember) => (isMember ? 1 : undefined));
}

function weigh(score: number, weight: number, aggregate: Aggregate): number {
  return aggregate === 'count' ? weight : score * weight;
}

function combine(known: number, score: number, aggregate: Aggregate): number {
  if (aggregate === 'sum' || aggregate === 'count') return orZero(known + score);
  return (aggregate === 'min' ? score < known : score > known) ? score : known;
}

/** Redis takes the sum of opposite infinities, and zero times infinity, to be 0. */
function orZero(score: number): number {
  return Number.isNaN(score) ? 0 : score;
}
