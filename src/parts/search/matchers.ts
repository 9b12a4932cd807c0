// The clauses of a query, bound to the terms of one index. A matcher has two jobs: it proposes
// postings that contain all its matches, and it tests and scores one document.

import { distanceBetween, positionOf, scoreRangesOfCircle } from '../datatypes/sorted-sets/geo.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { Document, DocumentStore, Postings } from './document-store.ts';
import { findLeastDistance, occurInOrder, occurWithin, type Positions } from './proximity.ts';
import {
  type Bound,
  type Clause,
  isAbove,
  isBelow,
  type Proximity,
  type VectorProbe,
} from './query.ts';
import type { Field } from './schema-field.ts';
import type { Scorer } from './scorers.ts';
import type { Watch } from './term-watches.ts';
import { measureDistance } from './vectors.ts';
import { COSTS, type WorkMeter } from './work-meter.ts';

/** The score of a document that does not match. Other scores are not negative. */
export const NO_MATCH = -1;
const NO_POSITIONS: Positions = [];

export interface Candidates {
  readonly lists: readonly Postings[];
  /** The sum of the counts of the lists. */
  readonly count: number;
}

export interface Matcher {
  /** Returns undefined if the candidates would be more than `countMax`, or all documents. */
  propose(countMax: number): Steps<Candidates | undefined> | Candidates | undefined;
  /** The watches must have scanned the document. */
  score(document: Document): number;
  /** Returns the positions of the words that matched in the last document, if that matched. */
  findPositions(): Positions;
  /** An intersection or a union returns its clauses that matched in that document. */
  listMatchedParts?(): readonly Matcher[];
}

export interface MatchContext {
  readonly store: DocumentStore;
  readonly meter: WorkMeter;
  readonly scorer: Scorer;
}

/** Matches the documents in which a watch has found a term. */
export function matchTerms(
  watch: Watch,
  candidates: Candidates,
  { hasPositions, score }: { readonly hasPositions: boolean; score(document: Document): number },
): Matcher {
  return {
    propose: (countMax) => (candidates.count <= countMax ? candidates : undefined),
    score: (document) => (watch.positions.length === 0 ? NO_MATCH : score(document)),
    findPositions: () => (hasPositions ? watch.positions : NO_POSITIONS),
  };
}

/** Matches by a test that no postings can serve. */
export function matchByTest(score: (document: Document) => number): Matcher {
  return { propose: () => undefined, score, findPositions: () => NO_POSITIONS };
}

export function matchRange(
  context: MatchContext,
  { field, min, max }: Extract<Clause, { kind: 'range' }>,
): Matcher {
  const matches = (value: number) => isAbove(value, min) && isBelow(value, max);
  return matchNumbers(context, { field, ranges: [{ min, max }], matches, cost: COSTS.clause });
}

export function matchCircle(
  context: MatchContext,
  { field, circle: { center, radiusMeters } }: Extract<Clause, { kind: 'circle' }>,
): Matcher {
  const ranges = scoreRangesOfCircle(center, radiusMeters).map(([start, end]) => ({
    min: { value: start, isExclusive: false },
    max: { value: end, isExclusive: true },
  }));
  const matches = (geohash: number) => distanceBetween(center, positionOf(geohash)) <= radiusMeters;
  return matchNumbers(context, { field, ranges, matches, cost: COSTS.visit });
}

interface NumberFilter {
  readonly field: Field;
  /** These disjoint ranges contain all numbers that match. */
  readonly ranges: readonly { readonly min: Bound; readonly max: Bound }[];
  matches(value: number): boolean;
  /** The work of testing one number. */
  readonly cost: number;
}

function matchNumbers(
  { store, meter, scorer }: MatchContext,
  { field, ranges, matches, cost }: NumberFilter,
): Matcher {
  return {
    *propose(countMax) {
      const lists: Postings[] = [];
      let count = 0;
      for (const { min, max } of ranges) {
        for (const term of store.getDictionary(field).iterateFrom(min.value)) {
          if (!isBelow(term.value as number, max)) break;
          if (!isAbove(term.value as number, min)) continue;
          lists.push(term);
          count += term.count;
          if (count > countMax) return undefined;
          meter.charge(COSTS.visit);
          if (meter.isStepOver()) yield;
        }
      }
      return { lists, count };
    },
    score(document) {
      const start = store.findFieldStart(document, field.ordinal);
      const end = document.termIds[field.ordinal] as number;
      meter.charge((end - start) * cost);
      for (let at = start; at < end; at++) {
        const { value, dictionary } = store.getTerm(document.termIds[at] as number);
        if (dictionary === store.missingFields) break;
        if (matches(value as number)) return scorer.scoreNumber(document);
      }
      return NO_MATCH;
    },
    findPositions: () => NO_POSITIONS,
  };
}

/** Returns undefined if the document has no vector in the field. */
export function measureProbe(
  meter: WorkMeter,
  { field, vector }: VectorProbe,
  document: Document,
): number | undefined {
  const joined = document.vectors[field.ordinal];
  if (joined === undefined) return undefined;
  meter.charge(joined.length);
  return measureDistance(field, vector, joined);
}

export function* propose(matcher: Matcher, countMax: number): Steps<Candidates | undefined> {
  const proposal = matcher.propose(countMax);
  return proposal === undefined || 'lists' in proposal ? proposal : yield* proposal;
}

/**
 * Finds few candidates for a whole query, at a cost that is proportional to their number. Returns
 * undefined if they are more than `worthwhileMax`.
 */
export function* findCandidates(
  root: Matcher,
  worthwhileMax: number,
): Steps<readonly Postings[] | undefined> {
  // Listing a range of numbers takes time, so the limit grows until the best clause is within it.
  for (let countMax = 64; ; countMax *= 8) {
    const candidates = yield* propose(root, Math.min(countMax, worthwhileMax));
    if (candidates !== undefined) return candidates.lists;
    if (countMax >= worthwhileMax) return undefined;
    yield;
  }
}

function mergePositions(meter: WorkMeter, matchers: readonly Matcher[]): Positions {
  const lists = matchers.map((each) => each.findPositions()).filter((list) => list.length > 0);
  if (lists.length <= 1) return lists[0] ?? NO_POSITIONS;
  for (const list of lists) meter.charge(list.length * COSTS.visit);
  return lists.flat().sort((one, other) => one - other);
}

/** `proximity` is 'adjacent' for the words of a phrase. */
export function matchAll(
  meter: WorkMeter,
  children: readonly Matcher[],
  proximity: Proximity | 'adjacent',
): Matcher {
  return {
    *propose(countMax) {
      let best: Candidates | undefined;
      for (const child of children) {
        best = (yield* propose(child, best === undefined ? countMax : best.count - 1)) ?? best;
      }
      return best;
    },
    score(document) {
      let sum = 0;
      meter.charge(children.length * COSTS.clause);
      for (const child of children) {
        const score = child.score(document);
        if (score === NO_MATCH) return NO_MATCH;
        sum += score;
      }
      return areClose(meter, children, proximity) ? sum : NO_MATCH;
    },
    findPositions: () => mergePositions(meter, children),
    listMatchedParts: () => children,
  };
}

function areClose(
  meter: WorkMeter,
  matchers: readonly Matcher[],
  proximity: Proximity | 'adjacent',
): boolean {
  if (proximity !== 'adjacent' && !proximity.isOrdered && !Number.isFinite(proximity.slop)) {
    return true;
  }
  const lists = matchers.map((each) => each.findPositions()).filter((list) => list.length > 0);
  if (lists.length <= 1) return true;
  for (const list of lists) meter.charge(list.length * lists.length);
  if (proximity === 'adjacent') return occurInOrder(lists, { slop: 0, stepMin: 1 });
  const { slop, isOrdered } = proximity;
  return isOrdered ? occurInOrder(lists, { slop, stepMin: 0 }) : occurWithin(lists, slop);
}

export function matchAny({ meter, scorer }: MatchContext, children: readonly Matcher[]): Matcher {
  const scores = new Float64Array(children.length);
  const listMatchedParts = () => children.filter((_, at) => scores[at] !== NO_MATCH);
  return {
    *propose(countMax) {
      const lists: Postings[] = [];
      let count = 0;
      for (const child of children) {
        const candidates = yield* propose(child, countMax - count);
        if (candidates === undefined) return undefined;
        for (const list of candidates.lists) lists.push(list);
        count += candidates.count;
      }
      return { lists, count };
    },
    score(document) {
      let sum = NO_MATCH;
      meter.charge(children.length * COSTS.clause);
      for (let at = 0; at < children.length; at++) {
        const score = (children[at] as Matcher).score(document);
        scores[at] = score;
        if (score !== NO_MATCH) sum = scorer.combine(Math.max(sum, 0), score);
      }
      return sum;
    },
    findPositions: () => mergePositions(meter, listMatchedParts()),
    listMatchedParts,
  };
}

/**
 * Returns how far the outermost clauses of a query are apart in the document that matched last. As
 * in Redis, this is the Euclidean norm of the distances between neighboring clauses, rounded down.
 */
export function measureSpread(meter: WorkMeter, root: Matcher): number {
  const parts = root.listMatchedParts?.() ?? [];
  if (parts.length <= 1) return 1;
  const lists = parts.map((each) => each.findPositions()).filter((list) => list.length > 0);
  let sum = 0;
  for (let at = 1; at < lists.length; at++) {
    meter.charge(lists[at]!.length * COSTS.clause);
    sum += findLeastDistance(lists[at - 1]!, lists[at]!) ** 2;
  }
  return sum === 0 ? parts.length - 1 : Math.floor(Math.sqrt(sum));
}

export function applyWeight(child: Matcher, weight: number): Matcher {
  return {
    ...child,
    score(document) {
      const score = child.score(document);
      return score === NO_MATCH ? NO_MATCH : score * weight;
    },
  };
}
